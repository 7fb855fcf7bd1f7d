"""The "Go to" box: GET /go."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import chain, islice
from urllib.parse import urlsplit, urlunsplit

from aiohttp import web
from kazoo.exceptions import NoAuthError, NoNodeError

from zkdash.access.permissions import Role
from zkdash.apps.application import ApplicationStatus
from zkdash.common.invisible import escape_invisible
from zkdash.features.help.manual import ManualPage, load_manual_pages
from zkdash.features.help.pages import WORDS, GlossaryEntry
from zkdash.features.help.switching import url_for_same_page
from zkdash.store.errors import StoreUnavailable
from zkdash.store.incidents import IncidentFilter
from zkdash.web.components.applications import build_application_url, visible_applications
from zkdash.web.components.client_finder import CLIENT_FINDER, FoundClient, FoundClients
from zkdash.web.core import CHILDREN, SHARED, Dashboard, menus, urls
from zkdash.web.core.permissions import current_person, get_permissions, get_route, safe_return_url
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import is_partial, render
from zkdash.web.core.urls import url_for_server
from zkdash.web.core.visibility import Visible, visible_to
from zkdash.web.core.words import display_state, format_rule_name
from zkdash.web.live.endpoint import content_request
from zkdash.znodes.reader import ClusterReader
from zkdash.zookeeper import ClusterUnavailable, InvalidPath, paths
from zkdash.zookeeper.states import Severity, State

MAX_HITS_PER_KIND = 8
"""The maximum number of results of each kind."""
MAX_SWITCHER_CLUSTERS = 100
"""The maximum number of clusters that the switcher lists."""
MAX_RANKED_PARTS = 2000
"""The maximum number of matching topics, tables and the like that are ranked."""
MAX_SEARCHED_CLUSTERS = 5
"""The maximum number of clusters that are searched for a path or listed for a client's address."""
ZNODES_TIMEOUT_S = 1.0
"""The timeout for reading znodes, so that a slow cluster doesn't delay the other results."""
MAX_SEARCHED_INCIDENTS = 200
MAX_TYPED_CHARS = 1000
ADDRESS = re.compile(r"(?=.*[.:\d])[0-9a-fA-F.:]{3,}")
NO_MATCH_RANK = 4
OTHER_CLUSTER_RANK = 5
SEVERITY_DISPLAY_STATES = {Severity.CRITICAL: "lost", Severity.WARNING: "suspended"}
"""The display states of open incidents. Informational ones have none."""


async def index(request: web.Request) -> web.Response:
    """GET /go?q=&at=&switch=: search results; `at` is the cluster of the current page.

    With `switch`, the URL of a page of that cluster, the results are the same page of each cluster.
    """
    query = Query(request, ("q", "at", "switch"))
    typed = query.text("q").strip()[:MAX_TYPED_CHARS]
    switch_from = query.text("switch")
    visible_clusters = list(visible_to(request).clusters)
    current_cluster = next((cluster for cluster in visible_clusters if cluster.name == query.text("at")), None)

    if switch_from:
        same_pages = (
            replace(_to_cluster_hit(cluster), href=url_for_same_page(cluster.name, switch_from))
            for cluster in visible_clusters
        )
        groups = {"Clusters": select_best_hits(typed, same_pages, MAX_SWITCHER_CLUSTERS)}
    else:
        groups = await _search_all_kinds(request, visible_clusters, current_cluster, typed)
    groups = {title: hits for title, hits in groups.items() if hits}

    only_hits = is_partial(request) and request.headers.get("HX-Target", "").endswith("#go-hits")
    return render(
        request,
        "help/_go_hits.html" if only_hits else "help/go.html",
        q=typed,
        came_from=current_cluster.name if current_cluster else "",
        switch_from=switch_from,
        groups=groups,
        found=sum(map(len, groups.values())),
    )


async def _search_all_kinds(
    request: web.Request, visible_clusters: list[ClusterReader], current_cluster: ClusterReader | None, typed: str
) -> dict[str, tuple[Hit, ...]]:
    """Return the results of every kind, by the title of their group."""
    viewer = visible_to(request)
    current_page = _read_current_page(request)
    can_share = await _can_share(request, current_page)
    actions = _list_action_hits(request, viewer, current_cluster, typed, current_page=current_page, can_share=can_share)

    return {
        "Clusters": select_best_hits(typed, map(_to_cluster_hit, visible_clusters), MAX_HITS_PER_KIND),
        "Incidents": await _find_incidents(viewer, typed, is_open=True),
        "Znodes": await _find_znodes(request, visible_clusters, current_cluster, typed),
        "In applications": select_best_hits(
            typed, await _find_application_parts(viewer.unfiltered, visible_clusters, typed), MAX_HITS_PER_KIND
        ),
        "Servers": select_best_hits(typed, _list_server_hits(viewer.unfiltered, visible_clusters), MAX_HITS_PER_KIND)
        if typed
        else (),
        "Clients": await _find_clients(request, visible_clusters, current_cluster, typed),
        "Actions": select_best_hits(typed, actions, MAX_HITS_PER_KIND),
        "Pages": select_best_hits(
            typed,
            _list_page_hits(request, visible_clusters, current_cluster, typed),
            MAX_HITS_PER_KIND if typed else 30,
        ),
        "Resolved incidents": await _find_incidents(viewer, typed, is_open=False) if typed else (),
        "Words": select_best_hits(typed, map(_to_glossary_hit, WORDS), 3) if typed else (),
        "Manual": select_best_hits(
            typed, _list_manual_hits(await asyncio.to_thread(load_manual_pages)), MAX_HITS_PER_KIND
        )
        if typed
        else (),
        "Search": _offer_full_search(typed, current_cluster),
    }


def _to_cluster_hit(cluster: ClusterReader) -> Hit:
    state = display_state(cluster.status.state, cluster.status.cause)
    return Hit(
        cluster.label,
        urls.url_for_cluster(cluster.name),
        state if cluster.label == cluster.name else f"{cluster.name}, {state}",
        also=f"{cluster.name} {state}",
        display_state=state,
        rank=state.rank,
    )


def _list_server_hits(dashboard: Dashboard, visible_clusters: list[ClusterReader]) -> Iterator[Hit]:
    for cluster in visible_clusters:
        status = dashboard.ensemble.latest(cluster.name)
        if status is None:
            continue
        for server in status.servers:
            yield Hit(server.name, url_for_server(cluster.name, server.name), cluster.label, mono=True)


async def _find_application_parts(dashboard: Dashboard, visible_clusters: list[ClusterReader], typed: str) -> list[Hit]:
    """Return the topics, collections, tables and locks that may match, as far as the visitor can see them."""
    if not typed:
        return []
    statuses = [
        (cluster, status)
        for cluster in visible_clusters
        for status in visible_applications(dashboard.apps.latest(cluster.name), cluster).statuses
    ]
    words = typed.casefold().split()
    hits = (hit for cluster, status in statuses for hit in _match_application_parts(cluster, status, words))
    return await asyncio.to_thread(list, islice(hits, MAX_RANKED_PARTS))


def _match_application_parts(cluster: ClusterReader, status: ApplicationStatus, words: list[str]) -> Iterator[Hit]:
    if not status.model:
        return

    application = status.application
    for part in status.model.named_parts(application.root.rstrip("/")):
        also = f"{part.kind} {application.type.title} {cluster.name} {cluster.label}"
        name = part.name.casefold()
        text = f"{part.name} {also}".casefold()
        if not any(word in name for word in words) or not all(word in text for word in words):
            continue

        if application.type.name == "locks":
            href = build_application_url(cluster.name, application, part.path)
        else:
            href = urls.url_for_znode(cluster.name, part.path)
        yield Hit(escape_invisible(part.name), href, f"{part.kind} in {cluster.label}", also=also, mono=True)


async def _find_incidents(viewer: Visible, typed: str, *, is_open: bool) -> tuple[Hit, ...]:
    """Return matching incidents, the most severe of the open ones first."""
    try:
        incidents = await viewer.alerts.find_incidents(IncidentFilter(is_open=is_open), MAX_SEARCHED_INCIDENTS)
    except StoreUnavailable:
        return ()
    hits = [
        Hit(
            f"{viewer.clusters.label(incident.cluster)}: {format_rule_name(incident.rule)} {incident.subject}".rstrip(),
            urls.url_for_incident(incident.id),
            f"incident {incident.id}",
            also=f"#{incident.id} {incident.id} {incident.cluster} {'open' if is_open else 'resolved over'} incident",
            display_state=SEVERITY_DISPLAY_STATES.get(incident.severity, "") if is_open else "",
            rank=incident.severity.rank if is_open else 0,
        )
        for incident in incidents
    ]
    return select_best_hits(typed, hits, MAX_HITS_PER_KIND)


async def _find_znodes(
    request: web.Request, visible_clusters: list[ClusterReader], current_cluster: ClusterReader | None, typed: str
) -> tuple[Hit, ...]:
    """Return znodes that match the path typed so far, in the named cluster, else the current one, else all clusters."""
    cluster_and_path = parse_typed_path(typed)
    if cluster_and_path is None:
        return ()
    name, path = cluster_and_path

    if name:
        clusters = _match_clusters(name, visible_clusters)
    elif current_cluster:
        clusters = [current_cluster]
    else:
        clusters = visible_clusters

    connected = [cluster for cluster in clusters if cluster.status.state is State.CONNECTED][:MAX_SEARCHED_CLUSTERS]
    answers = await asyncio.gather(*(_complete_path(request, cluster, path) for cluster in connected))
    return tuple(chain.from_iterable(answers))[: 2 * MAX_HITS_PER_KIND]


def _match_clusters(typed: str, visible_clusters: Iterable[ClusterReader]) -> list[ClusterReader]:
    """Return the cluster with this name or label, otherwise those whose name or label contains all of its words."""
    typed = typed.casefold()
    exact_matches = []
    partial_matches = []
    for cluster in visible_clusters:
        name = cluster.name.casefold()
        label = cluster.label.casefold()
        if typed in (name, label):
            exact_matches.append(cluster)
        elif all(word in f"{name} {label}" for word in typed.split()):
            partial_matches.append(cluster)
    return exact_matches or partial_matches


async def _complete_path(request: web.Request, cluster: ClusterReader, typed: str) -> list[Hit]:
    parent, _, prefix = typed.rpartition("/")
    try:
        path = paths.from_text(parent)
        async with asyncio.timeout(ZNODES_TIMEOUT_S):
            page, _ = await request.app[CHILDREN].page(cluster, path, limit=MAX_HITS_PER_KIND, prefix=prefix)
    except (NoNodeError, NoAuthError, InvalidPath):
        return []
    except (ClusterUnavailable, TimeoutError):
        typed_path = paths.join(path, prefix) if prefix else path
        href = urls.url_for_znode(cluster.name, typed_path)
        return [Hit(escape_invisible(typed_path), href, f"{cluster.label} didn't answer in time", mono=True)]

    completed = [paths.join(path, name) for name in sorted(page.names, key=lambda name: name != prefix)]
    if not prefix:
        completed.insert(0, path)
    return [
        Hit(escape_invisible(child), urls.url_for_znode(cluster.name, child), cluster.label, mono=True)
        for child in completed
    ]


async def _find_clients(
    request: web.Request, visible_clusters: list[ClusterReader], current_cluster: ClusterReader | None, typed: str
) -> tuple[Hit, ...]:
    """Return the clients with this address where they connect, those of the current cluster first."""
    address = parse_typed_address(typed)
    if not address:
        return ()

    here_first = sorted(visible_clusters, key=lambda cluster: cluster is not current_cluster)
    labels = {cluster.name: cluster.label for cluster in here_first if cluster.may_see_clients()}
    result = FoundClients(clients=(), unlisted=list(labels))
    if CLIENT_FINDER in request.app:
        result = await request.app[CLIENT_FINDER](list(labels), address)

    hits = [_to_client_hit(client, labels[client.cluster]) for client in result.clients[:MAX_HITS_PER_KIND]]
    for cluster in result.unlisted[:MAX_SEARCHED_CLUSTERS]:
        is_worth_asking = cluster == current_cluster.name if current_cluster else not result.clients
        if is_worth_asking:
            href = urls.with_query(f"{urls.url_for_cluster(cluster)}/clients", {"find": address})
            hits.append(Hit(f"Look for {address} in {labels[cluster]}", href, "its clients aren't known yet"))
    return tuple(hits)


def _to_client_hit(client: FoundClient, label: str) -> Hit:
    href = f"{urls.url_for_cluster(client.cluster)}/clients/{client.address}"
    note = f"connected to {label}" if client.is_connected else f"lost a session in {label}"
    return Hit(client.address, href, note, mono=True)


def _list_page_hits(
    request: web.Request, visible_clusters: list[ClusterReader], current_cluster: ClusterReader | None, typed: str
) -> Iterator[Hit]:
    for item in (*menus.list_main_pages(), *menus.list_other_pages(current_person(request))):
        yield Hit(item.text, urls.at(item.href), also=item.also, shortcut=item.shortcut)
    if not typed:
        return
    for cluster in visible_clusters:
        rank = 0 if cluster is current_cluster else OTHER_CLUSTER_RANK
        for item in menus.list_cluster_pages(cluster.name):
            yield Hit(
                f"{cluster.label}: {item.text}",
                item.href,
                also=f"{cluster.name} {item.text} {item.also}",
                shortcut=item.shortcut if cluster is current_cluster else "",
                rank=rank,
            )


def _read_current_page(request: web.Request) -> str:
    """Return the page on which the box was opened, or ""."""
    page = urlsplit(request.headers.get("HX-Current-URL", ""))
    return page.path and safe_return_url(urlunsplit(("", "", page.path, page.query, ""))).removeprefix(urls.at(""))


async def _can_share(request: web.Request, page: str) -> bool:
    try:
        return page != "" and get_route(await content_request(request, page)) in request.app[SHARED]
    except ValueError:
        return False


def _list_action_hits(
    request: web.Request,
    viewer: Visible,
    current_cluster: ClusterReader | None,
    typed: str,
    *,
    current_page: str,
    can_share: bool,
) -> Iterator[Hit]:
    """Yield actions for the current page and for clusters."""
    permissions = get_permissions(request)
    if can_share and (permissions.role_anywhere or 0) >= Role.OPERATOR:
        yield Hit("Share this view", urls.with_query(urls.at("/shares/new"), {"of": current_page}), also="link")
    if current_page:
        yield Hit("Save this view", urls.with_query(urls.at("/views"), {"of": current_page}), also="name bookmark")

    clusters = [current_cluster] if current_cluster and not typed else list(viewer.clusters)
    for cluster in clusters:
        if not permissions.operates(cluster.name):
            continue
        is_current = current_cluster is not None and cluster.name == current_cluster.name
        rank = 0 if is_current else OTHER_CLUSTER_RANK
        if acknowledging := _offer_to_acknowledge(viewer, cluster, rank):
            yield acknowledging
        if typed or current_cluster:
            yield _offer_to_silence(cluster, rank)


def _offer_to_acknowledge(viewer: Visible, cluster: ClusterReader, rank: int) -> Hit | None:
    for group in viewer.unfiltered.alerts.current(cluster.name).groups:
        if group.unacknowledged:
            href = f"{urls.url_for_incident(group.unacknowledged.id)}#act"
            return Hit(f"Acknowledge {cluster.label}", href, "open incident", also=f"{cluster.name} ack", rank=rank)
    return None


def _offer_to_silence(cluster: ClusterReader, rank: int) -> Hit:
    href = urls.with_query(urls.at("/alerts/silences/new"), {"clusters": cluster.name})
    return Hit(f"Silence {cluster.label}", href, also=f"{cluster.name} mute maintenance", rank=rank)


def _to_glossary_hit(word: GlossaryEntry) -> Hit:
    return Hit(word.name, urls.at(f"/glossary#{word.anchor}"), "in the glossary", also=word.also)


def _list_manual_hits(pages: Mapping[str, ManualPage]) -> Iterator[Hit]:
    for page in pages.values():
        href = urls.at(f"/help/{page.name}")
        yield Hit(page.title, href, also=page.name)
        yield from (
            Hit(heading, f"{href}#{anchor}", page.title, also=page.title, rank=1) for anchor, heading in page.headings
        )


def _offer_full_search(typed: str, current_cluster: ClusterReader | None) -> tuple[Hit, ...]:
    """Return a link to the full search of znodes, which takes longer."""
    if not typed or parse_typed_path(typed):
        return ()
    href = urls.with_query(
        urls.at("/search"), {"name": typed, "cluster": current_cluster.name if current_cluster else None}
    )
    return (Hit(f"Search znodes for “{typed}”", href, "reads the whole tree"),)


@dataclass(frozen=True, slots=True)
class Hit:
    """A result. `also` are further search terms; `display_state` is shown before it, `shortcut` after it."""

    text: str
    href: str
    note: str = ""
    also: str = ""
    display_state: str = ""
    shortcut: str = ""
    mono: bool = False
    rank: int = 0
    """The quality of the match; 0 is best."""


def select_best_hits(typed: str, hits: Iterable[Hit], limit: int) -> tuple[Hit, ...]:
    """Return the results that contain every typed word, best first; all of them without a query."""
    words = typed.casefold().split()
    ranked = []
    for hit in hits:
        rank = max((_rank_word(word, hit) for word in words), default=0)
        if rank < NO_MATCH_RANK:
            ranked.append(replace(hit, rank=rank * 10 + hit.rank))
    return tuple(sorted(ranked, key=lambda hit: hit.rank)[:limit])


def _rank_word(word: str, hit: Hit) -> int:
    text = hit.text.casefold()
    if text == word:
        return 0
    if text.startswith(word):
        return 1
    if any(part.startswith(word) for part in re.split(r"[\s/.:,_-]+", f"{text} {hit.also.casefold()}")):
        return 2
    return 3 if word in text or word in hit.also.casefold() else NO_MATCH_RANK


def parse_typed_path(typed: str) -> tuple[str, str] | None:
    """Return the typed cluster ("" for none) and path: "prod /a", "prod:/a" or "/a"; else None."""
    cluster, slash, rest = typed.strip().partition("/")
    return (cluster.rstrip(" :"), slash + rest) if slash else None


def parse_typed_address(typed: str) -> str:
    """Return the query if it may be part of a client's address, else ""."""
    return typed.strip() if ADDRESS.fullmatch(typed.strip()) else ""
