"""Which silences the timeline names for a failure."""

from dataclasses import replace

import pytest

from tests.support.builders.observations import T0
from tests.support.builders.planning import silence
from zkdash.alerts.rolling_restart import RULES
from zkdash.common.tags import ClusterIdentity
from zkdash.features.timeline.outage_rows import OutageRow
from zkdash.features.timeline.planned_work import Failure, find_planned_work, split_by_work
from zkdash.rules.rule import Impact
from zkdash.status.outages import Outage
from zkdash.status.uptime import Period
from zkdash.store.periods import FOREVER

NOW = T0 + 1_000_000
PERIOD = Period(T0 + 100_000, T0 + 200_000)
ZK3_DOWN = Failure("a", PERIOD, is_ongoing=False, servers={"zk3:2181"})
LOSS = Outage(
    id=1, cluster="a", event_id=1, rule="lost", impact=Impact.UNAVAILABLE, started_at=PERIOD.start, ended_at=PERIOD.end
)


def find(silences, *failures):
    return find_planned_work(
        silences,
        failures,
        identities={"a": [(ClusterIdentity("a"), 0, FOREVER)]},
        server_names={"a": {"zk1:2181": "zk1", "zk3:2181": "zk3"}},
        now=NOW,
    )


@pytest.mark.parametrize(
    ("filters", "of_server", "of_outage"),
    [
        ({"clusters": ("a",)}, ["Silenced"], ["Silenced"]),
        ({"clusters": ("b",)}, [], []),
        ({"clusters": ("a",), "rules": RULES}, ["Rolling restart"], ["Rolling restart"]),
        ({"subjects": ("zk3",)}, ["zk3 silenced"], ["zk3 silenced"]),
        ({"subjects": ("zk1:2181",)}, [], ["zk1 silenced"]),
        ({"subjects": ("zk9",)}, [], []),
        ({"rules": ("heap",)}, [], []),
        ({"rules": ("lost",)}, [], ["1 rule silenced"]),
        ({"severities": ("info",)}, [], []),
    ],
)
def test_only_silences_about_the_failure_are_named(filters, of_server, of_outage):
    silences = [silence(0, 300, **filters)]

    assert [work.title for work in find(silences, ZK3_DOWN)] == of_server
    assert [work.title for work in find(silences, Failure.of_outage(LOSS, NOW))] == of_outage


@pytest.mark.parametrize(
    ("start", "end", "is_partial"),
    [(0, 90, []), (210, 300, []), (0, 300, [False]), (150, 300, [True]), (0, 150, [True])],
)
def test_silence_has_to_overlap_and_says_if_it_covered_a_part(start, end, is_partial):
    assert [work.is_partial for work in find([silence(start, end, clusters=("a",))], ZK3_DOWN)] == is_partial


def test_maintenance_has_the_time_at_which_it_really_ended():
    maintenance = replace(silence(0, 5000, subjects=("zk3",)), is_maintenance=True)

    (active,) = find([maintenance], ZK3_DOWN)
    (ended,) = find([replace(maintenance, ended_at=T0 + 150_000)], ZK3_DOWN)

    assert (active.title, active.author, active.reason, active.end) == ("Maintenance of zk3", "ada", "upgrade", None)
    assert (ended.end, ended.is_partial) == (T0 + 150_000, True)


@pytest.mark.parametrize(("planned_count", "sizes"), [(0, [8]), (2, [6, 1, 1]), (4, [4, 4]), (8, [8])])
def test_repeated_outages_are_split_where_planned_work_begins(planned_count, sizes):
    outages = tuple(replace(LOSS, id=number) for number in range(8))
    work = {outage: {1} for outage in outages[8 - planned_count :]}

    rows = split_by_work([OutageRow(outages, {})], work)

    assert [len(row.outages) for row in rows] == sizes
