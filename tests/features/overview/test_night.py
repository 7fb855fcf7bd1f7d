"""The line about the last night on the overview."""

from __future__ import annotations

from dataclasses import replace
from datetime import datetime

from tests.support.builders.cluster_logs import always_together
from zkdash.common.events import Severity
from zkdash.common.spans import MINUTE_MS
from zkdash.features.overview.night import summarize_night
from zkdash.rules.catalog import get_impact
from zkdash.status.outages import Outage
from zkdash.store.outages import OutageMark


def test_night_counts_outages_of_the_last_24_hours() -> None:
    now = round(datetime(2026, 12, 22, 9, 30).astimezone().timestamp() * 1000)
    since = round(datetime(2026, 12, 21, 9, 30).astimezone().timestamp() * 1000)

    def outage(cluster: str, start: int, minutes: int, rule: str = "lost") -> Outage:
        end = start + minutes * MINUTE_MS
        return Outage(
            id=1,
            cluster=cluster,
            event_id=1,
            rule=rule,
            impact=get_impact(rule, Severity.CRITICAL),
            started_at=start,
            ended_at=end,
        )

    def summarize(*records: Outage) -> str:
        return summarize_night(records, always_together("a", "other path"), now).phrase

    records = (
        outage("a", since - 91 * MINUTE_MS, 90),
        outage("a", since - 5, 17),
        outage("other path", since + 5, 17),
        outage("a", since, 2, "app-unavailable"),
        outage("other path", since, 2, "app-unavailable"),
        outage("a", since + 20 * MINUTE_MS, 1, "suspended"),
        replace(outage("a", since + 30 * MINUTE_MS, 50), is_own_fault=True),
    )
    assert summarize(*records) == "1 outage"
    assert summarize(*records, replace(outage("a", now - 5, 0), ended_at=None)) == "2 outages"
    planned = replace(outage("a", since, 60), is_planned=True)
    denied = replace(outage("a", since + 70 * MINUTE_MS, 90), mark=OutageMark.NOT_AN_OUTAGE)
    assert summarize(planned, denied) == "1 planned outage"
    assert summarize(planned, outage("a", now - MINUTE_MS, 1)) == "1 outage"

    night = summarize_night([outage("a", since + 900, 1)], always_together("a"), now)
    starts_of_monitoring = (None, since - 1, since + 500, now)
    assert [night.get_known_since(start) - since for start in starts_of_monitoring] == [0, 0, 500, 900]
