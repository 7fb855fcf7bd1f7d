"""The titles of notifications by situation. People's mail filters and scripts match them."""

from __future__ import annotations

import itertools
import json
from collections.abc import Iterator, Sequence
from dataclasses import replace

from zkdash.alerts.deliveries import DeliveryKind
from zkdash.alerts.incidents import LOST, ClusterLookup, Incident
from zkdash.alerts.message import MessageContext, build_message, build_test_message, reword_overtaken_resolution
from zkdash.common.events import Cause, Severity
from zkdash.ensemble.failures import ProvenOutage
from zkdash.rules.catalog import incident_types

NOW = 1_800_000_000_000
SERVER = "zk1:2181"
RESOLVED = {"firing": False, "resolved_at": NOW, "resolved_event_id": 2}
STAGES = {
    "firing": (DeliveryKind.FIRING, {}),
    "reminder": (DeliveryKind.REPEAT, {}),
    "escalation": (DeliveryKind.ESCALATION, {}),
    "flapping": (DeliveryKind.FLAPPING, {"flapping_since": NOW}),
    "acknowledged": (DeliveryKind.ACKNOWLEDGED, {"acknowledged_at": NOW, "acknowledged_by": "ada"}),
    "resolved": (DeliveryKind.RESOLVED, RESOLVED),
    "recurred": (DeliveryKind.RESOLVED, RESOLVED),
    "unwatched": (DeliveryKind.RESOLVED, {"firing": False, "resolved_at": NOW}),
}
"""The kind of each message, and the fields that its incidents have by then."""


def list_titles() -> dict[str, str]:
    messages = {"test": build_test_message("ops", "ada", NOW, "")}
    for name, incidents, lookup in itertools.chain(each_rule(), proven_outages(), combinations()):
        for stage in STAGES:
            messages[f"{name}, {stage}"] = write_message(stage, incidents, lookup)
    messages["overtaken"] = reword_overtaken_resolution(write_message("resolved", [alert(LOST)], ClusterLookup()), {1})
    return {situation: json.loads(message)["data"]["title"] for situation, message in messages.items()}


def each_rule() -> Iterator[tuple[str, list[Incident], ClusterLookup]]:
    for rule, declared in incident_types().items():
        subject = SERVER if "{subject}" in declared.firing else ""
        for severity in Severity:
            yield f"{rule} ({severity})", [alert(rule, subject=subject, severity=severity)], ClusterLookup()


def proven_outages() -> Iterator[tuple[str, list[Incident], ClusterLookup]]:
    for outage in ProvenOutage:
        lookup = ClusterLookup(
            proven_outage={"a": outage, "b": outage}.get, outage_during_loss={1: outage, 2: outage}.get
        )
        yield f"lost with {outage.name}", [alert(LOST)], lookup
        yield f"no-leader with {outage.name}", [alert("no-leader")], lookup
        yield f"two lost with {outage.name}", [alert(LOST), alert(LOST, "b")], lookup
        yield f"two of three lost with {outage.name}", [alert(LOST, name) for name in "abc"], lookup


def combinations() -> Iterator[tuple[str, list[Incident], ClusterLookup]]:
    plain = ClusterLookup()
    one_ensemble = ClusterLookup(clusters_on_same_ensemble=lambda _cluster: ("a", "b"))
    warning = alert("average-latency", "b", subject=SERVER, severity=Severity.WARNING)

    yield "label", [alert(LOST)], ClusterLookup(label={"a": "Orders"}.get)
    yield "access denied", [replace(alert(LOST), cause=Cause.AUTH_FAILED)], plain
    yield "all paths lost", [replace(alert(LOST), all_paths=True)], one_ensemble
    yield "warning for all paths", [warning], one_ensemble
    yield "two lost", [alert(LOST), alert(LOST, "b")], plain
    yield "six lost", [alert(LOST, name) for name in "abcdef"], plain
    yield "lost without a leader", [alert(LOST), alert("no-leader")], plain
    yield "lost and a warning", [alert(LOST), warning], plain
    yield "lost and a critical alert", [alert(LOST), replace(warning, severity=Severity.CRITICAL)], plain
    yield "same warning twice", [warning, replace(warning, cluster="c")], plain


def alert(rule: str, cluster: str = "a", *, subject: str = "", severity: Severity = Severity.CRITICAL) -> Incident:
    return Incident(
        id=0,
        cluster=cluster,
        rule=rule,
        subject=subject,
        severity=severity,
        cause=Cause.FIRING,
        reason="",
        opened_at=NOW - 60_000,
        opened_event_id=1,
        last_seen_at=NOW,
    )


def write_message(stage: str, incidents: Sequence[Incident], lookup: ClusterLookup) -> str:
    kind, fields = STAGES[stage]
    numbered = [replace(incident, id=number, **fields) for number, incident in enumerate(incidents, 1)]
    context = MessageContext(cluster_lookup=lookup, recurred_ids={1} if stage == "recurred" else set())
    return build_message(kind, numbered, "ops", NOW, context)
