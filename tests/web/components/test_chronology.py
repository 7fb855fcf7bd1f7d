"""A chronology has one entry for each fact. Times are seconds."""

from __future__ import annotations

from dataclasses import replace

from zkdash.alerts.incidents import Incident
from zkdash.common.events import Cause, Severity
from zkdash.common.sentences import Sentence, to_phrases
from zkdash.ensemble.server_states import ServerState, ServerStateChange
from zkdash.web.components.chronology import list_entries, unfold

LEADER, FOLLOWER = ServerState.LEADER, ServerState.FOLLOWER
DOWN, LOOKING = ServerState.DOWN, ServerState.NOT_SERVING


def change(at: float, server: str, was: ServerState, now: ServerState, **fields: object) -> ServerStateChange:
    return ServerStateChange("a", server, round(1000 * at), was, now, **fields)


def alert(rule: str, subject: str = "", *, since: int, fired: int, resolved: int | None = None) -> Incident:
    phrases = Sentence(to_phrases("it fires"), "a", since=1000 * since).to_json()
    fields = (fired, "a", rule, subject, Severity.WARNING, Cause.FIRING, "it fires", 1000 * fired, fired, 0)
    opened = Incident(*fields, reason_phrases=phrases)
    return opened if resolved is None else replace(opened, resolved_at=1000 * resolved, resolved_event_id=resolved)


def describe(changes: list[ServerStateChange], *alerts: Incident, since: int = 0) -> list[list[str]]:
    entries = list_entries([], changes, 1000 * since, alerts)
    return [[each.text for each in (entry, *entry.repeats)] for entry in entries]


LOST_QUORUM = [
    change(10, "zk3", FOLLOWER, DOWN),
    change(100, "zk2", FOLLOWER, LOOKING),
    change(101, "zk1", LEADER, DOWN),
    change(200, "zk2", LOOKING, LEADER),
    change(201, "zk3", DOWN, FOLLOWER),
]


def test_alerts_are_folded_into_the_change_that_they_repeat() -> None:
    alerts = (
        alert("quorum-at-risk", since=10, fired=40),
        alert("server-down", "zk3", since=10, fired=70, resolved=202),
        alert("no-leader", since=100, fired=105, resolved=200),
        alert("server-down", "zk1", since=101, fired=161),
        alert("election", since=200, fired=203),
    )
    assert describe(LOST_QUORUM, *alerts) == [
        ["zk3 is down", "Alert fired: no fault tolerance left", "Alert fired: server down (zk3)"],
        ["zk2 is up but not serving requests"],
        ["zk1 is down", "Alert fired: no quorum or down", "Alert fired: server down (zk1)"],
        ["zk2 elected leader", "Alert resolved: no quorum or down"],
        ["zk3 is back up", "Alert resolved: server down (zk3)"],
    ]
    unfolded = unfold(list_entries([], LOST_QUORUM, 0, alerts))
    assert [entry.at // 1000 for entry in unfolded if entry.kind == "alerts"] == [40, 70, 105, 161, 200, 202]


def test_alert_that_says_something_new_has_its_own_entry() -> None:
    for news in (
        alert("sync-timeout", since=10, fired=12),
        alert("server-down", "zk9", since=10, fired=70),
        alert("server-down", "zk3", since=50, fired=110),
    ):
        (fact, (own,)) = describe(LOST_QUORUM[:1], news)
        assert fact == ["zk3 is down"]
        assert own.startswith("Alert fired")


def test_of_earlier_changes_only_failures_are_listed() -> None:
    changes = [change(5, "zk1", LOOKING, LEADER), change(10, "zk3", FOLLOWER, DOWN)]
    assert describe(changes, since=9000) == [["zk3 is down"]]


def test_restart_that_is_detected_late_belongs_to_the_recovery() -> None:
    changes = [change(at, "zk1", FOLLOWER, FOLLOWER, restarted=True) for at in (11, 19)]
    entries = list_entries([], [change(1, "zk1", DOWN, FOLLOWER), *changes], 0)
    assert [(entry.at, entry.text, entry.detail) for entry in entries] == [
        (1000, "zk1 is back up", "Restarted"),
        (19_000, "zk1 restarted", ""),
    ]


def test_server_that_was_only_out_of_reach_is_not_called_back_up() -> None:
    silent = change(10, "zk1", LEADER, ServerState.SILENT, since=6000)
    entries = list_entries([], [silent, change(30, "zk1", ServerState.SILENT, LEADER, kept_serving=True)], 0)
    assert [(entry.at, entry.text) for entry in entries] == [
        (6000, "zk1 isn't responding"),
        (30_000, "zk1 is reachable again"),
    ]


def test_only_the_role_after_an_election_is_listed() -> None:
    changes = [
        change(1, "zk1", LOOKING, FOLLOWER),
        change(2, "zk1", FOLLOWER, DOWN),
        change(3, "zk1", DOWN, FOLLOWER, restarted=True),
        change(3.5, "zk2", LOOKING, FOLLOWER),
        change(4, "zk1", FOLLOWER, LEADER),
        change(20, "zk1", LEADER, FOLLOWER),
    ]
    assert [(entry.at, entry.text, entry.detail) for entry in list_entries([], changes, 0)] == [
        (1000, "zk1 is back up", ""),
        (2000, "zk1 is down", ""),
        (3500, "zk2 is back up", ""),
        (4000, "zk1 elected leader", "Restarted"),
        (20_000, "zk1 changed from leader to follower", ""),
    ]
