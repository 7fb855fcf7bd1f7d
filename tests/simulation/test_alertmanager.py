"""The simulated Alertmanager stays honest: a real one notifies of the same alerts."""

from __future__ import annotations

import json
import time
from collections import Counter
from datetime import UTC, datetime

import aiohttp
import pytest

from tests.simulation.alertmanager import GROUP_BY, Alert, Alertmanager, Post
from tests.support.deadlines import slowness
from tests.support.fakes.webhook import receiver
from tests.support.servers.alertmanager import running_alertmanager
from tests.support.until import until

AGAIN = {"zkdash_recurrence": "2"}


def format_time(at):
    return datetime.fromtimestamp(at, UTC).isoformat()


class BothAlertmanagers:
    def __init__(self, simulated, http):
        self._simulated = simulated
        self._http = http

    async def post(self, cluster, *, is_firing=True, **labels):
        now = time.time()
        post = Post(now, {"cluster": cluster, **labels}, starts_at=now - 0.1, ends_at=now + 600 * is_firing)
        self._simulated.posts.append(post)
        alert = {"labels": post.labels, "startsAt": format_time(post.starts_at), "endsAt": format_time(post.ends_at)}
        await self._http.post("/api/v2/alerts", json=[alert])

    async def silence(self, **labels):
        now = time.time()
        self._simulated.silences.append(Alert(now, labels))
        matchers = [{"name": name, "value": value, "isRegex": False} for name, value in labels.items()]
        period = {"startsAt": format_time(now), "endsAt": format_time(now + 600)}
        await self._http.post(
            "/api/v2/silences", json={"matchers": matchers, "createdBy": "a", "comment": "b", **period}
        )


@pytest.mark.long
async def test_real_alertmanager_notifies_of_the_same_alerts(tmp_path):
    wait_s = round(2 * slowness())
    simulated = Alertmanager(group_wait_s=wait_s, group_interval_s=2 * wait_s)
    route = {"receiver": "person", "group_by": GROUP_BY, "group_wait": f"{wait_s}s", "group_interval": f"{2 * wait_s}s"}
    clusters = ("same labels", "new label", "silenced", "silence has label", "after its look")

    async with receiver() as person:
        config = {"route": route, "receivers": [{"name": "person", "webhook_configs": [{"url": person.url}]}]}

        def count(status):
            messages = [hit.json() for hit in person.hits]
            return Counter(each["groupLabels"]["cluster"] for each in messages if each["status"] == status)

        with running_alertmanager(tmp_path, json.dumps(config)) as real:
            async with aiohttp.ClientSession(real.url, raise_for_status=True) as http:
                both = BothAlertmanagers(simulated, http)
                for cluster in (*clusters, "brief"):
                    await both.post(cluster)
                await both.post("brief", is_firing=False)
                await until(lambda: len(count("firing")) >= len(clusters))

                await both.silence(cluster="silenced")
                await both.silence(cluster="silence has label", zkdash_recurrence="1")
                for cluster in clusters:
                    await both.post(cluster, is_firing=False)
                await both.post("same labels")
                for cluster in ("new label", "silenced", "silence has label"):
                    await both.post(cluster, **AGAIN)
                await until(lambda: count("resolved")["after its look"])

                await both.post("after its look")
                await until(lambda: count("firing")["after its look"] == 2)

    assert count("firing") == Counter(alert.labels["cluster"] for alert in simulated.list_notifications())
    assert (count("firing")["same labels"], count("firing")["new label"]) == (1, 2)
