"""How the records of several clusters are counted."""

from dataclasses import replace

import pytest

from tests.support.builders.cluster_logs import always_together
from zkdash.status.outage_counts import count_records
from zkdash.status.uptime import Period
from zkdash.store.outages import OutageKind
from zkdash.timeline.cluster_log import ClusterLog

CASES = {
    "two paths at once": ({"a": [(0, 9)], "b": [(2, 12)]}, 1),
    "two paths, one after the other": ({"a": [(0, 9)], "b": [(10, 12)]}, 2),
    "two ensembles at once": ({"a": [(0, 9)], "other": [(0, 9)]}, 2),
    "both paths twice": ({"a": [(0, 9), (20, 29)], "b": [(21, 28), (1, 8)]}, 2),
    "never fewer than one path has": ({"a": [(0, 99)], "b": [(1, 8), (21, 28)]}, 2),
}


def count(times_by_cluster, kind):
    periods = {name: {kind: [Period(*each) for each in times]} for name, times in times_by_cluster.items()}
    return count_records(periods, always_together("a", "b"))


@pytest.mark.parametrize("case", CASES)
def test_what_paths_of_an_ensemble_had_at_once_counts_once(case):
    times, expected = CASES[case]
    assert count(times, OutageKind.DOWNTIME) == {OutageKind.DOWNTIME: expected}


def test_path_that_moves_away_has_shared_only_the_earlier_outages():
    a, b = always_together("a", "b").versions
    log = ClusterLog([a, replace(b, until=15), replace(b, since=15, ensemble="another")])
    twice = {OutageKind.DOWNTIME: [Period(0, 9), Period(20, 29)]}
    assert count_records({"a": twice, "b": twice}, log) == {OutageKind.DOWNTIME: 3}


def test_each_path_has_applications_of_its_own():
    assert count({"a": [(0, 9)], "b": [(0, 9)]}, OutageKind.APPLICATION) == {OutageKind.APPLICATION: 2}
