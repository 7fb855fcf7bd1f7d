"""The tabs Rules and Receivers: what they say, and what they hide from users with limited grants."""

from __future__ import annotations

import json
import re
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.fakes.webhook import Receiver, receiver, status
from tests.support.services.alerting import route
from tests.support.until import until
from tests.support.website.html import Page
from tests.support.website.people import Door, person
from tests.support.website.site import READS, Site, running_site
from zkdash.access.permissions import Grant, Permissions, Person, Role
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.config.alerts import AlertConfig, AlertingConfig
from zkdash.config.rules import RuleConfig, RulesConfig, ZnodeCondition, ZnodeRuleConfig, default_rule_settings
from zkdash.ensemble.samples import Server
from zkdash.ensemble.verdict import Health, Verdict


@pytest.fixture
async def there() -> AsyncIterator[Receiver]:
    async with receiver() as one:
        yield one


@asynccontextmanager
async def site_with_rules(folder: Path, there: Receiver) -> AsyncIterator[Site]:
    routes = (route(there, "pager"), route(there, "zqchat", on=frozenset({"*"}), clusters=("zqrival",)))
    async with running_site(folder, "acme", "shop", "zqrival", routes=routes) as running:
        usual = default_rule_settings()
        running.platform.config = replace(
            running.platform.config,
            rules=RulesConfig(usual, {"zqrival": usual | {"average-latency": RuleConfig(777), "heap": None}}),
            znode_rules=(
                ZnodeRuleConfig("zqjobs", "/zqjobs", ZnodeCondition("more", 1000), ("zqrival",)),
                ZnodeRuleConfig("lease", "/private/lease", ZnodeCondition("missing"), ("acme",), "critical", 30),
            ),
        )
        yield running


@pytest.fixture
async def site(tmp_path: Path, there: Receiver) -> AsyncIterator[Site]:
    async with site_with_rules(tmp_path, there) as running:
        yield running


@pytest.fixture(scope="module")
async def site_of_file(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with receiver() as there, site_with_rules(tmp_path_factory.mktemp("site"), there) as running:
        yield running


@pytest.fixture
def shared_site(site_of_file: Site) -> Iterator[Site]:
    """A site for all tests that only read. Its configuration and its visitor are restored after each."""
    platform = site_of_file.platform
    config, access = platform.config, platform.access
    yield site_of_file
    platform.config, platform.access = config, access


def to_words(html: str) -> str:
    return " ".join(re.sub("<[^>]+>", " ", html).replace("&gt;", ">").replace("&lt;", "<").split())


async def read_row(site: Site, path: str, row_id: str) -> str:
    (row,) = re.findall(f'<tr id="{row_id}".*?</tr>', await site.text(path), re.DOTALL)
    return to_words(row)


async def read_rule(site: Site, rule_id: str, *, until_tag: str = "details") -> str:
    """Return the text of a rule; with the tag summary, what is shown while it's folded."""
    pattern = f'<details class="rule[^"]*" id="{rule_id}".*?</{until_tag}>'
    (row,) = re.findall(pattern, await site.text("/alerts/rules"), re.DOTALL)
    return to_words(row)


async def read_line(site: Site, rule_id: str) -> str:
    return (await read_rule(site, rule_id, until_tag="summary")).removesuffix(" –")


async def read_firing(site: Site, rule: str) -> str:
    pattern = f'id="rule-{rule}".*?<div class="rule__firing">(.*?)</div>'
    return to_words(re.search(pattern, await site.text("/alerts/rules"), re.DOTALL)[1])


def change_routes(site: Site, *routes: AlertConfig) -> None:
    platform = site.platform
    clusters = tuple(cluster.config for cluster in platform.clusters)
    platform.config = replace(platform.config, clusters=clusters, alerts=routes)


async def fire(site: Site, cluster: str, rule: str, severity: Severity, subject: str = "") -> None:
    firing = Observation(
        cluster, now_ms(), EventKind.RULE, Cause.FIRING, rule=rule, severity=severity, reason="Trouble"
    )
    site.platform.events.record(replace(firing, subject=subject))
    await site.settled()
    assert site.platform.alerts.current.get(cluster).groups


def limit_to(site: Site, cluster: str, path: str = "/") -> None:
    site.platform.access = door = Door(site.platform.access)
    door.person = person(Role.VIEWER, (cluster,), (path,))


@pytest.mark.main_way
@READS
async def test_rule_has_its_thresholds_and_the_routes_that_it_would_notify(shared_site: Site) -> None:
    row = await read_rule(shared_site, "rule-average-latency")

    assert "Warning > 100 ms Critical > 1,000 ms for 1 min Notifies zqchat; pager if critical" in row
    assert "zqrival Warning > 777 ms" in row
    assert "pager critical only, 2 of 3 clusters" in row
    assert "zqchat warning only, 1 of 3 clusters" in row
    assert "> 100 ms/s for 1 min" in await read_line(shared_site, "rule-fsync")
    assert "< 21 days" in await read_line(shared_site, "rule-certificate")
    line = await read_line(shared_site, "rule-znode-lease")
    assert line == "lease /private/lease in acme Critical Missing for 30 s Notifies pager"


async def test_rules_and_the_api_say_what_a_team_and_the_owner_get(tmp_path: Path, there: Receiver) -> None:
    team = route(there, "zqteam", paths=("/private",))
    routes = (
        team,
        route(there, "zqother", paths=("/kafka",)),
        route(there, "owner", leave_to_teams=True, teams=(team,)),
    )
    async with running_site(tmp_path, "acme", routes=routes) as site:
        lease = ZnodeRuleConfig("lease", "/private/lease", ZnodeCondition("missing"), ("acme",), "critical", 30)
        usual = RulesConfig(default_rule_settings(), {})
        site.platform.config = replace(site.platform.config, rules=usual, znode_rules=(lease,))

        application = await read_rule(site, "rule-app-unavailable")
        assert "zqteam only in its paths" in application
        assert "owner unless a team gets it" in application
        assert "zqteam" in await read_rule(site, "rule-lost")
        assert "zqteam" not in await read_rule(site, "rule-server-down")
        znode = await read_rule(site, "rule-znode-lease")
        assert "zqteam" in znode
        assert "zqother" not in znode

        listed = json.loads(await site.text("/api/v1/alert-routes"))["routes"]
        scopes = [(each["paths"], each["leave_to_teams"]) for each in listed]
        assert scopes == [(["/private"], False), (["/kafka"], False), ([], True)]


@READS
async def test_rules_are_listed_by_topic_and_filtered_by_state(shared_site: Site) -> None:
    async def list_shown(query: str) -> list[str]:
        return re.findall('id="rule-([^"]+)" data-find="[^"]*">', await shared_site.text(f"/alerts/rules?{query}"))

    platform = shared_site.platform
    platform.config = replace(platform.config, alerting=AlertingConfig(suspended_for_s=0))

    assert (await list_shown(""))[0] == "lost"
    assert (await read_line(shared_site, "rule-lost")).startswith("LOST ")
    assert await list_shown("state=changed") == ["average-latency", "suspended", "heap"]
    assert await list_shown("state=changed&q=latency") == ["average-latency"]
    assert await list_shown("state=firing") == []
    assert "Default: for 5 s." in await read_rule(shared_site, "rule-suspended")


async def test_alerts_are_counted_by_rule_and_name_for_those_who_see_them(site: Site) -> None:
    for cluster in ("acme", "zqrival"):
        await fire(site, cluster, "heap", Severity.WARNING)
    await fire(site, "acme", "znode", Severity.CRITICAL, "lease /private/lease")

    assert "Fired 2 in 30 d" in await read_line(site, "rule-heap")
    assert "Fired 1 in 30 d" in await read_line(site, "rule-znode-lease")
    assert "Fired" not in await read_line(site, "rule-znode-zqjobs")
    limit_to(site, "acme")
    assert "Fired 1 in 30 d" in await read_line(site, "rule-heap")


@READS
async def test_route_that_only_gets_recoveries_does_not_count_as_notified(shared_site: Site) -> None:
    change_routes(shared_site, route("http://hook.example", "after", on=frozenset({"RECOVERED"})))

    assert (await read_line(shared_site, "rule-lost")).endswith("Nobody")
    assert (await read_rule(shared_site, "rule-lost")).endswith("after when resolved")


@pytest.mark.parametrize(
    ("on", "end_of_line"),
    [
        ("LOST RECOVERED", "Notifies hook once LOST"),
        ("lost", "Notifies hook once LOST"),
        ("LOST no-leader", "Notifies hook"),
        ("LOST CRITICAL RECOVERED", "Notifies hook"),
        ("*", "Notifies hook"),
        ("RECOVERED", "Notifies Nobody"),
        ("never-connected", "Notifies Nobody"),
    ],
)
@READS
async def test_lost_quorum_notifies_the_receivers_of_lost_sessions(
    shared_site: Site, on: str, end_of_line: str
) -> None:
    change_routes(shared_site, route("http://hook.example", "hook", on=frozenset(on.split())))

    assert (await read_line(shared_site, "rule-no-leader")).endswith(end_of_line)


@pytest.mark.parametrize(
    ("on", "end_of_line"), [("CRITICAL", "hook via Server down"), ("WARNING", "Notifies hook"), ("LOST", "Nobody")]
)
@READS
async def test_lost_fault_tolerance_names_who_hears_of_the_dead_server(
    shared_site: Site, on: str, end_of_line: str
) -> None:
    change_routes(shared_site, route("http://hook.example", "hook", on=frozenset({on})))

    assert (await read_line(shared_site, "rule-quorum-at-risk")).endswith(end_of_line)


@READS
async def test_only_receiver_has_a_sentence_if_it_misses_critical_alerts(shared_site: Site) -> None:
    change_routes(shared_site, route("http://hook.example", "hook", on=frozenset({"LOST", "RECOVERED"})))
    page = await shared_site.text("/alerts/rules")

    assert "hook is notified when any cluster is LOST, and when it's back" in " ".join(Page(page).text.split())

    limit_to(shared_site, "acme")
    assert not re.search("is notified when|Send critical", await shared_site.text("/alerts/rules"))


async def test_lost_quorum_that_fires_before_the_session_is_lost_names_who_will_hear_of_it(site: Site) -> None:
    change_routes(site, route("http://hook.example", "hook", on=frozenset({"LOST"})))
    await fire(site, "shop", "no-leader", Severity.CRITICAL)
    await fire(site, "shop", "server-down", Severity.WARNING, "zk:2182")

    assert (await read_firing(site, "no-leader")).endswith("Notifies now: hook once LOST")
    assert (await read_firing(site, "server-down")).endswith("Nobody")


async def test_route_of_another_path_gets_alerts_about_the_shared_servers(site: Site) -> None:
    site.platform.clusters.paths = ["acme", "zqrival"]
    change_routes(site, route("http://hook.example", "zqchat", on=frozenset({"*"}), clusters=("zqrival",)))
    await fire(site, "acme", "heap", Severity.WARNING)

    assert "Outages in shop would notify nobody" in to_words(await site.text("/alerts/rules"))
    assert (await read_firing(site, "heap")).endswith("Notifies now: zqchat")
    assert (await read_rule(site, "rule-heap")).endswith("zqchat 1 of 2 clusters")
    assert (await read_line(site, "rule-znode-lease")).endswith("Nobody")

    limit_to(site, "acme")
    assert (await read_firing(site, "heap")).endswith("No receiver that you can see")
    assert not re.search("(?i)zqchat|nobody<", await site.text("/alerts/rules"))


@READS
async def test_znode_rule_that_also_applies_to_a_hidden_cluster_is_not_listed(shared_site: Site) -> None:
    rule = ZnodeRuleConfig("zqsecret", "/zqsecret", ZnodeCondition("missing"), ("*",))
    shared_site.platform.config = replace(shared_site.platform.config, znode_rules=(rule,))
    assert "/zqsecret" in await shared_site.text("/alerts/rules")
    assert "only listed while they fire" not in await shared_site.text("/alerts/rules")

    limit_to(shared_site, "acme")

    assert "zqsecret" not in await shared_site.text("/alerts/rules")
    assert "only listed while they fire" in await shared_site.text("/alerts/rules")


@READS
async def test_znode_rule_says_what_it_can_not_check(shared_site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shared_site.platform.znode_rules, "get_unchecked", lambda *_: "/zqlocked is unreadable.")
    row = await read_rule(shared_site, "rule-znode-lease")
    assert row.startswith("lease Partly checked")
    assert "/zqlocked is unreadable." in row

    limit_to(shared_site, "acme", "/public")

    assert "zqlocked" not in await shared_site.text("/alerts/rules")


@READS
async def test_rule_with_several_severities_lists_each(shared_site: Site) -> None:
    assert "Warning Critical" in await read_line(shared_site, "rule-app-unavailable")
    assert "Info Warning" in await read_line(shared_site, "rule-disk-stall")


@pytest.mark.main_way
@READS
async def test_receiver_page_says_in_words_what_it_is_notified_of(shared_site: Site) -> None:
    text = " ".join(re.sub("<[^>]+>", "", await shared_site.text("/alerts/routes/pager")).split())
    assert "Gets critical alerts and recoveries for all clusters." in text


async def test_heartbeat_is_listed_for_users_who_see_every_cluster(
    site: Site, there: Receiver, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def read_verdict() -> tuple[str, bool]:
        page = await site.text("/alerts/receivers")
        return to_words(
            re.search('id="receivers-verdict".*?<h2.*?>(.*?)</h2>', page, re.DOTALL)[1]
        ), "(failing)" in page

    assert 'id="heartbeat"' not in await site.text("/alerts/receivers")

    site["acme"].connect()
    site.platform.config = replace(site.platform.config, alerting=AlertingConfig(heartbeat_url=there.url))
    await until(lambda: site.platform.heartbeat.accepted_at)
    assert (await read_row(site, "/alerts/receivers", "heartbeat")).startswith("OK Heartbeat")

    assert await read_verdict() == ("No failing receivers", False)
    site.platform.heartbeat.error = "refused"
    assert await read_verdict() == ("The heartbeat is failing", True)

    site.platform.reload_trouble = "paths = /secrets/zq"
    monkeypatch.setattr(type(site.platform.alerts), "failing_since", {"pager": now_ms()})
    assert await read_verdict() == ("1 of 2 receivers is failing, and the heartbeat is failing", True)
    site.platform.access = door = Door(site.platform.access)
    for denied_path, is_shown in (("/secrets", True), ("/", False)):
        grants = {Grant("all", Role.ADMIN), Grant("no", None, clusters=("acme",), paths=(denied_path,))}
        door.person = Person(Permissions(frozenset(grants)), "ada")
        page = await site.text("/alerts/receivers")
        for element in ("heartbeat", "banner-heartbeat", "banner-failing", "banner-reload"):
            assert (f'id="{element}"' in page) == is_shown, element
        assert "/secrets" not in page

    monkeypatch.undo()
    limit_to(site, "acme")
    assert 'id="heartbeat"' not in await site.text("/alerts/receivers")
    assert await read_verdict() == ("No failing receivers", False)


@READS
async def test_rule_notifies_no_route_of_clusters_in_which_it_is_off(shared_site: Site) -> None:
    assert re.search("Notifies Nobody – zqrival Off$", await read_line(shared_site, "rule-heap"))
    assert (await read_line(shared_site, "rule-pending-syncs")).endswith("Off")


async def test_firing_rule_names_the_routes_of_its_alerts_as_they_are_now(site: Site) -> None:
    servers = tuple(Server(f"zk:218{number}", "zk", 2180 + number, admin="", number=number) for number in (1, 2))
    site.platform.ensemble.judged("shop", Verdict(Health.NOT_PROBED, ""), servers=servers)
    await fire(site, "shop", "server-down", Severity.WARNING, "zk:2182")
    assert "Firing 1" in to_words(await site.text("/alerts/rules"))
    assert await read_firing(site, "server-down") == "server.2 in shop warning Notifies now: Nobody"

    await fire(site, "shop", "server-down", Severity.CRITICAL, "zk:2182")
    await fire(site, "shop", "quorum-at-risk", Severity.WARNING)
    assert await read_firing(site, "server-down") == "server.2 in shop critical Notifies now: pager"
    assert (await read_firing(site, "quorum-at-risk")).endswith("Notifies now: pager via a related alert")

    await fire(site, "acme", "server-down", Severity.WARNING, "other:2181")
    assert (await read_firing(site, "server-down")).endswith("Notifies now: pager for 1 of 2 alerts")


@READS
async def test_only_those_who_see_every_cluster_learn_how_to_add_another_receiver(shared_site: Site) -> None:
    assert "[alert:NAME]" in await shared_site.text("/alerts/receivers")
    limit_to(shared_site, "acme")
    assert "[alert:" not in await shared_site.text("/alerts/receivers")


async def test_limited_viewer_learns_nothing_about_other_clusters_or_their_receivers(site: Site) -> None:
    await fire(site, "zqrival", "no-leader", Severity.CRITICAL)
    limit_to(site, "acme")

    for path in ("/alerts", "/alerts/rules", "/alerts/receivers"):
        page = await site.text(path)
        assert ("pager" in page) is (path != "/alerts")
        assert not re.search('zq(rival|chat|jobs)|777 ms|of 3 clusters|tabs__count">|> unacknowledged', page), path
    assert "Firing 0" in to_words(await site.text("/alerts/rules"))
    assert "/private/lease" in await site.text("/alerts/rules")


@READS
async def test_viewer_of_a_path_does_not_see_rules_about_other_znodes(shared_site: Site) -> None:
    limit_to(shared_site, "acme", "/public")

    assert "/private" not in await shared_site.text("/alerts/rules")


async def test_receiver_is_untested_then_failing_then_healthy(site: Site, there: Receiver) -> None:
    async def wait_for_health(health: str) -> str:
        async def read_if_shown() -> str:
            row = await read_row(site, "/alerts/receivers", "route-pager")
            return row if row.startswith(health) else ""

        return await until(read_if_shown, what=health)

    await wait_for_health("Untested")
    assert "accepted the last" not in await site.text("/alerts/receivers")
    assert "routes-title" not in await site.text("/alerts")

    there.otherwise = status(503)
    delivery = await site.platform.alerts.actions.send_test("pager", "Ada")
    assert re.search("503.* 1 pending .*Retry now", await wait_for_health("Failing"))
    assert "1 of 2 receivers is failing" in Page(await site.text("/alerts/receivers")).text
    assert re.findall('<tr id="route-([^"]+)"', await site.text("/alerts")) == ["pager"]
    assert "(failing)" in await site.text("/alerts/history")

    there.otherwise = status(200)
    await site.platform.alerts.actions.resend(delivery.id, "Ada")
    assert "waiting" not in await wait_for_health("OK")
    assert "Sent as JSON" in Page(await site.text("/alerts/routes/pager")).text
    summary = r"1 of 1 accepted the last notification\s+· 1 untested"
    assert re.search(summary, Page(await site.text("/alerts/receivers")).text)


async def test_failed_test_shows_the_next_step_with_a_link_to_the_manual(site: Site, there: Receiver) -> None:
    there.otherwise = status(401)
    delivery = await site.platform.alerts.actions.send_test("pager", "ada")

    async def has_failed() -> bool:
        return "HTTP 401" in await site.text("/alerts/routes/pager")

    await until(has_failed)
    for path in ("/alerts/routes/pager", f"/alerts/deliveries/{delivery.id}"):
        html = await site.text(path)
        assert "key or token, and its permissions." in html
        assert 'href="/help/notifiers#when-a-delivery-fails"' in html
