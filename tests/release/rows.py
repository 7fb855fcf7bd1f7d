"""Rows for the tables that a recorded store lacks, as zkdash writes them.

Only replicas on PostgreSQL write `replicas` and `leases`, so no SQLite file has them. A new table needs rows here
before a release: copy them from a zkdash that has used it, with awkward values, and with and without NULL.
"""

from __future__ import annotations

import zkdash

NOW = 1_798_262_501_378
ACTIVE = "5f0c1d7e9b3a4c62a1e8d04b7c69f213"
STANDBY = "c47be2a09d1f48e5b3067f5a2e8d91c4"

ROWS: dict[str, list[dict[str, object]]] = {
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
    "leases": [{"name": "recorder", "holder": ACTIVE, "term": 7, "renewed_at": NOW, "until": NOW + 10_000}],
}
