"""Somebody whose grant covers only some paths sees nothing of all others on any page or in the API."""

from __future__ import annotations

import math
import re
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.builders.changes import change, record
from tests.support.builders.models import statuses_of
from tests.support.fakes.webhook import receiver, status
from tests.support.servers.replay import tree as captured
from tests.support.servers.trees import Tree
from tests.support.services.alerting import route
from tests.support.until import until
from tests.support.website.people import Door
from tests.support.website.routes import EXAMPLES, ROUTES
from tests.support.website.site import Site, running_site
from tests.support.website.watching import watched
from zkdash.access.permissions import OPERATOR_OF_ALL, Grant, Permissions, Person, Role
from zkdash.alerts.silences import Matchers, SilenceDraft
from zkdash.apps.application import ClusterApplications
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.config.access import AccessConfig, GrantConfig
from zkdash.features.recorder.changes import Operation
from zkdash.store.incidents import IncidentFilter

pytestmark = [pytest.mark.gate, pytest.mark.usefixtures("sqlite_without_thread")]

HIDDEN = ("zqvault", "zqkafka", "zqanswer")
"""Parts of hidden znodes, applications and texts about them, and of what a receiver answered."""
LEFT_OUT = re.compile(r"/(live|stream|\{token|static)\b")
"""Endless answers, and what is the same for everybody."""
EVERYBODY = Person(OPERATOR_OF_ALL, "bob")
VALUES = {"name": "prod", "page": "alerts", "app": "kafka", "route": "ops", "id": "{id}"}
QUERIES = {
    "/api/v1/clusters/{name}/export": "path=/",
    "/api/v1/search": "larger=0B",
    "/clusters/{name}/znodes/{path:.*}": "tab=children",
    "/api/v1/clusters/{name}/changes": "path=/",
    "/alerts/silences/preview": "clusters=prod",
    "/go": "q=vault",
    "/shares/new": "of=/clusters/prod",
}


@pytest.fixture
async def site(tmp_path: Path, tree: Tree) -> AsyncIterator[Site]:
    """A site with a real tree, and with events, incidents, messages, silences, views and changes.

    All of them are about znodes outside of /apps/shop.
    """
    for path in ("/apps/shop", "/apps/zqvault", "/zqvault/deep"):
        tree.make(path, b"zqvault" if "zq" in path else b"open")
    access = AccessConfig(grants=(GrantConfig("paths", users=("*",), paths=("/apps/shop",)),))
    async with (
        receiver() as there,
        running_site(tmp_path, access=access, routes=(route(there, on=frozenset({"*"})),)) as running,
        watched(running, "prod", tree),
    ):
        there.otherwise = status(400, "zqanswer")
        running["prod"].config = replace(running["prod"].config, record=("/",))  # only the test adds changes
        running.platform.access = Door(running.platform.access)
        running.platform.access.person = EVERYBODY
        await fill(running)
        yield running


async def fill(site: Site) -> None:
    znodes = (replace(one, path=one.path.replace("/kafka", "/zqkafka", 1)) for one in captured("kafka-broker-down"))
    kafka = await statuses_of(tuple(znodes), "kafka")
    state = site.platform.apps._get_state(site["prod"])
    state.applications = ClusterApplications(tuple(kafka), at=1)
    state.last_read_at = math.inf  # it isn't read again
    for rule, subject in (("znode", "lease /zqvault/deep"), ("app-unavailable", "kafka /zqkafka")):
        reason = f"{subject} doesn't serve"
        found = Observation("prod", now_ms(), EventKind.RULE, Cause.FIRING, rule=rule, subject=subject, reason=reason)
        site.platform.events.record(replace(found, severity=Severity.CRITICAL))
    reason = "Kafka: broker 2 of /zqkafka left"
    site.platform.events.record(
        Observation("prod", now_ms(), EventKind.APPLICATION, Cause.APPLICATION, subject="kafka /zqkafka", reason=reason)
    )
    await until(
        lambda: any(delivery.tries for delivery in site.bus.heard["Delivery.changed!"]), what="a refused message"
    )
    incidents = await site.platform.alerts.incidents(IncidentFilter(is_open=True))
    await site.platform.alerts.actions.acknowledge(incidents[0].id, "Bob", "I repair /zqvault/deep")
    draft = SilenceDraft(
        Matchers(subjects=("kafka /zqkafka",)), "move of /zqkafka", "Bob", ends_at=now_ms() + 3_600_000
    )
    await site.platform.alerts.actions.add_silence(draft)
    await record(site, change("/zqvault/deep", Operation.SET, b"zqvault"), change("/apps/zqvault", Operation.DELETE))
    for of in ("/clusters/prod/znodes/zqvault", "/search?data=x&root=/zqvault"):
        form = {"of": of, "name": "zqvault", "for": "team"}
        async with site.client.post("/views", data=form, headers={"Sec-Fetch-Site": "same-origin"}) as answer:
            assert answer.status == 200
    await site.platform.audit.record("unmask", EVERYBODY, "prod:/zqvault/deep")


async def urls(site: Site) -> AsyncIterator[str]:
    """Yield a URL for each page and for each operation of the API that reads, and each object that it can show."""
    ids = {
        "incidents": [each.id for each in await site.platform.alerts.incidents()],
        "deliveries": [each.id for each in await site.platform.alerts.deliveries()],
        "silences": [each.id for each in await site.platform.alerts.silences()],
        "events": range(1, 7),
    }
    for each in ROUTES:
        if each.method != "GET" or LEFT_OUT.search(each.path):
            continue
        path = each.path.replace("{server}", "127.0.0.1:1").replace("{path:.*}", "")
        path = path.format(**EXAMPLES | VALUES) + f"?{QUERIES.get(each.path, '')}"
        objects = next((known for name, known in ids.items() if f"/{name}/" in path), ())
        for url in [path.replace("{id}", str(known)) for known in objects] if "{id}" in path else [path]:
            yield url


def persons() -> Iterator[Person]:
    for role in Role:
        grant = Grant("paths", role, users=("*",), paths=("/apps/shop",))
        yield Person(Permissions(frozenset({grant})), "ada", via="basic")


@pytest.mark.slow
async def test_grant_of_paths_shows_nothing_outside_of_them(site: Site) -> None:
    site.platform.access.person = EVERYBODY
    everything = "".join([await (await site.client.get(url)).text() async for url in urls(site)])
    assert all(word in everything for word in HIDDEN)
    for person in persons():
        site.platform.access.person = person
        async for url in urls(site):
            async with site.client.get(url) as answer:
                text = f"{dict(answer.headers)} {await answer.text()}"
            assert answer.status < 500, (url, text)
            assert not [word for word in HIDDEN if word in text], (person.permissions, url)
