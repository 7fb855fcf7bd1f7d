"""The audit log: visible to admins, unchangeable, and without secrets."""

from __future__ import annotations

import csv
import io
import re
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import orjson
import pytest

from tests.support.fakes.access import FakeAccess, someone
from tests.support.services.stores import ONE_ENGINE
from tests.support.website.api import SCHEMAS, check
from tests.support.website.routes import ROUTES
from tests.support.website.signed import quick_hash
from tests.support.website.site import READS, Site, running_site
from zkdash.access import audit, sharing
from zkdash.access.audit import VISITOR_ACTIONS, AuditLog
from zkdash.access.permissions import Grant, Permissions, Role
from zkdash.store import Store
from zkdash.store.access import AuditFilter


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    async with running_site(tmp_path, "prod") as running:
        running.platform.access = FakeAccess()
        running.platform.access.person = someone(Role.ADMIN)
        yield running


@pytest.fixture(scope="module")
async def running(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("site"), "prod") as one:
        one.platform.access = FakeAccess()
        yield one


@pytest.fixture
def shared_site(running: Site) -> Site:
    """A site that has entries of other tests."""
    running.platform.access.person = someone(Role.ADMIN)
    return running


async def entries(site: Site) -> list[tuple[str, str, str, str]]:
    found = await site.platform.audit.entries(AuditFilter(), 100)
    return [(each.who, each.action, each.what, each.cluster) for each in found]


@pytest.mark.main_way
async def test_every_change_is_in_the_audit_log(site: Site) -> None:
    draft = {"matchers": {"clusters": ["prod"]}, "lasts": "1h", "reason": "work"}
    made = await site.client.post("/api/v1/silences", json=draft)
    silence = (await made.json())["id"]
    await site.client.delete(f"/api/v1/silences/{silence}")
    assert await entries(site) == [
        ("ada", "silence-end", f"silence {silence}: work", ""),
        ("ada", "silence-create", f"silence {silence}: work", ""),
    ]


@READS
async def test_only_admins_can_read_the_audit_log(shared_site: Site) -> None:
    shared_site.platform.access.person = someone(Role.OPERATOR)

    for path in ("/audit", "/api/v1/audit", "/api/v1/audit?format=csv"):
        assert "This requires the admin role on all clusters; yours is operator." in await shared_site.text(path, 403)


@READS
async def test_time_range_applies_to_the_page_and_its_exports(shared_site: Site) -> None:
    await shared_site.platform.audit.record("export", someone(Role.ADMIN), "/recent", cluster="prod")

    page = await shared_site.text("/audit?range=1h")

    assert "/recent" in page
    assert re.search(r'href="/api/v1/audit\?from=[^"]+format=csv"', page)
    assert "/recent" not in await shared_site.text("/audit?to=2020-01-01T00:00")
    assert "Unknown range" in await shared_site.text("/audit?range=never", 400)


async def test_page_and_api_apply_the_filters(site: Site) -> None:
    for n in range(120):
        await site.platform.audit.record(
            "export", replace(someone(Role.ADMIN), name=f"user{n % 2}"), f"/n{n}", cluster="prod"
        )
    page = await site.text("/audit?who=user1")
    assert "/n119" in page
    assert "/n118" not in page
    assert 'rel="next"' not in page
    assert 'rel="next"' in await site.text("/audit")
    answer = orjson.loads(await site.text("/api/v1/audit?who=user0&limit=2"))
    check(SCHEMAS["AuditEntries"], answer)
    told = answer["entries"]
    assert [each["what"] for each in told] == ["/n118", "/n116"]
    further = orjson.loads(await site.text(f"/api/v1/audit?limit=1&before={told[-1]['id']}"))["entries"]
    assert further[0]["what"] == "/n115"
    assert orjson.loads(await site.text("/api/v1/audit?to=2020-01-01T00:00"))["entries"] == []


async def test_admin_does_not_read_names_of_znodes_that_a_grant_denies(site: Site) -> None:
    admin = someone(Role.ADMIN)
    for what, details in (
        ("/apps/plan-9", {}),
        ("/apps/shop", {}),
        ("share 1: plan-9", {"of": "/clusters/prod/znodes/apps/plan-9/x"}),
        ("share 2: shop", {"of": "/clusters/prod/znodes/apps/shop"}),
        ("share 3: an event", {"of": "/timeline/events/1"}),
        ("share 4: plan-9", {"of": f"/clusters/prod/znodes/apps/{'x' * 300}"[:300]}),
        ("share 5: plan-9", {}),
        ("a view of it", {"of": "/compare?left=prod:/apps/plan-9&right=prod:/apps"}),
    ):
        action = "export" if what.startswith("/") else "share-open"
        await site.platform.audit.record(action, admin, what, cluster="prod" if not details else "", **details)
    denial = Grant("two", None, users=("*",), paths=("/apps/plan-9",))
    site.platform.access.person = replace(admin, permissions=Permissions(admin.permissions.grants | {denial}))
    for path in ("/audit", "/api/v1/audit", "/api/v1/audit?format=csv", "/api/v1/audit?format=jsonl"):
        text = await site.text(path)
        assert "plan-9" not in text
        assert all(one in text for one in ("/apps/shop", "share 2: shop", "share 3: an event", "(no permission)"))
    site.platform.access.person = admin
    assert "plan-9" in await site.text("/audit")


@READS
async def test_invalid_audit_queries_are_rejected(shared_site: Site) -> None:
    for query in ("x=1", "before=-1", "from=yesterday", "limit=0", "format=xml"):
        await shared_site.text(f"/api/v1/audit?{query}", 400)


async def test_audit_log_can_be_downloaded(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(audit, "READ_BATCH_SIZE", 20)  # read at once
    for n in range(30):
        await site.platform.audit.record("export", someone(Role.ADMIN), f"/n{n}")
    await site.platform.audit.record("export", someone(Role.ADMIN), "=HYPERLINK(1)")
    table = list(csv.reader(io.StringIO(await site.text("/api/v1/audit?format=csv"))))
    assert table[0] == ["id", "at", "who", "via", "address", "action", "what", "cluster", "details"]
    assert (len(table), table[1][6], table[2][6]) == (33, "the audit log", "'=HYPERLINK(1)")
    lines = (await site.text("/api/v1/audit?format=jsonl")).splitlines()
    assert (len(lines), orjson.loads(lines[0])["details"]) == (33, {"format": "jsonl"})


@pytest.mark.gate
async def test_old_audit_entries_are_deleted(site: Site) -> None:
    await site.platform.audit.record("export", someone(Role.ADMIN))
    for days, left in ((1, 1), (-1, 0)):
        config = site.platform.config
        site.platform.config = replace(config, store=replace(config.store, keep_audit_days=days))
        await site.platform.retention._on_housekeeping("Application.housekeeping!")
        assert len(await entries(site)) == left


@ONE_ENGINE
async def test_audit_log_limits_entries_of_visitors(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    """Visitors without an account can't flood the log with opened share links and failed sign-ins."""
    monkeypatch.setattr(audit, "VISITS_PER_ADDRESS", 6)
    monkeypatch.setattr(audit, "VISITS_PER_HOUR", 30)
    log = AuditLog(store)

    for number in range(20):
        for address in ("192.0.2.1", f"198.51.100.{number}"):
            for action in VISITOR_ACTIONS:
                await log.record(action, None, address=address)
    await log.record("sign-in", someone(Role.ADMIN), address="192.0.2.1")

    written = [each.address async for each in log.all(AuditFilter())]
    assert len(written) == 30 + 1
    assert written.count("192.0.2.1") == 6 + 1


def test_no_route_changes_audit_entries() -> None:
    assert {(route.method, route.role.name) for route in ROUTES if "audit" in route.path} == {("GET", "ADMIN")}


@READS
async def test_audit_log_only_accepts_get(shared_site: Site) -> None:
    for method in ("POST", "PUT", "PATCH", "DELETE"):
        for path in ("/audit", "/api/v1/audit", "/api/v1/audit/1"):
            refused: Any = await shared_site.client.request(method, path, json={})
            assert refused.status in (403, 404, 405), (method, path)


async def test_recorded_attempts_contain_no_secrets(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Passwords, tokens and other credentials in requests are never recorded."""
    monkeypatch.setattr(sharing, "hash_password", quick_hash)
    secret = "hunter2-Qx81"
    async with running_site(tmp_path, "prod") as site:
        ours = {
            "Sec-Fetch-Site": "same-origin",
            "Authorization": f"Bearer {secret}",
            "Cookie": f"zkdash-session={secret}",
        }
        form = {"of": "/clusters/prod", "lasts": "7d", "kind": "live", "password": secret}
        made = await site.client.post("/shares", data=form, headers=ours)
        token = re.search(r"/s/([\w-]{43})", await made.text())
        assert token is not None
        for password in (f"not {secret}", secret):
            await site.client.post(f"/s/{token[1]}", data={"password": password}, headers=ours)
        await site.client.post("/sign-in", data={"name": "ada", "password": secret}, headers=ours)
        await site.client.post("/api/v1/silences", json={"matchers": {"clusters": ["prod"]}, "secret": secret})
        kept = f"{await site.platform.audit.entries(AuditFilter(), 100)}"
    assert "share-create" in kept
    assert "share-refused" in kept
    assert [each for each in (secret, token[1]) if each in kept] == []
