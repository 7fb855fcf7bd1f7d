"""The overview page, GET /, and the action that acknowledges all incidents of clusters, POST /acknowledge."""

from __future__ import annotations

import re
from collections.abc import AsyncGenerator, Hashable, Sequence, Set
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple

from aiohttp import web
from cachetools import TTLCache
from markupsafe import Markup

from zkdash.access.permissions import OPERATOR_OF_ALL, Permissions, Person, restrict_to_clusters
from zkdash.alerts.actions import AlertNotShown
from zkdash.alerts.incidents import Incident
from zkdash.common.clock import now_ms
from zkdash.common.tags import check_tags
from zkdash.features.overview.board import BOARD, Board
from zkdash.features.overview.cards import ANY_STATE, count_cards
from zkdash.features.overview.counts import SEVERITY_STATES, WORD_BY_STATE
from zkdash.features.overview.frame import GROUP_COOKIE
from zkdash.features.overview.groups import Grouping, offer_groupings, parse_grouping
from zkdash.features.overview.table import COLUMN_TITLES, DEFAULT_ORDER, SortOrder, parse_order
from zkdash.web.components.cluster_form import ClusterForm, build_form_variables
from zkdash.web.components.notified import AlertSummary
from zkdash.web.components.open_alerts import build_acknowledgement_filter
from zkdash.web.components.page_filter import PageFilter, narrow_by_tag, parse_page_filter
from zkdash.web.components.unheard import HIDDEN_COOKIE, add_to_hidden_keys, build_unheard_notice, read_hidden_keys
from zkdash.web.core import RAIL_VIEWS, ZKDASH, forms
from zkdash.web.core.assets import choose_encoding, compress, get_assets
from zkdash.web.core.audit import write_audit_entry
from zkdash.web.core.elements import is_live_update
from zkdash.web.core.forms import InvalidFields, find_form_page_url, read_form
from zkdash.web.core.permissions import cluster_not_found, is_for_share_link, require_operator, require_person
from zkdash.web.core.rendering import (
    FLASH_TTL_S,
    fragment,
    is_partial,
    read_flash_message,
    read_pinned_and_recent_clusters,
    render,
    render_page,
)
from zkdash.web.core.team_view import current_team_view
from zkdash.web.core.urls import url_for, url_for_cluster, with_query
from zkdash.web.core.visibility import get_permissions_key, visible_to

PAGE_TTL_S = 1.0
"""How long a page is cached if nothing changes."""
PAGE_CACHE: web.AppKey[TTLCache[tuple[PageKey, int], bytes]] = web.AppKey("kept pages")
"""Whole pages, already compressed, by their key and the number of the board's latest change."""
GETTING_STARTED_COOKIE = "zkdash-start"
COOKIE_MAX_AGE_S = 365 * 86_400
STATE_LABELS = {
    ANY_STATE: "All",
    **{state: word.capitalize() for state, word in WORD_BY_STATE.items() if state not in ("connecting", "fine")},
    "critical": "Critical",
    "warning": "Warning",
    "degraded": "Critical or warning",
    "silenced": "Silenced",
    "fine": "Healthy",
}
"""The states to filter by, as in URLs."""
FORMER_STATES = (*SEVERITY_STATES, "degraded")
"""The states that only saved links filter by."""
RENAMED_STATES = {"at-risk": "degraded"}
"""Former names of states, which saved links may still contain."""
FILTERABLE_TAG = re.compile(r'(?<=<)(?P<tag>tr|article)(?P<attributes> [^>]*?data-find="(?P<filter_text>[^"]*)")')


class PageKey(NamedTuple):
    """Everything by which one person's overview differs from another's."""

    viewer: Permissions
    user: str
    grouping: Grouping | None
    rail: Hashable
    shows_getting_started: bool
    hidden_unheard: frozenset[str]
    encoding: str


async def show_overview(request: web.Request) -> web.Response:
    """GET /?q=&state=&group=&sort=&view=&tag="""
    viewer = get_permissions_key(request)
    board = request.app[BOARD]
    order = _read_order(request)
    _redirect_if_needed(request, viewer)
    if request.query.get("view") == "wall" and not is_for_share_link(request):  # its snapshot is the overview
        return _render_wall(request, viewer)

    grouping, state = _read_grouping_and_state(request)
    is_cacheable = not (request.query or is_partial(request) or read_flash_message(request))
    if is_cacheable:
        return await _respond_from_cache(request, viewer, grouping)

    await board.content.render_uncached_rows(viewer, grouping, order)
    variables = _build_template_variables(
        request, viewer, grouping, filter_text=request.query.get("q", ""), state_filter=state, order=order
    )
    response = render(request, "overview/page.html", **variables)
    if group := request.query.get("group"):
        response.set_cookie(GROUP_COOKIE, group, max_age=COOKIE_MAX_AGE_S, path=url_for("/"), samesite="Strict")
    return response


def _render_wall(request: web.Request, viewer: Permissions) -> web.Response:
    """Return the wall screen. Its cards, its cells and its count know only the clusters that its filter matches."""
    team_view = current_team_view()
    page_filter = _read_filter(request, is_for_link=team_view is not None and team_view.wall_query is not None)
    matching_names = _list_matching_names(request, page_filter)
    if matching_names is not None:
        viewer = restrict_to_clusters(viewer, matching_names)

    board = request.app[BOARD]
    has_no_matches = matching_names == []
    grouping = parse_grouping(request.query.get("group", ""))  # not the cookie's, which live updates don't have
    return render(
        request,
        "overview/wall.html",
        frame=board.frames.frame(viewer),
        content="" if has_no_matches else board.content.render_wall(viewer, grouping),
        has_no_matches=has_no_matches,
        page_filter=page_filter,
        filter_query={name: request.query.get(name) for name in ("q", "state")},
    )


def filter_clusters(request: web.Request) -> list[str] | None:
    """Return the clusters that a link with the overview's filter shows now; None without a filter. Raises 400."""
    return _list_matching_names(request, _read_filter(request, is_for_link=True))


def _read_filter(request: web.Request, *, is_for_link: bool) -> PageFilter:
    return parse_page_filter(request.query.get("q", ""), visible_to(request), is_for_link=is_for_link)


def _list_matching_names(request: web.Request, page_filter: PageFilter) -> list[str] | None:
    _grouping, state = _read_grouping_and_state(request)
    if page_filter.is_empty and not state:
        return None
    filter_terms = _to_filter_terms(page_filter, state)
    names = request.app[BOARD].cards.list_matching_names(get_permissions_key(request), filter_terms)
    return list(filter(page_filter.selects, names))


def _to_filter_terms(page_filter: PageFilter, state_filter: str) -> list[str]:
    filter_terms = list(page_filter.words)
    if state_filter:
        filter_terms.append(f":{state_filter}")
    return filter_terms


def _read_order(request: web.Request) -> SortOrder:
    order = parse_order(request.query.get("sort", ""))
    if order is None:
        raise web.HTTPBadRequest(
            text=f"Invalid sort. Allowed: {', '.join(COLUMN_TITLES)}. Prefix with - for descending order."
        )
    return order


def _read_grouping_and_state(request: web.Request) -> tuple[Grouping | None, str]:
    """Return the chosen grouping, if any, and the state to filter by. Raises 400, but not for a bad cookie."""
    group = request.query.get("group", "")
    grouping = parse_grouping(group) if group else request.app[BOARD].frames.read_saved_grouping(request)
    state = request.query.get("state", "")
    state = RENAMED_STATES.get(state, state)

    if (group and grouping is None) or state not in STATE_LABELS:
        states = ", ".join(filter(None, STATE_LABELS))
        raise web.HTTPBadRequest(
            text=f"Invalid group or state. Use a group such as tag:env, 1 or 1-2. States: {states}."
        )
    return grouping, state


async def _respond_from_cache(request: web.Request, viewer: Permissions, grouping: Grouping | None) -> web.Response:
    encoding = choose_encoding(request)
    key = PageKey(
        viewer=viewer,
        user=require_person(request).name,
        grouping=grouping,
        rail=(read_pinned_and_recent_clusters(request), request.get(RAIL_VIEWS, ())),
        shows_getting_started=_shows_getting_started(request, viewer),
        hidden_unheard=read_hidden_keys(request),
        encoding=encoding,
    )

    board, cache = request.app[BOARD], request.app[PAGE_CACHE]
    body = cache.get((key, board.change_counter.number))
    if body is None:
        await board.content.render_uncached_rows(viewer, grouping)
        html = render_page(request, "overview/page.html", **_build_template_variables(request, viewer, grouping))
        body = cache[key, board.change_counter.number] = compress(html.encode(), encoding)

    headers = {"Vary": "HX-Request, Accept-Encoding, Cookie"}
    if encoding:
        headers["Content-Encoding"] = encoding
    return web.Response(body=body, content_type="text/html", charset="utf-8", headers=headers)


async def show_frame_updates(request: web.Request) -> web.Response:
    """GET /frame?pinned=&recent=&group=&awaited=&cluster=&unheard=&hidden=&on_receivers=: what changes in a frame.

    `pinned` and `recent` are the clusters in its sidebar, `awaited` is the one that an error page waits for, and
    `cluster` the one whose status is in its bar. The others are for the notice about clusters that notify nobody.
    """
    pinned_names = request.query.getall("pinned", [])
    pinned = tuple(dict.fromkeys(pinned_names))
    recent = tuple(name for name in dict.fromkeys(request.query.getall("recent", [])) if name not in pinned)
    pinned_and_recent = (pinned, recent)

    cluster_awaited_by_error_page = visible_to(request).clusters.get(request.query.get("awaited", ""))
    grouping = parse_grouping(request.query.get("group", ""))
    return render(
        request,
        "overview/frame.html",
        own=pinned_and_recent,
        rail_grouping=grouping,
        awaited=cluster_awaited_by_error_page,
        cluster_in_bar=request.query.get("cluster", ""),
        unheard=build_unheard_notice(request, request.query["unheard"]) if "unheard" in request.query else None,
        is_on_receivers="on_receivers" in request.query,
    )


async def hide_unheard(request: web.Request) -> web.Response:
    """POST /hide-unheard (keys, back): stop warning this browser that these clusters notify nobody."""
    form = await read_form(request, ("keys", "back"))
    response = web.Response(status=303, headers={"Location": find_form_page_url(request, form, url_for("/"))})
    keys = add_to_hidden_keys(request, form["keys"])
    response.set_cookie(HIDDEN_COOKIE, keys, max_age=COOKIE_MAX_AGE_S, path=url_for("/"), httponly=True, samesite="Lax")
    return response


async def follow_board(request: web.Request) -> AsyncGenerator[None]:
    """Yield whenever the board has changed."""
    change_counter = request.app[BOARD].change_counter
    last_seen = change_counter.number
    while True:
        last_seen = await change_counter.wait_for_change(last_seen)
        yield


def _redirect_if_needed(request: web.Request, viewer: Permissions) -> None:
    """Raise 302 after a click on a tag or on Hide of the getting-started section, or to open the only cluster."""
    if "tag" in request.query:
        raise web.HTTPFound(_url_with_tag_in_filter(request))
    if request.query.get("start") == "hide":
        response = web.HTTPFound(url_for("/"))
        response.set_cookie(
            GETTING_STARTED_COOKIE, "hidden", max_age=COOKIE_MAX_AGE_S, path=url_for("/"), samesite="Strict"
        )
        raise response

    is_plain_visit = not (request.query or is_partial(request) or is_for_share_link(request))
    cluster_names = list(request.app[BOARD].cards.get_visible_names(viewer))
    if len(cluster_names) == 1 and is_plain_visit and not _shows_getting_started(request, viewer):
        raise web.HTTPFound(url_for_cluster(cluster_names[0]))


def _url_with_tag_in_filter(request: web.Request) -> str:
    """Return the page's URL with its parameter `tag` added to the filter. Raises 400."""
    query = dict(request.query)
    key, _, value = query.pop("tag").partition("=")
    try:
        check_tags([(key, value)])
    except ValueError as error:
        raise web.HTTPBadRequest(text=f"Invalid tag: {error}.") from None
    return with_query(url_for("/"), query | {"q": narrow_by_tag(query.get("q", ""), key, value)})


def _shows_getting_started(request: web.Request, viewer: Permissions) -> bool:
    """Return whether the overview should show the getting-started section."""
    choice = request.query.get("start") or request.cookies.get(GETTING_STARTED_COOKIE)  # live updates have no cookies
    is_hidden = choice == "hidden" or is_for_share_link(request)
    return request.app[BOARD].getting_started.is_newly_installed and viewer.sees_every_cluster and not is_hidden


def _build_first_cluster_variables(request: web.Request) -> dict[str, Any]:
    return build_form_variables(request, ClusterForm()) | {"is_shareable": False}


def _build_template_variables(
    request: web.Request,
    viewer: Permissions,
    grouping: Grouping | None,
    filter_text: str = "",
    state_filter: str = "",
    order: SortOrder = DEFAULT_ORDER,
) -> dict[str, Any]:
    """Return the template variables for the overview page."""
    board = request.app[BOARD]
    config = request.app[ZKDASH].config
    shows_getting_started = bool(board.cards.get_visible_names(viewer)) and _shows_getting_started(request, viewer)

    page_filter = _read_filter(request, is_for_link=is_for_share_link(request))
    filter_terms = _to_filter_terms(page_filter, state_filter)
    if (filter_terms or page_filter.has_selector) and is_for_share_link(request):
        content = _render_for_filtered_link(board, viewer, grouping, order)
    else:
        all_rows = board.content.render_content(
            viewer, grouping, order, query={"q": filter_text, "state": state_filter}, is_selected=page_filter.selects
        )
        content = _hide_unmatched(all_rows, filter_terms)

    live_query = {
        "q": filter_text,
        "state": state_filter,
        "group": grouping.query_value if grouping else None,
        "sort": order.query_value,
    }
    if board.getting_started.is_newly_installed and not _shows_getting_started(request, viewer):
        live_query["start"] = "hidden"

    counts = count_cards(board.cards.list_visible(viewer))
    label_by_state = {state: count.word.capitalize() for state, count in counts.items()}
    identities = board.cards.list_identities(viewer)
    has_many_clusters = board.cards.has_many_clusters(viewer)
    shows_form = viewer.may_configure and viewer.sees_every_cluster and not identities
    return {
        **(_build_first_cluster_variables(request) if shows_form else {"form": None}),
        "content": content,
        "offered_groupings": offer_groupings(identities, are_many=has_many_clusters) if order == DEFAULT_ORDER else {},
        "chosen_grouping": board.cards.group_visible(viewer, grouping)[0],
        "night_outages": board.history.render_night_outages(viewer),
        "sort": order.query_value,
        "live_page": with_query("/", live_query),
        "has_many_clusters": has_many_clusters,
        "has_tags": any(cluster.tags for cluster in identities),
        "rail_grouping": grouping,
        "page_filter": page_filter,
        "cluster_counts": board.cards.count_by_state(viewer),
        "state_labels": {state: label_by_state.get(state, label) for state, label in STATE_LABELS.items()},
        "former_states": FORMER_STATES,
        "filter_text": filter_text,
        "limited_clusters": board.getting_started.list_with_disabled_commands(viewer) if shows_getting_started else [],
        "shows_getting_started": shows_getting_started,
        "unheard": build_unheard_notice(request),
        "requires_sign_in": config.access.sign_in != "none",
        "is_restart_due": request.app[ZKDASH].config_edits.is_restart_due_for_sign_in,
        "state_filter": state_filter,
    }


def _render_for_filtered_link(board: Board, viewer: Permissions, grouping: Grouping | None, order: SortOrder) -> Markup:
    """Render the board for a share link, whose reader has permissions for only the matching clusters."""
    if not board.cards.get_visible_names(viewer):
        return fragment("overview/_no_matches.html")

    # The overview of a large fleet has no events, so the link's creator didn't choose to share any.
    is_fleet_large = board.cards.has_many_clusters(OPERATOR_OF_ALL)
    return board.content.render_content(viewer, grouping, order, lists_events=not is_fleet_large)


def _hide_unmatched(content: Markup, filter_terms: Sequence[str]) -> Markup:
    """Hide the clusters that don't match all terms; static/js/filter.js does the same while the user types."""
    if not filter_terms or is_live_update():
        return content

    def hide_unless_matching(opening_tag: re.Match[str]) -> str:
        filter_text = Markup(opening_tag["filter_text"]).unescape()  # noqa: S704 - only read
        if all(term in filter_text for term in filter_terms):
            return opening_tag.group()
        return f"{opening_tag['tag']} hidden{opening_tag['attributes']}"

    html = FILTERABLE_TAG.sub(hide_unless_matching, str(content))
    return Markup(html)  # noqa: S704 - only attributes without text are added


async def serve_favicon(request: web.Request) -> web.Response:
    """GET /favicon.svg?state=…: the worst state as shape and colour."""
    files = get_assets().files
    asset = files.get(f"favicon/{request.query.get('state', 'none')}.svg") or files["favicon/none.svg"]
    return web.Response(
        body=asset.body, content_type="image/svg+xml", headers={"Cache-Control": "public, max-age=86400"}
    )


async def acknowledge_clusters(request: web.Request) -> web.Response:
    """POST /acknowledge (clusters, shown, by, back, undo): acknowledge unsilenced incidents, and return to `back`

    `shown` limits them to these versions. With `undo`, remove what the same person has acknowledged within the last
    minute.
    """
    person = require_person(request)
    form = await read_form(request, ("clusters", "shown", "by", "back", "undo"))
    clusters = _select_operated_clusters(request, person, form["clusters"])

    problems: dict[str, str] = {}
    actor = forms.determine_actor(request, person, form, problems)
    if problems:
        raise InvalidFields(problems)

    if form["undo"]:
        for cluster in clusters:
            await _undo_acknowledgements(request, cluster, actor)
        message = "unacknowledged"
    else:
        shown_versions = set(form["shown"].split())
        counts = [await _acknowledge_shown(request, cluster, actor, shown_versions) for cluster in clusters]
        message = forms.to_acknowledged_flash(clusters) if any(counts) else "nothing-acknowledged"

    response = forms.redirect(find_form_page_url(request, form, url_for("/")), message)
    return forms.remember_name(response, actor)


def _select_operated_clusters(request: web.Request, person: Person, comma_separated: str) -> list[str]:
    """Return those of the clusters that the person operates. Raises if there are none, or if one isn't visible."""
    names = [name for name in comma_separated.split(",") if name]
    if not names:
        raise InvalidFields({"clusters": "Specify a cluster."})

    visible_clusters = visible_to(request).clusters
    for name in names:
        if visible_clusters.get(name) is None:
            raise cluster_not_found(name)

    operated_names = [name for name in names if person.permissions.can_operate(name)]
    if not operated_names:
        require_operator(person, names[0])  # raises 403 with the missing role
    return operated_names


async def _acknowledge_shown(request: web.Request, cluster: str, actor: str, shown_versions: Set[str]) -> int:
    """Return the number of causes that were acknowledged."""
    dashboard = request.app[ZKDASH]
    can_operate = require_person(request).permissions.can_operate

    acknowledged_count = 0
    for group in request.app[BOARD].cards.alerts.get(cluster).waiting_groups:
        incident = group.first
        includes = build_acknowledgement_filter(incident, shown_versions, dashboard)
        with suppress(LookupError, AlertNotShown):  # it has resolved, opened or become worse in the meantime
            await dashboard.alerts.actions.acknowledge(incident.id, actor, can_operate=can_operate, includes=includes)
            await write_audit_entry(
                request, "incident-acknowledge", f"incident {incident.id}", cluster=cluster, by=actor
            )
            acknowledged_count += 1
    return acknowledged_count


async def _undo_acknowledgements(request: web.Request, cluster: str, actor: str) -> None:
    actions = request.app[ZKDASH].alerts.actions
    can_operate = require_person(request).permissions.can_operate

    for incident in _find_undoable_incidents(request.app[BOARD].cards.alerts.get(cluster), actor, now_ms()):
        includes = partial(_were_acknowledged_together, incident)
        with suppress(LookupError, AlertNotShown):  # it has changed in the meantime
            await actions.unacknowledge(incident.id, actor, can_operate=can_operate, includes=includes)
            await write_audit_entry(
                request, "incident-unacknowledge", f"incident {incident.id}", cluster=cluster, by=actor
            )


def _were_acknowledged_together(incident: Incident, other: Incident) -> bool:
    return incident.acknowledged_at == other.acknowledged_at


def _find_undoable_incidents(alerts: AlertSummary, actor: str, now: int) -> list[Incident]:
    """Return an incident of each cause that this person has acknowledged within the last minute."""
    undo_window_start = now - FLASH_TTL_S * 1000
    incidents = []
    for group in alerts.groups:
        first = next((incident for incident in group.incidents if incident.acknowledged_by == actor), None)
        if first is not None and (first.acknowledged_at or 0) >= undo_window_start:
            incidents.append(first)
    return incidents
