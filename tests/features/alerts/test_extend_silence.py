"""Extending a silence, on its page and through the API."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.until import until
from tests.support.website.html import Page
from tests.support.website.people import Door, grant, may
from tests.support.website.site import READS, Site, running_site
from zkdash.access.audit import AuditFilter
from zkdash.access.permissions import Role
from zkdash.alerts.silences import Matchers, Silence, SilenceDraft, SilenceSource
from zkdash.alerts.topics import SILENCE_CHANGED
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.common.spans import DAY_MS, HOUR_MS
from zkdash.store import silences as silence_rows

SAME_ORIGIN = {"Sec-Fetch-Site": "same-origin"}


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    async with running_site(tmp_path, "a", "b") as running:
        yield running


@pytest.fixture(scope="module")
async def shared_site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    """A site for tests that look only at their own silences."""
    async with running_site(tmp_path_factory.mktemp("site"), "a", "b") as running:
        yield running


async def add_silence(site: Site, *clusters: str, **changes: object) -> Silence:
    draft = SilenceDraft(Matchers(clusters or ("a",)), "upgrade", "Ada", ends_at=now_ms() + HOUR_MS)
    return await site.platform.alerts.actions.add_silence(replace(draft, **changes))


async def extend(site: Site, silence: Silence, lasts: object) -> list[int]:
    """Try both the form and the API, and return their statuses."""
    path = f"/silences/{silence.id}/extend"
    form = await site.client.post(f"/alerts{path}", data={"lasts": lasts}, headers=SAME_ORIGIN, allow_redirects=False)
    api = await site.client.post(f"/api/v1{path}", json={"lasts": lasts}, headers=SAME_ORIGIN)
    return [form.status, api.status]


async def read_end(site: Site, silence: Silence) -> int | None:
    return (await site.platform.alerts.silence(silence.id)).ends_at


async def test_extension_is_added_to_the_end_confirmed_and_audited(site: Site) -> None:
    site.platform.access = door = Door(site.platform.access)
    door.person = may(grant(Role.OPERATOR))
    silence = await add_silence(site)
    assert "Extend silence" in await site.text(f"/alerts/silences/{silence.id}")

    assert await extend(site, silence, "2h") == [303, 200]

    assert "Silence extended." in await site.text(f"/alerts/silences/{silence.id}")
    assert await read_end(site, silence) == silence.ends_at + 4 * HOUR_MS
    entries = await site.platform.audit.entries(AuditFilter(), 10)
    assert [(entry.who, entry.action) for entry in entries] == [("ada", "silence-extend")] * 2
    await until(lambda: getattr(site.platform.alerts.current.get("a").silence, "ends_at", 0) > silence.ends_at)


async def test_extension_is_published_for_open_pages_and_other_replicas(site: Site) -> None:
    silence = await add_silence(site)
    published = asyncio.Event()

    def on_change(_message: str) -> None:
        published.set()

    SILENCE_CHANGED.subscribe(site.bus, on_change)
    await site.platform.alerts.actions.extend_silence(silence.id, HOUR_MS)
    await until(published.is_set)


@pytest.mark.gate
@READS
async def test_invalid_durations_change_nothing(shared_site: Site) -> None:
    silence = await add_silence(shared_site)

    for lasts in ("", "soon", "0", "-1h", "9y", "nan", "1" * 100):
        assert await extend(shared_site, silence, lasts) == [400, 400], lasts
    assert await read_end(shared_site, silence) == silence.ends_at

    longest = await add_silence(shared_site, ends_at=now_ms() + 3659 * DAY_MS)
    assert await extend(shared_site, longest, "7d") == [400, 400]


@READS
async def test_ended_endless_and_configured_silences_cannot_be_extended(shared_site: Site) -> None:
    ended = await add_silence(shared_site)
    await shared_site.platform.alerts.actions.end_silence(ended.id, "Ada")
    expired = await add_silence(shared_site, ends_at=now_ms() + 200)
    endless = await add_silence(shared_site, ends_at=None, window="02:00-04:00 UTC")
    await until(lambda: expired.is_over(now_ms()))

    for silence in (ended, expired, endless):
        assert await extend(shared_site, silence, "1h") == [409, 409]
        assert await read_end(shared_site, silence) == silence.ends_at
        assert "Extend silence" not in await shared_site.text(f"/alerts/silences/{silence.id}")

    configured = await add_silence(shared_site, source=SilenceSource.CONFIG)
    assert await extend(shared_site, configured, "1h") == [409, 409]
    assert await read_end(shared_site, configured) == configured.ends_at


@READS
async def test_extension_does_not_overwrite_that_of_another_replica(shared_site: Site) -> None:
    silence = await add_silence(shared_site)
    await shared_site.platform.alerts.actions.extend_silence(silence.id, DAY_MS)

    outdated = silence.changed_at, {"ends_at": silence.ends_at + HOUR_MS}
    assert await shared_site.platform.store.write(silence_rows.change, silence.id, *outdated) is None
    assert await read_end(shared_site, silence) == silence.ends_at + DAY_MS


@READS
async def test_only_operators_of_all_its_clusters_can_extend_a_silence(
    shared_site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    own, shared = await add_silence(shared_site, "a"), await add_silence(shared_site, "a", "b")
    door = Door(shared_site.platform.access)
    monkeypatch.setattr(shared_site.platform, "access", door)
    operator_of_a = replace(grant(Role.OPERATOR), clusters=("a",))

    door.person = may(grant(Role.VIEWER))
    assert await extend(shared_site, own, "1h") == [403, 403]
    door.person = may(operator_of_a)
    assert await extend(shared_site, shared, "1h") == [404, 404]
    door.person = may(grant(Role.VIEWER), operator_of_a)
    assert await extend(shared_site, shared, "1h") == [403, 403]
    assert await extend(shared_site, own, "1h") == [303, 200]
    assert await read_end(shared_site, shared) == shared.ends_at


async def test_problem_with_a_silence_for_its_rule_needs_no_acknowledgement(site: Site) -> None:
    await add_silence(site, matchers=Matchers(("a",), ("heap",)))
    site.platform.events.record(
        Observation("a", now_ms(), EventKind.RULE, Cause.FIRING, rule="heap", severity=Severity.WARNING)
    )
    await site.settled()
    assert site.platform.alerts.current.get("a").groups

    page = await site.text("/alerts")

    assert "Silenced by Ada" in Page(page).text
    assert ">End silence<" in page
    assert "Unacknowledged" not in page
    assert 'id="badge" data-none' in page
