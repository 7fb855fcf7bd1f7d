"""Share links and saved views in the store. tests/features/sharing has their pages."""

from __future__ import annotations

import hashlib
from dataclasses import replace

import pytest

from tests.support.fakes.broken_store import away
from tests.support.fakes.clock import Clock
from tests.support.services.stores import ONE_ENGINE
from zkdash.access import sharing
from zkdash.access.link_limits import RecordedGrant
from zkdash.access.permissions import OPERATOR_OF_ALL, Grant, Permissions, Person, Role
from zkdash.access.saver import RevocationNotSaved
from zkdash.access.sharing import NewShareLink, SavedView, SavedViews, ShareLink, ShareLinks, TeamScope
from zkdash.config.masking import MaskingConfig

pytestmark = ONE_ENGINE

ADA = Person(name="Ada", groups=("ops",), via="oidc")
MASKING = MaskingConfig()
SHOP = Grant("shop", Role.OPERATOR, clusters=("a",), paths=("/shop",))
DENIAL = Grant("keys", None, clusters=("a",), paths=("/shop/keys",))
LIVE = NewShareLink("Shop", "/clusters/a/znodes/shop", lasts_ms=1000, clusters=("a", "b"))
SNAPSHOT = replace(LIVE, content="<p>page</p>", seen=Permissions(frozenset({SHOP, DENIAL})))


@pytest.fixture
def clock(monkeypatch):
    clock = Clock()
    monkeypatch.setattr(sharing, "now_ms", clock.now)
    return clock


@pytest.fixture
async def links(store, clock, monkeypatch):
    monkeypatch.setattr(sharing, "hash_password", lambda password: f"hash of {password}")
    links = ShareLinks(store, str.lower)
    yield links
    await links.stop()


async def make(links, draft=LIVE):
    _, token = await links.make(draft, ADA)
    return await links.by_token(token)


async def test_link_is_read_as_it_was_made(links, clock):
    scope = TeamScope(clusters=("a",), patterns=("b*",), paths=("/shop",))
    draft = replace(LIVE, password="sesame", title_follows_outage=True, team_scope=scope, is_preview=True)

    _, token = await links.make(draft, ADA)
    link = await links.by_token(token)

    assert link == ShareLink(
        id=link.id,
        token_hash=hashlib.sha256(token.encode()).hexdigest(),
        owner_grants=(RecordedGrant(is_denial=False, clusters=("*",), paths=("/",)),),
        title="Shop",
        address=LIVE.address,
        made_at=clock.at,
        made_by="ada",
        groups=("ops",),
        via="oidc",
        expires_at=clock.at + 1000,
        password_hash="hash of sesame",
        fixed=False,
        clusters=("a", "b"),
        content="",
        seen="[]",
        masking=sharing.hash_masking_rules(MASKING),
        revoked_at=None,
        revoked_by="",
        opened=0,
        opened_at=None,
        title_follows_outage=True,
        team_scope=scope,
        is_preview=True,
    )
    assert link.shown_address == "/?cluster=a&q=b*&path=/shop"


async def test_links_are_listed_for_any_spelling_of_their_creator(links):
    link = await make(links)

    assert await links.all("ada") == [link]
    assert await links.all("bob") == []
    assert await links.all() == [link]


async def test_ended_links_do_not_displace_an_older_one_that_works(links, clock, monkeypatch):
    monkeypatch.setattr(sharing, "MAX_LINKS_LISTED", 2)
    working = await make(links)
    await make(links, replace(LIVE, lasts_ms=1))
    revoked = await make(links)
    await links.revoke(revoked.id, "ada")
    clock.at += 1

    assert [link.id for link in await links.all()] == [working.id, revoked.id]


async def test_link_ends_at_its_expiry_unless_it_is_extended(links):
    link = await make(links)
    assert not link.is_over(link.expires_at - 1)
    assert link.is_over(link.expires_at)

    await links.extend(link.id, link.expires_at + 1)

    assert not (await links.get(link.id)).is_over(link.expires_at)


async def test_visits_are_counted_once_even_while_the_database_is_away(links, store, clock):
    link = await make(links)
    await links.opened(link)

    with away(store):
        clock.advance(1)
        await links.opened(link)
        await links.opened(link)
    await links.stop()

    visited = await links.get(link.id)
    assert visited.opened == 3
    assert visited.opened_at == clock.at


async def test_first_revocation_counts_at_once_and_is_saved_when_the_database_is_back(links, store, clock):
    link = await make(links, SNAPSHOT)
    revoked = replace(link, revoked_at=clock.at, revoked_by="bob", content="")

    with away(store, "no route"):
        for name in ("bob", "eve"):
            with pytest.raises(RevocationNotSaved, match="no route"):
                await links.revoke(link.id, name)
        assert links.apply_unsaved_revocation(link) == revoked
    await links.stop()

    assert await ShareLinks(store, str.lower).get(link.id) == revoked


@pytest.mark.parametrize(
    ("grants", "may_show"),
    [
        ({SHOP, DENIAL}, True),
        ({SHOP}, True),
        ({DENIAL}, False),
        ({SHOP, replace(DENIAL, paths=("/shop/orders",))}, False),
    ],
    ids=["the same", "more", "no grant", "another denial"],
)
async def test_snapshot_needs_what_its_creator_saw_and_no_more(links, grants, may_show):
    link = await make(links, SNAPSHOT)

    assert link.may_show(Permissions(frozenset(grants)), MASKING) is may_show


async def test_snapshot_outlasts_a_setting_that_masks_nothing(links):
    link = await make(links, SNAPSHOT)

    assert link.may_show(OPERATOR_OF_ALL, replace(MASKING, unmask_without_sign_in=True))


async def test_link_that_an_upgrade_has_revoked_works_after_its_release(links):
    link = await make(links)
    await links.revoke(link.id, sharing.REVOKED_BY_UPGRADE)
    assert (await links.get(link.id)).is_held

    await links.release(link.id, OPERATOR_OF_ALL, MASKING)

    released = await links.get(link.id)
    assert released.revoked_at is None
    assert released.may_show(OPERATOR_OF_ALL, MASKING)
    assert not released.may_show(SNAPSHOT.seen, MASKING)


async def test_view_is_read_as_it_was_saved_for_any_spelling_of_its_owner(store, clock):
    views = SavedViews(store, str.lower)

    view_id = await views.save("Lost", "/?state=lost", owner="Ada", made_by="Bob", pinned=True)

    view = SavedView(view_id, "Lost", "/?state=lost", owner="ada", pinned=True, made_by="Bob", made_at=clock.at)
    assert await views.get(view_id) == view
    assert await views.all("ada") == [view]
    assert await views.all("bob") == []
    assert await views.list_for_everybody(limit=1) == [view]

    await views.change(view_id, "Down", pinned=False)

    assert await views.get(view_id) == replace(view, name="Down", pinned=False)


async def test_limit_of_views_counts_every_spelling_of_their_owner(store, monkeypatch):
    monkeypatch.setattr(sharing, "MAX_VIEWS_PER_OWNER", 1)
    views = SavedViews(store, str.lower)
    await views.save("First", "/", owner="Ada", made_by="Ada", pinned=False)

    with pytest.raises(ValueError, match=r"^there are already 1 saved views; remove one first$"):
        await views.save("Second", "/", owner="ada", made_by="ada", pinned=False)
