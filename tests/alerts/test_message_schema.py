"""docs/schemas/message.json matches the messages that zkdash sends."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from jsonschema import Draft202012Validator, ValidationError

from zkdash.alerts.deliveries import DeliveryKind
from zkdash.alerts.incidents import Incident
from zkdash.alerts.message import MessageContext, build_message, build_test_message
from zkdash.common.events import Cause, EventKind, Severity, State
from zkdash.timeline.events import Event

SCHEMA = json.loads((Path(__file__).parents[2] / "docs/schemas/message.json").read_text())
# Receivers must accept further fields, but zkdash sends none that the schema doesn't describe.
for described in (SCHEMA, SCHEMA["properties"]["data"], SCHEMA["$defs"]["incident"], SCHEMA["$defs"]["cluster_status"]):
    described["unevaluatedProperties"] = False
VALIDATOR = Draft202012Validator(SCHEMA)
NOW = 1_750_000_000_123
EVENT = Event(
    id=7, cluster="prod", at=NOW, kind=EventKind.STATE, from_state=State.SUSPENDED, to_state=State.LOST,
    cause=Cause.SESSION_TIMEOUT, session_id=-1, server="zk1:2181", lasted_ms=10_000, reason="nothing heard",
)  # fmt: skip


def incident(**fields: Any) -> Incident:
    given: dict[str, Any] = {
        "id": 3, "cluster": "prod", "rule": "lost", "subject": "", "severity": Severity.CRITICAL,
        "cause": Cause.SESSION_TIMEOUT, "reason": "nothing heard", "opened_at": NOW, "opened_event_id": 7,
        "last_seen_at": NOW, "firing": True,
    }  # fmt: skip
    return Incident(**given | fields)


@pytest.mark.parametrize("kind", [kind for kind in DeliveryKind if kind is not DeliveryKind.TEST])
@pytest.mark.parametrize("public_url", ["", "https://zkdash.example.com"])
def test_every_message_type_matches_the_schema(kind: DeliveryKind, public_url: str) -> None:
    over: dict[str, Any] = {}
    if kind is DeliveryKind.RESOLVED:
        over = {"resolved_at": NOW + 5, "resolved_event_id": 7, "resolved_why": "connected", "firing": False}
    context = MessageContext(events={7: EVENT}, histories={3: [EVENT]}, public_url=public_url)
    one = incident(**over)
    other = incident(id=4, rule="server-down", subject="zk1:2181", severity=Severity.WARNING, **over)
    for told in ([one], [other], [one, other]):
        VALIDATOR.validate(json.loads(build_message(kind, told, "ops", NOW, context)))


def test_test_message_matches_the_schema() -> None:
    VALIDATOR.validate(json.loads(build_test_message("ops", "ada", NOW, "https://zkdash.example.com")))


def test_message_schema_accepts_messages_and_rejects_broken_ones() -> None:
    Draft202012Validator.check_schema(SCHEMA)
    told = json.loads(build_message(DeliveryKind.FIRING, [incident()], "ops", NOW, MessageContext(events={7: EVENT})))
    for path in (("type",), ("data", "title"), ("data", "session_id"), ("data", "incidents", 0, "severity")):
        broken = json.loads(json.dumps(told))
        place = broken
        for step in path[:-1]:
            place = place[step]
        place[path[-1]] = 17
        with pytest.raises(ValidationError):
            VALIDATOR.validate(broken)
