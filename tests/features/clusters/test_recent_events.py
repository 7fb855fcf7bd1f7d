"""What a cluster's summary lists under "Recent activity"."""

from __future__ import annotations

from dataclasses import replace

from zkdash.features.clusters.recent_events import describe_outages
from zkdash.rules.rule import Impact
from zkdash.status.outages import Outage


def test_a_loss_that_has_ended_has_one_line_with_its_length() -> None:
    ongoing = Outage(id=2, cluster="a", event_id=1, rule="lost", impact=Impact.UNAVAILABLE, started_at=2000)
    ended = replace(ongoing, ended_at=26_000)
    line, unwatched = describe_outages([ongoing, ended, replace(ended, is_unwatched=True)])
    assert (line.at, line.text, line.source_url) == (26_000, "Unreachable for 24 s", "/timeline/outages/2")
    assert unwatched.text == "Unreachable for at least 24 s"
