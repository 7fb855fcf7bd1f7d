"""Denied znodes and masked secrets don't leak through any page, API or export."""

from __future__ import annotations

import asyncio
import base64
import gzip
import html
import json
import re
from collections.abc import AsyncIterator, Iterable
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
from kazoo.security import OPEN_ACL_UNSAFE, make_digest_acl

from tests.support.builders.systems import SECRETS, YARN_KEY, znodes_of_systems
from tests.support.deadlines import patience_s
from tests.support.servers.trees import Tree
from tests.support.website.people import Door, grant, may
from tests.support.website.site import Site, running_site
from tests.support.website.watching import looking_at, watched
from zkdash.access.permissions import OPERATOR_OF_ALL, Person, Role

pytestmark = [pytest.mark.gate, pytest.mark.asyncio(loop_scope="module")]
SECRET = "hunter2-xyzzy"
HIDDEN = ("zqvault", "zqplanted")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def site_of_file(tmp_path_factory: pytest.TempPathFactory, tree_of_file: Tree) -> AsyncIterator[Site]:
    tree = tree_of_file
    tree.make("/apps/shop", json.dumps({"user": "shop", "password": SECRET, "n": 1}).encode())
    tree.make("/apps/shop/packed", gzip.compress(json.dumps({"token": SECRET}).encode()))
    tree.make("/apps/shop/props", f"a=1\ndb.password={SECRET}\nb=2\n".encode())
    tree.make("/apps/shop/yaml", f"db:\n  secret: |\n    {SECRET}\n  host: h\n".encode())
    tree.make("/apps/shop/xml", f"<c><password>{SECRET}</password><h>1</h></c>".encode())
    tree.make("/apps/shop/java", b"\xac\xed\x00\x05sr\x00\x04Conf\x00password" + SECRET.encode())
    tree.make("/apps/plain", b'{"host": "h"}')
    tree.make("/apps/zqvault", b"zqplanted")
    tree.make("/apps/zqvault/deep", b"zqplanted")
    tree.make("/other/zqvault", b"zqplanted")
    tree.client.set_acls(f"{tree.root}/apps/plain", [make_digest_acl("u", "pw-" + SECRET, all=True), *OPEN_ACL_UNSAFE])
    async with looking_at(tmp_path_factory.mktemp("site"), tree) as running:
        yield running


@pytest.fixture
def site(site_of_file: Site) -> Site:
    """The site that the tests of this file share, seen by somebody who may see everything but secrets."""
    site_of_file.platform.access = Door(site_of_file.platform.access.real)
    return site_of_file


OF_ZNODES = (
    "/clusters/prod/znodes{p}",
    "/clusters/prod/znodes{p}?raw=1",
    "/clusters/prod/znodes{p}?raw=1&opened=1",
    "/clusters/prod/znodes{p}?text=1",
    "/clusters/prod/znodes{p}?text=1&view=hex",
    "/clusters/prod/znodes{p}?tab=stat",
    "/clusters/prod/znodes{p}?tab=acl",
    "/clusters/prod/znodes{p}?tab=children&sort=size",
    "/clusters/prod/znodes{p}?find=hunter2",
    "/api/v1/clusters/prod/znodes?path={p}",
    "/api/v1/compare?left=prod:{p}&right=prod:/apps",
    "/compare?left=prod:{p}&right=prod:/apps",
    "/live?page=/clusters/prod/znodes{p}",
)
OF_TREES = (
    "/api/v1/clusters/prod/export?path={p}",
    "/api/v1/clusters/prod/export?path={p}&format=yaml",
    "/api/v1/search?data=hunter2&root={p}",
    "/api/v1/search?larger=0B&root={p}",
    "/search?data=hunter2&root={p}",
    "/clusters/prod/usage?path={p}",
    "/api/v1/clusters/prod/usage?path={p}",
)
WAYS = OF_ZNODES + OF_TREES
PATHS = (
    "/apps/shop",
    "/apps/shop/packed",
    "/apps/shop/props",
    "/apps/shop/yaml",
    "/apps/shop/xml",
    "/apps/shop/java",
    "/apps",
    "/",
)


async def told(site: Site, url: str) -> str:
    async with site.client.get(url) as answer:
        assert answer.status < 500, (url, await answer.text())
        return f"{dict(answer.headers)} {(await answer.read()).decode(errors='replace')}"


def urls_of(paths: Iterable[str]) -> list[str]:
    """Return the URLs of all views of these znodes, and of the whole tree."""
    return [way.format(p=path) for path in paths for way in OF_ZNODES] + [way.format(p="/") for way in OF_TREES]


@pytest.mark.only_pushes
async def test_no_response_contains_a_secret(site: Site) -> None:
    for url in urls_of(PATHS):
        text = await told(site, url)
        assert SECRET not in text, url
        assert SECRET.encode().hex(" ") not in text, url


async def test_no_response_contains_a_secret_of_a_real_system(tmp_path: Path, tree: Tree) -> None:
    znodes = znodes_of_systems()
    secrets = SECRETS | {YARN_KEY: znodes[YARN_KEY][100:130]}
    for path in secrets:
        tree.make(path, znodes[path])
    async with looking_at(tmp_path, tree) as site:
        parts = [
            part
            for secret in secrets.values()
            for part in (
                secret.decode(errors="replace"),
                secret.hex(" "),
                base64.b64encode(secret[:9]).decode().rstrip("="),
            )
        ]
        for url in urls_of(secrets):
            text = await told(site, url)
            assert not [part for part in parts if part in text], url
        for secret in (b"mysql-pw-1", b"Ndd7LKvV", b"tY/gFTPH"):
            assert await hits(site, data=secret.decode()) == []


async def test_masked_values_are_marked_without_their_length(site: Site) -> None:
    page = await site.text("/clusters/prod/znodes/apps/shop")
    assert "1 value masked by" in page
    assert '"n": 1' in html.unescape(re.sub("</?span[^>]*>", "", page))
    answer = await (await site.client.get("/api/v1/clusters/prod/znodes?path=/apps/shop")).json()
    assert (json.loads(answer["data"])["password"], answer["masked"]) == ("••••••", 1)
    assert answer["stat"]["data_length"] == len(answer["data"].encode())
    assert await (await site.client.get("/clusters/prod/znodes/apps/shop/props?raw=1")).text() == (
        "a=1\ndb.password=••••••\nb=2\n"
    )


async def share(site: Site, of: str, kind: str) -> tuple[int, str]:
    """Create a link to a view. Returns the status, and what the link shows to visitors who aren't signed in."""
    form = {"of": of, "lasts": "7d", "kind": kind}
    async with site.client.post("/shares", data=form, headers={"Sec-Fetch-Site": "same-origin"}) as made:
        link = re.search(r"/s/[\w-]{43}", await made.text())
    if link is None:
        return made.status, ""
    maker, site.platform.access.person = site.platform.access.person, None
    try:
        return made.status, await told(site, link[0])
    finally:
        site.platform.access.person = maker


@pytest.mark.parametrize("kind", ["live", "fixed"])
async def test_shared_view_is_masked_for_everybody(site: Site, kind: str) -> None:
    site.platform.access.person = maker = may(grant(Role.OPERATOR, unmask=True))
    site.platform.access.get_creator_permissions = lambda *_: maker.permissions
    views = [f"{path}{find}" for path in PATHS for find in ("", "?find=hunter2")]
    views += [f"{path}?tab=children&sort=size" for path in ("/apps", "/apps/shop")]
    for view in (*views, "/apps/shop?tab=acl", "/apps/plain?tab=acl"):
        status, text = await share(site, f"/clusters/prod/znodes{view}", kind)
        assert status == 200
        assert SECRET not in text, view
    assert "masked by" in (await share(site, "/clusters/prod/znodes/apps/shop", kind))[1]
    assert (await share(site, "/clusters/prod/znodes/apps/shop?unmask=1", kind))[0] == 400


@pytest.mark.parametrize("kind", ["live", "fixed"])
async def test_downloads_and_plain_text_are_not_shared_as_pages(site: Site, kind: str) -> None:
    for view in ("?raw=1", "?text=1"):
        assert await share(site, f"/clusters/prod/znodes/apps/plain{view}", kind) == (400, ""), view


@pytest.mark.parametrize("kind", ["live", "fixed"])
async def test_shared_view_shows_only_what_its_creator_may_see(site: Site, kind: str) -> None:
    site.platform.access.person = maker = DENIED
    site.platform.access.get_creator_permissions = lambda *_: maker.permissions
    for of in ("/clusters/prod/znodes/apps?tab=children", "/clusters/prod/znodes/apps", "/search?name=vault"):
        if kind == "fixed" or not of.startswith("/search"):
            status, text = await share(site, of, kind)
            assert status == 200
            assert not [word for word in HIDDEN if word in text], of
    assert (await share(site, "/clusters/prod/znodes/apps/zqvault", kind))[0] == 400


async def hits(site: Site, **query: str) -> list[str]:
    async with site.client.get("/api/v1/search", params=query) as answer:
        lines = [json.loads(line) for line in (await answer.text()).splitlines()]
    return [line["path"] for line in lines if "path" in line]


async def test_search_does_not_match_masked_values(site: Site) -> None:
    assert await hits(site, data="hunter2") == []
    assert await hits(site, data="hunter[0-9]", data_as="regex") == []
    assert await hits(site, data="host") == ["/apps/plain", "/apps/shop/yaml"]
    size = len(json.dumps({"user": "shop", "password": SECRET, "n": 1}))
    assert "/apps/shop" not in await hits(site, larger=f"{size - 1}B", smaller=f"{size + 1}B", root="/apps/shop")


@pytest.mark.only_pushes
async def test_unmasking_requires_a_request_and_is_audited(site: Site) -> None:
    site.platform.access.person = may(grant(Role.VIEWER, unmask=True))
    page = await site.text("/clusters/prod/znodes/apps/shop")
    assert SECRET not in page
    assert "unmask=1" in page
    for _ in range(2):
        assert SECRET in await site.text("/clusters/prod/znodes/apps/shop?unmask=1")
    assert SECRET in await site.text("/clusters/prod/znodes/apps/shop?raw=1&unmask=1")
    assert SECRET in await site.text("/api/v1/clusters/prod/znodes?path=/apps/shop&unmask=1")
    assert SECRET in await site.text("/api/v1/clusters/prod/export?path=/apps&unmask=1")
    entries = [(each["action"], each["what"]) for each in await audited(site)]
    assert sorted(entries) == [("unmask", "/apps/shop"), ("unmask-export", "/apps")]


async def audited(site: Site) -> list[dict[str, Any]]:
    from sqlalchemy import text

    async with site.platform.store.connect() as connection:
        found = await connection.execute(text("select action, what from audit where action like 'unmask%'"))
        return [dict(row) for row in found.mappings()]


@pytest.mark.parametrize(
    "person", [may(grant()), Person(OPERATOR_OF_ALL), may(grant(), grant(Role.VIEWER, "/other", unmask=True))]
)
async def test_unmasking_requires_permission(site: Site, person: Person) -> None:
    site.platform.access.person = person
    for url in ("/clusters/prod/znodes/apps/shop?unmask=1", "/api/v1/clusters/prod/export?path=/apps&unmask=1"):
        assert SECRET not in await site.text(url, 403)


async def test_configuration_can_allow_unmasking_without_sign_in(tmp_path: Path, tree: Tree) -> None:
    tree.make("/a", f"password={SECRET}".encode())
    async with looking_at(tmp_path, tree, unmask_without_sign_in=True) as site:
        assert SECRET not in await site.text("/clusters/prod/znodes/a")
        assert SECRET in await site.text("/clusters/prod/znodes/a?unmask=1")
        site.platform.access.person = may(grant())
        assert SECRET not in await site.text("/clusters/prod/znodes/a?unmask=1", 403)


async def test_masking_can_be_turned_off(tmp_path: Path, tree: Tree) -> None:
    tree.make("/a", f"password={SECRET}".encode())
    async with looking_at(tmp_path, tree, enabled=False) as site:
        assert SECRET in await site.text("/clusters/prod/znodes/a")


async def test_live_updates_and_their_differences_are_masked(tmp_path: Path, tree: Tree) -> None:
    tree.make("/props", f"a=1\ndb.password={SECRET}\nb=2\n".encode())
    async with looking_at(tmp_path, tree) as site, await site.listen("/clusters/prod/znodes/props") as viewer:
        await viewer.receive_str(timeout=patience_s())
        tree.client.set(f"{tree.root}/props", f"a=17\ndb.password={SECRET}2\nb=2\n".encode())
        heard = ""
        async with asyncio.timeout(patience_s()):
            while "a=17" not in heard or "node-difference" not in heard:
                heard += (await viewer.receive_str()).replace("<mark>", "").replace("</mark>", "")
        assert SECRET not in heard


DENIED = may(grant(Role.ADMIN), grant(None, "/apps/zqvault", "/other"))
ONLY_SHOP = may(grant(Role.VIEWER, "/apps/shop"))


@pytest.mark.only_pushes
@pytest.mark.parametrize("person", [DENIED, ONLY_SHOP])
async def test_no_response_reveals_a_denied_znode(site: Site, person: Person) -> None:
    site.platform.access.person = person
    for path in ("/", "/apps", "/apps/shop"):
        for way in WAYS:
            text = await told(site, way.format(p=path))
            assert not [word for word in HIDDEN if word in text], (way, path)
    for path in ("/apps/zqvault", "/apps/zqvault/deep", "/other/zqvault", "/zqnever"):
        for way in (
            "/clusters/prod/znodes{p}",
            "/api/v1/clusters/prod/znodes?path={p}",
            "/clusters/prod/count?path={p}",
        ):
            text = await site.text(way.format(p=path), 404)
            assert "zqplanted" not in text
        assert "deep" not in await told(site, f"/clusters/prod/znodes?complete=1&path={path}/")
        assert '"znodes":1' not in await told(site, f"/api/v1/clusters/prod/usage?path={path}")


async def test_ancestors_of_permitted_paths_show_only_their_names(site: Site) -> None:
    site.platform.access.person = ONLY_SHOP
    answer = await (await site.client.get("/api/v1/clusters/prod/znodes?path=/apps")).json()
    assert (answer["data"], answer["stat"], answer["children"]) == (None, None, [{"name": "shop"}])
    page = await site.text("/clusters/prod/znodes/apps")
    assert "Only the name is visible" in page
    assert not re.search(r"Children\s*<span", page)  # their number is only known from the list
    assert await hits(site, name="", larger="0B") == [
        f"/apps/shop{end}" for end in ("", "/java", "/packed", "/props", "/xml", "/yaml")
    ] or set(await hits(site, name="", larger="0B")) == {
        f"/apps/shop{end}" for end in ("", "/java", "/packed", "/props", "/xml", "/yaml")
    }
    assert await (await site.client.get("/api/v1/clusters/prod/count?path=/apps")).json() == {
        "path": "/apps",
        "znodes": None,
    }
    usage = await (await site.client.get("/api/v1/clusters/prod/usage?path=/")).json()
    assert usage["end"]["total"] is None


async def test_hidden_children_are_not_counted(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("zkdash.znodes.children.STATS_S", patience_s())  # else a slow server's numbers are left out
    site.platform.access.person = DENIED
    answer = await (await site.client.get("/api/v1/clusters/prod/znodes?path=/apps")).json()
    assert (answer["stat"]["num_children"], [child["name"] for child in answer["children"]]) == (2, ["plain", "shop"])
    row = re.search(r"<tr>.*>apps</a>.*", await site.text("/clusters/prod/znodes/?tab=children"))
    assert row is not None
    assert re.findall(r'"table__number">([^<]*)', row[0])[0] == "2"
    assert "2 children" in await site.text("/clusters/prod/znodes/?tree=more")
    assert '"children":2' in await site.text("/api/v1/search?name=apps")


@pytest.mark.parametrize("way", ["clients", "holder?path=/apps/shop", "watchers?path=/apps/shop"])
async def test_clients_and_sessions_require_permission_for_the_whole_cluster(site: Site, way: str) -> None:
    site.platform.access.person = ONLY_SHOP
    assert "the whole cluster" in await site.text(f"/clusters/prod/{way}", 403)


async def test_cached_pages_are_not_shared_between_permission_levels(tmp_path: Path, tree: Tree) -> None:
    tree.make("/apps/zqvault")
    for number in range(230):  # more than a page, so that the names are cached
        tree.make(f"/apps/many-{number}")
    whole = Person(OPERATOR_OF_ALL)
    async with looking_at(tmp_path, tree) as site:
        for person, there in ((whole, True), (DENIED, False), (whole, True), (DENIED, False)):
            site.platform.access.person = person
            answer = await (await site.client.get("/api/v1/clusters/prod/znodes?path=/apps&limit=1000")).json()
            assert ("zqvault" in [child["name"] for child in answer["children"]]) is there
            assert (await hits(site, name="zqvault") != []) is there


async def test_quotas_do_not_reveal_denied_znodes(tmp_path: Path, tree: Tree) -> None:
    tree.make("/seen/zqvault", b"zqplanted")
    tree.make("/seen/plain")
    quotas = [f"/zookeeper/quota{tree.root}/seen{path}" for path in ("", "/zqvault", "/plain")]
    for path in quotas:
        tree.client.create(f"{path}/zookeeper_limits", b"count=9,bytes=-1", makepath=True)
        tree.client.create(f"{path}/zookeeper_stats", b"count=3,bytes=9")
    try:
        async with running_site(tmp_path) as site, watched(site, "prod", Tree(tree.server, tree.client, "/")):
            site.platform.access = Door(site.platform.access)
            site.platform.access.person = may(grant(Role.VIEWER), grant(None, f"{tree.root}/seen/zqvault"))
            found = await hits(site, name="", larger="0B", root=f"/zookeeper/quota{tree.root}")
            assert found == [f"{quotas[2]}/zookeeper_limits", f"{quotas[2]}/zookeeper_stats"]
            for way in WAYS:
                assert "zqvault" not in await told(site, way.format(p=quotas[0])), way
    finally:
        tree.client.delete(f"/zookeeper/quota{tree.root}", recursive=True)
