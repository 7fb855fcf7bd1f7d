"""A reload that changes only tags neither resolves nor repeats alerts, and notifies the routes that match now."""

from __future__ import annotations

from collections import Counter

import pytest

from tests.support.fakes.webhook import HookSink

pytestmark = pytest.mark.zookeeper
CONFIG = """\
[zookeeper:orders]
z_path = zookeeper://{address}
app = kafka:/kafka
tags = env=prod, team={team}
[rules]
app_unavailable = for 0s
[rule:stray]
path = /stray
when = exists
clusters = env=prod
"""
ROUTE = """\
[alert:{}]
url = {}
clusters = {}
on = znode, app-unavailable, RECOVERED
group_wait = 0s
group_interval = 1s
"""
SELECTOR_BY_ROUTE = {"a": "team=a", "b": "team=b", "prod": "env=prod"}
RULES = ("znode", "app-unavailable")


def test_alerts_of_rules_and_applications_continue_when_a_tag_changes(tree, zkdash):
    def configure(team):
        routes = "".join(ROUTE.format(name, hook.url, selector) for name, selector in SELECTOR_BY_ROUTE.items())
        dash.configure(CONFIG.format(address=tree.address, team=team) + routes)

    def count_sent():
        messages = [hit.json()["data"] for hit in hook.hits]
        return Counter(
            (data["route"], alert["rule"], alert["status"], alert["tags"]["team"])
            for data in messages
            for alert in data["incidents"]
        )

    def expect(route, team, status, rules=RULES):
        expected.update((route, rule, status, team) for rule in rules)
        dash.wait_for(lambda: count_sent() >= expected, 30, f"{status} alerts at {route}")

    expected = Counter()
    tree.make("/stray")
    tree.make("/kafka/brokers/ids")
    tree.make("/kafka/brokers/topics")
    with HookSink().serving() as hook:
        dash = zkdash()
        configure("a")
        dash.start()
        expect("a", "a", "firing")
        expect("prod", "a", "firing")
        session_id = dash.cluster("orders")["session_id"]

        configure("b")
        dash.sighup()
        expect("b", "b", "firing")

        tree.client.delete(f"{tree.root}/stray")
        for route, team in (("a", "a"), ("prod", "a"), ("b", "b")):
            expect(route, team, "resolved", ["znode"])
        assert count_sent() == expected
        assert dash.cluster("orders")["session_id"] == session_id
        assert [each["rule"] for each in dash.api("/incidents")["incidents"]].count("app-unavailable") == 1
