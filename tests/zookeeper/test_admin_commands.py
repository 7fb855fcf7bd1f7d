"""Commands to a server: read-only, within limits of time and size, and with helpful errors."""

from __future__ import annotations

import json

import pytest

from tests.support.deadlines import patience_s
from tests.support.fakes.admin_servers import DUMP, flood, garbage, half, nothing, silence, word
from tests.support.fakes.scripted_server import Conversation, Wire, scripted_server
from tests.support.stopwatch import Stopwatch, assert_faster
from zkdash.demo import free_port
from zkdash.zookeeper.admin import (
    Command,
    CommandAnswer,
    CommandFailure,
    CommandTarget,
    FailureReason,
    Transport,
    commands,
    four_letter,
    merge_settings,
)
from zkdash.zookeeper.admin.commands import ask

ADD_WORDS = "append srvr,mntr,conf,cons,dump to 4lw.commands.whitelist, unless already listed"
REFUSED_WORD = b"dump is not executed because it is not in the whitelist.\n"

pytestmark = pytest.mark.usefixtures("healthy_loop")


@pytest.fixture(autouse=True)
def _patient_commands(monkeypatch: pytest.MonkeyPatch) -> None:
    """Give commands as long as they need. Tests in which one must time out set its timeout."""
    for timeout in ("COMMAND_TIMEOUT_S", "ADMIN_SERVER_TIMEOUT_S", "CONNECT_S"):
        monkeypatch.setattr(commands, timeout, patience_s())


CHANGING = [
    *("crst", "srst", "stmk", "gtmk", "reset", "stat_reset", "stats_reset", "set_trace_mask", "connection_stat_reset"),
    *("snapshot", "snap", "restore", "rest", "shed_connections", "shed", "kill", "die"),
]
SECRET = ["envi", "initial_configuration"]


def test_no_command_changes_a_server_or_shows_passwords() -> None:
    assert not {name for command in Command for name in command.value}.intersection(CHANGING + SECRET)


def target(port: int, admin: int = 0) -> CommandTarget:
    """A server with this client port, and an AdminServer whose answers are trusted."""
    url = f"http://127.0.0.1:{admin}/commands" if admin else ""
    return CommandTarget(f"127.0.0.1:{port}", "127.0.0.1", port, "127.0.0.1", url, guessed=False)


def http(body: bytes, status: str = "200 OK", headers: str = "", length: int | None = None) -> Conversation:
    """Read a request, answer and disconnect."""

    async def talk(wire: Wire) -> None:
        await wire.reader.readuntil(b"\r\n\r\n")
        size = len(body) if length is None else length
        await wire.send(f"HTTP/1.1 {status}\r\nContent-Length: {size}\r\n{headers}\r\n".encode())
        await wire.send(body)

    return talk


async def http_flood(wire: Wire) -> None:
    await wire.reader.readuntil(b"\r\n\r\n")
    wire.writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 100000000\r\n\r\n")
    await flood(wire)


async def headers_without_end(wire: Wire) -> None:
    await wire.reader.readuntil(b"\r\n\r\n")
    wire.writer.write(b"HTTP/1.1 200 OK\r\n")
    while True:
        wire.writer.write(b"X: y\r\n" * 1000)
        await wire.writer.drain()


def answer_of(said: CommandAnswer | CommandFailure) -> CommandAnswer:
    assert isinstance(said, CommandAnswer), said
    return said


def refusal_of(said: CommandAnswer | CommandFailure) -> CommandFailure:
    assert isinstance(said, CommandFailure), said
    return said


async def test_adminserver_is_queried_first_and_suffices() -> None:
    body = json.dumps({"command": "dump", "error": None}).encode()
    async with scripted_server(word(DUMP)) as server, scripted_server(http(body)) as admin:
        said = answer_of(await ask(target(server.port, admin.port), Command.DUMP))
        assert (said.transport, said.body, server.connections) == (Transport.ADMIN, body, 0)


@pytest.mark.slow
@pytest.mark.parametrize(
    "talk",
    [
        http(b"not found", "404 Not Found"),
        http(b"", "302 Found", "Location: https://127.0.0.1:1/\r\n"),
        http(b'{"command": "dump"', "200 OK"),
        http(b'{"command": "dump", "error": null}', length=1000),
        http(b"[" * 60_000),
        http(b"\x1f\x8b" + bytes(100), headers="Content-Encoding: gzip\r\n"),
        http(json.dumps({"command": "dump", "error": "Unknown command: dump"}).encode()),
        nothing,
        garbage,
        headers_without_end,
    ],
    ids=[
        *(
            "404",
            "a redirect",
            "half of it",
            "cut off",
            "nested",
            "packed",
            "an error",
            "nothing",
            "garbage",
            "headers",
        ),
    ],
)
async def test_four_letter_word_is_used_if_adminserver_fails(
    talk: Conversation, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(commands, "ADMIN_SERVER_TIMEOUT_S", 1.0)  # for headers that never end
    async with scripted_server(word(DUMP)) as server, scripted_server(talk) as admin:
        said = answer_of(await ask(target(server.port, admin.port), Command.DUMP))
        assert (said.transport, said.body) == (Transport.WORD, DUMP)


async def test_silent_admin_server_leaves_time_for_the_four_letter_word(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(commands, "ADMIN_SERVER_TIMEOUT_S", 0.1)
    async with scripted_server(word(DUMP)) as server, scripted_server(silence) as admin:
        assert answer_of(await ask(target(server.port, admin.port), Command.DUMP)).transport is Transport.WORD


async def test_a_guessed_admin_server_must_be_that_of_the_client_port() -> None:
    mine = json.dumps({"command": "configuration", "error": None, "client_port": 1}).encode()
    async with scripted_server(word(REFUSED_WORD)) as server, scripted_server(http(mine)) as admin:
        guess = CommandTarget("a", "127.0.0.1", server.port, "127.0.0.1", f"http://127.0.0.1:{admin.port}/commands")
        refusal = refusal_of(await ask(guess, Command.DUMP))
        assert admin.connections == 1, "nothing but whose it is was asked"
        assert f"belongs to client port 1, not {server.port}" in refusal.reason
        assert refusal.settings == (ADD_WORDS,)


async def test_a_refusal_names_the_settings_that_would_allow_it() -> None:
    async with scripted_server(word(REFUSED_WORD)) as server:
        refusal = refusal_of(await ask(target(server.port, free_port()), Command.DUMP))
    assert refusal.kind is FailureReason.NOT_ALLOWED
    assert refusal.settings == (ADD_WORDS, "admin.enableServer=true")
    assert "not in 4lw.commands.whitelist" in refusal.reason
    assert "connection refused" in refusal.reason


async def test_no_setting_is_suggested_for_a_server_that_is_down() -> None:
    said = refusal_of(await ask(target(free_port(), free_port()), Command.CONS))
    assert (said.kind, said.reason, said.settings) == (FailureReason.UNREACHABLE, "connection refused", ())


async def test_a_server_that_does_not_serve_says_so() -> None:
    body = json.dumps(
        {"command": "dump", "error": "This ZooKeeper instance is not currently serving requests"}
    ).encode()
    no_word = word(b"This ZooKeeper instance is not currently serving requests\n")
    async with scripted_server(no_word) as server, scripted_server(http(body, "503 Service Unavailable")) as admin:
        said = refusal_of(await ask(target(server.port, admin.port), Command.DUMP))
        assert (said.kind, said.reason) == (FailureReason.NOT_SERVING, "it's not serving requests")


async def test_commands_of_adminserver_only_have_no_fallback() -> None:
    async with scripted_server(silence) as server:
        said = refusal_of(await ask(target(server.port), Command.VOTING_VIEW))
        assert (server.connections, said.reason) == (0, "no AdminServer is configured")


@pytest.mark.realtime
@pytest.mark.usefixtures("quick_loop")
@pytest.mark.parametrize(
    ("talk", "trouble"),
    [
        (silence, FailureReason.SILENT),
        (half, FailureReason.SILENT),
        (nothing, FailureReason.HUNG_UP),
        (garbage, FailureReason.NONSENSE),
        (flood, FailureReason.TOO_LARGE),
    ],
)
async def test_faulty_server_delays_the_answer_until_the_deadline_only(
    talk: Conversation, trouble: FailureReason, monkeypatch: pytest.MonkeyPatch
) -> None:
    if trouble is FailureReason.SILENT:
        monkeypatch.setattr(commands, "COMMAND_TIMEOUT_S", 0.5)
    async with scripted_server(talk) as server:
        watch = Stopwatch()
        said = refusal_of(await ask(target(server.port), Command.DUMP))
        assert said.kind is trouble
        assert said.is_cut_off is (talk in (half, flood))
        assert_faster(watch.seconds, 5)


async def test_http_responses_of_100_mb_are_rejected() -> None:
    async with scripted_server(http_flood) as admin, scripted_server(word(REFUSED_WORD)) as server:
        said = refusal_of(await ask(target(server.port, admin.port), Command.DUMP))
        assert f"exceeds {commands.MAX_ANSWER_BYTES >> 20} MiB" in said.reason
        assert (said.kind, said.settings) == (FailureReason.TOO_LARGE, ()), "the whitelist isn't at fault"
        assert said.received_bytes > commands.MAX_ANSWER_BYTES // 2
    assert four_letter.MAX_ANSWER_BYTES == 32 << 20


async def test_what_admin_server_has_sent_in_vain_is_counted() -> None:
    async with scripted_server(word(DUMP)) as server, scripted_server(http(bytes(5000))) as admin:
        said = answer_of(await ask(target(server.port, admin.port), Command.DUMP))
    assert said.received_bytes == 5000 + len(DUMP)


def test_settings_are_merged_with_the_words_of_the_list_in_one() -> None:
    with_wchp, admin = ADD_WORDS.replace("dump", "dump,wchp"), "admin.enableServer=true"
    assert merge_settings([admin, ADD_WORDS, admin, ADD_WORDS]) == (ADD_WORDS, admin)
    assert merge_settings([ADD_WORDS, admin, with_wchp]) == (with_wchp, admin)
