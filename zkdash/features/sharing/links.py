"""Share links: GET /shares, and the form that creates one."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import dataclass, field, replace
from urllib.parse import urlsplit

from aiohttp import web
from kazoo.exceptions import NoAuthError, NoNodeError

from zkdash.access.permissions import Person, Role, covers, restrict_to_scope
from zkdash.access.sharing import NewShareLink, ShareLink
from zkdash.access.topics import ACCESS_CHANGED
from zkdash.common.clock import now_ms
from zkdash.common.spans import format_spans, parse_spans_ms
from zkdash.config.values import is_loopback
from zkdash.features.sharing.pages import (
    MAX_TITLE_LENGTH,
    NotShared,
    SharedPage,
    build_menu_title,
    build_outage_title,
    find_filtered_clusters,
    find_shared_page,
    is_suggested_outage_title,
    render_content,
    restrict_to_filter,
)
from zkdash.features.sharing.service import SHARING
from zkdash.features.sharing.snapshot_styles import attach_styles
from zkdash.features.sharing.viewer import audit_link
from zkdash.features.timeline.address import spell_out_defaults
from zkdash.web.core import ZKDASH, forms
from zkdash.web.core.audit import MAX_AUDIT_TEXT_LENGTH, write_audit_entry
from zkdash.web.core.forms import read_form, read_text_field
from zkdash.web.core.page_address import is_page_visible
from zkdash.web.core.permissions import require_person
from zkdash.web.core.query import Query, check_for_unknown_parameters, parse_id
from zkdash.web.core.reader import NO_PERMISSION
from zkdash.web.core.rendering import render
from zkdash.web.core.urls import absolute_url, url_for
from zkdash.web.core.visibility import visible_to
from zkdash.zookeeper import ClusterUnavailable

LIFETIMES_MS = parse_spans_ms("1h", "1d", "7d", "30d", "90d")
DEFAULT_LIFETIME = "7d"
FORM_FIELDS = ("of", "unapplied", "title", "lasts", "kind", "password")
MAX_PASSWORD_LENGTH = 200
MAX_SNAPSHOT_RETRIES = 20
"""How often a page is requested again for a snapshot while its results are incomplete."""


@dataclass(slots=True)
class ShareForm:
    """The form for a new share link, with the entered values and their errors."""

    typed: dict[str, str]
    problems: dict[str, str] = field(default_factory=dict)
    can_be_live: bool = True
    filtered_clusters: list[str] | None = None


async def list_links(request: web.Request) -> web.Response:
    """GET /shares"""
    check_for_unknown_parameters(request)
    person = require_person(request)
    creator = None if person.is_admin else person.name

    shares = []
    for share in await request.app[SHARING].links.all(creator):
        if await _may_see_title_and_url(request, share):
            shares.append(share)
        else:  # users can still revoke it
            shares.append(replace(share, title=NO_PERMISSION, address=""))

    return render(
        request,
        "sharing/links.html",
        shares=shares,
        is_admin=person.is_admin,
        can_share=person.role >= Role.OPERATOR,
    )


async def _may_see_title_and_url(request: web.Request, share: ShareLink) -> bool:
    person = require_person(request)
    is_own = share.made_by == person.name
    if not await is_page_visible(request, share.address, person.permissions, typed_by_them=is_own):
        return False
    return is_own or visible_to(request).reader.may_read_name(share.title)


async def show_form(request: web.Request) -> web.Response:
    """GET /shares/new?of=&unapplied= (text in the page's filters that its URL doesn't have)"""
    _forbid_api_token_callers(request)
    query = Query(request, ("of", "unapplied"))
    page_url = spell_out_defaults(query.text("of", "/"))
    form = ShareForm({"of": page_url, "title": "", "lasts": DEFAULT_LIFETIME, "kind": "live", "password": ""})
    form.typed["unapplied"] = query.text("unapplied", "")

    try:
        page = await find_shared_page(request, page_url)
        form.can_be_live = page.can_be_live
        form.filtered_clusters = find_filtered_clusters(page, require_person(request))
        form.typed["title"] = await build_outage_title(page) or build_menu_title(page)
    except NotShared as error:
        form.problems["of"] = str(error)
    return _render_form(request, form)


def _forbid_api_token_callers(request: web.Request) -> None:
    """Raise 403 for a token, because the link wouldn't inherit the token's restrictions."""
    if require_person(request).via == "token":
        raise web.HTTPForbidden(text="A token can't create share links: sign in for that.")


def _render_form(request: web.Request, form: ShareForm) -> web.Response:
    status = 400 if form.problems else 200
    return render(request, "sharing/link_new.html", status=status, form=form, lifetimes=_list_lifetimes(request))


def _list_lifetimes(request: web.Request) -> dict[str, str]:
    """Return the labels of the lifetimes that the configuration allows, by their values in the form."""
    max_lifetime_ms = request.app[ZKDASH].config.sharing.longest_s * 1000
    allowed = [lifetime for lifetime, lifetime_ms in LIFETIMES_MS.items() if lifetime_ms <= max_lifetime_ms]
    if not allowed:
        return {"1h": "the maximum"}
    return format_spans(allowed)


async def create_link(request: web.Request) -> web.Response:
    """POST /shares (of, unapplied, title, lasts, kind, password): returns the page that shows the link once"""
    _forbid_api_token_callers(request)
    person = require_person(request)
    unread_request = request.clone()  # a request can't be cloned once its body was read
    form = ShareForm(await read_form(request, FORM_FIELDS))
    title = read_text_field(form.typed, "title", MAX_TITLE_LENGTH, form.problems)
    _validate_form_options(request, form)

    try:
        page = await find_shared_page(unread_request, form.typed["of"])
        form.can_be_live = page.can_be_live
        form.filtered_clusters = find_filtered_clusters(page, person)
        if form.typed["kind"] == "live" and not page.can_be_live:
            form.problems["kind"] = "This page is expensive to update. Share a snapshot instead."
        if form.problems:
            return _render_form(request, form)
        draft = await _draft_link(page, person, form, title)
    except NotShared as error:
        form.problems["of"] = str(error)
        return _render_form(request, form)

    share_id, token = await request.app[SHARING].links.make(draft, person)
    await write_audit_entry(
        request,
        "share-create",
        f"share {share_id}: {draft.title}",
        of=draft.address[:MAX_AUDIT_TEXT_LENGTH],
        kind=form.typed["kind"],
    )

    link = absolute_url(url_for(f"/s/{token}"), request)
    return render(
        request,
        "sharing/link_created.html",
        link=link,
        is_local_only=is_loopback(urlsplit(link).hostname or ""),
        share_title=draft.title,
        expires_at=now_ms() + draft.lasts_ms,
    )


def _validate_form_options(request: web.Request, form: ShareForm) -> None:
    """Add the errors of the lifetime, the kind and the password to the form."""
    lifetimes = _list_lifetimes(request)
    if form.typed["lasts"] not in lifetimes:
        form.problems["lasts"] = f"The lifetime must be one of {', '.join(lifetimes)}."
    if form.typed["kind"] not in ("live", "fixed"):
        form.problems["kind"] = "Choose live data or a snapshot."
    if len(form.typed["password"]) > MAX_PASSWORD_LENGTH:
        form.problems["password"] = f"A password has at most {MAX_PASSWORD_LENGTH} characters."


async def _draft_link(page: SharedPage, creator: Person, form: ShareForm, title: str) -> NewShareLink:
    """Return the link to create, with its content if it's a snapshot. Raises NotShared if there is nothing to show."""
    dashboard = page.request.app[ZKDASH]
    title = title or await build_outage_title(page) or form.typed["of"][:MAX_TITLE_LENGTH]
    viewer = _restrict_to_page(creator, page)
    max_lifetime_ms = round(dashboard.config.sharing.longest_s * 1000)
    draft = NewShareLink(
        title=title,
        address=form.typed["of"],
        lasts_ms=min(LIFETIMES_MS[form.typed["lasts"]], max_lifetime_ms),
        password=form.typed["password"],
        title_follows_outage=await is_suggested_outage_title(page, title),
        clusters=page.scope.clusters,
    )

    if form.typed["kind"] == "live":
        with suppress(ClusterUnavailable, NoNodeError, NoAuthError):  # a live view may have content later
            await _require_content(page, viewer, max_retries=0)
        return draft

    permissions = restrict_to_filter(page, viewer).permissions
    content = await _require_content(page, viewer, max_retries=MAX_SNAPSHOT_RETRIES)
    clusters = list(page.scope.clusters)
    if not clusters:  # the page is about all clusters, including removed ones that have events
        clusters = await dashboard.events.clusters() + dashboard.clusters.names()
    return replace(
        draft,
        content=await asyncio.to_thread(attach_styles, content),
        clusters=tuple(name for name in dict.fromkeys(clusters) if permissions.sees_cluster(name)),
        seen=permissions.level,
        masking=dashboard.config.masking,
    )


def _restrict_to_page(creator: Person, page: SharedPage) -> Person:
    """Return the creator with only the permissions that the page needs. Raises NotShared if they may not share it."""
    if not covers(creator.permissions, page.scope):
        raise NotShared("The page doesn't exist.")
    operator_permissions = creator.permissions.at_least(Role.OPERATOR)
    if not covers(operator_permissions, page.scope):
        raise NotShared("This requires the role operator on every cluster of the page.")
    return Person(restrict_to_scope(operator_permissions, page.scope), creator.name, creator.groups, via="share")


async def _require_content(page: SharedPage, viewer: Person, *, max_retries: int) -> str:
    try:
        return str(await render_content(page, viewer, max_retries=max_retries))
    except web.HTTPException as error:
        raise NotShared(error.text or "This page is empty.") from None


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
        raise web.HTTPConflict(text="This link works already, or its content was deleted.")

    sharing = request.app[SHARING]
    try:
        access = await sharing.require_creator_access(request.clone(), share)
    except NotShared:
        raise web.HTTPConflict(text=f"{share.made_by} may no longer share this page. Share it yourself.") from None

    await sharing.links.release(share.id, access.creator.permissions.level, request.app[ZKDASH].config.masking)
    await audit_link(request, "share-release", share)
    return forms.redirect(url_for("/shares"), "released")


async def _require_own_link(request: web.Request, person: Person) -> ShareLink:
    """Return the link in the URL. Raises 404 unless it's the user's own or the user is an admin."""
    share_id = parse_id(request.match_info["id"])
    share = None if share_id is None else await request.app[SHARING].links.get(share_id)
    if share is None or (share.made_by != person.name and not person.is_admin):
        raise web.HTTPNotFound(text="Link not found.")
    return share
