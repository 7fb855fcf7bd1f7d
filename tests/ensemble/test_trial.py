"""Testing a cluster before it's added waits for the status of each server."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from zkdash.common.events import Diagnosis, State
from zkdash.config.clusters import ClusterConfig
from zkdash.ensemble import trial
from zkdash.ensemble.probe import TIMEOUT_REASON
from zkdash.ensemble.samples import Sample, Server
from zkdash.ensemble.trial import is_probing_complete
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.zookeeper import ClusterUnavailable
from zkdash.zookeeper.admin import Command, CommandFailure, FailureReason

SERVERS = (Server("zk1", "zk1", 2181), Server("zk2", "zk2", 2181))


def samples(second: str | None) -> dict[str, Sample]:
    """Return the samples of a serving server and of one that failed for a reason. None means that it has no sample."""
    samples = {"zk1": Sample("c", "zk1", 0, ok=True)}
    if second is not None:
        refusal = CommandFailure(
            "zk2", Command.SRVR, FailureReason.NEVER_REACHED, second, is_probe_timeout=second == TIMEOUT_REASON
        )
        samples["zk2"] = Sample("c", "zk2", 0, ok=False, refusal=refusal)
    return samples


@pytest.mark.parametrize(
    ("latest", "full", "complete"),
    [
        (None, None, False),
        (TIMEOUT_REASON, TIMEOUT_REASON, False),
        ("connection refused", None, False),
        ("connection refused", TIMEOUT_REASON, False),
        ("connection refused", "connection refused", True),
    ],
)
def test_slow_server_is_awaited_and_one_that_is_down_is_not(
    latest: str | None, full: str | None, complete: bool
) -> None:
    assert is_probing_complete(EnsembleStatus("c", SERVERS, samples(latest), samples(full))) is complete


def test_status_without_servers_is_not_complete() -> None:
    assert not is_probing_complete(EnsembleStatus("c"))


async def test_lines_for_a_port_that_expects_tls_turn_it_on(monkeypatch) -> None:
    error = ClusterUnavailable("c", State.LOST, 0, "expects TLS", diagnosis=Diagnosis.TLS_MISMATCH)
    monkeypatch.setattr(trial, "temporary_container", Mock(side_effect=error))

    result = await trial.try_cluster(ClusterConfig("c", (("zk1", 2281),)))

    assert result.problems[-1].startswith("Set tls = yes.")
    assert "tls = yes" in trial.format_config_section(result.config)
