"""An event says what happened, without the name of its rule, its times and its advice."""

from __future__ import annotations

from dataclasses import replace

import pytest

from zkdash.common.events import Cause, EventKind, Severity
from zkdash.common.sentences import Sentence, to_full_text, to_phrases
from zkdash.config.rules import RuleConfig
from zkdash.rules.catalog import incident_types
from zkdash.rules.firing import RuleState, apply_evaluations
from zkdash.rules.rule import Evaluation
from zkdash.timeline.events import Event
from zkdash.timeline.wording import date_events, describe_event, format_event_title

FIRING = RuleState(since=0, last_seen_at=0, firing_severity=Severity.WARNING)


def event_of(rule: str, reading: Evaluation, config: RuleConfig | None) -> Event:
    """Return the event that is recorded when a rule about zk2 fires, resolves or is turned off."""
    key = (rule, "zk2")
    held = {} if reading.is_true else {key: FIRING}
    _, (change,) = apply_evaluations(held, {key: reading}, lambda _: config, (), 60_000)
    sentence = Sentence(to_phrases(change.reason), "a")
    cause = Cause.FIRING if change.firing else Cause.RESOLVED
    texts = {"reason": to_full_text(sentence.phrases), "reason_phrases": sentence.to_json()}
    return Event("a", 60_000, EventKind.RULE, cause, id=1, rule=rule, subject="zk2", **texts)


@pytest.mark.parametrize("is_of_released_version", [False, True])
@pytest.mark.parametrize(
    ("rule", "reading", "expected"),
    [
        ("no-leader", Evaluation(True, summary="no leader", advice="the logs"), "No leader."),
        ("fsync", Evaluation(True, summary="zk2 takes 3 s", limit="1 s"), "zk2 takes 3 s (limit 1 s)."),
        ("slow", Evaluation(True, summary="zk2 is slow", cause="its disk"), "zk2 is slow. Cause: its disk."),
        ("restarted", Evaluation(True, summary="zk2 restarted in the last 5 minutes"), "zk2 restarted."),
        ("restarted", Evaluation(False), "The “server restarted” alert for zk2 ended."),
        ("no-leader", Evaluation(False, summary="zk1 leads again"), "zk1 leads again."),
        ("fsync", Evaluation(False, summary="zk2 takes 2 ms"), "The “slow fsync” alert for zk2 ended. zk2 takes 2 ms."),
    ],
)
def test_event_has_neither_times_nor_advice(
    rule: str, reading: Evaluation, expected: str, is_of_released_version: bool
) -> None:
    event = event_of(rule, reading, RuleConfig())
    if is_of_released_version:
        event = replace(event, reason=event.reason.replace(" Check ", " Look at "), reason_phrases="")
    assert describe_event(event) == expected


def test_rule_that_is_turned_off_is_no_recovery() -> None:
    event = event_of("server-down", Evaluation(False), None)
    assert describe_event(event) == "The “server down” alert for zk2 ended. The rule is disabled."


def test_every_rule_has_a_title_without_a_subject() -> None:
    for rule in incident_types():
        title = format_event_title(Event("a", 0, EventKind.RULE, Cause.FIRING, id=1, rule=rule))
        assert title == " ".join(title.split())
        assert "{" not in title


def test_only_the_first_firing_is_dated_by_the_start_of_its_condition() -> None:
    phrases = Sentence(to_phrases("zk2 is slow"), "a", since=1000).to_json()
    fired = Event("a", 61_000, EventKind.RULE, Cause.FIRING, id=1, rule="slow", subject="zk2", reason_phrases=phrases)
    other_server = replace(fired, id=2, subject="zk3")
    worse = replace(fired, id=3, at=90_000)
    resolved = replace(fired, id=4, at=99_000, cause=Cause.RESOLVED)

    assert date_events([resolved, worse, other_server, fired]) == {1: 1000, 2: 1000, 3: 90_000, 4: 99_000}
    assert date_events([replace(worse, at=7_200_000)]) == {3: 7_200_000}
