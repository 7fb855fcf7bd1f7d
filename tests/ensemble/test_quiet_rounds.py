"""Which servers are probed quietly, round by round. Trouble must show in the very next one."""

from __future__ import annotations

import asyncio
import math
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from kazoo.exceptions import NoAuthError

from tests.support.builders.responses import SRVR
from tests.support.services.probes import Container
from zkdash.common.clock import now_ms
from zkdash.config.clusters import ClusterConfig
from zkdash.ensemble import prober, quiet_probe
from zkdash.ensemble.quiet_probe import CALM_AFTER_S
from zkdash.features.metrics.families import build_server_families
from zkdash.zookeeper.admin import Command, CommandError, FailureReason
from zkdash.zookeeper.admin.commands import ProbeClient
from zkdash.zookeeper.states import CheckStatus, WriteStatus

OF_SESSION, FOLLOWER, LEADER = ALL = (1, 2, 3)
"""The ports of the servers."""


class Servers(ProbeClient):
    """Stands in for the client that probes three servers without an AdminServer."""

    def __init__(self):
        super().__init__()
        self.down = set()
        self.asked = []

    def send_four_letter_word(self, target, command):
        if command is Command.SRVR:
            self.asked.append(target.port)
        return asyncio.ensure_future(self._respond(target.port, command))

    async def _respond(self, port, command):
        if port in self.down:
            raise CommandError(FailureReason.UNREACHABLE, "connection refused")
        role = b"leader" if port == LEADER else b"follower"
        if command is Command.SRVR:
            return SRVR.replace(b"leader", role).replace(b"Outstanding: 2", b"Outstanding: 0")
        if command is Command.MNTR:
            return b"zk_version\t3.9.2\nzk_server_state\t%s\nzk_uptime\t600000\n" % role
        raise CommandError(FailureReason.NOT_ALLOWED, "not in the whitelist")

    async def ask_admin_server(self, target, command):
        raise CommandError(FailureReason.NO_ADMIN_SERVER, "connection refused")

    async def fetch_client_port_from_admin(self, target):
        raise CommandError(FailureReason.NO_ADMIN_SERVER, "connection refused")


class Rounds:
    """A prober whose rounds the test runs, on a clock of its own."""

    def __init__(self, monkeypatch):
        self.seconds = 0.0
        monkeypatch.setattr(prober, "time", SimpleNamespace(monotonic=lambda: self.seconds))
        monkeypatch.setattr(quiet_probe, "MEASURE_INTERVAL_S", math.inf)
        self.servers = Servers()
        self.cluster = Container(ClusterConfig("prod", tuple(("127.0.0.1", port) for port in ALL)))
        self.cluster.session = f"127.0.0.1:{OF_SESSION}"
        self.cluster.last_zxid = 0x10000012D
        self.prober = prober.EnsembleProber([self.cluster], self.servers, lambda *_: None, initial_delay_s=math.inf)

    async def run(self, *, after_s=1.0):
        """Run one round, and return the servers that got no `srvr`."""
        self.seconds += after_s
        self.servers.asked.clear()
        await self.prober._run_round()
        return set(ALL).difference(self.servers.asked)


@pytest.fixture
async def rounds(monkeypatch):
    """The rounds of an ensemble that has just become calm."""
    rounds = Rounds(monkeypatch)
    await rounds.prober._search_servers_and_update_probes()
    await rounds.run()
    await rounds.prober._run_full_round()
    await rounds.run()
    await rounds.run(after_s=CALM_AFTER_S)
    yield rounds
    await rounds.prober.stop()


async def test_session_vouches_only_for_its_own_server(rounds):
    assert await rounds.run() == {OF_SESSION}

    rounds.servers.down = {FOLLOWER}
    await rounds.run()
    assert not rounds.prober.status.samples[f"127.0.0.1:{FOLLOWER}"].ok


async def test_each_failure_of_a_server_ends_quiet_probes_until_it_is_calm_again(rounds):
    for _ in range(2):
        rounds.servers.down = {FOLLOWER}
        await rounds.run()
        assert await rounds.run() == set()
        assert await rounds.run(after_s=CALM_AFTER_S) == set()

        rounds.servers.down = set()
        await rounds.run()
        assert await rounds.run(after_s=CALM_AFTER_S - 1) == set()
        assert await rounds.run() == {OF_SESSION}


async def test_unanswered_write_check_ends_quiet_probes_at_once(rounds):
    rounds.cluster.writes = WriteStatus(sync=CheckStatus(answered=False))
    assert await rounds.run() == set()


async def test_probes_are_not_quiet_right_after_a_disconnect(rounds):
    rounds.cluster.session = None
    await rounds.run()
    rounds.cluster.session = f"127.0.0.1:{OF_SESSION}"
    assert await rounds.run() == set()


async def test_refused_read_of_the_root_counts_as_a_response(rounds):
    rounds.cluster.exists_async = AsyncMock(side_effect=NoAuthError)
    assert await rounds.run() == {OF_SESSION}
    assert await rounds.prober._find_server_that_answers_read() == f"127.0.0.1:{OF_SESSION}"


async def test_each_scrape_has_the_uptimes_except_of_a_server_that_may_have_restarted(rounds):
    def list_servers_with_uptime():
        families = {family.name: family for family in build_server_families([rounds.prober.status], now_ms(), ())}
        return {int(one.labels["server"].split(":")[1]) for one in families["zkdash_server_uptime_seconds"].samples}

    assert list_servers_with_uptime() == set(ALL)

    for down in ({FOLLOWER}, set()):
        rounds.servers.down = down
        await rounds.run()
        assert list_servers_with_uptime() == {OF_SESSION, LEADER}
