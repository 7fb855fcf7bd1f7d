"""A failed attempt says what to do. tests/common/test_tls.py has the failures of TLS."""

from __future__ import annotations

import asyncio
import contextlib
import re
import socket
from pathlib import Path

import pytest
from aiosmtpd.smtp import SMTP

from tests.support.builders.config import Configured
from tests.support.builders.messages import NOW, delivery, message
from tests.support.fakes.webhook import receiver, status
from zkdash.alerts.notifiers.next_steps import NextStep, split_next_step
from zkdash.cli import program
from zkdash.demo import free_port

MAIL = "mailtos://127.0.0.1:{port}?from=zkdash@example.com&to=ops@example.com"


@pytest.mark.gate
@pytest.mark.parametrize("limit", ["\ntimeout = 100ms", "&cto=0.1"], ids=["of zkdash", "of Apprise"])
@pytest.mark.parametrize(
    ("is_port_465", "mode", "step"),
    [
        (True, "", NextStep.USE_IMPLICIT_TLS),
        (True, "&mode=ssl", NextStep.CHECK_NETWORK),
        (False, "", NextStep.CHECK_NETWORK),
    ],
)
async def test_silent_mail_server_needs_another_mode_only_on_port_465(
    tmp_path, monkeypatch, limit, is_port_465, mode, step
):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        port = silent.getsockname()[1]
        if is_port_465:
            monkeypatch.setattr("zkdash.alerts.notifiers.refusals._IMPLICIT_TLS_PORT", port)
        (route,) = Configured(tmp_path)(f"[alert:a]\nurl = {MAIL.format(port=port)}{mode}{limit}").alerts
        result = await route.settings.send(delivery(message()), message(), NOW)
    assert split_next_step(result.error)[1] is step, result.error


@pytest.mark.parametrize(
    ("reply", "step"),
    [
        ("530 5.7.0 Authentication required", NextStep.CHECK_PASSWORD),
        ("530 5.7.0 Must issue a STARTTLS command first", NextStep.USE_STARTTLS),
        ("550 5.7.1 Sender rejected", None),
    ],
)
async def test_530_asks_for_a_password_unless_the_server_wants_starttls(tmp_path, reply, step):
    class Refusing:
        async def handle_MAIL(self, *_arguments):
            return reply

    server = await asyncio.get_running_loop().create_server(lambda: SMTP(Refusing(), hostname="mail"), "127.0.0.1", 0)
    with contextlib.closing(server):
        url = MAIL.format(port=server.sockets[0].getsockname()[1])
        (route,) = Configured(tmp_path)(f"[alert:a]\nurl = {url}&mode=insecure").alerts
        result = await route.settings.send(delivery(message()), message(), NOW)
    assert f"returned {reply[:3]}" in result.error
    assert split_next_step(result.error)[1] is step, result.error


@pytest.mark.parametrize(
    "rest", ["", "?to=ops@example.com", ":25?to=ops@example.com", "?from=zkdash&to=ops@example.com"]
)
def test_mail_without_a_sender_asks_for_one(tmp_path, rest):
    assert "set from=zkdash@example.com" in Configured(tmp_path).error(
        f"[alert:a]\nurl = mailto://mail.example.com{rest}"
    )


@pytest.mark.parametrize("credentials", ["zkdash@example.com:sesame", "zkdash:ses/ame", "zkdash:ses#ame"])
async def test_mail_server_hidden_by_signs_in_the_credentials_is_reported(tmp_path, credentials):
    config = Configured(tmp_path)(f"[alert:a]\nurl = mailto://{credentials}@127.0.0.1:1?from=zkdash@example.com")
    (warning,) = config.warnings
    assert "use %40 for @" in warning

    result = await config.alerts[0].settings.send(delivery(message()), message(), NOW)
    assert split_next_step(result.error) == ("no mail server is recognised", NextStep.ENCODE_CREDENTIALS)
    assert "ses" not in warning.removeprefix(str(tmp_path))


@pytest.mark.parametrize("credentials", ["zkdash@example.com:ses?ame", "zkdash:4ses?ame"])
def test_question_mark_in_a_password_is_not_taken_for_a_missing_sender(tmp_path, credentials):
    url = f"mailto://{credentials}@mail.example.com?from=zkdash@example.com"
    assert "%3F for ?" in Configured(tmp_path).error(f"[alert:a]\nurl = {url}")


@pytest.mark.parametrize(
    ("path", "code", "step"),
    [
        ("/api/v2/alerts", 400, NextStep.SET_ALERTMANAGER_TYPE),
        ("/alertmanager/", 405, NextStep.SET_ALERTMANAGER_TYPE),
        ("/api/v2/alerts", 401, NextStep.CHECK_CREDENTIALS),
        ("/api/v2/alerts", 200, None),
        ("/hook", 400, None),
        ("/hook", 405, NextStep.CHECK_PATH),
    ],
)
async def test_webhook_that_is_rejected_like_by_alertmanager_names_the_type(tmp_path, path, code, step):
    async with receiver() as there:
        there.script.append(status(code))
        (route,) = Configured(tmp_path)(f"[alert:a]\nurl = {there.url.removesuffix('/hook')}{path}").alerts
        result = await route.settings.send(delivery(message()), message(), NOW)
    assert split_next_step(result.error, result.status)[1] is step, result.error


def test_command_prints_the_warnings_of_the_configuration(tmp_path, capsys):
    url = f"{MAIL.format(port=free_port())},dev@example..com"
    file = Configured(tmp_path).file(f"[alert:a]\nurl = {url}")
    program.main(["alerts", "test", "a", "-c", str(file)])
    (warning,) = capsys.readouterr().err.splitlines()
    assert "[alert:a] url = (hidden): a recipient in to= is no mail address" in warning


@pytest.mark.gate
@pytest.mark.parametrize("url", [MAIL, "http://127.0.0.1:{port}/hook"])
@pytest.mark.parametrize(("in_container", "step"), [(False, NextStep.CHECK_ADDRESS), (True, NextStep.LEAVE_CONTAINER)])
def test_command_gives_the_step_and_the_section_of_the_manual(tmp_path, monkeypatch, capsys, url, in_container, step):
    monkeypatch.setattr("zkdash.alerts.notifiers.next_steps.is_in_container", lambda: in_container)
    file = Configured(tmp_path).file(f"[alert:a]\nurl = {url.format(port=free_port())}")
    assert program.main(["alerts", "test", "a", "-c", str(file)]) == 1
    assert capsys.readouterr().out.splitlines()[1:] == [
        f"Next step: {step.text}.",
        f"See {step.help_path} in zkdash's manual.",
    ]


def test_every_step_links_to_a_section_of_the_manual():
    for path in {step.help_path for step in NextStep}:
        name, anchor = path.removeprefix("/help/").split("#")
        (page,) = (Path(__file__).parents[3] / "docs").rglob(f"{name}.md")
        headings = re.findall(r"(?m)^#+ (.*)", page.read_text())
        assert anchor in [heading.lower().replace("'", "").replace(",", "").replace(" ", "-") for heading in headings]
