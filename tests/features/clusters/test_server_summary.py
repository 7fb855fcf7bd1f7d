"""What the top of a server's page says: its state, since when, what it was before, and what to check."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.support.builders.verdicts import NOW, sample, view_of
from zkdash.ensemble.server_states import ServerState, ServerStateChange
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.features.clusters.server_summary import LastKnown, Start, choose_server_step, summarize_server
from zkdash.features.clusters.servers import build_row
from zkdash.web.components.cluster_status import list_server_marks
from zkdash.web.components.sparkline import Sparkline

THIRD = "zk3:2181"
FOLLOWER, DOWN = ServerState.FOLLOWER, ServerState.DOWN


def change(at: int, was: ServerState | None, now: ServerState, **more) -> ServerStateChange:
    return ServerStateChange("c", THIRD, at, was, now, version="3.8.4", **more)


def summarize(status: EnsembleStatus, *changes: ServerStateChange):
    server = status.servers[2]
    return summarize_server(status, server, build_row(status, server, Sparkline("", ""), None), changes)


@pytest.mark.parametrize(
    ("stands", "word", "evidence", "remarks"),
    [
        ("follower", "follower", "", ""),
        ("down", "down", "Refusing connections", ""),
        ("silent", "not responding", "", "timed out."),
        ("closes connections", "closing connections", "", ""),
        ("not reachable", "not responding", "", "timed out."),
        (
            "not reachable; zk3 isn't configured",
            "unreachable",
            "Status unknown",
            "timed out; listed by the ensemble, not in zkdash's configuration.",
        ),
        ("not serving", "not serving", "", "It may be starting, loading its data or looking for a leader."),
        ("TLS error", "TLS error", "", "TLS failed: the server's certificate has expired."),
        ("not asked", "not checked yet", "", ""),
    ],
)
def test_state_is_that_of_the_servers_chip(stands, word, evidence, remarks):
    status = view_of(*f"leader, follower, {stands}".split("; "))
    summary = summarize(status)
    assert (summary.word, summary.evidence, summary.remarks) == (word, evidence, remarks)
    assert summary.mark == list_server_marks(status)[2]


def test_server_of_another_ensemble_is_not_called_serving():
    summary = summarize(view_of("leader, follower, other ensemble"), change(10, DOWN, FOLLOWER))
    assert (summary.word, summary.is_serving, summary.start) == ("other ensemble", False, None)


@pytest.mark.parametrize(
    ("stands", "changes", "start"),
    [
        ("down", [change(50, FOLLOWER, DOWN, since=49)], Start(49)),
        ("down", [change(50, None, DOWN), change(20, FOLLOWER, DOWN)], Start(50, is_first_observation=True)),
        ("down", [change(10, DOWN, FOLLOWER)], None),
        ("down", [], None),
        ("follower", [change(10, DOWN, FOLLOWER)], Start(10)),
        ("follower", [change(10, None, FOLLOWER)], Start(10, is_first_observation=True)),
        ("follower", [change(10, DOWN, FOLLOWER, kept_serving=True)], None),
    ],
)
def test_start_is_only_stated_if_it_was_observed(stands, changes, start):
    assert summarize(view_of(f"leader, follower, {stands}"), *changes).start == start


def test_second_failure_does_not_take_the_start_of_the_first():
    status = replace(view_of("leader, follower, down"), last_serving_samples={THIRD: sample(THIRD, "follower")})
    assert summarize(status, change(NOW - 1, FOLLOWER, DOWN)).start is None
    assert summarize(status, change(NOW + 1, FOLLOWER, DOWN)).start == Start(NOW + 1)


@pytest.mark.parametrize(
    ("changes", "duration_ms", "until"),
    [
        ([change(90, None, DOWN), change(50, FOLLOWER, DOWN), change(10, DOWN, FOLLOWER)], 40, 50),
        ([change(50, FOLLOWER, DOWN), change(10, None, FOLLOWER)], None, 50),
        ([change(90, None, DOWN), change(10, DOWN, FOLLOWER)], None, None),
    ],
)
def test_last_known_role_survives_a_restart_of_zkdash(changes, duration_ms, until):
    last_known = summarize(view_of("leader, follower, down"), *changes).last_known
    assert last_known == LastKnown(role="follower", duration_ms=duration_ms, until=until, version="3.8.4", zxid=None)


def test_server_that_never_served_has_no_last_known_role():
    changes = change(90, ServerState.NOT_SERVING, DOWN), change(10, None, ServerState.NOT_SERVING)
    assert summarize(view_of("leader, follower, down"), *changes).last_known is None


@pytest.mark.parametrize(
    ("servers", "step"),
    [
        ("leader, down, down, 2 × follower", "Check that ZooKeeper is running on zk3."),
        ("leader, down, silent, 2 × follower", "Check the host and network of zk3."),
        ("leader, down, not serving, 2 × follower", "Check the log on zk3, and the network between the servers."),
        ("down, down, not serving", "Check that ZooKeeper is running on zk1 or zk2."),
        ("leader, follower, not reachable", "Check the host and network of zk3."),
        (
            "leader, follower, not reachable; zk3 isn't configured",
            "Check that ZooKeeper is running on zk3, and that zkdash's host can reach it.",
        ),
        ("leader, down, follower", None),
    ],
)
def test_next_step_is_about_this_server_unless_it_waits_for_others(servers, step):
    status = view_of(*servers.split("; "))
    chosen = choose_server_step(status, status.servers[2])
    assert (chosen and chosen.what) == step
