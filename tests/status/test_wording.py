"""A cluster's state is the worse of zkdash's session and the ensemble, with a sentence that explains it."""

from __future__ import annotations

from dataclasses import replace

from tests.support.builders.conditions import condition_of
from tests.support.builders.verdicts import view_of
from zkdash.common.events import Cause, State
from zkdash.ensemble.samples import MemberType, Sample, Server, ServerRole
from zkdash.ensemble.verdict import EnsembleStatus, Health, Verdict, assess_ensemble
from zkdash.status.model import ClusterCondition, Level
from zkdash.status.server_wording import explain_servers, format_verdict_sentence
from zkdash.status.wording import describe_zookeeper, explain_zookeeper, list_search_words, name_problem
from zkdash.web.components.cluster_status import list_server_marks
from zkdash.zookeeper.admin import Command, CommandFailure, FailureReason
from zkdash.zookeeper.states import ClusterStatus

NOW = 1_000_000
NAMES = ("zk1:2181", "zk2:2181", "zk3:2181")
CONNECTED = ClusterStatus(State.CONNECTED, Cause.CONNECTED, NOW - 60_000, 1, NAMES[0], "", 10.0)
LOST = replace(CONNECTED, state=State.LOST, cause=Cause.SESSION_TIMEOUT, reason="no answer from zk1")


def test_a_host_keeps_its_spelling_at_the_start_of_a_sentence() -> None:
    view = EnsembleStatus(
        "a", (Server("localhost:2181", "localhost", 2181),), verdict=Verdict(Health.UNKNOWN, "localhost doesn't answer")
    )
    assert format_verdict_sentence(view) == "localhost doesn't answer"


def ensemble(*roles: ServerRole | None) -> EnsembleStatus:
    """Return an ensemble of servers in these roles. None stands for a server that refuses connections."""
    votes = MemberType.PARTICIPANT
    servers = tuple(Server(name, name[:3], 2181, peer=votes, listed=True) for name in NAMES[: len(roles)])
    refusal = CommandFailure("", Command.SRVR, FailureReason.UNREACHABLE, "connection refused", is_port_closed=True)
    samples = {
        server.name: Sample("a", server.name, NOW, ok=True, role=role)
        if role not in (None, ServerRole.LOOKING)
        else Sample("a", server.name, NOW, ok=False, role=role or ServerRole.UNKNOWN, refusal=refusal)
        for server, role in zip(servers, roles, strict=True)
    }
    return EnsembleStatus(
        "a", servers, samples, verdict=assess_ensemble(servers, samples, NOW, listed_voter_count=len(roles))
    )


def said(state: ClusterCondition) -> tuple[Level, str, str]:
    return state.level, name_problem(state), "".join(explain_zookeeper(state))


def test_a_healthy_ensemble_says_how_many_may_fail() -> None:
    view = ensemble(ServerRole.FOLLOWER, ServerRole.LEADER, ServerRole.FOLLOWER)
    assert said(condition_of(CONNECTED, view)) == (
        Level.OK, "healthy", "3 of 3 serving, tolerates 1 failure.",
    )  # fmt: skip


def test_an_ensemble_at_risk_is_worse_than_a_session_that_is_connected() -> None:
    view = ensemble(ServerRole.FOLLOWER, ServerRole.LEADER, None)
    state = condition_of(CONNECTED, view)
    why = "2 of 3 serving, no fault tolerance left: zk3 is refusing connections."
    assert said(state) == (Level.WARNING, "at risk", why)
    assert explain_zookeeper(state).point == "no fault tolerance left"
    assert [mark.look for mark in list_server_marks(view)] == ["connected", "leader", "lost"]


def test_a_lost_quorum_explains_a_lost_session() -> None:
    view = ensemble(None, ServerRole.LOOKING, None)
    why = "1 of 3 up; quorum needs 2. zk1 and zk3 are refusing connections; zk2 has no leader."
    assert said(condition_of(LOST, view)) == (Level.CRITICAL, "no quorum", why)


def test_newer_session_proves_that_there_is_a_quorum() -> None:
    view = ensemble(None, ServerRole.LOOKING, None)
    assert condition_of(replace(CONNECTED, since=NOW + 1), view).level is Level.OK
    assert condition_of(replace(CONNECTED, since=NOW - 1), view).level is Level.CRITICAL


def test_a_lost_session_is_worse_than_servers_that_serve() -> None:
    view = ensemble(ServerRole.FOLLOWER, ServerRole.LEADER, ServerRole.FOLLOWER)
    assert said(condition_of(LOST, view)) == (
        Level.CRITICAL, "unreachable", "zkdash couldn't reconnect within the session timeout: no answer from zk1.",
    )  # fmt: skip
    assert name_problem(condition_of(replace(LOST, cause=Cause.NEVER_CONNECTED), None)) == "never connected"
    assert condition_of(replace(LOST, cause=Cause.STARTING), None).level is Level.CONNECTING


def test_a_disconnect_does_not_claim_that_other_clients_can_write() -> None:
    view = ensemble(ServerRole.FOLLOWER, ServerRole.LEADER, ServerRole.FOLLOWER)
    suspended = replace(LOST, state=State.SUSPENDED, cause=Cause.CONNECTION_LOST)

    assert "can read and write" not in describe_zookeeper(condition_of(suspended, view)).effect_on_clients
    assert "can read and write" in describe_zookeeper(condition_of(LOST, view)).effect_on_clients


def test_filters_still_find_a_cluster_by_its_released_word() -> None:
    view = ensemble(ServerRole.FOLLOWER, ServerRole.LEADER, ServerRole.FOLLOWER)
    assert list_search_words(condition_of(CONNECTED, view)) == "healthy fine"
    assert list_search_words(condition_of(LOST, view)) == "unreachable lost no answer"


def test_unresponsive_servers_are_not_counted_as_down() -> None:
    view = view_of("silent, 2 × down", "3 servers vote")
    assert "".join(explain_servers(view)).startswith("0 of 3 responding; quorum needs 2.")
    assert list_server_marks(view)[0].description == "zk1 isn't responding"


def test_cluster_is_down_if_its_only_server_refuses_connections() -> None:
    assert name_problem(condition_of(LOST, view_of("down", "1 server votes"))) == "down"
