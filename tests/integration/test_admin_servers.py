"""Real AdminServers, and servers on one host that share the guessed address of one."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import pytest

from tests.support.servers.certificates import secure_port
from tests.support.servers.timeouts import extend_timeouts
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.services.probes import QUICK, Container, watched
from tests.support.until import until
from zkdash.config.clusters import ClusterConfig, TlsConfig
from zkdash.demo import free_port
from zkdash.ensemble.verdict import Health
from zkdash.features.sessions.tracker import SessionTracker
from zkdash.zookeeper.admin import Command, CommandAnswer, CommandTarget, FailureReason, Transport
from zkdash.zookeeper.admin.commands import ask

pytestmark = pytest.mark.zookeeper


@pytest.fixture(autouse=True)
def patient(monkeypatch: pytest.MonkeyPatch) -> None:
    """Wait for AdminServers: after three late answers, zkdash wouldn't ask one again for ten minutes."""
    extend_timeouts(monkeypatch)


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("secure")


@pytest.fixture(scope="module")
def secure(folder: Path) -> Iterator[tuple[ZooKeeperServer, int]]:
    """A server with an AdminServer, and its TLS port."""
    port = free_port()
    with ZooKeeperServer(folder / "zookeeper", admin=True, **secure_port(folder, port)) as server:
        yield server, port


def over_tls(folder: Path, admin: ZooKeeperServer, *ports: int) -> Container:
    """A cluster of servers with TLS, for which zkdash guesses the address of the AdminServer `admin`."""
    guess = admin.admin_url.replace("127.0.0.1", "{host}")
    tls = TlsConfig(ca=folder / "certificate.pem")
    return Container(ClusterConfig("c", tuple(("127.0.0.1", port) for port in ports), admin=(guess,), tls=tls, **QUICK))


async def test_admin_server_of_another_server_does_not_hide_a_closed_port(
    folder: Path, secure: tuple[ZooKeeperServer, int]
) -> None:
    server, port = secure
    nobody = free_port()
    async with watched(over_tls(folder, server, nobody)) as alone:
        await until(lambda: len(alone.samples) > 5)
        assert not any(sample.ok for sample in alone.samples)
        assert alone.view().verdict.health is Health.UNKNOWN
    async with watched(over_tls(folder, server, port, nobody)) as one:
        assert (await one.verdict(lambda verdict: verdict.serving)).unreachable == (f"127.0.0.1:{nobody}",)


async def test_the_admin_server_of_a_port_for_tls_is_recognised(
    folder: Path, secure: tuple[ZooKeeperServer, int]
) -> None:
    server, port = secure
    async with watched(over_tls(folder, server, port)) as one:
        await until(lambda: any(sample.full and sample.way is Transport.ADMIN for sample in one.samples))
        await one.verdict(lambda verdict: verdict.health is Health.HEALTHY)


async def test_the_admin_server_of_another_port_for_tls_is_refused(
    folder: Path, secure: tuple[ZooKeeperServer, int], tmp_path: Path
) -> None:
    with ZooKeeperServer(tmp_path / "other", admin=True) as other:
        async with watched(over_tls(folder, other, secure[1])) as probing:

            def reasons() -> set[FailureReason]:
                return {refusal.kind for refused in probing.view().refusals.values() for refusal in refused}

            await until(lambda: FailureReason.FOREIGN_ADMIN_SERVER in reasons())
            assert not any(sample.way is Transport.ADMIN for sample in probing.samples)


@pytest.mark.parametrize("way", [Transport.WORD, Transport.ADMIN])
async def test_counter_of_expired_sessions_is_found_in_both_forms(
    secure: tuple[ZooKeeperServer, int], way: Transport
) -> None:
    server, admin = secure[0], secure[0].admin_url if way is Transport.ADMIN else ""
    answer = await ask(
        CommandTarget("zk1", "127.0.0.1", server.client_port, "127.0.0.1", admin, guessed=False), Command.MNTR
    )
    assert isinstance(answer, CommandAnswer)
    assert answer.transport is way
    with mock.patch.object(SessionTracker, "note_expiry_counter") as counted:
        SessionTracker().add_answers([answer], answer.at)
    counted.assert_called_once_with("zk1", 0, answer.at)
