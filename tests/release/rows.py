"""Rows for the tables that a recorded store lacks, as zkdash writes them.

Only replicas on PostgreSQL write `replicas` and `leases`, so no SQLite file has them. A new table needs rows here
before a release: copy them from a zkdash that has used it, with awkward values, and with and without NULL.
"""

from __future__ import annotations

import json
from dataclasses import asdict

import zkdash
from zkdash.apps.lifecycle import History
from zkdash.apps.members import GroupHistory

NOW = 1_798_262_501_378
ACTIVE = "5f0c1d7e9b3a4c62a1e8d04b7c69f213"
STANDBY = "c47be2a09d1f48e5b3067f5a2e8d91c4"
OUTAGE = {
    "id": 1,
    "cluster": "retired",
    "rule": "lost",
    "subject": "",
    "impact": "unavailable",
    "fault": "election",
    "cause": "The ensemble elected a leader.",
    "reasons": '["[::1]:2181 became the leader, epoch 3."]',
    "conditions": "[]",
    "event_id": 900_005,
    "started_at": NOW - 600_000,
    "ended_at": NOW - 578_085,
    "revision": 19,
    "session_event_id": 900_006,
    "unseen_since": None,
    "review_at": None,
    "is_unwatched": False,
    "is_own_fault": False,
    "has_lost_quorum": False,
}
ONGOING_OUTAGE = OUTAGE | {
    "id": 2,
    "rule": "app-unavailable",
    "subject": "kafka /a #1",
    "impact": "app-unavailable",
    "fault": "unknown",
    "cause": "An application doesn't fully serve.",
    "reasons": "[]",
    "conditions": '[["retired", "app-unavailable", "kafka /a #1"]]',
    "event_id": 900_007,
    "ended_at": None,
    "session_event_id": None,
    "unseen_since": NOW - 1_000,
    "review_at": NOW,
}
WATCH_PERIOD = {
    "event_id": 900_001,
    "cluster": "retired",
    "run_id": 1,
    "started_at": NOW - 900_000,
    "ended_at": NOW - 1_000,
    "is_connecting": False,
    "has_new_addresses": True,
}
APPLICATION = {"cluster": "retired", "type": "asab", "root": "/asab"}
APPLICATION_HISTORY = asdict(
    History(
        places={"/asab": 0},
        was_alive=True,
        has_counted_members=True,
        groups=[GroupHistory(noun="instance", service="billing", path="", members=["billing-1"], expected=2)],
        harmless_gaps={"app-member-missing": []},
    )
)

ROWS: dict[str, list[dict[str, object]]] = {
    "cluster_versions": [
        {
            "name": "retired",
            "since": NOW - 900_000,
            "until": NOW - 600_000,
            "cluster": "retired",
            "label": "Retired",
            "ensemble": "zk1.example.com:2181 1",
            "tags": json.dumps([["env", "prod"]]),
            "former_names": "[]",
        }
    ],
    "episodes": [
        {
            "id": 1,
            "route": "on call",
            "cluster": "retired",
            "cause": "application kafka /a #1",
            "level": 3,
            "state": "ended",
            "thread": "msg_6f1d0c4b7a9e4d52b3c8e0a17f25d946.0",
            "former_thread": "",
            "page_times": json.dumps([NOW - 900_000, NOW - 600_000]),
            "began_at": NOW - 600_000,
            "ended_at": NOW - 540_000,
        }
    ],
    "replicas": [
        {
            "id": ACTIVE,
            "name": "zkdash-0",
            "version": zkdash.__version__,
            "config": "9d41c07be2a5",
            "offline": "",
            "clock_ms": 12,
            "started_at": NOW - 86_400_000,
            "seen_at": NOW,
            "zone": "Zürich, hall #2",
            "away": '{"":["edge","ens"]}',
            "ahead_ms": 0,
            "trouble": "",
        },
        {
            "id": STANDBY,
            "name": "zkdash-1",
            "version": zkdash.__version__,
            "config": "31f8a6d2c470",
            "offline": "",
            "clock_ms": -2_450,
            "started_at": NOW - 61_000,
            "seen_at": NOW - 1_800,
            "zone": "",
            "away": '{"edge":"LOST","":["ens"]}',
            "ahead_ms": 2_462,
            "trouble": "the PostgreSQL database zkdash at db:5432: connection refused",
        },
    ],
    "outages": [OUTAGE, ONGOING_OUTAGE],
    "outage_alerts": [{"outage_id": 1, "incident_id": 1, "cluster": "retired"}],
    "outage_notes": [{"outage_id": 1, "at": NOW, "by": "Bereitschaft Zürich", "text": "<b>100 %</b> of the disk"}],
    "watch_periods": [
        WATCH_PERIOD,
        WATCH_PERIOD | {"event_id": 900_008, "started_at": NOW, "ended_at": None, "has_new_addresses": False},
    ],
    "application_histories": [APPLICATION | {"history": json.dumps(APPLICATION_HISTORY), "saved_at": NOW}],
    "application_dismissals": [
        APPLICATION
        | {"problem": "", "rule": "", "severity": "warning", "count": 0, "parts": ""}
        | {"by": "Bereitschaft Zürich", "at": NOW}
    ],
    "cluster_names": [
        {"name": "retired", "address": "zk1:2181,zk2:2181/zürich", "added_at": NOW - 900_000, "removed_at": NOW},
        {"name": "ens", "address": "[::1]:2181/", "added_at": NOW, "removed_at": None},
    ],
    "renames": [
        {"number": 1, "former_name": "first", "name": "retired", "at": NOW - 900_000, "last_event_id": 0}
        | {"is_late": False, "is_finished": True}
    ],
    "people": [{"issuer": "https://sso.example/realms/zürich", "subject": "f:1:Ada", "name": "Ada (former 2)"}],
    "sign_in_setup": [{"new_link_owner": "Zoë"}],
    "blind_periods": [{"started_at": NOW - 700_000, "ended_at": NOW - 686_000}],
    "outage_progress": [{"id": 1, "last_event_id": 0, "revision": 19, "started_at": NOW - 900_000}],
    "leases": [{"name": "recorder", "holder": ACTIVE, "term": 7, "renewed_at": NOW, "until": NOW + 10_000}],
}
