"""Try a cluster before it's configured: can it be reached and read, and what do its servers allow?"""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import dataclass, replace

from kazoo.exceptions import KazooException, NoAuthError, NoNodeError

from zkdash.common.events import Diagnosis
from zkdash.config.clusters import ClusterConfig, TlsConfig
from zkdash.config.grammar import write_item
from zkdash.ensemble.address_trial import AddressTest, mark_strays, try_addresses
from zkdash.ensemble.connection_advice import (
    CONNECTING_HELP,
    CREDENTIALS_HELP,
    SERVERS_HELP,
    advise_on_connecting,
    advise_on_refused_znode,
)
from zkdash.ensemble.prober import EnsembleProber
from zkdash.ensemble.refusals import find_refusals
from zkdash.ensemble.samples import Sample
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.zookeeper import ClusterUnavailable
from zkdash.zookeeper.addresses import server_name
from zkdash.zookeeper.admin.commands import ProbeClient
from zkdash.zookeeper.admin.whitelist import KEEP_EXISTING_WORDS
from zkdash.zookeeper.container import ClusterContainer
from zkdash.zookeeper.service import temporary_container

CONNECT_TIMEOUT_S = 6.0
FURTHER_SERVERS_TIMEOUT_S = 3.0
"""A dead host may use up all of CONNECT_TIMEOUT_S before the next server is tried."""
PROBE_TIMEOUT_S = 6.0
PROBE_INTERVAL_S = 0.5


@dataclass(frozen=True, slots=True)
class ConnectionTest:
    """The result of a trial. `problems` are sentences that say what doesn't work and how to solve it.

    `status` is None if zkdash couldn't connect. `help_path` is the manual's section about the first problem.
    `reason` and `diagnosis` say, without advice, why zkdash couldn't connect or couldn't read the path.
    """

    config: ClusterConfig
    found: tuple[str, ...] = ()
    problems: tuple[str, ...] = ()
    status: EnsembleStatus | None = None
    help_path: str = ""
    reason: str = ""
    diagnosis: Diagnosis | None = None
    lacks_commands: bool = False
    addresses: tuple[AddressTest, ...] = ()

    @property
    def connected(self) -> bool:
        return self.status is not None


async def try_cluster(config: ClusterConfig) -> ConnectionTest:
    """Connect to a cluster, read its path and probe its servers. Takes at most about 20 seconds."""
    test, addresses = await asyncio.gather(_try_session(config), try_addresses(config))
    return replace(test, addresses=mark_strays(addresses, test.status.verdict) if test.status else addresses)


async def _try_session(config: ClusterConfig) -> ConnectionTest:
    fast_probing_config = replace(
        config, probe=True, probe_every_s=PROBE_INTERVAL_S, probe_full_every_s=PROBE_INTERVAL_S
    )
    timeout_s = CONNECT_TIMEOUT_S + (FURTHER_SERVERS_TIMEOUT_S if len(config.servers) > 1 else 0)
    try:
        async with temporary_container(fast_probing_config, timeout_s) as container:
            connected_sentence = f"Connected to {container.status.server}."
            path_test = await _try_reading_path(config, container)
            status = await _probe_until_complete(container)
    except ClusterUnavailable as error:
        return _describe_failed_connection(config, error)

    advice_on_commands = _advise_on_refused_commands(status)
    return ConnectionTest(
        config,
        found=(connected_sentence, *path_test.found, *_describe_servers(status)),
        problems=(*path_test.problems, *advice_on_commands),
        status=status,
        help_path=path_test.help_path or (SERVERS_HELP if advice_on_commands else ""),
        reason=path_test.reason,
        diagnosis=path_test.diagnosis,
        lacks_commands=bool(advice_on_commands),
    )


def _describe_failed_connection(config: ClusterConfig, error: ClusterUnavailable) -> ConnectionTest:
    reason = (error.reason or "no server responded").rstrip(".")
    diagnosis = error.diagnosis if error.reason else Diagnosis.NO_RESPONSE
    step = advise_on_connecting(config, diagnosis)
    advice = f"{step.text} To test the port, run: {step.command}" if step.command else step.text
    if error.diagnosis is Diagnosis.TLS_MISMATCH and not config.tls:
        config = replace(config, tls=TlsConfig())  # for the lines that are offered
    problems = (f"Connection failed: {reason}.", advice)
    return ConnectionTest(config, problems=problems, help_path=step.help_path, reason=reason, diagnosis=diagnosis)


async def _try_reading_path(config: ClusterConfig, container: ClusterContainer) -> ConnectionTest:
    try:
        _value, stat = await container.data("/")  # relative to the cluster's path
    except NoNodeError:
        problem = f"{config.path} doesn't exist in this cluster. zkdash never creates it: check the path."
    except NoAuthError:
        problem = f"The ACL of {config.path} doesn't allow zkdash to read it."
        problems = (f"{problem} {advise_on_refused_znode(config)}",)
        return ConnectionTest(
            config, problems=problems, help_path=CREDENTIALS_HELP, reason=problem, diagnosis=Diagnosis.ACCESS_DENIED
        )
    except (KazooException, ClusterUnavailable, OSError) as error:
        problem = f"{config.path} can't be read: {error or type(error).__name__}."
    else:
        finding = f"{config.path} has {stat.numChildren:,} {'child' if stat.numChildren == 1 else 'children'}."
        return ConnectionTest(config, found=(finding,))
    return ConnectionTest(config, problems=(problem,), help_path=CONNECTING_HELP, reason=problem)


async def _probe_until_complete(container: ClusterContainer) -> EnsembleStatus:
    """Probe the servers until their status is complete, for at most PROBE_TIMEOUT_S."""
    completed = asyncio.Event()

    def on_sampled(prober: EnsembleProber, _samples: list[Sample], _changed: bool) -> None:
        if is_probing_complete(prober.status):
            completed.set()

    client = ProbeClient()
    prober = EnsembleProber([container], client, on_sampled, initial_delay_s=0)
    try:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(PROBE_TIMEOUT_S):
                await completed.wait()
        return prober.status
    finally:
        await prober.stop()
        await client.close()


def is_probing_complete(status: EnsembleStatus) -> bool:
    """Return whether each server has answered or failed in a full round."""
    for server in status.servers:
        for sample in (status.samples.get(server.name), status.full_samples.get(server.name)):
            if sample is None:
                return False
            if sample.refusal is not None and sample.refusal.is_probe_timeout:
                return False  # it may only be slow for a moment
    return bool(status.servers)


def _describe_servers(status: EnsembleStatus) -> list[str]:
    sentences = [f"Ensemble: {status.verdict.sentence}."]
    versions = sorted({sample.version for sample in status.samples.values() if sample.version})
    if versions:
        sentences.append(f"Version: {', '.join(versions)}.")
    return sentences


def _advise_on_refused_commands(status: EnsembleStatus) -> list[str]:
    """Return how to allow the commands that the servers refuse, if there are any."""
    refusals = find_refusals(status)
    if refusals is None:
        return []
    servers = refusals.remaining_servers or "each server"
    restart = "restart it" if refusals.is_standalone else "do a rolling restart"
    advice = f"To see clients, more charts and risk checks, add {refusals.line} to zoo.cfg on {servers}, and {restart}."
    return [f"{advice} {KEEP_EXISTING_WORDS}"]


def format_config_section(config: ClusterConfig, label: str = "") -> str:
    """Return the cluster's section for a configuration file."""
    lines = [f"[zookeeper:{config.name}]", f"servers = {', '.join(server_name(*server) for server in config.servers)}"]
    if config.path != "/":
        lines.append(f"path = {write_item(config.path)}")
    if config.tls:
        lines.append("tls = yes")
    if label:
        lines.append(f"label = {label}")
    return "\n".join(lines) + "\n"
