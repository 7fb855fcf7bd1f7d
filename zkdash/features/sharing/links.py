"""The list of share links, GET /shares, and what their owners can do with them."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from aiohttp import web

from zkdash.access.declared_views import list_declared_views
from zkdash.access.permissions import Person, Role
from zkdash.access.sharing import MAX_LINKS_LISTED, LinkChanged, ShareLink
from zkdash.access.topics import ACCESS_CHANGED
from zkdash.config.values import is_loopback
from zkdash.features.sharing.entrance import audit_link
from zkdash.features.sharing.lifetimes import format_expiry, get_expiry, get_kept_expiry, list_lifetimes
from zkdash.features.sharing.link_states import LinkState, LinkStatus, find_link_states
from zkdash.features.sharing.pages import NotShared
from zkdash.features.sharing.service import SHARING
from zkdash.store.access import NO_EXPIRY
from zkdash.web.components.name_changes import NameChanges, read_cluster_to_confirm
from zkdash.web.core import ZKDASH, forms
from zkdash.web.core.forms import InvalidFields, read_form
from zkdash.web.core.page_address import is_page_visible
from zkdash.web.core.permissions import PERSON, authorize_person, require_person, sign_in_required
from zkdash.web.core.query import check_for_unknown_parameters, parse_id
from zkdash.web.core.reader import NO_PERMISSION
from zkdash.web.core.rendering import render
from zkdash.web.core.urls import absolute_url, url_for
from zkdash.web.core.visibility import visible_to

ONLY_FOR_OWNER = "Only its owner can change this link, because it has their permissions. An admin can take it over."
STATUS_ORDER = {LinkStatus.BROKEN: -2, LinkStatus.EXPIRING: -1, LinkStatus.EXPIRED: 1, LinkStatus.REVOKED: 1}
"""Links that need attention come first, and those that have ended last."""


@dataclass(frozen=True, slots=True)
class ListedLink:
    """A row of the list. `share` has no title and scope if the user may not see them."""

    share: ShareLink
    kind: str
    state: LinkState
    is_own: bool
    can_change: bool
    extensions: list[str]


async def list_links(request: web.Request) -> web.Response:
    """GET /shares"""
    check_for_unknown_parameters(request)
    person = require_person(request)
    links = request.app[SHARING].links

    shares = await links.all(None if person.is_admin else person.name)
    may_have_more = len(shares) == MAX_LINKS_LISTED
    if person.is_admin or person.via == "none":
        shares += map(links.add_last_visit, list_declared_views(request.app[ZKDASH].config.sharing.views))
    states = await find_link_states(request, shares)
    rows = [await _to_row(request, share, state) for share, state in zip(shares, states, strict=True)]

    return render(
        request,
        "sharing/links.html",
        rows=sorted(rows, key=lambda row: STATUS_ORDER.get(row.state.status, 0)),
        may_have_more=may_have_more,
        is_admin=person.is_admin,
        can_share=person.role >= Role.OPERATOR,
        lifetimes=list_lifetimes(request),
        name_changes=NameChanges(request),
    )


async def _to_row(request: web.Request, share: ShareLink, state: LinkState) -> ListedLink:
    person = require_person(request)
    is_own = share.is_owned_by(person)
    is_visible = await _may_see_title_and_url(request, share)
    return ListedLink(
        share=share if is_visible else replace(share, title=NO_PERMISSION, address="", team_scope=None),
        kind="Team view" if share.team_scope else "Snapshot" if share.fixed else "Live page",
        state=state,
        is_own=is_own,
        can_change=(is_own or person.is_admin) and share.revoked_at is None and not share.is_preview,
        extensions=_list_extensions(request, share),
    )


async def _may_see_title_and_url(request: web.Request, share: ShareLink) -> bool:
    person = require_person(request)
    is_own = share.made_by == person.name
    if not await is_page_visible(request, share.shown_address, person.permissions, typed_by_them=is_own):
        return False
    return is_own or visible_to(request).reader.may_read_name(share.title)


def forbid_api_token_callers(request: web.Request) -> None:
    """Raise 403 for a token, because the link wouldn't inherit the token's restrictions."""
    if require_person(request).via == "token":
        raise web.HTTPForbidden(text="Tokens can't create share links. Sign in to create one.")


async def confirm_person(request: web.Request) -> Person:
    """Return the user as their provider knows them now. Raises unless they may still use the route."""
    forbid_api_token_callers(request)
    person = await request.app[ZKDASH].access.confirm_with_provider(require_person(request))
    if person is None:
        raise sign_in_required(request)
    request[PERSON] = person
    authorize_person(request)
    return person


@contextmanager
def changing_link(request: web.Request) -> Iterator[None]:
    """Let open pages follow a change of a link. Raises 409 if somebody else has changed it first."""
    try:
        yield
    except LinkChanged:
        raise web.HTTPConflict(text="This link has just been changed or revoked. Reload the list of links.") from None
    request.app[ZKDASH].bus.publish(ACCESS_CHANGED)


def _list_extensions(request: web.Request, share: ShareLink) -> list[str]:
    """Return the lifetimes to which the user can extend a link."""
    if not share.is_owned_by(require_person(request)) or share.revoked_at is not None or share.is_preview:
        return []
    lifetimes = list_lifetimes(request, for_team_view=share.team_scope is not None)
    return [lifetime for lifetime in lifetimes if get_expiry(request, lifetime) > share.expires_at]


async def extend_link(request: web.Request) -> web.Response:
    """POST /shares/{id}/extend (lasts): the link then expires this long from now. Its URL stays."""
    person = await confirm_person(request)
    lifetime = (await read_form(request, ("lasts",)))["lasts"]
    share = await _require_own_link(request, person)

    lifetimes = list_lifetimes(request, for_team_view=share.team_scope is not None)
    if lifetime not in lifetimes:
        raise InvalidFields({"lasts": f"The lifetime must be one of {', '.join(lifetimes)}."})
    if not share.is_owned_by(person):
        raise web.HTTPForbidden(text=ONLY_FOR_OWNER)
    if share.revoked_at is not None or share.is_preview:
        raise web.HTTPConflict(text="Revoked links and previews can't be extended. Create a new link.")

    expires_at = get_expiry(request, lifetime)
    if expires_at <= share.expires_at:
        raise web.HTTPConflict(text=f"This link is already valid until {format_expiry(share.expires_at)}.")

    with changing_link(request):
        await request.app[SHARING].links.extend(share.id, expires_at)
    await audit_link(request, "share-extend", share, until=format_expiry(expires_at))
    return forms.redirect(url_for("/shares"), "extended")


async def confirm_cluster(request: web.Request) -> web.Response:
    """POST /shares/{id}/confirm (cluster): the link then includes the cluster that has the name of a removed one."""
    person = await confirm_person(request)
    share = await _require_changeable_link(request, request.match_info["id"])
    if not share.is_owned_by(person):
        raise web.HTTPForbidden(text=ONLY_FOR_OWNER)
    name = await read_cluster_to_confirm(request, share.removed_clusters)

    with changing_link(request):
        await request.app[SHARING].links.confirm_cluster(share.id, name)
    await audit_link(request, "share-confirm", share, clusters=name)
    return forms.redirect(url_for("/shares"), "cluster-confirmed")


async def take_over_link(request: web.Request) -> web.Response:
    """POST /shares/{id}/take-over: the admin becomes its owner. It keeps its URL, and shows no more than it did."""
    person = await confirm_person(request)
    await read_form(request, ())
    share = await _require_changeable_link(request, request.match_info["id"])

    if not share.is_owned_by(person):
        with changing_link(request):
            await request.app[SHARING].links.take_over(share, person)
        await audit_link(request, "share-take-over", share, owner=share.made_by)
    return forms.redirect(url_for("/shares"), "taken-over")


async def replace_url(request: web.Request) -> web.Response:
    """POST /shares/{id}/replace: returns the page that shows the new URL once. An admin also takes the link over."""
    person = await confirm_person(request)
    share = await _require_changeable_link(request, request.match_info["id"])
    title = share.title if await _may_see_title_and_url(request, share) else NO_PERMISSION
    await read_form(request, ())

    expires_at = get_kept_expiry(request, share)
    with changing_link(request):
        if expires_at != share.expires_at:
            await request.app[SHARING].links.add_expiry(share, expires_at)
        token = await request.app[SHARING].links.replace_token(share, person)
    if not share.is_owned_by(person):
        await audit_link(request, "share-take-over", share, owner=share.made_by)
    await audit_link(request, "share-replace", share)
    return render_new_url(request, url_for(f"/s/{token}"), title, expires_at, is_replaced=True)


def render_new_url(
    request: web.Request, path: str, title: str, expires_at: int, *, is_replaced: bool = False
) -> web.Response:
    """Return the page that shows a link's URL, which isn't stored."""
    link = absolute_url(path, request)
    return render(
        request,
        "sharing/link_created.html",
        link=link,
        is_local_only=is_loopback(urlsplit(link).hostname or ""),
        share_title=title,
        expires_at=None if expires_at == NO_EXPIRY else expires_at,
        is_replaced=is_replaced,
    )


async def revoke_link(request: web.Request) -> web.Response:
    """POST /shares/{id}/revoke"""
    person = require_person(request)
    await read_form(request, ())
    share = await _require_own_link(request, person)

    if share.revoked_at is None:
        try:
            await request.app[SHARING].links.revoke(share.id, person.name)
        finally:  # it's revoked even if that isn't saved yet
            request.app[ZKDASH].bus.publish(ACCESS_CHANGED)  # closes the page for current viewers
            await audit_link(request, "share-revoke", share)
    return forms.redirect(url_for("/shares"), "revoked")


async def release_held_link(request: web.Request) -> web.Response:
    """POST /shares/{id}/release"""
    await read_form(request, ())
    share = await _require_own_link(request, require_person(request))
    if not share.is_held:
        raise web.HTTPConflict(text="This link is already active, or its content was deleted.")

    sharing = request.app[SHARING]
    try:
        access = await sharing.require_creator_access(request.clone(), share)
    except NotShared:
        raise web.HTTPConflict(text=f"{share.made_by} may no longer share this page. Share it yourself.") from None

    await sharing.links.release(share.id, access.creator.permissions.level, request.app[ZKDASH].config.masking)
    await audit_link(request, "share-release", share)
    return forms.redirect(url_for("/shares"), "released")


async def require_editable_view(request: web.Request, id_text: str) -> ShareLink:
    """Return a team view that the user may edit, given a request whose body is unread. Raises 403, 404 and 409."""
    share = await _require_changeable_link(request, id_text)
    if share.team_scope is None:
        raise web.HTTPConflict(text="Only team views can be edited. Share the page again instead.")
    if not await _may_see_title_and_url(request, share):
        raise web.HTTPForbidden(text="This view names something that you may not see. Create a new view instead.")
    return share


async def _require_changeable_link(request: web.Request, id_text: str) -> ShareLink:
    """Return a link that the user owns or may take over. Raises 403, 404 and 409."""
    person = require_person(request)
    share = await _require_own_link(request, person, id_text)
    if not share.is_owned_by(person) and not person.is_admin:
        raise web.HTTPForbidden(text=ONLY_FOR_OWNER)
    if share.revoked_at is not None or share.is_preview:
        raise web.HTTPConflict(text="Revoked links and previews can't be changed. Create a new link.")
    return share


async def _require_own_link(request: web.Request, person: Person, id_text: str = "") -> ShareLink:
    """Return the link with this id, or else the one in the URL. Raises 404 unless it's theirs or they're an admin."""
    share_id = parse_id(id_text or request.match_info["id"])
    share = None if share_id is None else await request.app[SHARING].links.get(share_id)
    if share is None or (share.made_by != person.name and not person.is_admin):
        raise web.HTTPNotFound(text="Link not found.")
    return share
