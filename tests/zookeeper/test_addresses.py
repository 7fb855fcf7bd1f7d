"""Host names: one store of last known addresses, for everything that connects to a server."""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Callable

import pytest

from tests.support.deadlines import patience_s
from tests.support.until import until
from zkdash.zookeeper import addresses
from zkdash.zookeeper.addresses import count_running_lookups, resolve


@pytest.fixture
def name_service(monkeypatch: pytest.MonkeyPatch) -> Callable[[Callable[[], str]], None]:
    """Return a function that sets how the name service answers: with the address that the given function returns."""

    def answer_with(address: Callable[[], str]) -> None:
        def getaddrinfo(host: str, port: object, **_: object) -> list[object]:
            return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (address(), 0))]

        monkeypatch.setattr(addresses.socket, "getaddrinfo", getaddrinfo)

    return answer_with


def fail() -> str:
    raise socket.gaierror(socket.EAI_AGAIN, "")


async def test_last_known_address_is_used_while_the_name_service_fails(
    name_service: Callable[[Callable[[], str]], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(addresses, "KNOWN_HOST_TIMEOUT_S", patience_s())  # else a slow failure counts as no answer
    name_service(lambda: "10.0.0.1")
    assert [one.ip for one in await resolve("fails.test", 2181, patience_s())] == ["10.0.0.1"]
    name_service(fail)
    (known,) = await resolve("fails.test", 3181, patience_s())
    assert (known.ip, known.port, known.lookup_error) == ("10.0.0.1", 3181, "host name not found")
    with pytest.raises(OSError, match="host name not found"):
        await resolve("never-known.test", 2181, patience_s())


async def test_last_known_address_is_used_at_once_while_the_name_service_hangs(
    name_service: Callable[[Callable[[], str]], None],
) -> None:
    name_service(lambda: "10.0.0.1")
    await resolve("hangs.test", 2181, patience_s())
    answers = threading.Event()

    def hang() -> str:
        answers.wait(30)
        return "10.0.0.2"

    name_service(hang)
    try:
        began = time.monotonic()
        asked = [(await resolve("hangs.test", 2181, 30.0))[0] for _ in range(20)]
        assert time.monotonic() - began < 20 * addresses.KNOWN_HOST_TIMEOUT_S, "only the first one waits"
        assert {one.ip for one in asked} == {"10.0.0.1"}
        assert count_running_lookups() == 1
    finally:
        answers.set()
    await until(lambda: not count_running_lookups())
    name_service(fail)
    assert [one.ip for one in await resolve("hangs.test", 2181, patience_s())] == ["10.0.0.2"]


async def test_a_late_name_service_is_told_apart_from_an_unknown_name(
    name_service: Callable[[Callable[[], str]], None],
) -> None:
    answers = threading.Event()

    def hang() -> str:
        answers.wait(30)
        return fail()

    name_service(hang)
    try:
        with pytest.raises(TimeoutError, match="no DNS response within 0 s"):
            await resolve("late.test", 2181, 0.05)
    finally:
        answers.set()
    await until(lambda: not count_running_lookups())
