"""Clusters and znodes without permission are invisible: on pages, in the API, in live updates and in errors.

The tests request every route in the route table as every kind of person. Each response must match `decide`, and no
response contains anything from the hidden cluster.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from aiohttp import WSServerHandshakeError

import zkdash
from tests.support.deadlines import patience_s
from tests.support.fakes.webhook import Receiver, receiver
from tests.support.services.alerting import route
from tests.support.until import until
from tests.support.website.people import Door, person
from tests.support.website.routes import EXAMPLES, ROLES_OF_ROUTES
from tests.support.website.site import READS, Site, config_of, running_site
from zkdash.access.permissions import (
    Decision,
    Grant,
    Permissions,
    Person,
    RequiredRole,
    Role,
    decide,
    find_reason_against_silencing,
    may_read_text,
)
from zkdash.alerts.silences import Matchers, SilenceDraft
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.config.access import AccessConfig, GrantConfig
from zkdash.features.overview.board import BOARD
from zkdash.store.incidents import IncidentFilter
from zkdash.web.core.page_address import PageAddress
from zkdash.web.core.visibility import Visible

pytestmark = pytest.mark.usefixtures("sqlite_without_thread")
SEEN, HIDDEN = "shop", "zqhidden"
SAME_ORIGIN = {"Sec-Fetch-Site": "same-origin"}
READS_ZNODES = (
    "/clients", "/usage", "/znodes", "/znodes/{path}", "/count", "/holder", "/watchers", "/export",
    "}/next", "/losses", "/clients/{address}",
)  # fmt: skip
OF_CLUSTERS = ("/events/", "/incidents/", "/deliveries/", "/silences/", "routes/{route}")
PLANTED = (HIDDEN, "zqlabel", "zqserver", "zqreason")


OF_A_PATH = person(Role.OPERATOR, (SEEN,), ("/apps",))
EVERYBODY: dict[str, Person | None] = {
    "unknown": None,
    "nobody": Person(Permissions(), "eve"),
    "viewer": person(Role.VIEWER, (SEEN,)),
    "viewer of a path": person(Role.VIEWER, (SEEN,), ("/apps",)),
    "operator of a path": OF_A_PATH,
    "operator": person(Role.OPERATOR, (SEEN,)),
    "denied": Person(
        Permissions(
            frozenset({Grant("all", Role.ADMIN, users=("*",)), Grant("no", None, users=("*",), clusters=("zq*",))})
        ),
        "d",
    ),
    "admin": person(Role.ADMIN),
}


@pytest.fixture
async def there() -> AsyncIterator[Receiver]:
    async with receiver() as one:
        yield one


@asynccontextmanager
async def two_clusters(folder: Path, there: Receiver) -> AsyncIterator[Site]:
    """Run a site with two clusters, one of them hidden, both with incidents, deliveries and silences."""
    ops = route(there, "ops", group_wait_s=0.0, on=frozenset({"*"}), clusters=(SEEN, HIDDEN))
    shops = route(there, "shops", group_wait_s=0.0, on=frozenset({"*"}), clusters=(SEEN,))
    own = route(there, "zqlabel-route", group_wait_s=0.0, on=frozenset({"*"}), clusters=(HIDDEN,))
    async with running_site(folder, SEEN, routes=(ops, shops, own)) as running:
        running.add(config_of(HIDDEN, label="zqlabel"))
        running[HIDDEN].connect()
        for name in (HIDDEN, SEEN):
            at = running[name].status.since + 1
            running.platform.events.record(
                Observation(
                    name,
                    at,
                    EventKind.RULE,
                    Cause.FIRING,
                    rule="server-down",
                    subject="zk1" if name == SEEN else "zqserver",
                    severity=Severity.CRITICAL,
                    reason="it is down" if name == SEEN else "zqreason",
                )
            )
        await until(lambda: running.platform.alerts.delivery_stats.count_deliveries()["sent"] >= 3, what="what is sent")
        for name in (SEEN, HIDDEN):
            matchers = Matchers(clusters=(name,))
            await running.platform.alerts.actions.add_silence(
                SilenceDraft(matchers, f"because {name}", "bob", None, now_ms() + 3_600_000)
            )
        await running.platform.alerts.actions.add_silence(
            SilenceDraft(Matchers(clusters=(SEEN, HIDDEN)), "both", "bob", None, now_ms() + 3_600_000)
        )
        alerts = running.client.app[BOARD].cards.alerts  # type: ignore[union-attr]  # a running site has one
        await until(lambda: all(alerts.get(name).silence for name in (SEEN, HIDDEN)), what="pages to know the silences")
        running.platform.access = Door(running.platform.access)
        yield running


@pytest.fixture
async def own_site(tmp_path: Path, there: Receiver) -> AsyncIterator[Site]:
    """Two clusters for a test that changes something."""
    async with two_clusters(tmp_path, there) as running:
        yield running


@pytest.fixture(scope="module")
async def site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    """Two clusters for all tests that only read."""
    async with receiver() as there, two_clusters(tmp_path_factory.mktemp("site"), there) as running:
        yield running


def address(path: str, ids: dict[str, Any]) -> str:
    """Return a route's path with its placeholders filled in."""
    for name, value in ids.items():
        path = path.replace(f"{{{name}}}", f"{value}")
    return path


def ids_of(path: str, incident: int, delivery: str, event: int, silence: int) -> dict[str, Any]:
    known = incident
    for word, value in (("deliveries", delivery), ("events", event), ("silences", silence)):
        known = value if word in path else known  # type: ignore[assignment]  # a delivery's is a text
    return EXAMPLES | {
        "name": SEEN,
        "id": known,
        "server": "zk1:2181",
        "route": "ops",
        "path": "apps",
        "version": "x",
        "app": "kafka",
        "page": "access" if path.startswith("/help/") else "{page}",
    }


async def known_ids(site: Site, cluster: str) -> tuple[int, str, int, int]:
    """Return the ids of an incident, a delivery, an event and a silence of a cluster."""
    (incident,) = [each for each in await site.platform.alerts.incidents() if each.cluster == cluster]
    delivery = next(each for each in await site.platform.alerts.deliveries() if each.cluster == cluster)
    (event, *_) = await site.platform.events.find(clusters=[cluster])
    silence = next(each for each in await site.platform.alerts.silences() if each.matchers.clusters == (cluster,))
    return incident.id, delivery.id, event.id, silence.id


def alike(text: str, name: str) -> str:
    """Return a page without the parts that always differ, and without the requested name."""
    return re.sub(r"\d{4}-\d\d-\d\dT[\d:.]+Z|\d\d:\d\d:\d\d", "TIME", text).replace(name, "NAME")


EXPECTED = {Decision.SIGN_IN: {303, 401}, Decision.NOT_THERE: {404}, Decision.FORBIDDEN: {403}}


@pytest.mark.gate
@READS
async def test_every_route_hides_clusters_without_permission(site: Site) -> None:
    for who in reversed(EVERYBODY):  # admins first: their cached responses must not reach others
        await ask_every_route(site, who)


async def ask_every_route(site: Site, who: str) -> None:
    someone, own_ids = EVERYBODY[who], await known_ids(site, SEEN)
    site.platform.access.person = someone
    for (method, path), need in ROLES_OF_ROUTES.items():
        decided = decide(someone, need, SEEN if "{name}" in path else None)
        if method != "GET" and decided is Decision.YES:
            continue  # other tests cover these
        url = address(path, ids_of(path, *own_ids))
        body = {} if method != "GET" else None
        async with site.client.request(method, url, json=body, headers=SAME_ORIGIN, allow_redirects=False) as answer:
            text = await answer.text()
            answered = text + repr(dict(answer.headers))
        if decided is Decision.YES:
            if not path.endswith(READS_ZNODES):  # these need real servers: tests/integration/test_znode_permissions.py
                assert answer.status not in (401, 403, 500), (who, url, text)
        else:
            assert answer.status in EXPECTED[decided], (who, url, text)
        if who != "admin" and need is not RequiredRole.NOTHING:
            assert not [word for word in PLANTED if word in answered], (who, url)


@pytest.mark.gate
@READS
async def test_hidden_cluster_looks_like_a_missing_one(site: Site) -> None:
    for who in ("viewer", "viewer of a path", "operator", "denied"):
        await compare_hidden_and_missing(site, who)


async def compare_hidden_and_missing(site: Site, who: str) -> None:
    hidden, never = await known_ids(site, HIDDEN), (999, "msg_none", 999, 999)
    site.platform.access.person = EVERYBODY[who]
    for (method, path), need in ROLES_OF_ROUTES.items():
        if "{" not in path or not any(kind in path for kind in OF_CLUSTERS):
            continue
        if decide(EVERYBODY[who], need) is not Decision.YES:
            continue
        answers = []
        for ids in (hidden, never):
            fields = ids_of(path, *ids) | {"route": "zqlabel-route" if ids is hidden else "zqnever-route"}
            url, body = address(path, fields), {"by": "ada"} if method == "POST" else None
            async with site.client.request(method, url, json=body, headers=SAME_ORIGIN) as answer:
                answers.append((answer.status, HIDDEN in await answer.text()))
        assert answers[0] == answers[1] == (404, False), (who, method, path, answers)


@pytest.mark.gate
@READS
async def test_hidden_cluster_gets_the_same_answer_as_a_missing_one(site: Site) -> None:
    site.platform.access.person = EVERYBODY["viewer"]
    for path in ("/clusters/{}", "/api/v1/clusters/{}/znodes", "/clusters/{}/znodes/a?raw=1", "/api/v1/clusters/{}"):
        found = [alike(await site.text(path.format(name), 404), name) for name in (HIDDEN, "zqnever")]
        assert found[0] == found[1], path


@pytest.mark.gate
@READS
async def test_filtering_by_hidden_cluster_reveals_nothing(site: Site) -> None:
    site.platform.access.person = EVERYBODY["viewer"]
    for query in (
        "/search?name=a&cluster={}",
        "/api/v1/search?name=a&cluster={}",
        "/compare?left={}:/&right=shop:/",
        "/api/v1/compare?left={}:/&right=shop:/",
        "/api/v1/events?cluster={}",
        "/api/v1/incidents?cluster={}",
        "/alerts/history?cluster={}",
        "/timeline?cluster={}&range=7d",
    ):
        leaks = []
        for name in (HIDDEN, "zqnevers"):
            async with site.client.get(query.format(name)) as answer:
                text = (await answer.text()).replace(name, "NAME")
                words = ("FIRING", "CONNECTED", "zqlabel", "zqreason")
                leaks.append((answer.status, sorted(word for word in words if word in text)))
        assert leaks[0] == leaks[1], query


@pytest.mark.gate
@READS
async def test_lists_and_limits_count_only_visible_clusters(site: Site) -> None:
    site.platform.access.person = EVERYBODY["viewer"]
    events = (await (await site.client.get("/api/v1/events?limit=3")).json())["events"]
    assert [event["cluster"] for event in events] == [SEEN] * 3
    incidents = (await (await site.client.get("/api/v1/incidents")).json())["incidents"]
    assert [incident["cluster"] for incident in incidents] == [SEEN]
    silences = (await (await site.client.get("/api/v1/silences")).json())["silences"]
    assert [silence["matchers"]["clusters"] for silence in silences] == [[SEEN]]
    routes = (await (await site.client.get("/api/v1/alert-routes")).json())["routes"]
    assert [(route["name"], route["clusters"]) for route in routes] == [("ops", [SEEN]), ("shops", [SEEN])]
    deliveries = (await (await site.client.get("/api/v1/deliveries")).json())["deliveries"]
    assert {delivery["route"] for delivery in deliveries} == {"shops"}  # the message to ops is about both clusters
    assert "1 healthy" in await site.text("/")


WITH_NAMES = {
    "/", "/timeline", "/timeline/events/{id}", "/alerts", "/alerts/incidents/{id}", "/alerts/deliveries/{id}", "/go",
    "/api/v1/events", "/api/v1/events/{id}", "/api/v1/incidents", "/api/v1/incidents/{id}", "/api/v1/deliveries/{id}",
    "/api/v1/alert-routes/{route}/replay", "/alerts/silences", "/alerts/silences/{id}", "/api/v1/silences",
}  # fmt: skip
"""Pages and API responses that contain the subjects of rules."""


@pytest.fixture
async def limited(tmp_path: Path, there: Receiver) -> AsyncIterator[Site]:
    """A site with an incident about a path that somebody's grant doesn't include."""
    some = GrantConfig("some", role="viewer", users=("bob",), paths=("/apps",))
    ops = route(there, "ops", group_wait_s=0.0, on=frozenset({"*"}), clusters=(SEEN,))
    async with running_site(tmp_path, SEEN, routes=(ops,), access=AccessConfig(grants=(some,))) as running:
        report(running, "app-behind")
        await until(lambda: running.platform.alerts.delivery_stats.count_deliveries()["sent"] >= 1, what="what is sent")
        matchers = Matchers(clusters=(SEEN,), subjects=("kafka /zqpath",), severities=("info",))
        await running.platform.alerts.actions.add_silence(
            SilenceDraft(matchers, "known", "bob", None, now_ms() + 3_600_000)
        )
        running.platform.access = Door(running.platform.access)
        yield running


def report(site: Site, rule: str) -> None:
    at, cause = now_ms(), Cause.FIRING
    site.platform.events.record(
        Observation(
            SEEN,
            at,
            EventKind.RULE,
            cause,
            rule=rule,
            subject="kafka /zqpath",
            severity=Severity.CRITICAL,
            reason="/zqpath/zqtopic is behind.",
        )
    )


@pytest.mark.gate
@pytest.mark.slow
async def test_paths_in_old_events_are_hidden_from_people_who_may_see_only_others(limited: Site) -> None:
    (incident,) = await limited.platform.alerts.incidents()
    (delivery,) = await limited.platform.alerts.deliveries()
    (silence,) = await limited.platform.alerts.silences()
    await limited.platform.alerts.actions.acknowledge(incident.id, "bob", "moving /zqpath/db")
    leaks: dict[str, set[str]] = {}
    for who, someone in {"all": person(Role.ADMIN), "some": person(Role.ADMIN, paths=("/apps",))}.items():
        limited.platform.access.person = someone
        for method, path in ROLES_OF_ROUTES:
            if method == "GET" and not path.endswith(READS_ZNODES):
                url = address(path, ids_of(path, incident.id, delivery.id, incident.opened_event_id, silence.id))
                async with limited.client.get(url, allow_redirects=False) as answer:
                    if "zqpath" in await answer.text():
                        leaks.setdefault(who, set()).add(path)
    assert leaks["all"] >= WITH_NAMES
    assert "some" not in leaks


@pytest.mark.gate
@pytest.mark.slow
async def test_paths_are_pushed_only_to_people_who_may_see_them(limited: Site) -> None:
    shown = "/", "/timeline?range=1h&view=events", "/alerts", f"/clusters/{SEEN}", f"/clusters/{SEEN}/charts?range=1h"
    for who, paths in (("all", ("/",)), ("some", ("/apps",))):
        limited.platform.access.person = person(Role.ADMIN, paths=paths)
        pages, stream = await limited.listen(*shown), await limited.client.ws_connect("/api/v1/events/stream")
        async with pages, stream:
            report(limited, f"app-{'behind' if who == 'all' else 'attention'}")
            event = await stream.receive_json(timeout=patience_s())
            assert ("zqpath" in str(event)) is (who == "all")
            heard = ""
            async with asyncio.timeout(patience_s()):
                while f'id="event-{event["id"]}"' not in heard:
                    heard += await pages.receive_str()
            assert ("zqpath" in heard) is (who == "all")


@pytest.mark.gate
async def test_texts_of_global_silences_require_permission_for_all_clusters(own_site: Site) -> None:
    pages, alerts, critical = ["silences"], own_site.platform.alerts, Severity.CRITICAL
    for clusters, server in (((), "zk8"), (("*",), "zk9")):
        matchers = Matchers(clusters=clusters, subjects=(server, "zqserver /zqpath"))
        silence = await alerts.actions.add_silence(
            SilenceDraft(matchers, "zqreason", "bob", None, now_ms() + 3_600_000)
        )
        at = own_site[SEEN].status.since + 2
        fired = Observation(
            SEEN, at, EventKind.RULE, Cause.FIRING, rule="server-down", subject=server, severity=critical
        )
        own_site.platform.events.record(fired)
        await until(partial(alerts.find_incidents_muted_by, silence.id), what="the incident that is held back")
        (held,) = await alerts.find_incidents_muted_by(silence.id)
        pages += [f"silences/{silence.id}", f"incidents/{held.id}"]
    paths = ["/", "/alerts", f"/clusters/{SEEN}", *(f"/{area}/{one}" for area in ("alerts", "api/v1") for one in pages)]
    texts = [path for path in paths if path.startswith("/api/v1/silences/")]
    for who in ("viewer", "viewer of a path", "operator", "denied"):
        own_site.platform.access.person = EVERYBODY[who]
        for path in paths:
            text = await own_site.text(path)
            assert not [word for word in (*PLANTED, "zqpath") if word in text], (who, path)
            assert path not in texts or "(no permission)" in text, (who, path)
    own_site.platform.access.person = EVERYBODY["admin"]
    for path in texts:
        shown = await own_site.text(path)
        assert "zqreason" in shown
        assert "zqserver /zqpath" in shown


NO_PATH = Grant("no", None, users=("*",), paths=("/secrets",))


@pytest.mark.parametrize(
    ("permissions", "clusters", "text", "allowed"),
    [
        (person(Role.VIEWER).permissions, (), "/a", True),
        (person(Role.VIEWER).permissions, ("prod-[12]",), "/a", True),
        (person(Role.VIEWER, ("shop-*",)).permissions, ("shop-*", "shop-eu"), "/a", True),
        (person(Role.VIEWER, ("shop-eu",)).permissions, ("shop-*",), "new disks", False),
        (person(Role.VIEWER, paths=("/apps",)).permissions, ("shop",), "new disks", False),
        (Permissions(person(Role.ADMIN).permissions.grants | {NO_PATH}), ("prod-*",), "new disks", True),
        (Permissions(person(Role.ADMIN).permissions.grants | {NO_PATH}), ("prod-*",), "/secrets/a", False),
        (Permissions(person(Role.ADMIN).permissions.grants | {NO_PATH}), ("prod",), "/secrets/a", False),
    ],
)
def test_text_of_a_silence_requires_permission_for_everything_it_may_name(
    permissions: Permissions, clusters: tuple[str, ...], text: str, allowed: bool
) -> None:
    assert may_read_text(permissions, clusters, text) is allowed


async def listened(site: Site, who: str, *pages: str) -> Any:
    site.platform.access.person = EVERYBODY[who]
    return await site.listen(*pages)


@pytest.mark.gate
async def test_live_updates_contain_only_visible_clusters(own_site: Site) -> None:
    pages = "/frame", "/", "/timeline?range=1h", "/alerts", "/alerts/silences"
    async with (
        await listened(own_site, "viewer", *pages) as listening,
        await listened(own_site, "admin", *pages) as all_of_it,
    ):
        own_site[HIDDEN].drop()
        own_site[HIDDEN].time_out()
        own_site[SEEN].drop("zz-dropped")
        heard: dict[str, str] = {"mine": "", "all": ""}
        for name, viewer in (("mine", listening), ("all", all_of_it)):
            async with asyncio.timeout(patience_s()):
                while not (
                    f'id="lane-{SEEN}"' in heard[name]
                    and "1 disconnected" in heard[name]
                    and "zz-dropped" in heard[name]
                ):
                    heard[name] += await viewer.receive_str()
        assert not [word for word in PLANTED if word in heard["mine"]]
        assert "1 unreachable" not in heard["mine"]
        assert [word for word in PLANTED[:2] if word in heard["all"]] == list(PLANTED[:2])


@pytest.mark.gate
@READS
async def test_denied_live_page_gets_the_answer_for_a_missing_one(site: Site) -> None:
    site.platform.access.person = EVERYBODY["viewer"]
    for page in ("", "/charts?range=1h", "/znodes", "/usage"):
        leaks = []
        for name in (HIDDEN, "zqnevers"):
            refused = await site.client.get("/live", params={"page": f"/clusters/{name}{page}"})
            leaks.append((refused.status, alike(await refused.text(), name)))
            with pytest.raises(WSServerHandshakeError):
                await site.listen(f"/clusters/{name}{page}")
        assert leaks[0] == leaks[1], page
        assert leaks[0][0] == 400, page


@pytest.mark.gate
async def test_event_stream_contains_only_visible_clusters(own_site: Site) -> None:
    own_site.platform.access.person = EVERYBODY["viewer"]
    async with own_site.client.ws_connect("/api/v1/events/stream?after=0") as stream:
        own_site[HIDDEN].drop()
        own_site[SEEN].drop()
        clusters = [(await stream.receive_json(timeout=patience_s()))["cluster"] for _ in range(4)]
    assert clusters == [SEEN] * 4


@pytest.mark.gate
async def test_operator_of_one_cluster_cannot_act_on_others(own_site: Site) -> None:
    own_site.platform.access.person = EVERYBODY["operator"]
    post, headers = own_site.client.post, SAME_ORIGIN
    body = {"reason": "x", "lasts": "1h", "matchers": {"clusters": ["*"]}}
    async with post("/api/v1/silences", json=body, headers=headers) as refused:
        assert refused.status == 400
        assert "you don't operate" in await refused.text()
    async with post("/api/v1/silences", json=body | {"matchers": {"clusters": [SEEN]}}, headers=headers) as made:
        assert made.status == 201


@pytest.mark.gate
@READS
async def test_operator_of_some_paths_cannot_act_on_alerts(site: Site) -> None:
    """Silences and acknowledgements apply to whole clusters, so they also affect people with other paths."""
    incident, delivery, _, silence = await known_ids(site, SEEN)
    site.platform.access.person = OF_A_PATH
    new = {"reason": "x", "lasts": "1h", "matchers": {"clusters": [SEEN]}}
    by = {"by": "ada"}
    for method, path, body, status in (
        ("POST", "/api/v1/silences", new, 400),
        ("DELETE", f"/api/v1/silences/{silence}?by=ada", None, 403),
        ("POST", f"/api/v1/incidents/{incident}/acknowledge", by, 403),
        ("POST", f"/api/v1/incidents/{incident}/unacknowledge", by, 403),
        ("POST", f"/api/v1/deliveries/{delivery}/resend", by, 403),
        ("POST", "/api/v1/alert-routes/shops/test", by, 403),
        ("POST", f"/alerts/incidents/{incident}/acknowledge", by, 403),
        ("POST", f"/alerts/incidents/{incident}/note", by, 403),
        ("POST", f"/alerts/silences/{silence}/end", by, 403),
        ("POST", f"/alerts/silences/{silence}/extend", {"lasts": "1h"}, 403),
        ("POST", f"/api/v1/silences/{silence}/extend", {"lasts": "1h"}, 403),
        ("POST", "/alerts/routes/shops/test", by, 403),
        ("POST", f"/clusters/{SEEN}/restart", by, 403),
        ("POST", "/acknowledge", {"clusters": SEEN}, 403),
    ):
        sent = {"json": body} if path.startswith("/api/") else {"data": body}
        async with site.client.request(method, path, headers=SAME_ORIGIN, **sent) as refused:
            assert refused.status == status, (path, await refused.text())
    assert f'[data-acts-on="{SEEN}"]' not in await site.text("/acts.css")


OF_SHOPS = Permissions(frozenset({Grant("x", Role.OPERATOR, users=("*",), clusters=("shop-*",))}))


@pytest.mark.parametrize(
    ("permissions", "patterns", "allowed"),
    [
        (OF_SHOPS, ("shop-eu",), True),
        (OF_SHOPS, ("shop-*",), True),
        (OF_SHOPS, ("shop-eu-?",), True),
        (OF_SHOPS, ("shop-eu", "other"), False),
        (OF_SHOPS, ("shop*",), False),
        (person(Role.OPERATOR, ("shop-**-eu",)).permissions, ("shop-*-eu",), True),
        (OF_SHOPS, ("s[h]op-*",), False),
        (OF_SHOPS, (), False),
        (OF_SHOPS.capped_at(Role.VIEWER), ("shop-eu",), False),
        (Permissions(OF_SHOPS.grants | {Grant("no", None, users=("*",), clusters=("shop-us",))}), ("shop-*",), False),
        (Permissions(OF_SHOPS.grants | {Grant("no", None, users=("*",), clusters=("shop-us",))}), ("shop-eu",), True),
        (person(Role.OPERATOR).permissions, (), True),
        (OF_A_PATH.permissions, (SEEN,), False),
        (person(Role.OPERATOR, ("shop-*",), ("/apps",)).permissions, ("shop-*",), False),
        (Permissions(OF_SHOPS.grants | {Grant("no", None, users=("*",), paths=("/secrets",))}), ("shop-eu",), True),
        (person(Role.VIEWER).permissions, ("shop",), False),
    ],
)
def test_people_can_silence_only_clusters_that_they_operate(
    permissions: Permissions, patterns: tuple[str, ...], allowed: bool
) -> None:
    assert (find_reason_against_silencing(permissions, patterns) == "") is allowed


@pytest.mark.gate
@READS
async def test_metrics_contain_only_visible_clusters(site: Site) -> None:
    site.platform.access.person = EVERYBODY["viewer"]
    assert f'zkdash_cluster_state{{cluster="{SEEN}",state="CONNECTED"}} 1.0' in await site.text("/metrics")
    site.platform.access.person = EVERYBODY["admin"]
    assert f'cluster="{HIDDEN}"' in await site.text("/metrics")


@pytest.mark.gate
@READS
async def test_sight_of_some_paths_in_every_cluster_is_not_sight_of_everything(site: Site) -> None:
    host = site.platform.config.alerts[0].settings.url.split("/")[2]
    ids = await known_ids(site, SEEN)
    everywhere = person(Role.OPERATOR, paths=("/apps",))

    assert everywhere.permissions.sees_every_cluster
    assert not everywhere.permissions.sees_everything
    assert person(Role.VIEWER).permissions.sees_everything

    page = PageAddress({"name": SEEN}, {"path": ["/secret/x"]})
    assert not page.is_visible_to(everywhere.permissions, [SEEN])
    assert page.is_visible_to(person(Role.VIEWER).permissions, [SEEN])

    for who, sees in ((everywhere, False), (person(Role.ADMIN), True)):
        site.platform.access.person = who
        details = await site.text(f"/alerts/deliveries/{ids[1]}")
        assert (host in details) is sees
        assert ("zkdash_loop_lag_seconds" in await site.text("/metrics")) is sees
        assert SEEN in await site.text("/")


@pytest.mark.gate
@READS
async def test_lists_unfold_no_hidden_delivery_and_have_no_title_of_a_hidden_message(site: Site) -> None:
    hidden_id, seen_id = (await known_ids(site, HIDDEN))[1], (await known_ids(site, SEEN))[1]
    site.platform.access.person = EVERYBODY["viewer"]
    assert "delivery--open" not in await site.text(f"/alerts/deliveries?open={hidden_id}")

    site.platform.access.person = person(Role.OPERATOR, paths=("/apps",))
    page = await site.text(f"/alerts/deliveries?open={seen_id}")
    assert "No text that you can see" in page
    assert "Critical:" not in page
    assert "<pre" not in page


def test_pages_query_only_through_the_visibility_filter() -> None:
    package = Path(zkdash.__file__).parent
    files = [*package.glob("web/**/*.py"), *package.glob("features/**/*.py")]
    past = re.compile(r"app\[ZKDASH\]\.(clusters|events|alerts\.(attempts|deliver|incident|notifications|silences))\b")
    lines = {line.strip() for file in files for line in file.read_text().splitlines()}
    # sharing/pages.py shows a page's clusters to the creator of a link, with the creator's own permissions
    shared = "return Scope(tuple(request.app[ZKDASH].clusters.on_same_ensemble(cluster)))"
    assert {line for line in lines if past.search(line)} == {shared}


@pytest.mark.gate
async def test_partial_viewers_cannot_see_receivers(own_site: Site, there: Receiver) -> None:
    host = there.url.split("/")[2]
    own_site.platform.access.person = EVERYBODY["operator"]
    async with own_site.client.post("/api/v1/alert-routes/shops/test", json={"by": "ada"}, headers=SAME_ORIGIN) as made:
        test_id = (await made.json())["id"]
    heard = own_site.bus.heard["Delivery.changed!"]
    await until(lambda: any(one.id == test_id and one.tries for one in heard), what="the test's first try")
    for role in ("viewer", "operator"):
        own_site.platform.access.person = EVERYBODY[role]
        lists = ("/alerts/deliveries?open={}", "/alerts/receivers?open={}", "/alerts/routes/shops?open={}")
        for path in ("/alerts/deliveries/{}", "/api/v1/deliveries/{}", *lists):
            assert host not in await own_site.text(path.format(test_id)), (role, path)
    own_site.platform.access.person = EVERYBODY["admin"]
    assert host in await own_site.text(f"/alerts/deliveries/{test_id}")


@pytest.mark.gate
@READS
async def test_paths_of_one_ensemble_share_the_incidents_of_its_servers_within_reach(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    viewer = EVERYBODY["viewer"]
    assert viewer is not None
    alerts = Visible(site.platform, viewer.permissions.level).alerts
    assert [each.subject for each in await alerts.find_incidents(IncidentFilter(), 10)] == ["zk1"]
    monkeypatch.setattr(site.platform.clusters, "paths", [HIDDEN, SEEN])
    found = await alerts.find_incidents(IncidentFilter(clusters=(SEEN,)), 10)
    assert sorted((each.cluster, each.subject) for each in found) == [(SEEN, "zk1"), (SEEN, "zqserver")]
    assert [alerts.list_affected_clusters(each) for each in found] == [[SEEN], [SEEN]]
