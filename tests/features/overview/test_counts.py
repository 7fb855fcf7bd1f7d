"""Clusters are counted and filtered by the word on their cards."""

import re
from types import SimpleNamespace

import pytest

from tests.support.website.site import running_site
from tests.support.website.trouble import report_server, set_servers
from zkdash.common.events import Severity
from zkdash.features.overview.counts import WORD_BY_STATE, choose_state, count_clusters, summarize_counts
from zkdash.rules.rule import Impact
from zkdash.status.model import Level, Problem
from zkdash.status.wording import name_problem

HEALTHY, AT_RISK = ("fine", "healthy"), ("is-at-risk", "at risk")


@pytest.mark.parametrize(
    ("clusters", "summary"),
    [
        ([], "no clusters"),
        ([HEALTHY, AT_RISK, HEALTHY], "1 at risk, 2 healthy"),
        ([AT_RISK, ("lost", "no quorum")], "1 no quorum, 1 at risk"),
        ([("lost", "down"), ("lost", "no quorum")], "2 unavailable"),
        ([("is-warning-alert", "warning alert")] * 2, "2 warning alerts"),
        ([("maintenance", "maintenance")], "1 in maintenance"),
    ],
)
def test_summary_counts_worst_first(clusters, summary):
    assert summarize_counts(count_clusters(clusters).values()) == summary


@pytest.mark.parametrize("level", [Level.CRITICAL, Level.WARNING])
def test_filter_has_a_state_for_every_problem_of_a_reachable_cluster(level):
    own = (Problem.AT_RISK, Problem.DEGRADED, Problem.DISCONNECTED, Problem.PATH_NOT_FOUND)
    for problem in (*own, Problem.APPLICATION, Problem.ALERT, Problem.FLAPPING):
        for impact in Impact:
            condition = SimpleNamespace(level=level, problem=problem, impact=impact, is_lost_unplanned=False)
            assert WORD_BY_STATE[choose_state(condition)] == name_problem(condition)


def test_released_states_stay_because_they_are_in_bookmarks():
    assert list(WORD_BY_STATE) == [
        *("lost", "is-unavailable", "is-writes-stalled", "is-data-loss", "is-application-problem", "is-at-risk"),
        *("is-degraded", "is-disconnected", "is-path-not-found", "is-critical-alert", "is-warning-alert"),
        *("is-flapping", "connecting", "unknown", "maintenance", "fine"),
    ]


@pytest.mark.usefixtures("sqlite_without_thread")
async def test_saved_filters_by_severity_find_the_same_clusters(tmp_path):
    async with running_site(tmp_path, "three", "five", "fine") as site:
        await set_servers(site, "three", "leader, follower, down")
        await report_server(site, "three", "server-down", "zk3:2181", Severity.CRITICAL)
        await set_servers(site, "five", "leader, 3 × follower, down")

        async def list_shown(state):
            return set(re.findall(r'id="cell-(\w+)"', await site.text(f"/?view=wall&state={state}")))

        assert await list_shown("is-at-risk") == await list_shown("critical") == {"three"}
        assert await list_shown("is-degraded") == await list_shown("warning") == {"five"}
        assert await list_shown("at-risk") == await list_shown("degraded") == {"three", "five"}
        assert 'value="critical"' not in await site.text("/?q=e")
        assert 'value="critical" checked' in await site.text("/?state=critical")
