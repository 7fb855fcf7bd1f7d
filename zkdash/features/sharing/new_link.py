"""The Share form, GET /shares/new, with its summary, its preview, and the link that it creates."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import dataclass, field, replace

from aiohttp import web
from kazoo.exceptions import NoAuthError, NoNodeError
from yarl import URL

from zkdash.access.link_limits import Limit
from zkdash.access.permissions import Permissions, Person, Role, covers
from zkdash.access.sharing import NewShareLink, ShareLink, TeamScope, to_expiry
from zkdash.common.clock import now_ms
from zkdash.common.filter_text import change_selector, has_cluster_filter, quote_words
from zkdash.common.selector_edits import exclude_present_names
from zkdash.common.selector_syntax import has_tag_syntax
from zkdash.common.spans import MINUTE_MS
from zkdash.common.tags import ClusterIdentity
from zkdash.features.sharing.lifetimes import (
    UNTIL_REVOKED,
    format_expiry,
    get_expiry,
    get_kept_expiry,
    get_lifetime_ms,
    list_lifetimes,
)
from zkdash.features.sharing.links import (
    confirm_person,
    forbid_api_token_callers,
    render_new_url,
    require_editable_view,
)
from zkdash.features.sharing.owners import apply_limits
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
from zkdash.features.sharing.team_applications import find_team_applications
from zkdash.features.sharing.team_scope_form import parse_team_scope
from zkdash.features.sharing.team_views import find_wall_query
from zkdash.features.timeline.address import spell_out_defaults
from zkdash.store.access import NO_EXPIRY
from zkdash.web.components.page_filter import is_text_of_label
from zkdash.web.core import ZKDASH
from zkdash.web.core.audit import MAX_AUDIT_TEXT_LENGTH, write_audit_entry
from zkdash.web.core.forms import MAX_FIELDS, read_form, read_text_field
from zkdash.web.core.permissions import require_person
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import render
from zkdash.web.core.selectors import read_selector_field
from zkdash.web.core.urls import url_for
from zkdash.web.core.visibility import visible_to
from zkdash.zookeeper import ClusterUnavailable

DEFAULT_LIFETIME = "7d"
TEAM_FIELDS = ("name", "choose", "clusters", "pattern", "znodes", "paths", "contact", "id", "lift")
FORM_FIELDS = ("of", "unapplied", "title", "lasts", "kind", "password", *TEAM_FIELDS)
KINDS = ("team", "live", "fixed")
MAX_CONTACT_LENGTH = 200
MAX_PASSWORD_LENGTH = 200
MAX_SNAPSHOT_RETRIES = 20
"""How often a page is requested again for a snapshot while its results are incomplete."""
PREVIEW_LIFETIME_MS = 10 * MINUTE_MS


@dataclass(slots=True)
class ShareForm:
    """The entered values with their errors, and what they mean: a team view's `scope`, or else the shared `page`."""

    typed: dict[str, str]
    problems: dict[str, str] = field(default_factory=dict)
    title: str = ""
    page: SharedPage | None = None
    filtered_clusters: list[str] | None = None
    scope: TeamScope | None = None
    contact: str = ""
    edited: ShareLink | None = None
    """The team view that it changes, as that is stored."""


async def show_form(request: web.Request) -> web.Response:
    """GET /shares/new?of=&lasts=&unapplied= (text in the page's filters that its URL doesn't have)

    A lifetime that isn't offered, such as `longest`, becomes the longest one that ends.
    """
    forbid_api_token_callers(request)
    query = Query(request, ("of", "lasts", "unapplied"))
    lifetimes = list_lifetimes(request)
    wanted_lifetime = query.text("lasts", DEFAULT_LIFETIME)

    form = ShareForm(dict.fromkeys(FORM_FIELDS, ""))
    form.typed["of"] = spell_out_defaults(query.text("of", "/"))
    form.typed["unapplied"] = query.text("unapplied", "")
    form.typed["lasts"] = wanted_lifetime if wanted_lifetime in lifetimes else list(lifetimes)[-1]
    try:
        await _add_page(request, form)
    except NotShared as error:
        form.problems["of"] = str(error)

    if form.page is not None:
        form.typed |= await _suggest_values(request, form, form.page)
    return render_form(request, form)


async def _add_page(request: web.Request, form: ShareForm) -> None:
    """Look up the page on which the form was opened. Raises NotShared."""
    form.page = await find_shared_page(request, form.typed["of"])
    lasting_url = _pin_filter(request, form.typed["of"])
    if lasting_url != form.typed["of"]:
        form.typed["of"] = lasting_url
        form.page = await find_shared_page(request, form.typed["of"])
    form.filtered_clusters = find_filtered_clusters(form.page, require_person(request))


def _pin_filter(request: web.Request, address: str) -> str:
    """Return a page's URL so that its filter means the same after a new tag, or once a former name is gone."""
    url = URL(address, encoded=True)
    text = url.query.get("q", "") if has_cluster_filter(url) else ""
    visible = visible_to(request)
    if is_text_of_label(text, visible):
        pinned = quote_words(text)
    else:
        pinned = change_selector(text, lambda items: exclude_present_names(items, visible.clusters.identities()))
    return address if pinned == text else str(url.update_query(q=pinned))


async def _suggest_values(request: web.Request, form: ShareForm, page: SharedPage) -> dict[str, str]:
    """Return values that fit the page. A team view is suggested on the overview, with the clusters that it shows."""
    is_wall = find_wall_query(form.typed["of"]) is not None
    kind = "live" if page.can_be_live else "fixed"
    if page.route == "/" and not is_wall:
        kind = "team"

    operated = [cluster.name for cluster in _list_operated_clusters(request)]
    shown = (page.scope.clusters or operated) if form.filtered_clusters is None else form.filtered_clusters
    query = URL(form.typed["of"]).query
    selector = query.get("q", "") if page.route == "/" and not query.get("state") else ""
    follows_tags = has_tag_syntax(selector) and bool(read_selector_field(selector, "pattern", problems={}))
    return {
        "kind": kind,
        "choose": "pattern" if follows_tags else "",
        "pattern": selector if follows_tags else "",
        "title": "Wall screen" if is_wall else await build_outage_title(page) or build_menu_title(page),
        "clusters": ",".join(name for name in operated if name in shown),
        "znodes": "" if page.scope.path == "/" else "yes",
        "paths": "" if page.scope.path == "/" else page.scope.path,
    }


def _list_operated_clusters(request: web.Request) -> list[ClusterIdentity]:
    operator_permissions = require_person(request).permissions.at_least(Role.OPERATOR)
    return [each for each in visible_to(request).clusters.identities() if operator_permissions.sees_cluster(each.name)]


def _parse_scope(request: web.Request, typed: dict[str, str], problems: dict[str, str]) -> TeamScope:
    operator_permissions = require_person(request).permissions.at_least(Role.OPERATOR)
    return parse_team_scope(typed, _list_operated_clusters(request), operator_permissions, problems)


def list_form_limits(request: web.Request, form: ShareForm) -> tuple[Limit, ...]:
    """Return the limits that an edited view keeps from its former owners."""
    if form.edited is None or form.typed["lift"]:
        return ()
    return request.app[SHARING].links.list_limits(form.edited, require_person(request))


def _get_form_permissions(request: web.Request, form: ShareForm) -> Permissions:
    """Return the most that the link in a form can show."""
    return apply_limits(request.app[ZKDASH], require_person(request).permissions, list_form_limits(request, form))


def _check_limits(request: web.Request, form: ShareForm, scope: TeamScope) -> None:
    """Add an error for a cluster or path that was added to an edited view, but that its limits would hide."""
    before = form.edited and form.edited.team_scope
    if not before or not list_form_limits(request, form):
        return

    permissions = _get_form_permissions(request, form)
    clusters = scope.list_clusters(_list_operated_clusters(request))
    hidden = [name for name in scope.clusters if name not in before.clusters and not permissions.sees_cluster(name)]
    for path in scope.paths:
        if path not in before.paths and not any(permissions.sees_name(name, path) for name in clusters):
            hidden.append(path)
    if hidden:
        form.problems["lift"] = f"The view's former owner couldn't share {hidden[0]}. To add it, lift their limit."


def render_form(request: web.Request, form: ShareForm, template: str = "") -> web.Response:
    person = require_person(request)
    operated = _list_operated_clusters(request)
    permissions = _get_form_permissions(request, form)
    scope_problems: dict[str, str] = {}
    scope = _parse_scope(request, form.typed, scope_problems)

    expires_at = _find_expiry(request, form)
    return render(
        request,
        template or ("sharing/view_edit.html" if form.edited else "sharing/link_new.html"),
        status=400 if form.problems else 200,
        form=form,
        lifetimes=list_lifetimes(request, for_team_view=True),
        expires_at=expires_at,
        lasts_until_revoked=expires_at == NO_EXPIRY,
        is_wall=form.page is not None and find_wall_query(form.typed["of"]) is not None,
        outage_id=_find_ongoing_outage(request, form.page),
        is_own=form.edited is None or form.edited.is_owned_by(person),
        is_limited=form.edited is not None and bool(request.app[SHARING].links.list_limits(form.edited, person)),
        operated_clusters=[cluster.name for cluster in operated],
        scope=scope,
        scope_clusters=list(filter(permissions.sees_cluster, scope.list_clusters(operated))),
        scope_applications=find_team_applications(request.app[ZKDASH], permissions, scope),
        scope_problems=scope_problems,
    )


def _find_expiry(request: web.Request, form: ShareForm) -> int | None:
    """Return the `expires_at` that the link would get; None if the form has no valid lifetime."""
    if form.typed["lasts"] in list_lifetimes(request, for_team_view=form.typed["kind"] == "team"):
        return get_expiry(request, form.typed["lasts"])
    return get_kept_expiry(request, form.edited) if form.edited else None


def _find_ongoing_outage(request: web.Request, page: SharedPage | None) -> int | None:
    """Return the outage to offer instead of a failing cluster's summary."""
    if page is None or page.route != "/clusters/{name}" or not page.scope.clusters:
        return None
    return visible_to(request).status.get(next(iter(page.scope.clusters))).outage_id


async def show_summary(request: web.Request) -> web.Response:
    """POST /shares/summary (the form's fields): the sentence that says what readers will see. It changes nothing."""
    form = await read_share_form(request.clone(), request)
    form.problems = {}  # the form isn't finished yet
    return render_form(request, form, "sharing/_summary_update.html")


async def create_link(request: web.Request) -> web.Response:
    """POST /shares (the form's fields): returns the page that shows the link once"""
    await confirm_person(request)
    form = await read_share_form(request.clone(), request)
    draft = await _draft_link(request, form)
    if draft is None:
        return render_form(request, form)

    path = await _store_link(request, draft, form.typed["kind"])
    return render_new_url(request, path, draft.title, to_expiry(now_ms(), draft.lasts_ms))


async def preview_link(request: web.Request) -> web.Response:
    """POST /shares/preview (the form's fields): redirects to a real link that expires after a few minutes"""
    await confirm_person(request)
    form = await read_share_form(request.clone(), request)
    if form.typed["kind"] == "team" and not form.typed["name"]:
        form.problems.pop("name")
        form.title = "Team view"
    draft = await _draft_link(request, form)
    if draft is None:
        return render_form(request, form)

    preview = replace(
        draft,
        title=f"Preview: {draft.title}",
        title_follows_outage=False,
        lasts_ms=min(PREVIEW_LIFETIME_MS, draft.lasts_ms or PREVIEW_LIFETIME_MS),
        is_preview=True,
    )
    raise web.HTTPSeeOther(await _store_link(request, preview, "preview"))


async def read_share_form(unread_request: web.Request, request: web.Request) -> ShareForm:
    """Read and check the form. Pages are requested with a copy: a request can't be cloned once its body was read."""
    forbid_api_token_callers(request)
    max_fields = MAX_FIELDS + len(visible_to(request).clusters.names())
    form = ShareForm(await read_form(request, FORM_FIELDS, max_fields))
    if id_text := request.match_info.get("id", form.typed["id"]):
        form.edited = await require_editable_view(unread_request, id_text)
        form.typed |= {"of": "/", "kind": "team"}
    _check_options(request, form)
    is_team_view = form.typed["kind"] == "team"
    form.title = read_text_field(form.typed, "name" if is_team_view else "title", MAX_TITLE_LENGTH, form.problems)

    try:
        await _add_page(unread_request, form)
    except NotShared as error:
        if not is_team_view:
            form.problems["of"] = str(error)

    if is_team_view:
        form.scope = _parse_scope(request, form.typed, form.problems)
        form.contact = read_text_field(form.typed, "contact", MAX_CONTACT_LENGTH, form.problems)
        _check_limits(request, form, form.scope)
        if not form.title:
            form.problems.setdefault("name", "Enter a name, such as Kafka team.")
    elif form.typed["kind"] == "live" and form.page is not None and not form.page.can_be_live:
        form.problems["kind"] = "This page is expensive to update. Share a snapshot instead."
    return form


def _check_options(request: web.Request, form: ShareForm) -> None:
    """Add the errors of the lifetime, the kind and the password to the form."""
    is_team_view = form.typed["kind"] == "team"
    lifetimes = list_lifetimes(request, for_team_view=is_team_view)
    keeps_expiry = form.edited is not None and not form.typed["lasts"]
    if form.typed["lasts"] == UNTIL_REVOKED and not is_team_view:
        form.problems["lasts"] = "Only a team view can last until it's revoked. Choose another lifetime."
    elif form.typed["lasts"] not in lifetimes and not keeps_expiry:
        form.problems["lasts"] = f"The lifetime must be one of {', '.join(lifetimes)}."
    if form.typed["kind"] not in KINDS:
        form.problems["kind"] = "Choose a team view, this page or a snapshot."
    if len(form.typed["password"]) > MAX_PASSWORD_LENGTH:
        form.problems["password"] = f"The password must be at most {MAX_PASSWORD_LENGTH} characters."


async def _draft_link(request: web.Request, form: ShareForm) -> NewShareLink | None:
    """Return the link to create; None if the form has problems, which this may add."""
    if form.problems:
        return None

    lasts_ms = get_lifetime_ms(request, form.typed["lasts"] or next(iter(list_lifetimes(request))))
    draft = NewShareLink(title=form.title, address="", lasts_ms=lasts_ms, password=form.typed["password"])
    if form.scope is not None or form.page is None:
        return replace(draft, team_scope=form.scope, contact=form.contact, limits=list_form_limits(request, form))
    try:
        return await _add_page_to_draft(draft, form.page, require_person(request), form)
    except NotShared as error:
        form.problems["of"] = str(error)
        return None


async def _add_page_to_draft(draft: NewShareLink, page: SharedPage, creator: Person, form: ShareForm) -> NewShareLink:
    """Return the link to a page, with its content if it's a snapshot. Raises NotShared if there is nothing to show."""
    dashboard = page.request.app[ZKDASH]
    title = draft.title or await build_outage_title(page) or form.typed["of"][:MAX_TITLE_LENGTH]
    viewer = _restrict_to_page(creator, page)
    draft = replace(
        draft,
        title=title,
        address=form.typed["of"],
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
        raise NotShared("This requires the operator role on every cluster on this page.")
    return Person(page.restrict(operator_permissions), creator.name, creator.groups, via="share")


async def _require_content(page: SharedPage, viewer: Person, *, max_retries: int) -> str:
    try:
        return str(await render_content(page, viewer, max_retries=max_retries))
    except web.HTTPRedirection:
        raise NotShared("This URL leads to another one. Open it, and share the page that appears.") from None
    except web.HTTPException as error:
        raise NotShared(error.text or "This page is empty.") from None


async def _store_link(request: web.Request, draft: NewShareLink, kind: str) -> str:
    """Create the link and record that in the audit log. Returns its URL without the host."""
    share_id, token = await request.app[SHARING].links.make(draft, require_person(request))
    shown = draft.address if draft.team_scope is None else draft.team_scope.to_address()
    until = format_expiry(to_expiry(now_ms(), draft.lasts_ms))
    await write_audit_entry(
        request,
        "share-create",
        f"share {share_id}: {draft.title}",
        of=shown[:MAX_AUDIT_TEXT_LENGTH],
        kind=kind,
        until=until,
    )
    return url_for(f"/s/{token}")
