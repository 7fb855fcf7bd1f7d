"""The Apprise notifier: mail to a real SMTP server, and chat messages to a receiver on loopback."""

from __future__ import annotations

import asyncio
import email
import email.policy
import io
import logging
from collections.abc import Iterator
from email.message import EmailMessage
from pathlib import Path
from typing import Any, cast

import pytest
from aiohttp import web
from aiosmtpd.controller import Controller

from tests.support.builders.config import Configured
from tests.support.builders.messages import NOW, URL, delivery, message
from tests.support.deadlines import patience_s
from tests.support.fakes.webhook import receiver, slow, status
from tests.support.network.http_proxy import http_proxy
from zkdash.alerts.notifiers import SendResult
from zkdash.alerts.notifiers.apprise import AppriseSettings
from zkdash.alerts.notifiers.apprise_library import parse_apprise_url
from zkdash.alerts.notifiers.next_steps import NextStep, split_next_step
from zkdash.demo import free_port

LOGIN = "alerts%40example.com:sesame@smtp.example.com"


class Mailbox:
    """aiosmtpd's handler: keeps the mails, or refuses them."""

    def __init__(self) -> None:
        self.mails: list[EmailMessage] = []
        self.reply = "250 taken"

    async def handle_DATA(self, server: Any, session: Any, envelope: Any) -> str:
        self.mails.append(cast(EmailMessage, email.message_from_bytes(envelope.content, policy=email.policy.default)))
        return self.reply


@pytest.fixture
def mailbox() -> Iterator[tuple[Mailbox, int]]:
    box, port = Mailbox(), free_port()
    server = Controller(box, hostname="127.0.0.1", port=port, ready_timeout=patience_s())
    server.start()
    yield box, port
    server.stop()


async def send(url: str, timeout_s: float = 0.0) -> SendResult:
    patience = f"rto={patience_s():.0f}&cto={patience_s():.0f}"  # Apprise's own timeouts, which are 4 s by default
    url += f"{'&' if '?' in url else '?'}{patience}"
    return await AppriseSettings(url, timeout_s or patience_s()).send(delivery(message()), message(), NOW)


@pytest.mark.parametrize("variable", ["http_proxy", "all_proxy"])
async def test_only_other_machines_are_reached_through_the_proxy(monkeypatch, variable):
    async with receiver() as there, http_proxy(there.port) as proxy:
        for name in ("http_proxy", "HTTP_PROXY", "no_proxy"):
            monkeypatch.delenv(name, raising=False)
        monkeypatch.setenv(variable, proxy.url)

        for host in ("localhost", "127.0.0.1", "chat.example"):
            assert (await send(f"json://{host}:{there.port}/")).error == ""

    assert proxy.asked == [f"POST http://chat.example:{there.port}/"]


async def test_log_of_a_mail_hides_no_word_that_its_url_also_has(mailbox: tuple[Mailbox, int]) -> None:
    answer = await send(f"mailto://127.0.0.1:{mailbox[1]}/?from=prod@example.com&to=unreachable@example.com")
    assert "(prod) is unreachable" in answer.request
    assert answer.request.count("(hidden)") == 1


async def test_mail_names_incident_and_cluster_with_a_link(mailbox: tuple[Mailbox, int]) -> None:
    box, port = mailbox
    answer = await send(f"mailto://127.0.0.1:{port}/?from=zkdash@example.com&to=ops@example.com&format=text")
    assert (answer.error, answer.request.split("\n")[0]) == (
        "",
        "mailto://(hidden): Bestellungen ü (prod) is unreachable",
    )
    (mail,) = box.mails
    assert mail["Subject"] == "Bestellungen ü (prod) is unreachable"
    assert "ops@example.com" in mail["To"]
    text = mail.get_body(("plain",))
    assert text is not None
    assert "nothing heard for 10 s" in text.get_content()
    assert URL in text.get_content()


@pytest.mark.parametrize(
    "query",
    [
        "from=zk@example.com&to=ops@example.com,dev@example.com",
        "from=zk@example.com&to=ops@example.com;dev@example.com;",
        "to=ops@example.com;dev@example.com;from=zk@example.com",
        "to=ops@example.com&from=zk@example.com&To=dev@example.com",
        "from=zk@example.com&to=ops%40example.com%2CDev%20Team%20%3Cdev@example.com%3E",
        "from=zk@example.com&to=ops@example.com&cc=ops@example.com;dev@example.com",
    ],
)
def test_mail_goes_to_every_recipient_however_they_are_separated(tmp_path: Path, query: str) -> None:
    url = f"mailto://mail.example.com?{query}"
    service = parse_apprise_url(url)
    assert {address for _name, address in service.targets} | service.cc == {"ops@example.com", "dev@example.com"}
    assert service.from_addr[1] == "zk@example.com"
    assert not Configured(tmp_path)(f"[alert:a]\nurl = {url}").warnings


@pytest.mark.parametrize(
    ("url", "sender", "recipients"),
    [
        (f"{LOGIN}?to=ops@example.com", ("zkdash", "alerts@example.com"), ["ops@example.com"]),
        (f"{LOGIN}/ops@example.com?from=Monitoring", ("Monitoring", "alerts@example.com"), ["ops@example.com"]),
        (f"{LOGIN}?to=zk@example.com&from=zk@example.com", (False, "zk@example.com"), ["zk@example.com"]),
        ("10.0.0.5?user=alerts@example.com&to=a@b.cz", ("zkdash", "alerts@example.com"), ["a@b.cz"]),
        ("alerts:sesame@example.com?to=a@b.cz", ("zkdash", "alerts@example.com"), ["a@b.cz"]),
        (f"{LOGIN}?cc=a@b.cz&bcc=c@b.cz", ("zkdash", "alerts@example.com"), ["a@b.cz", "c@b.cz"]),
        ("ada:sesame@gmail.com", ("zkdash", "ada@gmail.com"), ["ada@gmail.com"]),
        ("ada:sesame@example.com?smtp=mail.example.com", ("zkdash", "ada@example.com"), ["ada@example.com"]),
        ("ops@example.com", ("zkdash", "ops@example.com"), ["ops@example.com"]),
    ],
)
def test_mail_only_has_addresses_from_its_url(url, sender, recipients):
    service = parse_apprise_url(f"mailtos://{url}")
    assert tuple(service.from_addr) == sender
    assert [address for _name, address in service.targets] + [*service.cc, *service.bcc] == recipients


@pytest.mark.parametrize(
    ("login", "query"),
    [("alerts%40example.com:sesame@", ""), ("alerts:sesame@", "?to=,"), ("", "?from=zkdash@example.com")],
)
async def test_mail_without_a_recipient_is_a_warning_and_is_not_sent(tmp_path, login, query):
    config = Configured(tmp_path)(f"[alert:a]\nurl = mailto://{login}localhost:{free_port()}{query}")
    (warning,) = config.warnings
    assert "there is no recipient: set to=" in warning

    result = await config.alerts[0].settings.send(delivery(message()), message(), NOW)
    assert split_next_step(result.error) == ("the mail has no recipient", NextStep.ADD_RECIPIENT)


async def test_password_for_a_server_that_wants_encryption_first_names_the_scheme(mailbox):
    _box, port = mailbox
    result = await send(f"mailto://alerts%40example.com:sesame@localhost:{port}?to=ops@example.com")
    assert split_next_step(result.error)[1] is NextStep.ENCRYPT_SIGN_IN


@pytest.mark.parametrize("option", ["to", "bcc"])
def test_recipient_that_gets_no_mail_is_a_warning(tmp_path: Path, option: str) -> None:
    configured = Configured(tmp_path)
    configured.file(f"mailto://mail.example.com?from=zk@example.com&{option}=ops@example.com,ops@example..com", "url")
    (warning,) = configured("[alert:a]\nurl_file = url").warnings
    assert f"a recipient in {option}= is no mail address" in warning


async def test_a_mail_that_is_refused_is_an_error_with_the_reason(mailbox: tuple[Mailbox, int]) -> None:
    box, port = mailbox
    box.reply = "554 no such mailbox"
    answer = await send(f"mailto://127.0.0.1:{port}/?from=zkdash@example.com&to=ops@example.com")
    assert "url" not in answer.error
    assert "ops@example.com" not in repr(answer)


async def test_refusal_by_a_service_is_reported_without_its_url() -> None:
    logged, root = io.StringIO(), logging.getLogger()
    handler, level = logging.StreamHandler(logged), root.level
    root.addHandler(handler)
    root.setLevel(logging.DEBUG)
    async with receiver() as there:
        there.script.append(status(403))
        host = there.url.removeprefix("http://").removesuffix("/hook")
        try:
            answer = await send(f"json://ada:sesame-password@{host}/sesame-path/?+X-Token=sesame-header")
        finally:
            root.removeHandler(handler)
            root.setLevel(level)
        assert len(there.hits) == 1
    assert "403" in answer.error
    assert "sesame" not in repr(answer) + logged.getvalue()


async def test_simultaneous_attempts_report_their_own_errors() -> None:
    codes = [400 + one for one in range(12)]
    async with receiver() as there:

        async def by_path(request: web.Request) -> web.StreamResponse:
            return web.Response(status=int(request.path.strip("/")))

        there.otherwise = by_path
        host = there.url.removeprefix("http://").removesuffix("/hook")
        answers = await asyncio.gather(*(send(f"json://{host}/{code}/") for code in codes))
    assert [str(code) in answer.error for code, answer in zip(codes, answers, strict=True)] == [True] * 12


async def test_a_redirect_is_not_followed() -> None:
    async with receiver() as there, receiver() as private:
        there.script.append(status(307, Location=private.url))
        answer = await send(there.url.replace("http://", "json://"))
    assert "url" not in answer.error
    assert private.hits == []


async def test_silent_service_times_out() -> None:
    never = asyncio.Event()
    async with receiver() as there:
        there.script.append(slow(never))
        answer = await send(there.url.replace("http://", "json://"), timeout_s=0.3)
        never.set()
    assert answer.error == f"no response within 0.3 s. {NextStep.CHECK_NETWORK.text}"


def test_repr_contains_no_url() -> None:
    assert "sesame" not in repr(AppriseSettings("slack://sesame/sesame/sesame"))
    assert AppriseSettings("slack://sesame/sesame/sesame").shown() == "slack://(hidden)"


async def test_service_that_is_sent_nothing_did_not_accept_the_message() -> None:
    """Apprise adds a note to an alert only if it knows the alert, and says that this went well."""
    answer = await send("opsgenie://key?action=note")
    assert answer.error == "Apprise sent nothing"
