"""Past moments on the website: what their pages show, who may see it, and the workers behind them."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator
from contextlib import suppress
from dataclasses import replace
from html import unescape
from pathlib import Path
from typing import NamedTuple

import psutil
import pytest
from kazoo.security import make_digest_acl_credential

from tests.support.builders.made_up_log import SESSION, MadeUpLog
from tests.support.deadlines import patience_s
from tests.support.until import until
from tests.support.website.html import Page
from tests.support.website.people import Door, may
from tests.support.website.routes import EXAMPLES, ROUTES
from tests.support.website.signed import OURS
from tests.support.website.site import READS, Site, config_of, message, message_with, running_site
from zkdash.access.permissions import Grant, Person, Role
from zkdash.config.folders import FolderConfig
from zkdash.features.files import opening, service
from zkdash.features.files.znodes import AclEntry
from zkdash.web.core.visibility import MOMENT_ROUTES

pytestmark = READS

CULPRIT = SESSION + 1
OWN_HASH = make_digest_acl_credential("zkdash", "right")
OTHERS_HASH = make_digest_acl_credential("zkdash", "another password")
LOG = MadeUpLog()
LOG.create("/shop/config", b'{"currency": "CZK", "password": "zqpassword"}')
LOG.create("/denied/zqdenied", b"zqdenied")
LOG.create("/own", b"for zkdash", acl=(AclEntry(1, "digest", OWN_HASH),))
LOG.create("/vault", b"zqvault", acl=(AclEntry(31, "digest", OTHERS_HASH),))
LOG.create("/vault/zqname")
LOG.create("/shop/coupons/summer", b"10 %")
BEFORE_DELETION = LOG.create("/shop/coupons/winter", b"20 %")
LOG.session = CULPRIT
LAST = LOG.delete("/shop/coupons")

BEFORE = f"prod~backup~{BEFORE_DELETION:#x}"
WITHOUT_CLUSTER = f"~loose~{BEFORE_DELETION:#x}"
ADMIN = may(Grant("admins", Role.ADMIN))
OPERATOR = may(Grant("operators", Role.OPERATOR))
WITH_DENIAL = may(Grant("all", Role.VIEWER), Grant("no", None, clusters=("prod",), paths=("/denied",)))
OF_THE_SHOP = may(Grant("shop", Role.VIEWER, clusters=("prod",), paths=("/shop",)))
OF_ANOTHER_CLUSTER = may(Grant("team", Role.ADMIN, clusters=("team",)))


class Answer(NamedTuple):
    status: int
    html: str

    @property
    def text(self) -> str:
        return " ".join(Page(self.html).text.split())

    def find_link(self, text: str) -> str:
        return unescape(re.search(rf'href="([^"]+)"[^>]*>\s*{text}\s*<', self.html)[1])


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return LOG.write_to(tmp_path_factory.mktemp("zqfolder"))


@pytest.fixture(scope="module")
async def site(tmp_path_factory: pytest.TempPathFactory, folder: Path) -> AsyncIterator[Site]:
    """prod has the files "backup". Of "loose", nobody says which cluster wrote them, and their ACLs are ignored."""
    young = MadeUpLog(epoch=1, has_digests=False)
    young.create("/proposed")
    folders = (
        FolderConfig("backup", folder=folder, cluster="prod"),
        FolderConfig("loose", folder=folder, ignores_acls=True),
        FolderConfig("young", folder=young.write_to(tmp_path_factory.mktemp("young")), cluster="prod"),
        FolderConfig("missing", folder=folder / "zqmissing", cluster="prod"),
    )
    clusters = (config_of("prod", auth=(("digest", "zkdash:right"),)), config_of("team"))

    async with running_site(tmp_path_factory.mktemp("site"), "prod", "team") as running:
        running.platform.config = replace(running.platform.config, clusters=clusters, folders=folders)
        running.platform.access = Door(running.platform.access)
        yield running


async def fetch(site: Site, url: str, person: Person = OPERATOR) -> Answer:
    """Return a page as soon as its files are open."""
    site.platform.access.person = person
    async with asyncio.timeout(patience_s()):
        while True:
            async with site.client.get(url) as response:
                if response.status != 202:
                    return Answer(response.status, await response.text())


def list_worker_processes() -> list[psutil.Process]:
    workers = []
    for child in psutil.Process().children():
        with suppress(psutil.NoSuchProcess):
            if "zkdash.features.files.worker" in child.cmdline():
                workers.append(child)
    return workers


# What the pages show


@pytest.mark.main_way
async def test_history_names_the_session_and_leads_to_the_moment_before_the_whole_deletion(site: Site) -> None:
    history = await fetch(site, f"/clusters/{BEFORE}/changes?path=/shop/coupons&only=1")
    assert f"Deleted at 2025-12-24 03:00:{LAST} UTC by session {CULPRIT:#x}." in history.text

    url = history.find_link("Open the state before the deletion")
    assert url == f"/clusters/{BEFORE}/znodes/shop/coupons"
    coupons = await fetch(site, url)
    assert "summer" in coupons.text
    assert "winter" in coupons.text


@pytest.mark.parametrize(
    "url",
    [
        f"/clusters/{BEFORE}/znodes/shop",
        f"/clusters/{BEFORE}/znodes/nowhere",
        f"/clusters/{BEFORE}/znodes/vault",
        f"/clusters/{BEFORE}/usage",
        f"/clusters/{BEFORE}/count",
        f"/clusters/{BEFORE}/apps",
        f"/search?name=winter&cluster={BEFORE}",
        f"/compare?left=/shop&left_in={BEFORE}",
    ],
)
async def test_every_page_says_which_moment_it_shows(site: Site, url: str) -> None:
    expected = f"2025-12-24 03:00:{BEFORE_DELETION:02} UTC after {BEFORE_DELETION:#x} Verified by the server's digest"
    assert expected in (await fetch(site, url)).text


@pytest.mark.parametrize("live_page", ["znodes/shop/config", "tree"])
async def test_live_updates_are_for_elements_that_the_page_has(site: Site, live_page: str) -> None:
    page = await fetch(site, f"/clusters/{BEFORE}/znodes/shop/config")
    async with await site.listen(f"/clusters/{BEFORE}/{live_page}") as open_page:
        update = await message_with(open_page, "-news")

    targets = set(re.findall(r'<hx-partial id="([^"]+)" hx-swap="outerMorph"', update))
    assert targets
    assert targets <= set(Page(page.html).attribute("id"))


async def test_moment_without_proof_says_so(site: Site) -> None:
    page = await fetch(site, "/clusters/prod~young~0x100000001/znodes")
    assert "No digest to verify it The last transactions may never have been committed" in page.text


@pytest.mark.gate
async def test_time_leads_to_its_moment_or_is_not_known(site: Site) -> None:
    page = await fetch(site, f"/files?folder=backup&at=2025-12-24T03:00:{BEFORE_DELETION:02}.500")
    assert f"backup at {BEFORE_DELETION:#x}" in page.text

    for url in ("/files?folder=backup&at=2025-12-24T04:00", "/clusters/prod~backup~0xfff/znodes"):
        unknown = await fetch(site, url)
        assert (unknown.status, "Point in time not available" in unknown.text) == (404, True)


async def test_time_line_filters_and_zooms(site: Site) -> None:
    deletions = await fetch(site, "/files?folder=backup&deletions=1")
    assert re.findall(r"transaction__verb--(\w+)", deletions.html) == ["delete"] * 3

    first_period = unescape(re.search(r'class="periods__period" href="([^"]+)"', deletions.html)[1])
    assert "No matches" in (await fetch(site, first_period)).text
    for invalid in ("before=12", "from=yesterday", "path=/a/../b", "only=2"):
        assert (await fetch(site, f"/files?folder=backup&{invalid}")).status == 400, invalid


async def test_custom_range_keeps_the_filters_of_the_time_line(site: Site) -> None:
    page = await fetch(site, "/files?folder=backup&deletions=1&range=own&from=2025-12-24T04:00")
    assert (page.status, "No matches" in page.text) == (200, True)
    assert page.find_link("All time") == "/files?folder=backup&deletions=1"


async def test_time_line_picks_the_moment_to_compare_with(site: Site) -> None:
    moment = await fetch(site, f"/clusters/{BEFORE}/znodes")
    assert moment.find_link("Compare with now").endswith("&right=prod%3A%2F")

    time_line = await fetch(site, moment.find_link("Compare with another time"))
    comparison = await fetch(site, f"/api/v1{time_line.find_link('After')}")
    assert "/shop/coupons" in comparison.html
    assert "/shop/config" not in comparison.html


async def test_cluster_links_to_its_files(site: Site) -> None:
    assert (await fetch(site, "/clusters/prod")).find_link("backup") == "/files?folder=backup"
    assert "/files?" not in (await fetch(site, "/clusters/team")).html


async def test_moment_is_no_watched_cluster(site: Site, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")
    moment = "prod~backup~0x1"
    assert (await fetch(site, f"/clusters/{moment}")).status == 200
    assert [record for record in caplog.records if record.name.startswith("zkdash.zookeeper")] == []

    redirects = {"/clusters/{name}", "/clusters/{name}/changes"}
    values = EXAMPLES | {"name": moment, "server": "zk1:2181", "id": "1"}
    for route in ROUTES:
        if route.method == "GET" and "{name}" in route.name and route.name not in MOMENT_ROUTES | redirects:
            assert (await fetch(site, route.name.format(**values))).status == 404, route.name
    for url in ("/", "/api/v1/clusters", "/api/v1/events", "/metrics", "/search"):
        assert moment not in (await fetch(site, url)).html, url


# Who may see what


def list_urls_with_everything(moment: str, folder_name: str) -> list[str]:
    return [
        f"/files?folder={folder_name}",
        f"/clusters/{moment}/znodes/shop/config",
        f"/clusters/{moment}/znodes/denied",
        f"/clusters/{moment}/znodes/vault",
        f"/api/v1/clusters/{moment}/export?wait=60",
        f"/api/v1/search?name=zq&cluster={moment}",
        f"/api/v1/search?data=zq&cluster={moment}",
        f"/api/v1/compare?left={moment}:/&right={moment}:/shop",
    ]


async def find_markers(site: Site, person: Person, moment: str = BEFORE, folder_name: str = "backup") -> set[str]:
    markers = set()
    for url in list_urls_with_everything(moment, folder_name):
        answer = await fetch(site, url, person)
        assert answer.status in (200, 403, 404), answer
        markers |= set(re.findall(r"zq[a-z]+", answer.html))
    return markers


async def test_grants_denials_masks_and_acls_of_the_cluster_apply(site: Site) -> None:
    assert await find_markers(site, ADMIN) == {"zqdenied"}
    assert await find_markers(site, WITH_DENIAL) == set()
    assert await find_markers(site, OF_THE_SHOP) == set()
    assert "CZK" in (await fetch(site, f"/clusters/{BEFORE}/znodes/shop/config", OF_THE_SHOP)).text


async def test_secrets_are_shown_on_request_to_those_who_may(site: Site) -> None:
    url = f"/clusters/{BEFORE}/znodes/shop/config?unmask=1"
    assert "zqpassword" not in (await fetch(site, url, ADMIN)).html
    assert "zqpassword" in (await fetch(site, url, may(Grant("secrets", Role.VIEWER, unmask=True)))).html


async def test_credentials_of_the_cluster_open_znodes(site: Site) -> None:
    assert "for zkdash" in (await fetch(site, f"/clusters/{BEFORE}/znodes/own")).text
    assert (await fetch(site, f"/clusters/{BEFORE}/znodes/vault")).status == 403


@pytest.mark.gate
async def test_ignoring_acls_shows_znodes_but_no_password_hashes(site: Site) -> None:
    assert await find_markers(site, ADMIN, WITHOUT_CLUSTER, "loose") == {"zqdenied", "zqvault", "zqname"}

    acl = await fetch(site, f"/api/v1/clusters/{WITHOUT_CLUSTER}/export?path=/vault&wait=60", ADMIN)
    assert "digest" in acl.html
    assert OTHERS_HASH.partition(":")[2] not in acl.html


async def test_sessions_are_only_named_to_those_who_see_the_whole_cluster(site: Site) -> None:
    for person in (WITH_DENIAL, OF_THE_SHOP):
        history = await fetch(site, "/files?folder=backup&path=/shop/coupons&only=1", person)
        assert "Deleted at" in history.text
        assert f"{CULPRIT:#x}" not in history.html


@pytest.mark.parametrize(
    ("person", "moment", "folder_name"),
    [
        pytest.param(OPERATOR, WITHOUT_CLUSTER, "loose", id="no cluster"),
        pytest.param(OF_ANOTHER_CLUSTER, WITHOUT_CLUSTER, "loose", id="no cluster, admin of one"),
        pytest.param(OF_ANOTHER_CLUSTER, BEFORE, "backup", id="another cluster"),
        pytest.param(OF_ANOTHER_CLUSTER, BEFORE.replace("prod", "team"), "backup", id="another cluster in the name"),
        pytest.param(OPERATOR, f"prod{WITHOUT_CLUSTER}", "loose", id="a cluster in the name"),
    ],
)
async def test_files_do_not_exist_for_others(site: Site, person: Person, moment: str, folder_name: str) -> None:
    for already_open in (BEFORE, WITHOUT_CLUSTER):
        assert (await fetch(site, f"/api/v1/clusters/{already_open}/znodes", ADMIN)).status == 200

    for url in list_urls_with_everything(moment, folder_name):
        assert (await fetch(site, url, person)).status in (400, 404), url
    assert (await fetch(site, f"/live?page=/clusters/{moment}/znodes", person)).status == 400
    assert f"folder={folder_name}" not in (await fetch(site, "/files", person)).html


async def test_request_cannot_name_a_folder(site: Site, folder: Path) -> None:
    for name in (folder, folder.name, "backup/..", ".."):
        assert (await fetch(site, f"/files?folder={name}", ADMIN)).status == 404
    assert (await fetch(site, f"/clusters/~{folder.name}~0x1/znodes", ADMIN)).status == 404


async def test_only_administrators_learn_the_path_of_a_folder(site: Site) -> None:
    for url in ("/files?folder=missing", "/api/v1/clusters/prod~missing~0x1/znodes"):
        answer = await fetch(site, url)
        assert (answer.status, "zq" in answer.html) == (503, False)
    assert "zqmissing" in (await fetch(site, "/files?folder=missing", ADMIN)).text


async def test_moments_cannot_be_shared(site: Site) -> None:
    for page in (
        f"/clusters/{BEFORE}/znodes",
        f"/search?name=a&cluster=prod,{BEFORE}",
        f"/compare?left={BEFORE}:/&right=prod:/",
        f"/compare?left=/&left_in={BEFORE}&right=prod:/",
    ):
        assert "/shares/new" not in (await fetch(site, page)).html, page
        actions = await site.text("/go?q=this+view", headers={"HX-Current-URL": f"http://zkdash.example{page}"})
        assert ("Save this view" in actions, "Share this view" in actions) == (True, False), page

        form = {"of": page, "title": "past", "lasts": "7d", "kind": "fixed"}
        async with site.client.post("/shares", data=form, headers=OURS) as response:
            assert "A point in time can't be shared" in unescape(await response.text()), page


# Workers


async def test_page_shows_the_progress_until_the_files_are_open(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(opening, "PAGE_WAIT_S", 0.0)
    site.platform.access.person = OPERATOR
    url = "/clusters/prod~backup~0x2/znodes"
    async with site.client.get(url) as response:
        assert (response.status, response.headers["Refresh"]) == (202, "0")
        assert "<progress" in await response.text()

    monkeypatch.undo()
    assert (await fetch(site, url)).status == 200


async def test_workers_are_limited_and_end_when_nobody_looks(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    workers = site.find(opening.WORKERS)
    monkeypatch.setattr(service, "MAX_WORKERS", 1)
    monkeypatch.setattr(service, "MAX_IDLE_S", -1.0)

    def has_no_workers() -> bool:
        workers.close_idle_workers()
        return not list_worker_processes() and not site.platform.clusters.moments

    await until(has_no_workers, what="the workers of other tests to end")
    site.platform.access.person = OPERATOR
    async with await site.listen(f"/clusters/{BEFORE}/znodes/shop") as open_page:
        await message(open_page)
        assert not has_no_workers()
        refused = await fetch(site, "/clusters/prod~backup~0x1/znodes")
        assert (refused.status, "which is the limit" in refused.text) == (503, True)
    await until(has_no_workers, what="the worker to end after its last page was closed")


async def test_moment_is_opened_again_after_its_worker_was_killed(site: Site) -> None:
    url = f"/api/v1/clusters/{BEFORE}/znodes"
    assert (await fetch(site, url)).status == 200

    for process in list_worker_processes():
        with suppress(psutil.NoSuchProcess):
            process.kill()
    await until(lambda: not site.platform.clusters.moments, what="the moment to be closed")
    assert (await fetch(site, url)).status == 200


async def test_reload_closes_files_that_are_configured_differently(site: Site) -> None:
    url = f"/api/v1/clusters/{WITHOUT_CLUSTER}/znodes?path=/vault"
    assert (await fetch(site, url, ADMIN)).status == 200

    original = site.platform.config
    folders = tuple(replace(folder, ignores_acls=False) for folder in original.folders)
    site.platform.config = replace(original, folders=folders)
    site.bus.PubSub.publish("Clusters.changed!")
    try:
        assert (await fetch(site, url, ADMIN)).status == 403
    finally:
        site.platform.config = original
        site.bus.PubSub.publish("Clusters.changed!")
