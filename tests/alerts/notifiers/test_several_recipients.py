"""Each recipient of a message gets it once, whatever happens to the others."""

import pytest
from aiohttp import web
from aiosmtpd.controller import Controller

from tests.support.builders.messages import NOW, delivery, message
from tests.support.deadlines import patience_s
from tests.support.fakes.webhook import receiver
from zkdash.alerts.notifiers.apprise import AppriseSettings
from zkdash.demo import free_port


class MailServer:
    def __init__(self):
        self.port = free_port()
        self.refusals = {}
        self.received = []

    async def handle_RCPT(self, _server, _session, envelope, address, _options):
        if refusal := self.refusals.get(address.partition("@")[0]):
            return refusal
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, _server, _session, envelope):
        self.received += [address.partition("@")[0] for address in envelope.rcpt_tos]
        return "250 OK"

    async def send(self, recipients="to=gone@example.com,ops@example.com"):
        return await send(f"mailto://127.0.0.1:{self.port}?from=zkdash@example.com&{recipients}")


@pytest.fixture
def mail():
    server = MailServer()
    controller = Controller(server, hostname="127.0.0.1", port=server.port, ready_timeout=patience_s())
    controller.start()
    yield server
    controller.stop()


async def send(url):
    url += f"&rto={patience_s():.0f}&cto={patience_s():.0f}"
    return await AppriseSettings(url, patience_s()).send(delivery(message()), message(), NOW)


@pytest.mark.gate
@pytest.mark.parametrize(
    "recipients",
    [
        "to=gone@example.com,ops@example.com",
        "to=ops@example.com&cc=gone@example.com",
        "to=gone@example.com&bcc=ops@example.com",
    ],
)
async def test_unknown_address_is_a_note_on_a_sent_message(mail, recipients):
    mail.refusals["gone"] = "550 5.1.1 User unknown"
    result = await mail.send(recipients)
    assert (result.error, mail.received) == ("", ["ops"])
    assert result.note == "sent, but not to 1 recipient (gon…): the mail server returned 550: 5.1.1 User unknown"


@pytest.mark.gate
async def test_only_the_recipient_with_a_passing_error_is_retried(mail):
    mail.refusals["gone"] = "451 4.7.1 Try again later"
    for _ in range(2):
        assert "451" in (await mail.send()).error

    mail.refusals.clear()
    result = await mail.send()
    assert (result.error, result.note, mail.received) == ("", "", ["ops", "gone"])


@pytest.mark.gate
async def test_message_that_nobody_has_accepted_is_retried_for_all(mail):
    mail.refusals = dict.fromkeys(("gone", "ops"), "550 5.7.1 Relaying denied")
    assert "550" in (await mail.send()).error

    mail.refusals.clear()
    assert (await mail.send()).error == ""
    assert sorted(mail.received) == ["gone", "ops"]


@pytest.mark.gate
@pytest.mark.parametrize(("status", "is_sent"), [(404, True), (503, False)])
async def test_channel_of_a_chat_gets_a_message_once(status, is_sent):
    accepted = []

    async def respond(request):
        channel = (await request.json())["channel"]
        if channel == "gone":
            return web.Response(status=status)
        accepted.append(channel)
        return web.Response()

    async with receiver() as chat:
        chat.otherwise = respond
        url = f"mmost://127.0.0.1:{chat.port}/token?channel=gone,ops"
        results = [await send(url) for _ in range(1 if is_sent else 3)]

    assert accepted == ["ops"]
    assert {(not result.error, bool(result.note)) for result in results} == {(is_sent, is_sent)}
