"""Ports that zkdash listens on, and the errors when they aren't available."""

from __future__ import annotations

import asyncio
import errno
import socket
import threading
import time
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from tests.support.deadlines import patience_s
from tests.support.network.http import request
from tests.support.website.site import Site, running_site
from zkdash.common import StartError
from zkdash.config.web import WebConfig
from zkdash.web.server import WebServer, explain_listen_error, list_browser_urls, load_templates


async def server_of(site: Site, *listen: tuple[str, int]) -> WebServer:
    server = WebServer(site.platform.site, WebConfig(listen=listen))
    await server.start()
    return server


def has_ipv6_loopback() -> bool:
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        return False
    return True


async def test_port_0_selects_a_free_port_and_reports_it(tmp_path: Path) -> None:
    second_host, host_in_url = ("::1", "[::1]") if has_ipv6_loopback() else ("127.0.0.1", "127.0.0.1")
    async with running_site(tmp_path, "a") as site:
        server = await server_of(site, ("127.0.0.1", 0), (second_host, 0))
        first, second = server.urls
        port = int(first.removeprefix("http://127.0.0.1:").rstrip("/"))
        assert port > 0
        assert second.startswith(f"http://{host_in_url}:")
        answer = await asyncio.to_thread(request, port, "GET", "/", headers={"Host": "localhost"})
        assert answer.status == 200
        await server.stop()
        assert server.urls == []
        with pytest.raises(ConnectionRefusedError):
            await asyncio.to_thread(request, port, "GET", "/")


@pytest.mark.parametrize(
    ("host", "why"),
    [("127.0.0.1", "the address is already in use"), ("192.0.2.1", "this machine doesn't have that address"),
     ("no.such.name.invalid", "host name not found")],
)  # fmt: skip
async def test_unavailable_address_stops_startup_with_one_line(tmp_path: Path, host: str, why: str) -> None:
    with socket.socket() as occupied:
        occupied.bind(("127.0.0.1", 0))
        occupied.listen()
        port = occupied.getsockname()[1]
        async with running_site(tmp_path, "a") as site:
            with pytest.raises(StartError) as refused:
                await server_of(site, ("127.0.0.1", 0), (host, port))
    advice = "choose another address with --listen or [web] listen"
    if "in use" in why:
        advice += ", unless a zkdash there already monitors these clusters"
    assert str(refused.value) == f"can't listen on {host}:{port}: {why}; {advice}"


async def test_second_port_that_setup_has_saved_may_be_in_use(tmp_path, monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as admin_server:
        taken, free = admin_server.getsockname(), ("127.0.0.1", 0)
        monkeypatch.setattr("zkdash.web.server.STORED_SECOND_PORT", taken[1])
        async with running_site(tmp_path, "a") as site:
            with pytest.raises(StartError):
                await server_of(site, free, taken)

            site.platform.config = replace(site.platform.config, files=(tmp_path / "zkdash.sign-in.ini",))
            with pytest.raises(StartError):
                await server_of(site, taken)
            server = await server_of(site, free, taken)
            assert len(server.urls) == 1
            await server.stop()


def test_the_likely_owner_of_a_port_is_named() -> None:
    in_use = OSError(errno.EADDRINUSE, "in use")
    assert explain_listen_error(in_use, 8080) == "the address is already in use, probably by ZooKeeper's AdminServer"
    assert explain_listen_error(in_use, 2180) == "the address is already in use, probably by another zkdash"
    assert explain_listen_error(in_use, 9999) == "the address is already in use"


async def test_loading_templates_leaves_most_of_the_time_to_others(monkeypatch: pytest.MonkeyPatch) -> None:
    """If it didn't, storing an event after a start would take many seconds on a busy machine."""
    compile_s, rests = 0.02, AsyncMock()
    templates = SimpleNamespace(list_templates=lambda: ["a", "b"], get_template=lambda _: time.sleep(compile_s))
    monkeypatch.setattr("zkdash.web.server.environment", lambda: templates)
    monkeypatch.setattr("zkdash.common.tasks.asyncio", SimpleNamespace(sleep=rests))
    await load_templates()
    assert [rest.args[0] >= 4 * compile_s for rest in rests.await_args_list] == [True, True]


async def test_event_loop_goes_on_while_a_template_waits_for_the_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    loop = asyncio.get_running_loop()
    has_loop_run = threading.Event()

    def wait_for_disk(_name: str) -> None:
        loop.call_soon_threadsafe(has_loop_run.set)
        assert has_loop_run.wait(patience_s())

    templates = SimpleNamespace(list_templates=lambda: ["a"], get_template=wait_for_disk)
    monkeypatch.setattr("zkdash.web.server.environment", lambda: templates)

    await load_templates()

    assert has_loop_run.is_set()


@pytest.mark.parametrize(
    ("addresses", "public_url", "urls"),
    [
        ([("0.0.0.0", 2180), ("0.0.0.0", 8080)], "https://zk.example.com", ["https://zk.example.com/"]),  # noqa: S104 - not bound
        ([("0.0.0.0", 2180), ("::", 2180)], "", ["http://127.0.0.1:2180/", "http://[::1]:2180/"]),  # noqa: S104 - not bound
        ([("127.0.0.1", 9)], "https://zk.example.com", ["http://127.0.0.1:9/", "https://zk.example.com/"]),
        ([("127.0.0.1", 9)], "http://127.0.0.1:9", ["http://127.0.0.1:9/"]),
    ],
)
def test_printed_urls_can_be_opened(addresses, public_url, urls):
    assert list_browser_urls(addresses, public_url) == urls
