"""Public status pages: what outsiders see, and that internal details stay hidden."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from xml.etree import ElementTree as Xml

import pytest

from tests.support.builders.config import Configured
from tests.support.builders.incidents import incident
from tests.support.builders.models import statuses_of
from tests.support.builders.observations import T0
from tests.support.fakes.access import FakeAccess, someone
from tests.support.servers.replay import tree
from tests.support.website.site import SERVER, Site, config_of, running_site
from tests.support.website.trouble import block_writes_briefly, deny_access, publish_note, report_rule
from zkdash.access.permissions import Role
from zkdash.apps.application import ClusterApplications
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.config.access import AccessConfig
from zkdash.config.rules import RulesConfig, default_rule_settings
from zkdash.config.web import SharingConfig, StatusConfig
from zkdash.features.sharing import status
from zkdash.features.sharing.public_incidents import describe_trouble
from zkdash.features.sharing.status_content import build_status_page
from zkdash.rules.rule import Impact
from zkdash.status.outages import Outage
from zkdash.store.access import AuditFilter
from zkdash.store.incidents import IncidentFilter

ATOM = "{http://www.w3.org/2005/Atom}"
OURS = {"Sec-Fetch-Site": "same-origin"}
NASTY = '<script>&"</text>'


@pytest.fixture
async def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Site]:
    monkeypatch.setattr(status, "STATUS_TTL_S", 0.0)
    async with running_site(tmp_path) as running:
        running.add(config_of("prod", label=NASTY), config_of("hidden"))
        for name in ("prod", "hidden"):
            running[name].connect()
        await running.recorded(4)
        pages = (
            StatusConfig("shop", ("prod",), title=NASTY, public=True),
            StatusConfig("house", ("*",), title="House"),
        )
        running.platform.config = replace(running.platform.config, sharing=SharingConfig(statuses=pages))
        running.platform.access = FakeAccess()
        yield running


async def lose(site: Site) -> None:
    """Lose a cluster for a reason that contains internal details, and wait for its incident."""
    site["prod"].drop("refused by 10.1.2.3")
    site["prod"].time_out()
    await site.recorded(6)


@pytest.mark.main_way
async def test_public_status_page_shows_only_the_status(site: Site) -> None:
    await lose(site)
    text = await site.text("/status/shop")
    assert "Major outage</h2>" in text
    assert "The service is unreachable" in text
    assert [
        secret for secret in (SERVER, "zk1", "10.1.2.3", "service-hidden", "LOST", "session", NASTY) if secret in text
    ] == []
    assert "&lt;script&gt;" in text


async def test_private_status_page_requires_sign_in(site: Site) -> None:
    site.platform.access.config = AccessConfig(sign_in="basic")
    for path in ("/status/house/feed.atom", "/status/house/badge.svg", "/status/nowhere/badge.svg"):
        assert "Sign in to see this." in await site.text(path, 401)
    for path in ("/status/house", "/status/nowhere"):
        async with site.client.get(path, allow_redirects=False) as answer:
            assert (answer.status, answer.headers["Location"].startswith("/sign-in?")) == (303, True)
    site.platform.access.person = someone(Role.VIEWER, "prod")
    text = await site.text("/status/house")
    assert "service-prod" in text
    assert "service-hidden" not in text
    await site.text("/status/nowhere", 404)
    await site.text("/status/house/badge.svg?cluster=hidden", 404)


async def test_status_is_unknown_until_all_clusters_have_been_reached(site: Site) -> None:
    site.platform.access.person = someone(Role.VIEWER)
    assert "All systems operational" in await site.text("/status/house")
    site.add(config_of("new"))
    text = await site.text("/status/house")
    assert "Status unknown" in text
    assert "No current data for 1 of 3 services" in text


async def test_badge_is_well_formed_with_any_title(site: Site) -> None:
    async with site.client.get("/status/shop/badge.svg?cluster=prod") as answer:
        assert answer.headers["Cross-Origin-Resource-Policy"] == "cross-origin"
        assert answer.content_type == "image/svg+xml"
        svg = Xml.fromstring(await answer.text())  # noqa: S314 - what zkdash itself has written
    assert (svg.attrib["aria-label"], svg.attrib["width"].isdigit()) == (f"{NASTY}: operational", True)
    await lose(site)
    assert ">down<" in await site.text("/status/shop/badge.svg")
    for name in ("hidden", "nowhere"):
        await site.text(f"/status/shop/badge.svg?cluster={name}", 404)


@pytest.mark.gate
async def test_the_feed_is_valid_atom(site: Site) -> None:
    await lose(site)
    async with site.client.get("/status/shop/feed.atom") as answer:
        assert answer.content_type == "application/atom+xml"
        text = await answer.text()
    feed = Xml.fromstring(text)  # noqa: S314 - what zkdash itself has written
    entries = feed.findall(f"{ATOM}entry")
    assert len(entries) == 1
    for each in (feed, *entries):
        assert all(len(each.findall(f"{ATOM}{tag}")) == 1 for tag in ("id", "title", "updated"))
        assert each.findtext(f"{ATOM}updated", "").endswith("Z")
    assert feed.find(f"{ATOM}author/{ATOM}name") is not None
    assert {each.attrib["rel"] for each in feed.findall(f"{ATOM}link")} == {"self", "alternate"}
    assert entries[0].findtext(f"{ATOM}title") == f"{NASTY}: The service is unreachable"
    assert "10.1.2.3" not in text
    links = {each.attrib["href"] for each in feed.iter(f"{ATOM}link")}
    assert all(each.startswith("/status/shop") for each in links)  # regardless of the Host header


async def test_operator_can_publish_a_note(site: Site) -> None:
    await lose(site)
    site.platform.access.person = someone(Role.OPERATOR)
    path = "/alerts/incidents/1"
    assert "Public notes" in await site.text(path)
    published = await site.client.post(f"{path}/note", data={"text": "We are <b>on it</b>"}, headers=OURS)
    assert "Note published" in await published.text()
    empty = await site.client.post(f"{path}/note", data={"text": " "}, headers=OURS)
    assert empty.status == 400
    site.platform.access.person = None
    text = await site.text("/status/shop")
    assert "We are &lt;b&gt;on it&lt;/b&gt;" in text
    assert "ada" not in text
    assert "We are &lt;b&gt;on it" in await site.text("/status/shop/feed.atom")
    assert [each.action for each in await site.platform.audit.entries(AuditFilter(), 9)] == ["note-publish"]


async def test_viewers_cannot_publish_notes(site: Site) -> None:
    site.platform.access.person = someone(Role.VIEWER)
    assert (await site.client.post("/alerts/incidents/1/note", data={"text": "x"}, headers=OURS)).status == 403


async def test_status_page_is_rendered_once_for_all_readers(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(status, "STATUS_TTL_S", 60.0)
    made = []

    async def counted(*args: object) -> object:
        made.append(1)
        return await build_status_page(*args)  # type: ignore[arg-type]  # as it was called

    monkeypatch.setattr(status, "build_status_page", counted)
    await asyncio.gather(*(site.text("/status/shop") for _ in range(20)))
    assert len(made) == 1


def test_status_page_options_are_read(tmp_path: Path) -> None:
    configured = Configured(tmp_path)
    text = "[status:shop]\nclusters = prod, eu-*\npublic = yes\n[sharing]\nlongest = 1h\n"
    assert configured(text).sharing == SharingConfig(
        longest_s=3600.0,
        is_longest_set=True,
        statuses=(StatusConfig("shop", ("prod", "eu-*"), title="shop", public=True),),
    )
    assert configured.error("[status:shop]\n").endswith("set clusters to the clusters that it shows")
    assert "a name has 1 to 100 letters" in configured.error("[status:a b]\nclusters = x\n")
    assert "write a duration from 60s" in configured.error("[sharing]\nlongest = 1s\n")


async def test_service_is_disrupted_while_an_application_in_it_cannot_be_used(site: Site) -> None:
    site.platform.config = replace(site.platform.config, rules=RulesConfig(default_rule_settings(), {}))
    (kafka,) = await statuses_of(tree("kafka-broker-down"), "kafka")
    assert kafka.severity is Severity.CRITICAL
    site.platform.apps._get_state(site["prod"]).applications = ClusterApplications((kafka,), at=1)
    text = await site.text("/status/shop")
    assert ("All systems operational" in text, ">Partial outage<" in text) == (False, True)


async def test_service_is_disrupted_before_its_application_has_been_read_after_a_restart(site: Site) -> None:
    unusable = Observation(
        "prod",
        now_ms(),
        EventKind.RULE,
        Cause.FIRING,
        rule="app-unavailable",
        severity=Severity.CRITICAL,
        subject="solr /",
    )
    site.platform.events.record(unusable)
    await site.settled()
    assert site.platform.alerts.current.get("prod").groups
    assert ">Partial outage<" in await site.text("/status/shop")


async def test_stalled_writes_take_the_service_down_and_lower_its_availability(site: Site) -> None:
    await report_rule(site, "prod", "sync-timeout")
    await site.settled()
    assert site.platform.alerts.current.get("prod").groups
    page = await site.text("/status/shop")
    assert ">Major outage<" in page
    assert re.search(r"\b\d\d?(\.\d+)?% uptime since", re.sub("</?data[^>]*>", "", page))


async def test_outage_keeps_the_feed_id_of_its_oldest_alert(site: Site) -> None:
    await report_rule(site, "hidden", "fsync")
    await report_rule(site, "prod", "server-down")
    ids = re.findall("<id>(.+)</id>", await site.text("/status/shop/feed.atom"))
    await block_writes_briefly(site, "prod")
    feed = await site.text("/status/shop/feed.atom")
    assert re.findall("<id>(.+)</id>", feed) == ids
    assert re.findall(r"#incident-(\d+)", feed) == ["2"]
    assert "was not accepting writes" in feed
    assert "Ongoing" not in feed


async def test_zkdashs_own_trouble_is_not_public_but_its_notes_are(site: Site) -> None:
    await deny_access(site, "prod")
    page = await site.text("/status/shop")
    assert "Status unknown" in page
    assert "<article" not in page

    site.platform.access.person = someone(Role.OPERATOR)
    await publish_note(site, 1, "We are checking")
    site.platform.access.person = None
    for path in ("/status/shop", "/status/shop/feed.atom"):
        text = await site.text(path)
        assert "We are checking" in text
        assert not re.search("be reached|[oO]ngoing", text)


async def test_incidents_of_one_outage_are_one_entry_without_contradictions(site: Site) -> None:
    site["prod"].drop("refused")
    await site.recorded(5)
    assert "briefly" not in await site.text("/status/shop")
    site["prod"].time_out()
    await site.recorded(6)
    for rule in ("no-leader", "server-down"):
        observation = Observation(
            "prod", now_ms(), EventKind.RULE, Cause.FIRING, rule=rule, severity=Severity.CRITICAL, subject="a"
        )
        site.platform.events.record(observation)
    await site.recorded(8)
    text = await site.text("/status/shop")
    assert text.count("<article") == 1
    assert "The service is unreachable" in text


async def test_service_that_comes_and_goes_was_only_down_in_between(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("zkdash.alerts.tracker._MIN_FLAPPING_LOSS_MS", 0)  # these sessions time out at once
    for recorded in range(4, 16, 3):
        site["prod"].drop("refused")
        site["prod"].time_out()
        await site.recorded(recorded + 2)  # meanwhile, time passes
        site["prod"].connect(recorded)
        await site.recorded(recorded + 3)
    (flapping,) = await site.platform.alerts.incidents(IncidentFilter(("prod",), rules=("lost",), is_open=True))
    assert flapping.flapping_since is not None
    text = await site.text("/status/shop")
    assert re.search(r"4 times, for .+ in total", text)
    assert "Ongoing" not in text
    assert "Occurred 4 times" in await site.text("/status/shop/feed.atom")


def loss(start_ms: int) -> Outage:
    start = T0 + start_ms
    return Outage(
        id=start,
        cluster="prod",
        event_id=1,
        rule="lost",
        impact=Impact.UNAVAILABLE,
        started_at=start,
        ended_at=start + 20,
    )


def test_entry_has_none_of_zkdashs_own_time() -> None:
    records = [replace(loss(500), is_own_fault=True), loss(200), loss(90)]
    lost = replace(incident(1, 100, Severity.CRITICAL, 800), rule="lost")
    trouble = describe_trouble({lost: records}, [lost], T0 + 1000, hostnames=False)
    assert (trouble.opened_at, trouble.resolved_at, trouble.outage_count, trouble.down_ms) == (T0 + 90, T0 + 220, 2, 40)


def test_server_that_was_down_before_zkdash_went_offline_stays_listed() -> None:
    down = replace(incident(1, 0, Severity.WARNING, 600_000), rule="server-down", cause=Cause.FIRING)
    offline = replace(loss(300_000), is_own_fault=True)
    trouble = describe_trouble({down: [offline]}, [down], T0 + 900_000, hostnames=False)
    assert trouble.description == "A component of the service failed"


async def test_warnings_that_an_outage_leaves_neither_prolong_nor_hide_it(site: Site) -> None:
    site["prod"].drop("refused")
    site["prod"].time_out()
    await site.recorded(6)
    site.platform.events.record(
        Observation(
            "prod", now_ms(), EventKind.RULE, Cause.FIRING, rule="sessions-lost", severity=Severity.WARNING, subject=""
        )
    )
    site["prod"].connect()
    await site.recorded(8)
    text = await site.text("/status/shop")
    assert "The service was unreachable" in text
    assert "Ongoing" not in text


async def test_each_service_on_the_same_servers_has_an_entry_for_their_outage(site: Site) -> None:
    site.platform.clusters.paths = ["hidden", "prod"]
    outage = Observation("hidden", now_ms(), EventKind.RULE, Cause.FIRING, rule="no-leader", severity=Severity.CRITICAL)
    site.platform.events.record(outage)
    await site.settled()
    assert site.platform.alerts.current.get("prod").groups
    for shown in (("prod",), ("prod", "hidden")):
        pages = (StatusConfig("shop", shown, title="Shop", public=True),)
        site.platform.config = replace(site.platform.config, sharing=SharingConfig(statuses=pages))
        entries = re.findall('<article class="[^"]+" id="([^"]+)"', await site.text("/status/shop"))
        assert len(entries) == len(set(entries)) == len(shown)


def test_page_is_found_in_any_case_but_its_exact_name_comes_first() -> None:
    shop, other_shop = StatusConfig("shop", ("*",)), StatusConfig("Shop", ("*",))
    assert status._find_page_config([shop], "SHOP") is shop
    assert status._find_page_config([shop, other_shop], "Shop") is other_shop
    assert status._find_page_config([shop], "shops") is None
