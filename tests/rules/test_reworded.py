"""Nothing depends on the words of a sentence, except for what released versions have stored."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.support.fakes.ensembles import dead
from tests.support.services.rule_desk import Desk
from zkdash.alerts.incidents import ClusterLookup, Incident
from zkdash.alerts.wording import describe_observation, find_advice
from zkdash.common.events import Cause, Severity
from zkdash.common.sentences import Phrase
from zkdash.ensemble.server_states import ServerState, to_server_state
from zkdash.zookeeper.admin import Command, CommandTarget, to_command_error, to_command_failure

LATER = 1_800_000_000_000


def incident_with(reason: str, phrases: str = "") -> Incident:
    rule = "outstanding-requests"
    return Incident(
        1, "prod", rule, "zk1", Severity.WARNING, Cause.FIRING, reason, LATER, 1, LATER, reason_phrases=phrases
    )


async def test_incident_knows_its_beginning_and_advice_in_any_words(monkeypatch: pytest.MonkeyPatch) -> None:
    def reworded(*_: object, **__: object) -> tuple[Phrase, ...]:
        return Phrase("Too many. Look at this!"), Phrase(" Try something.", is_advice=True)

    monkeypatch.setattr("zkdash.rules.firing._explain_firing", reworded)
    desk = await Desk().start()
    began = desk.now + 15_000
    for _ in range(5):
        desk.see(outstanding_requests=30)

    incident = incident_with(desk.recorded[0].reason, desk.recorded[0].reason_phrases)
    assert incident.began_at == began
    assert describe_observation(incident) == "Too many. Look at this!"
    assert find_advice(incident, ClusterLookup()) == "Check fsync time, CPU and the busiest clients."


def test_incident_of_a_released_version_has_its_beginning_and_advice() -> None:
    incident = incident_with("zk1 has 30 outstanding requests, since 1970-01-01T00:00:07.000Z. Look at fsync time.")
    assert incident.began_at == 7_000
    assert describe_observation(incident) == "zk1 has 30 outstanding requests."
    assert find_advice(incident, ClusterLookup()) == "Check fsync time."


@pytest.mark.parametrize(
    ("error", "state"), [(ConnectionRefusedError(), ServerState.DOWN), (OSError("refused"), ServerState.SILENT)]
)
def test_server_is_down_by_the_type_of_its_error(error: OSError, state: ServerState) -> None:
    failure = to_command_error(error)
    if state is ServerState.DOWN:
        failure.reason = "nothing listens"
    refusal = to_command_failure(CommandTarget("zk1:2181", "zk1", 2181, "10.0.0.1"), Command.SRVR, [failure])
    assert to_server_state(replace(dead("zk1:2181"), refusal=refusal)) is state
