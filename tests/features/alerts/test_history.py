"""The alert history: its range, its rankings, and who was notified."""

from __future__ import annotations

import random
import re
from collections import Counter
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from sqlalchemy import delete

from tests.support.builders.flapping import make_failures, store_alerts
from tests.support.fakes.webhook import receiver, status
from tests.support.services.alerting import route
from tests.support.services.stores import ONE_ENGINE
from tests.support.until import until
from tests.support.website.fleet import lose
from tests.support.website.html import Page
from tests.support.website.people import Door, person
from tests.support.website.share_links import creating_links_of_edition, share
from tests.support.website.site import Site, running_site
from zkdash.access.permissions import OPERATOR_OF_ALL, Role, restrict_to_team_view
from zkdash.access.policies import FIFTH_EDITION
from zkdash.alerts.silences import Matchers, SilenceDraft
from zkdash.common.clock import format_iso_time, now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.common.spans import DAY_MS, HOUR_MS, MINUTE_MS
from zkdash.common.team_paths import to_stored_paths
from zkdash.config.rules import ZnodeCondition, ZnodeRuleConfig
from zkdash.features.alerts import history
from zkdash.features.alerts.history_counts import Ranking, read_counts
from zkdash.features.alerts.history_filter import HistoryFilter, name_rule
from zkdash.store import incidents, schema
from zkdash.web.core.time_range import CUSTOM_RANGE, TimelineQuery
from zkdash.web.core.visibility import Visible

HISTORY = "/alerts/history"


@pytest.fixture
async def site(tmp_path: Path, store_url: str) -> AsyncIterator[Site]:
    """ops gets all alerts of a, and zqpager those of zqtwin. The receiver of c fails."""
    async with receiver() as working, receiver() as failing:
        failing.otherwise = status(500)
        routes = tuple(
            route(there, name, clusters=(cluster,), group_wait_s=0.0, on=frozenset({"*"}))
            for there, name, cluster in ((working, "ops", "a"), (working, "zqpager", "zqtwin"), (failing, "chat", "c"))
        )
        async with running_site(tmp_path, "a", "b", "c", "zqtwin", routes=routes, store_url=store_url) as running:
            yield running


async def add_past(site: Site, cluster: str, rule: str, *days_ago: float, **columns: Any) -> None:
    """Store alerts that lasted a minute, and of which nobody was notified."""
    await site.settled()
    rows = []
    for days in days_ago:
        at = now_ms() - round(days * DAY_MS)
        texts = dict.fromkeys(("subject", "reason", "acknowledged_by", "acknowledged_note", "resolved_why"), "")
        times = {"opened_at": at, "last_seen_at": at, "resolved_at": at + MINUTE_MS}
        state = {
            "severity": "warning",
            "cause": "firing",
            "firing": False,
            "opened_event_id": 1,
            "resolved_event_id": 1,
        }
        rows.append({"cluster": cluster, "rule": rule, **texts, **times, **state, **columns})
    async with site.platform.store.begin() as connection:
        await incidents.add(connection, rows)


async def fire(site: Site, cluster: str, rule: str, cause: Cause = Cause.FIRING) -> None:
    firing = Observation(cluster, now_ms(), EventKind.RULE, cause, rule=rule, severity=Severity.WARNING)
    site.platform.events.record(firing)
    await site.settled()


def read_headline(html: str) -> str:
    return Page(re.search(r'<h2 class="lead__title">.*?</h2>', html, re.DOTALL)[0]).line


def read_ranking(html: str, kind: str) -> list[str]:
    table = re.search(f'id="noisiest-{kind}".*?</thead>(.*?)</table>', html, re.DOTALL)[1]
    rows = re.findall(r"<tr.*?</tr>", table, re.DOTALL)
    return [Page(re.sub(r'<td class="table__number ranking__link.*', "", row, flags=re.DOTALL)).line for row in rows]


def read_column(html: str, name: str) -> list[str]:
    return [Page(cell).line for cell in re.findall(f'<td class="history__{name}[^>]*>(.*?)</td>', html, re.DOTALL)]


def find_link(html: str, text: str) -> str:
    """Return where a row of a ranking leads."""
    return Page(re.search(f'<th scope="row"><a [^>]*>{text}</a>', html)[0]).links[0]


async def wait_for_notified(site: Site, query: str, expected: str) -> None:
    async def is_shown() -> bool:
        return read_column(await site.text(f"{HISTORY}?{query}"), "notified") == [expected]

    await until(is_shown, what=expected)


def limit_to(site: Site, *clusters: str) -> None:
    site.platform.access = door = Door(site.platform.access)
    door.person = person(Role.VIEWER, clusters)


async def test_counts_cover_the_range_with_its_folded_alerts_and_later_pages(site, monkeypatch):
    monkeypatch.setattr(history, "MAX_LISTED", 2)
    await add_past(site, "a", "heap", 20, 5, 4, 3)
    await add_past(site, "b", "quorum-at-risk", 1)
    await add_past(site, "b", "server-down", 1, subject="zk1:2181")

    html = await site.text(HISTORY)

    assert "1 related alert" in html
    assert len(read_column(html, "alert")) == 1
    assert read_headline(html) == "5 alerts"
    assert read_ranking(html, "rules") == ["High heap usage 3 –", "No fault tolerance left 1 –", "Server down 1 –"]
    assert read_ranking(html, "clusters") == ["a 3 –", "b 2 –"]

    html = await site.text(f"{HISTORY}?range=30d")
    (older,) = (link for link in Page(html).links if "before=" in link)
    assert read_headline(await site.text(older)) == "6 alerts"

    start, end = (format_iso_time(now_ms() - round(days * DAY_MS)) for days in (21, 4.5))
    html = await site.text(f"{HISTORY}?from={start}&to={end}")
    assert (read_headline(html), len(read_column(html, "alert"))) == ("2 alerts", 2)


async def test_cluster_with_a_flapping_alert_is_ranked_by_its_relapses(site):
    for cluster, rule in [("b", "heap")] * 6 + [("zqtwin", "heap"), ("zqtwin", "slow")] * 2:
        await fire(site, cluster, rule)
        await fire(site, cluster, rule, Cause.RESOLVED)

    html = await site.text(f"{HISTORY}?rule=heap&rule=slow")

    assert [row.split()[:2] for row in read_ranking(html, "clusters")] == [["b", "6"], ["zqtwin", "4"]]
    assert read_headline(html) == "10 alerts"
    assert "Includes 3 relapses" in Page(html).line
    assert sum("3 relapses" in cell for cell in read_column(html, "duration")) == 1
    assert "Fired 8 in 30 d" in Page(await site.text("/alerts/rules")).line


@pytest.mark.parametrize("seed", range(3))
async def test_counts_equal_the_number_of_failures(site, seed):
    chance = random.Random(seed)
    start = (now_ms() - DAY_MS) // MINUTE_MS * MINUTE_MS
    failures = make_failures(chance, start, minutes=120)
    stored = await store_alerts(site.platform.store, failures)
    assert len(stored) < 0.8 * sum(len(failure.rules) for failure in failures)  # many were flapping

    for first, last in [(0, 600), *(sorted(chance.sample(range(120), 2)) for _ in range(5))]:
        since, until = start + first * MINUTE_MS, start + last * MINUTE_MS
        fired = [(each.cluster, rule) for each in failures if since <= each.at < until for rule in each.rules]
        wanted = HistoryFilter(period=TimelineQuery(CUSTOM_RANGE, since, until))
        alerts = Visible(site.platform, OPERATOR_OF_ALL).alerts

        counts = await read_counts(alerts, wanted, now=now_ms(), deliveries_since=0, only_matching=False)

        assert counts.total == len(fired)
        assert to_numbers(counts.clusters) == Counter(cluster for cluster, _ in fired)
        assert to_numbers(counts.rules) == Counter(rule for _, rule in fired)
        on_rules = {":".join(filter(None, key)): number for key, number in (await alerts.count_fired(since)).items()}
        assert Counter(on_rules) == Counter(rule for each in failures if since <= each.at for rule in each.rules)


def to_numbers(ranking: Ranking) -> dict[str, int]:
    return {name: tally.alerts for name, tally in {**ranking.top, **ranking.folded}.items()}


@pytest.mark.parametrize("clusters", [("*",), ("b",)])
async def test_database_counts_the_alerts_about_different_znodes_together(site, clusters):
    site.platform.clusters.paths = ["b", "zqtwin"]
    for subject in ("job /jobs/1", "job /jobs/a b", "job", "jobs /jobs/1"):
        await add_past(site, "b", "znode", 1, subject=subject)

    counted = await Visible(site.platform, person(Role.VIEWER, clusters).permissions).alerts.count_alike(
        0, None, split_at=0
    )

    assert {each.model.subject: each.number for each in counted} == {"job": 3, "jobs": 1}


@ONE_ENGINE
async def test_removed_neighbour_only_counts_the_alerts_of_its_time(site):
    site.platform.clusters.paths = ["b", "zqtwin"]
    await add_past(site, "b", "heap", 2, 1)
    site.remove("zqtwin")
    await add_past(site, "b", "heap", 0)

    assert read_ranking(await site.text(HISTORY), "clusters") == ["b 3 –", "zqtwin 2 –"]


@ONE_ENGINE
async def test_team_view_counts_only_its_own_znodes(site):
    rule = ZnodeRuleConfig("job", path="/jobs/*", clusters=("a",), condition=ZnodeCondition("missing"))
    site.platform.config = replace(site.platform.config, znode_rules=(rule,))
    for path in ("/jobs/ours", "/jobs/theirs"):
        await add_past(site, "a", "znode", 1, subject=f"job {path}", paths=to_stored_paths([path]))
    team = restrict_to_team_view(OPERATOR_OF_ALL, 1, ["a"], ["/jobs/ours"])

    counted = await Visible(site.platform, team).alerts.count_alike(0, None, split_at=0)

    assert {name_rule(each.model): each.number for each in counted} == {"znode:job": 1}


@ONE_ENGINE
async def test_row_of_a_ranking_filters_the_list_and_the_other_ranking_until_it_is_clicked_again(site):
    await add_past(site, "a", "heap", 3, 2)
    await add_past(site, "b", "heap", 1)
    await add_past(site, "b", "suspended", 4)

    html = await site.text(find_link(await site.text(f"{HISTORY}?range=30d"), "b"))

    assert read_headline(html) == "2 of 4 alerts"
    assert read_column(html, "cluster") == ["b", "b"]
    assert read_ranking(html, "rules") == ["High heap usage 1 –", "SUSPENDED 1 –"]
    assert read_ranking(html, "clusters") == ["a 2 –", "b 2 –"]
    assert find_link(html, "b") == f"{HISTORY}?range=30d"

    html = await site.text(find_link(html, "SUSPENDED"))
    assert (read_headline(html), read_ranking(html, "clusters")) == ("1 of 4 alerts", ["b 1 –"])


@ONE_ENGINE
async def test_other_rows_are_folded_unless_they_are_chosen(site):
    for number in range(7):
        await add_past(site, f"gone{number}", "heap", *[1] * (7 - number))

    rows = read_ranking(await site.text(HISTORY), "clusters")
    assert rows[3:] == ["gone3 4 –", "3 other clusters 6 –", "gone4 3 –", "gone5 2 –", "gone6 1 –"]
    rows = read_ranking(await site.text(f"{HISTORY}?cluster=gone6"), "clusters")
    assert rows[4:6] == ["gone6 1 –", "2 other clusters 5 –"]


@pytest.mark.parametrize(("clusters", "heap_count"), [(("*",), 4), (("a", "b"), 3)])
async def test_counts_of_30_days_are_those_on_rules(site, clusters, heap_count):
    condition = ZnodeCondition("missing")
    rules = tuple(ZnodeRuleConfig(name, path="/jobs", clusters=("a",), condition=condition) for name in ("job", "jobs"))
    site.platform.config = replace(site.platform.config, znode_rules=rules)
    site.platform.clusters.paths = ["b", "zqtwin"]
    await add_past(site, "a", "heap", 31, 29, 1)
    await add_past(site, "a", "heap", 40, resolved_at=None, resolved_event_id=None)
    await add_past(site, "c", "heap", 2)
    await add_past(site, "zqtwin", "heap", 0, resolved_at=None, resolved_event_id=None)
    await add_past(site, "a", "znode", 9, subject="job /jobs/1")
    await add_past(site, "a", "znode", 8, subject="job")
    await add_past(site, "a", "znode", 7, subject="jobs /jobs/1")
    await add_past(site, "a", "znode", 6, subject="JOB /jobs/1")
    limit_to(site, *clusters)

    rules_page = await site.text("/alerts/rules")
    ranking = read_ranking(await site.text(f"{HISTORY}?range=30d"), "rules")

    for row_id, name, number in (("heap", "High heap usage", heap_count), ("znode-job", "job", 2)):
        row = Page(re.search(f'<details class="rule[^"]*" id="rule-{row_id}".*?</details>', rules_page, re.DOTALL)[0])
        assert f"Fired {number} in 30 d" in row.line
        assert f"{name} {number} –" in ranking
        (link,) = (link for link in row.links if link.startswith(HISTORY))
        html = await site.text(link)
        assert read_headline(html).startswith(f"{number} of ")
    assert read_column(html, "alert") == ["job Alert fired."] * 2


@ONE_ENGINE
@pytest.mark.parametrize(
    ("may_change", "heap_link"), [(True, "/alerts/rules/heap"), (False, "/alerts/rules#rule-heap")]
)
async def test_rule_leads_to_its_editor_if_it_has_one(site, monkeypatch, may_change, heap_link):
    monkeypatch.setattr(history, "may_change_rules", lambda _request: may_change)
    await add_past(site, "a", "heap", 1)
    await add_past(site, "a", "lost", 2)
    await add_past(site, "a", "znode", 3, subject="removed /jobs")

    cells = re.findall(r'ranking__link">.*?</td>', await site.text(HISTORY), re.DOTALL)

    assert [Page(cell).links for cell in cells] == [[heap_link], ["/alerts/rules#rule-lost"], []]


async def test_alert_that_fired_before_the_range_is_listed_while_it_lasts_but_not_counted(site):
    await add_past(site, "a", "heap", 10, resolved_at=None, resolved_event_id=None)
    await add_past(site, "b", "heap", 9, resolved_at=now_ms() - HOUR_MS)

    html = await site.text(HISTORY)
    assert (read_headline(html), read_column(html, "cluster")) == ("No new alerts", ["b", "a"])
    assert "2 earlier alerts lasted into this range" in Page(html).line
    assert read_column(await site.text(f"{HISTORY}?state=open"), "cluster") == ["a"]


@ONE_ENGINE
async def test_report_of_an_old_outage_leads_to_its_alerts(site, monkeypatch):
    monkeypatch.setattr("zkdash.features.timeline.outage_page.pages.MAX_ALERTS_SHOWN", 0)
    await lose(site, "b")
    await site.settled()
    (link,) = (link for link in Page(await site.text("/timeline/outages/1")).links if link.startswith(f"{HISTORY}?"))

    monkeypatch.setattr(history, "now_ms", lambda: now_ms() + 40 * DAY_MS)

    assert read_headline(await site.text(link)) == "1 alert"


async def test_line_says_who_accepted_a_message_and_who_acknowledged(site):
    await add_past(site, "b", "heap", 2, 1)
    for cluster in "ac":
        await fire(site, cluster, "heap")
    await wait_for_notified(site, "cluster=a", "ops")
    await wait_for_notified(site, "cluster=c", "Not yet delivered to chat")
    await site.platform.alerts.actions.acknowledge(3, "Ada", "")

    html = await site.text(f"{HISTORY}?sort=notified")

    assert read_ranking(html, "clusters") == ["a 1 1", "b 2 –", "c 1 –"]
    assert read_column(html, "notified")[2:] == ["Nobody", "Nobody"]
    assert [text.partition(" after ")[0] for text in read_column(html, "acknowledged")] == ["", "Ada", "", ""]


@ONE_ENGINE
@pytest.mark.parametrize(
    ("worst", "acknowledged_by", "shown"),
    [
        ("lost", {"suspended": "Ada"}, ""),
        ("lost", {"suspended": "Ada", "lost": "Bob"}, "Bob"),
        ("lost", {"quorum-at-risk": "Ada"}, ""),
        ("quorum-at-risk", {"suspended": "Ada"}, ""),
        ("server-down", {"suspended": "Ada"}, "Ada"),
    ],
)
async def test_line_is_only_acknowledged_if_one_of_its_worst_alerts_was(site, worst, acknowledged_by, shown):
    for rule in dict.fromkeys([*acknowledged_by, worst]):
        severity = "critical" if rule in ("lost", "quorum-at-risk") else "warning"
        by = acknowledged_by.get(rule, "")
        await add_past(
            site, "b", rule, 1, severity=severity, acknowledged_at=now_ms() if by else None, acknowledged_by=by
        )

    cells = read_column(await site.text(HISTORY), "acknowledged")

    assert [text.partition(" after ")[0] for text in cells] == [shown]


async def test_filtered_line_names_the_receiver_of_a_related_alert(site):
    await add_past(site, "a", "quorum-at-risk", 1)
    await add_past(site, "a", "quorum-at-risk", 0)
    await fire(site, "a", "server-down")
    await wait_for_notified(site, "rule=server-down", "ops")

    html = await site.text(f"{HISTORY}?rule=quorum-at-risk")

    assert read_column(html, "notified") == ["ops via a related alert", "Nobody"]


async def test_line_names_the_silence_that_muted_it(site):
    draft = SilenceDraft(Matchers(clusters=("a",)), "disk swap", "Ada", ends_at=now_ms() + HOUR_MS)
    await site.platform.alerts.actions.add_silence(draft)
    await fire(site, "a", "heap")

    await wait_for_notified(site, "", "Silenced: “disk swap”")


async def test_notified_is_unknown_once_deliveries_are_deleted(site):
    await add_past(site, "b", "heap", 91, 89)
    await fire(site, "a", "heap")
    await wait_for_notified(site, "", "ops")
    url = f"{HISTORY}?from={format_iso_time(now_ms() - 100 * DAY_MS)}"

    html = await site.text(url)
    assert read_column(html, "notified") == ["ops", "Nobody", "Unknown"]
    assert read_ranking(html, "clusters") == ["b 2 ?", "a 1 1"]
    assert read_ranking(html, "rules") == ["High heap usage 3 1+"]

    async with site.platform.store.begin() as connection:
        await connection.execute(delete(schema.deliveries))
    assert read_column(await site.text(url), "notified")[0] == "Unknown"


async def test_reader_gets_nothing_about_a_hidden_cluster_on_the_same_servers(site):
    site.platform.clusters.paths = ["zqtwin", "b"]
    await add_past(site, "zqtwin", "znode", 1, subject="zqrule /jobs")
    await add_past(site, "c", "suspended", 1)
    await fire(site, "zqtwin", "heap")
    await wait_for_notified(site, "rule=heap", "zqpager")
    html = await site.text(f"{HISTORY}?rule=heap")
    assert (read_headline(html), read_ranking(html, "clusters")) == ("1 of 3 alerts", ["b 1 1", "zqtwin 1 1"])

    limit_to(site, "b")
    html = await site.text(HISTORY)

    assert "zq" not in Page(html).text + "".join(Page(html).links)
    assert read_headline(html) == "1 alert"
    assert read_ranking(html, "rules") == ["High heap usage 1 –"]
    assert read_ranking(html, "clusters") == ["b 1 –"]
    assert read_column(html, "notified") == ["No receiver that you can see"]
    assert read_column(await site.text(f"{HISTORY}?cluster=zqtwin"), "alert") == []


@ONE_ENGINE
@pytest.mark.parametrize("kind", ["live", "fixed"])
async def test_link_only_counts_what_its_filter_matches(site, kind):
    await add_past(site, "a", "heap", 8, 1)
    await add_past(site, "b", "suspended", 2)

    html = await site.text(await share(site, f"{HISTORY}?rule=heap", kind))

    assert read_headline(html) == "1 alert"
    assert (read_ranking(html, "rules"), read_ranking(html, "clusters")) == (["High heap usage 1"], ["a 1"])
    assert "Notified" not in html
    assert "1 alert Last 7 d" in Page(html).line


@ONE_ENGINE
async def test_link_from_before_the_range_still_lists_old_alerts_and_nothing_new(site):
    await add_past(site, "a", "heap", 100, acknowledged_at=now_ms(), acknowledged_by="Ada")
    with creating_links_of_edition(FIFTH_EDITION):
        link = await share(site, HISTORY)

    html = await site.text(link)

    assert (read_headline(html), read_column(html, "cluster")) == ("1 alert", ["a"])
    assert "Noisiest" not in html
    assert "Ada" not in html


@ONE_ENGINE
@pytest.mark.parametrize(
    ("query", "problem"),
    [
        ("range=2w", "Unknown range"),
        ("from=2020-01-02T00:00&to=2020-01-01T00:00", "The end must be after the start."),
        ("from=2999-01-01T00:00", "The start is in the future."),
    ],
)
async def test_invalid_range_is_named(site, query, problem):
    assert problem in Page(await site.text(f"{HISTORY}?{query}", 400)).line


async def test_line_of_a_closed_alert_says_how_long_it_was_open(site):
    await add_past(site, "a", "heap", 0.5, resolved_event_id=None)
    assert read_column(await site.text("/alerts/history"), "duration") == ["Closed after 1 min"]
