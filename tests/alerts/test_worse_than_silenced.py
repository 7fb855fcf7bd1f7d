"""A failure that is worse than what a silence or a maintenance was made for gets through."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.support.builders.planning import T0, silence
from zkdash.alerts.incidents import ClusterLookup, Incident
from zkdash.alerts.silences import (
    Matchers,
    Silence,
    SilenceDraft,
    find_silences_of_incident,
    limit_to_present_failure,
)
from zkdash.common.events import Cause, Severity
from zkdash.common.sentences import Sentence
from zkdash.rules.rule import Level

OUTAGE_RULES = ("lost", "no-answer", "never-connected", "no-leader")
OF_KAFKA = SilenceDraft(Matchers(rules=("app-unavailable",), subjects=("kafka",)), "a test topic", "ada")


def alert(rule: str, subject: str = "", level: Level | None = None) -> Incident:
    phrases = Sentence((), "prod", level=level).to_json()
    return Incident(1, "prod", rule, subject, Severity.CRITICAL, Cause.FIRING, "", 0, 0, 0, reason_phrases=phrases)


def is_muted(incident: Incident, *silences: Silence | SilenceDraft) -> bool:
    return bool(find_silences_of_incident(silences, incident, ClusterLookup()))


PARTLY_OUT = alert("app-unavailable", "kafka", Level.EXPOSED)
WHOLLY_OUT = alert("app-unavailable", "kafka", Level.OUT)


@pytest.mark.parametrize("excepted", OUTAGE_RULES)
def test_exception_for_one_rule_of_an_outage_spares_them_all(excepted: str) -> None:
    noise = silence(0, 60, rules=("*", f"!{excepted}"))

    assert [rule for rule in (*OUTAGE_RULES, "server-down") if is_muted(alert(rule), noise)] == ["server-down"]


def test_exception_for_another_rule_spares_no_outage() -> None:
    assert all(is_muted(alert(rule), silence(0, 60, rules=("*", "!server-down"))) for rule in OUTAGE_RULES)


def test_silence_for_a_partial_failure_spares_the_total_one() -> None:
    limited = limit_to_present_failure(OF_KAFKA, [PARTLY_OUT, replace(WHOLLY_OUT, subject="solr")], T0)

    assert is_muted(PARTLY_OUT, limited)
    assert not is_muted(WHOLLY_OUT, limited)


@pytest.mark.parametrize(
    ("draft", "alerts"),
    [
        (OF_KAFKA, [WHOLLY_OUT]),
        (OF_KAFKA, [replace(PARTLY_OUT, subject="solr")]),
        (replace(OF_KAFKA, matchers=Matchers(subjects=("kafka",))), [PARTLY_OUT]),
        (replace(OF_KAFKA, starts_at=T0 + 1), [PARTLY_OUT]),
        (replace(OF_KAFKA, window="02:00-04:00 UTC"), [PARTLY_OUT]),
        (replace(OF_KAFKA, is_maintenance=True), [PARTLY_OUT]),
    ],
    ids=["wholly out already", "healthy", "all its rules", "later", "recurring", "maintenance"],
)
def test_other_silences_of_an_application_mute_its_total_failure(draft: SilenceDraft, alerts: list[Incident]) -> None:
    assert is_muted(WHOLLY_OUT, limit_to_present_failure(draft, alerts, T0))


@pytest.mark.parametrize(
    ("is_maintenance", "rules", "mutes_data_loss"),
    [(True, (), False), (True, ("*",), False), (True, ("lost", "data-lost"), True), (False, (), True)],
)
def test_maintenance_only_mutes_data_loss_by_name(
    is_maintenance: bool, rules: tuple[str, ...], mutes_data_loss: bool
) -> None:
    planned = replace(silence(0, 60, clusters=("prod",), rules=rules), is_maintenance=is_maintenance)

    assert is_muted(alert("data-lost"), planned) == mutes_data_loss
    assert is_muted(alert("lost"), planned)
