"""Where each type of receiver shows the tags of clusters."""

from __future__ import annotations

import json

import pytest

from tests.support.builders.outages import LOST_AT, outage
from tests.support.deadlines import patience_s
from tests.support.fakes.webhook import receiver
from zkdash.alerts.deliveries import DeliveryKind, new_delivery
from zkdash.alerts.incidents import ClusterLookup
from zkdash.alerts.message import MessageContext, build_message
from zkdash.alerts.notifiers import send
from zkdash.alerts.notifiers.alertmanager import AlertmanagerSettings
from zkdash.alerts.notifiers.asab import AsabSettings
from zkdash.alerts.notifiers.command import CommandSettings
from zkdash.alerts.notifiers.jira import JiraSettings
from zkdash.alerts.notifiers.pagerduty import PagerDutySettings
from zkdash.alerts.notifiers.webhook import WebhookSettings
from zkdash.alerts.samples import build_test_delivery
from zkdash.common.tags import parse_tags
from zkdash.config.alerts import AlertConfig

SHARED = {"kafka": "team=a, cost-center=Zürich, text=x", "solr": "team=b, cost-center=Zürich"}


def build_payload(tags_by_cluster):
    names = list(tags_by_cluster)
    lookup = ClusterLookup(
        clusters_on_same_ensemble=lambda _name: names, tags=lambda name: parse_tags(tags_by_cluster[name])
    )
    incidents = outage(names[0], all_paths=True)
    return build_message(DeliveryKind.FIRING, incidents, "ops", LOST_AT, MessageContext(cluster_lookup=lookup))


async def deliver(settings, tags_by_cluster=SHARED):
    delivery = new_delivery(1, DeliveryKind.FIRING, "ops", build_payload(tags_by_cluster), LOST_AT)
    result = await send(delivery, AlertConfig("ops", "webhook", settings=settings), LOST_AT)
    assert result.error == ""
    return result


def test_tags_change_no_title_or_text():
    tagged, plain = (json.loads(build_payload(tags))["data"] for tags in (SHARED, dict.fromkeys(SHARED, "")))
    assert (tagged["title"], tagged["text"]) == (plain["title"], plain["text"])


@pytest.mark.gate
async def test_template_can_use_tags():
    template = (
        '{{ [data.tags["cost-center"], data.tags.get("team"), data.incidents[0].tags_by_cluster.solr.team] | tojson }}'
    )
    async with receiver() as there:
        await deliver(WebhookSettings(there.url, template=template))
    assert there.hits[0].json() == ["Zürich", None, "b"]


async def test_command_gets_the_tags_that_all_clusters_have():
    result = await deliver(CommandSettings(("/bin/sh", "-c", "env | grep ^ZKDASH_TAG"), timeout_s=patience_s()))
    assert result.response == "ZKDASH_TAG_COST_CENTER=Zürich\n"


async def test_pagers_get_tags_beside_their_own_details(services):
    await deliver(PagerDutySettings(f"pagerduty://{'a' * 32}@zkdash?verify=no&+cost-center=ops"))
    (incident,) = services["pagerduty"].incidents
    assert incident["text"].startswith("team: a, b\ncost-center: ops\ntext: zkdash has")

    await deliver(JiraSettings("jira://key-of-ops/?verify=no&tags=zk"), {"kafka": "severity=low, team=a"})
    (alert,) = services["jira"].incidents
    assert alert["tags"] == ["zk", "severity:low", "team:a"]
    assert (alert["details"]["team"], alert["details"]["severity"]) == ("a", "critical")


async def test_asab_sections_get_tags_within_the_limits_of_the_services():
    many = {f"path-{n}": f"long={'x' * 60}{n}, team=t{n}, own-{n}=1" for n in range(200)}
    async with receiver() as there:
        options = (("url", there.url), ("api_key", "key"), ("integration_key", "key"), ("tags", "zk"))
        await deliver(AsabSettings((("opsgenie", options), ("pagerduty", options))), many)

    alert, event = (hit.json() for hit in there.hits)
    assert (alert["tags"][:2], len(alert["tags"])) == (["zk", "team:t0"], 20)
    assert len(json.dumps(alert["details"])) < 8000
    assert event["payload"]["custom_details"]["team"].startswith("t0, t1, ")


async def test_test_alert_is_labelled_like_those_of_its_route():
    async with receiver() as there:
        route = AlertConfig("ops", "alertmanager", clusters=("team=a",), settings=AlertmanagerSettings((there.url,)))
        await send(build_test_delivery(route, "Ada", LOST_AT, ""), route, LOST_AT)
    assert there.hits[0].json()[0]["labels"]["team"] == "a"
