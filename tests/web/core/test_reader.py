"""Stored texts are worded for the person who reads them."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.builders.probe_rounds import SERVERS, rounds
from tests.support.until import until
from tests.support.website.people import Door, grant, may
from tests.support.website.site import READS, Site, running_site
from zkdash.access.permissions import Grant, Person, Role
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.config.access import AccessConfig, GrantConfig
from zkdash.config.rules import RuleConfig, RulesConfig
from zkdash.features.slowness.causes import Slowness
from zkdash.features.slowness.pages import SLOWNESS

pytestmark = [pytest.mark.gate, pytest.mark.usefixtures("sqlite_without_thread")]
LOAD = Slowness("reads", SERVERS[:1], "{client} reads{below}", 9.0, True, "10.0.0.7", "/orders", " below {path}")
ADMIN = may(grant(Role.ADMIN))
DENIED_ADMIN = may(grant(Role.ADMIN), grant(None, "/secrets"))
NEIGHBOUR = may(Grant("b", Role.VIEWER, users=("*",), clusters=("b",)))


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    """Two clusters on the same servers."""
    async with running_site(tmp_path, "a", "b") as running:
        running.platform.clusters.paths = ["a", "b"]
        running.platform.access = Door(running.platform.access)
        running.platform.access.person = ADMIN
        yield running


@pytest.fixture(scope="module")
async def shared_site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    """The same with an incident, for tests that each write another text."""
    async with running_site(tmp_path_factory.mktemp("site"), "a", "b") as running:
        running.platform.clusters.paths = ["a", "b"]
        running.platform.access = Door(running.platform.access)
        running.platform.events.record(
            Observation("a", now_ms(), EventKind.RULE, Cause.FIRING, rule="server-down", severity=Severity.CRITICAL)
        )
        await until(running.platform.alerts.incidents, what="an incident")
        yield running


async def read_as(site: Site, person: Person, path: str) -> str:
    site.platform.access.person = person
    return await site.text(path)


async def fire_slow(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    """Let a client slow the servers down until the rule has opened an incident."""

    async def find_load(*_: object) -> tuple[Slowness, ...]:
        return (LOAD,)

    monkeypatch.setattr(site.client.app[SLOWNESS], "_find_all_causes", find_load)  # type: ignore[index]  # a running site has an app
    site.platform.config = replace(site.platform.config, rules=RulesConfig({"slow": RuleConfig()}, {}))

    async def has_fired() -> bool:
        site.platform.ensemble.told(*rounds(1, now_ms())[0])
        return bool(await site.platform.alerts.incidents())

    await until(has_fired, what="an incident")


async def test_each_reader_gets_the_names_that_they_may_see(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    await fire_slow(site, monkeypatch)
    for person, cause in (
        (ADMIN, "10.0.0.7 reads below /orders."),
        (may(grant(Role.VIEWER, "/orders")), " client reads below /orders."),
        (may(grant(Role.VIEWER, "/public")), " client reads."),
        (NEIGHBOUR, " client reads."),
    ):
        for path in ("/api/v1/incidents", "/api/v1/clusters/b/slowness"):
            assert cause in await read_as(site, person, path), (path, cause)


@pytest.mark.parametrize(
    ("limit", "cause"),
    [
        (GrantConfig("all", users=("*",)), "10.0.0.7 reads below /orders."),
        (GrantConfig("some paths", users=("bob",), paths=("/public",)), "a client reads."),
        (GrantConfig("one cluster", users=("bob",), clusters=("b",)), "a client reads."),
    ],
)
async def test_receivers_get_only_names_that_everybody_may_see(
    site: Site, monkeypatch: pytest.MonkeyPatch, limit: GrantConfig, cause: str
) -> None:
    site.platform.config = replace(site.platform.config, access=AccessConfig(grants=(limit,)))
    await fire_slow(site, monkeypatch)

    (incident,) = await site.platform.alerts.incidents()
    assert f"Cause: {cause}" in incident.reason
    assert "10.0.0.7 reads below /orders." in await read_as(site, ADMIN, "/api/v1/incidents")


async def test_client_stays_hidden_when_the_other_cluster_is_removed(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    await fire_slow(site, monkeypatch)
    site.platform.clusters.paths = []
    site.remove("b")

    of_a = may(Grant("a", Role.VIEWER, users=("*",), clusters=("a",)))
    assert "Cause: a client reads." in await read_as(site, of_a, "/api/v1/events")


async def test_rows_of_released_versions_get_a_fixed_sentence(site: Site) -> None:
    reason = "10.0.0.7 lost its session"
    kind = EventKind.APPLICATION
    site.platform.events.record(Observation("b", now_ms(), kind, Cause.APPLICATION, subject="sessions", reason=reason))
    await site.recorded(5)

    assert reason in await read_as(site, ADMIN, "/api/v1/events")
    events = await read_as(site, NEIGHBOUR, "/api/v1/events")
    assert "10.0.0.7" not in events
    assert "Client sessions expired. Details require access to the whole cluster" in events


@pytest.mark.parametrize(
    ("text", "is_shown"),
    [("new disks", True), ("moving /secrets/db", False), ("moving Secrets", False), ("blocking 10.0.0.7", False)],
)
@READS
async def test_free_text_is_hidden_if_it_may_name_what_is_denied(shared_site: Site, text: str, is_shown: bool) -> None:
    shared_site.platform.access.person = ADMIN
    (incident,) = await shared_site.platform.alerts.incidents()
    await shared_site.platform.alerts.actions.unacknowledge(incident.id, "bob")

    await shared_site.platform.alerts.actions.acknowledge(incident.id, "bob", text)
    await shared_site.client.post(
        "/api/v1/silences", json={"matchers": {"clusters": ["a"]}, "lasts": "1h", "reason": text}
    )

    for path in ("/api/v1/incidents", "/api/v1/silences", "/api/v1/audit"):
        assert text in await read_as(shared_site, ADMIN, path), path
        assert (text in await read_as(shared_site, DENIED_ADMIN, path)) is is_shown, path
    assert text not in await read_as(shared_site, NEIGHBOUR, "/api/v1/incidents")


async def test_audit_log_keeps_a_reason_that_is_hidden_from_whoever_ends_the_silence(site: Site) -> None:
    draft = {"matchers": {"clusters": ["a"]}, "lasts": "1h", "reason": "moving /secrets/db"}
    for _ in range(2):
        await site.client.post("/api/v1/silences", json=draft)
    site.platform.access.person = DENIED_ADMIN
    await site.client.delete("/api/v1/silences/1")
    await site.client.post("/alerts/silences/2/end", data={"by": "ada"}, headers={"Sec-Fetch-Site": "same-origin"})

    assert (await read_as(site, ADMIN, "/api/v1/audit?action=silence-end")).count("moving /secrets/db") == 2
