"""Everybody with their role, sessions and tokens: GET /account/everybody."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any
from urllib.parse import unquote, urlsplit

from aiohttp import web

from zkdash.access.password_links import LinkState, count_links_of, find_link_state, read_link
from zkdash.access.permissions import Grant, Permissions
from zkdash.access.sessions import Session, Token
from zkdash.common.clock import now_ms
from zkdash.config.access import GROUP_BY_ROLE
from zkdash.config.people import ROLES
from zkdash.features.account.pages import require_account
from zkdash.features.account.users_file import explain_why_read_only
from zkdash.store import people
from zkdash.store.errors import StoreUnavailable
from zkdash.web.components.name_changes import NameChanges
from zkdash.web.core import SHARE_LINKS, ZKDASH
from zkdash.web.core.reader import NO_PERMISSION
from zkdash.web.core.rendering import FLASH_COOKIE, render
from zkdash.web.core.visibility import visible_to

ROLE_CHANGED = "role-changed"
"""In the cookie about the last action, the former role and the person's name follow it, each after a ~."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Member:
    """Somebody who can sign in, or who has something in zkdash. Times are UTC ms."""

    name: str
    permissions: Permissions | None
    """None if their groups are unknown."""
    link_ends_at: int | None
    link_state: LinkState | None
    """These two are only set while they have a link in place of a password."""
    sent_password_links: int
    sessions: Sequence[Session]
    tokens: Sequence[Token]
    links: int
    saved_views: int
    has_team_views: bool
    signed_in_at: int | None
    """Their last sign-in: 0 if they were added and have had none, and None if that's unknown."""
    refused_at: int | None

    @property
    def role(self) -> str:
        role = self.permissions and self.permissions.role_anywhere
        return role.word if role else ""

    @property
    def has_role_in_part(self) -> bool:
        return not any(_is_everywhere(grant) and grant.role and grant.role.word == self.role for grant in self.grants)

    @property
    def grants(self) -> list[Grant]:
        """The one with the highest role comes first. Those that add nothing to one for everything are left out."""
        unsorted = self.permissions.grants if self.permissions else ()
        grants = sorted(unsorted, key=lambda grant: (-(grant.role or 0), grant.name))
        widest = next((grant for grant in grants if grant.role and _is_everywhere(grant)), None)
        needless = grants[grants.index(widest) + 1 :] if widest else []
        return [grant for grant in grants if grant not in needless or grant.is_denial or grant.unmask]


def _is_everywhere(grant: Grant) -> bool:
    return grant.clusters == ("*",) and "/" in grant.paths


@dataclass(slots=True)
class _StoredFacts:
    """By the person's name."""

    links: Counter[str] = field(default_factory=Counter)
    saved_views: Counter[str] = field(default_factory=Counter)
    team_views: Counter[str] = field(default_factory=Counter)
    signed_in_at: dict[str, int] = field(default_factory=dict)
    refused_at: dict[str, int] = field(default_factory=dict)


async def _read_stored_facts(request: web.Request) -> _StoredFacts:
    """Raises StoreUnavailable."""
    store, access = request.app[ZKDASH].store, request.app[ZKDASH].access
    team_views = await request.app[SHARE_LINKS].list_team_views() if SHARE_LINKS in request.app else []
    return _StoredFacts(
        links=await store.read(people.count_links_by_owner, now_ms(), access.normalize),
        saved_views=await store.read(people.count_saved_views_by_owner, access.normalize),
        team_views=Counter(view.made_by for view in team_views),
        signed_in_at=await store.read(people.find_last_sign_ins, access.normalize),
        refused_at=await store.read(people.find_refusals, access.normalize) if access.config.sign_in == "oidc" else {},
    )


async def list_members(request: web.Request) -> list[Member]:
    """Raises StoreUnavailable."""
    return _build_members(request, await _read_stored_facts(request))


def _build_members(request: web.Request, stored: _StoredFacts) -> list[Member]:
    access, reader = request.app[ZKDASH].access, visible_to(request).reader
    groups_by_name = access.list_known_users()
    entries: list[Session | Token] = [*access.sessions.list_entries(), *access.tokens.list_entries()]
    names = {*groups_by_name, *(entry.who for entry in entries), *stored.links, *stored.saved_views} - {""}

    def build(name: str) -> Member:
        user = access.users.get(name)
        link = read_link(user) if user else None
        return Member(
            name=name,
            permissions=access.permissions(name, groups_by_name[name]) if name in groups_by_name else None,
            link_ends_at=link.ends_at if link else None,
            link_state=find_link_state(link, access.users.get, now_ms()) if link else None,
            sent_password_links=count_links_of(user, access.users.all, access.normalize, now_ms()) if user else 0,
            sessions=[each for each in access.sessions.list_entries(name) if access.is_session_valid(each)],
            tokens=[
                token if reader.may_read_name(token.name) else replace(token, name=NO_PERMISSION)
                for token in access.tokens.list_entries(name)
            ],
            links=stored.links[name],
            saved_views=stored.saved_views[name],
            has_team_views=name in stored.team_views,
            signed_in_at=stored.signed_in_at.get(name),
            refused_at=stored.refused_at.get(name),
        )

    return [build(name) for name in sorted(names)]


async def show_users(request: web.Request) -> web.Response:
    """GET /account/everybody"""
    return await render_users(request)


async def render_users(request: web.Request, *, status: int = 200, dialog: str = "", **details: Any) -> web.Response:
    """`dialog` is the one that is open, and `details` are what it needs."""
    person = require_account(request)
    config, access = request.app[ZKDASH].config, request.app[ZKDASH].access
    await access.reload_users()
    stored = None
    with suppress(StoreUnavailable):  # sessions and tokens can be ended without it
        stored = await _read_stored_facts(request)

    return render(
        request,
        "account/everybody.html",
        status=status,
        person=person,
        members=_build_members(request, stored or _StoredFacts()),
        has_counts=stored is not None,
        read_only_reason=explain_why_read_only(config),
        places=config.origin.places if config.origin else {},
        role_groups=list(GROUP_BY_ROLE.values()),
        sign_in=access.config.sign_in,
        provider=urlsplit(config.access.oidc.issuer).hostname if config.access.oidc else "",
        new_owners=sorted(access.list_known_users()),
        name_changes=NameChanges(request),
        last_change=_read_last_change(request),
        dialog=dialog,
        **details,
    )


def _read_last_change(request: web.Request) -> tuple[str, str] | None:
    """Return whose role the last action has changed, and what it was before."""
    match request.cookies.get(FLASH_COOKIE, "").split("~", 2):
        case [action, role, name] if action == ROLE_CHANGED and role in ROLES:
            return unquote(name), role
    return None
