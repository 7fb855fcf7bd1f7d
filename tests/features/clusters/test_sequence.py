"""What a cluster's summary lists under "Lately"."""

from __future__ import annotations

from zkdash.features.clusters.sequence import EventLine, describe_outages, drop_transient_roles
from zkdash.timeline.events import Outage


def test_a_loss_that_has_ended_has_one_line_with_its_length() -> None:
    outages = [
        Outage(100, 900, lost=True, ended=True, event_id=1),
        Outage(2000, 26_000, lost=True, ended=True, event_id=2),
        Outage(30_000, 30_100, lost=False, ended=True, event_id=3),
        Outage(40_000, 50_000, lost=True, ended=False, event_id=4),
    ]
    (line,) = describe_outages(outages, since=1000)
    assert (line.at, line.text, line.href) == (26_000, "It was lost for 24 s", "/timeline/events/2")


def test_only_the_role_after_an_election_is_listed() -> None:
    lines = [
        EventLine(0, "follows", "", "zk1", "connected"),
        EventLine(1000, "is down", "", "zk1", "lost"),
        EventLine(2000, "follows again", "", "zk1", "connected"),
        EventLine(2500, "follows", "", "zk2", "connected"),
        EventLine(3000, "leads", "", "zk1", "connected"),
    ]
    assert [line.at for line in drop_transient_roles(lines)] == [3000, 2500, 1000, 0]
