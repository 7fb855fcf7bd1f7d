"""The "Go to" box: GET /go."""

from __future__ import annotations

import asyncio
import enum
import heapq
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import chain, islice
from urllib.parse import urlsplit, urlunsplit

from aiohttp import web
from kazoo.exceptions import NoAuthError, NoNodeError

from zkdash.access.permissions import Role
from zkdash.apps.application import ApplicationStatus
from zkdash.common.events import Severity, State
from zkdash.common.invisible import escape_invisible
from zkdash.common.moments import is_moment
from zkdash.common.priority import in_slices
from zkdash.common.tags import format_tags
from zkdash.common.words import count
from zkdash.ensemble.names import name_servers_on_shared_hosts
from zkdash.features.help.manual import ManualPage, load_manual_pages
from zkdash.features.help.pages import GLOSSARY, GlossaryEntry
from zkdash.features.help.switching import url_for_same_page
from zkdash.status.wording import name_level, name_problem
from zkdash.store.errors import StoreUnavailable
from zkdash.store.incidents import IncidentFilter
from zkdash.web.components.applications import build_application_url, visible_applications
from zkdash.web.components.client_finder import CLIENT_FINDER, FoundClient, FoundClients
from zkdash.web.components.open_alerts import name_servers_of_alerts
from zkdash.web.core import CHILDREN, SHARE_MODES, ZKDASH, Dashboard, menus, urls
from zkdash.web.core.page_address import resolve_page
from zkdash.web.core.permissions import current_person, get_permissions, get_route, safe_return_url
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import is_partial, render
from zkdash.web.core.team_view import current_team_view
from zkdash.web.core.urls import url_for_server
from zkdash.web.core.visibility import Visible, visible_to
from zkdash.web.core.words import choose_cluster_symbol, format_alert_name
from zkdash.web.live.endpoint import build_content_request
from zkdash.znodes.reader import ClusterReader
from zkdash.zookeeper import ClusterUnavailable, InvalidPath, paths

MAX_HITS_PER_KIND = 8
"""The maximum number of results of each kind."""
MAX_GLOSSARY_HITS = 3
MAX_PAGES_BEFORE_TYPING = 30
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
PARTIAL_ADDRESS = re.compile(r"(?=.*[.:\d])[0-9a-fA-F.:]{3,}")
WORD_SEPARATORS = re.compile(r"[\s/.:,_-]+")
OTHER_CLUSTER_RANK = 5
RANKS_PER_MATCH_QUALITY = 10
"""More than any hit's own rank, which so only breaks ties."""
SEVERITY_DISPLAY_STATES = {Severity.CRITICAL: "lost", Severity.WARNING: "suspended"}
"""The display states of open incidents. Informational ones have none."""


async def show_results(request: web.Request) -> web.Response:
    """GET /go?q=&at=&switch=: search results; `at` is the cluster of the current page.

    With `switch`, the URL of a page of that cluster, the results are the same page of each cluster.
    """
    query = Query(request, ("q", "at", "switch"))
    typed_text = query.text("q").strip()[:MAX_TYPED_CHARS]
    switch_from_url = query.text("switch")
    viewer = visible_to(request)
    visible_clusters = list(viewer.clusters)
    current_cluster = next((cluster for cluster in visible_clusters if cluster.name == query.text("at")), None)

    path_search = None
    if switch_from_url:
        same_page_in_each_cluster = (
            replace(_to_cluster_hit(viewer, cluster), href=url_for_same_page(cluster.name, switch_from_url))
            for cluster in visible_clusters
        )
        hits_by_kind = {
            "Clusters": await select_best_hits(typed_text, same_page_in_each_cluster, MAX_SWITCHER_CLUSTERS)
        }
        is_full = len(hits_by_kind["Clusters"]) == MAX_SWITCHER_CLUSTERS
        is_cut_off = is_full and len(visible_clusters) > MAX_SWITCHER_CLUSTERS
        note = f"Showing the first {MAX_SWITCHER_CLUSTERS}. Type a name to find other clusters." if is_cut_off else ""
    else:
        path_search = await _search_path(request, visible_clusters, current_cluster, typed_text)
        hits_by_kind = await _search_all_kinds(request, visible_clusters, current_cluster, typed_text, path_search)
        note = path_search.note if path_search else ""
    hits_by_kind = {title: hits for title, hits in hits_by_kind.items() if hits}

    is_update_of_hits = is_partial(request) and request.headers.get("HX-Target", "").endswith("#go-hits")
    return render(
        request,
        "help/_go_hits.html" if is_update_of_hits else "help/go.html",
        q=typed_text,
        came_from=current_cluster.name if current_cluster else "",
        switch_from=switch_from_url,
        hits_by_kind=hits_by_kind,
        path_search=path_search,
        note=note,
        hit_count=sum(map(len, hits_by_kind.values())),
    )


async def _search_all_kinds(
    request: web.Request,
    visible_clusters: list[ClusterReader],
    current_cluster: ClusterReader | None,
    typed_text: str,
    path_search: PathSearch | None,
) -> dict[str, tuple[Hit, ...]]:
    """Return the results of every kind, by the title of their group."""
    viewer = visible_to(request)
    dashboard = viewer.unfiltered

    async def select_best(hits: Iterable[Hit], limit: int = MAX_HITS_PER_KIND) -> tuple[Hit, ...]:
        return await select_best_hits(typed_text, (hit for hit in hits if urls.may_open(hit.href)), limit)

    current_page = _read_current_page_url(request)
    can_share = await _can_share_page(request, current_page)
    action_hits = _list_action_hits(
        request, visible_clusters, current_cluster, typed_text, current_page=current_page, can_share=can_share
    )
    page_hits = _list_page_hits(request, visible_clusters, current_cluster, typed_text)

    hits_by_kind = {
        "Clusters": await select_best(_to_cluster_hit(viewer, cluster) for cluster in visible_clusters),
        "Alerts": await _find_incidents(viewer, typed_text, is_open=True),
    }
    if not typed_text:
        return hits_by_kind | {
            "Actions": await select_best(action_hits),
            "Pages": await select_best(page_hits, limit=MAX_PAGES_BEFORE_TYPING),
        }

    return hits_by_kind | {
        "Znodes": path_search.hits if path_search else (),
        "In applications": await select_best(await _find_application_parts(dashboard, visible_clusters, typed_text)),
        "Servers": await select_best(_list_server_hits(dashboard, visible_clusters, typed_text)),
        "Clients": await _find_clients(request, visible_clusters, current_cluster, typed_text),
        "Actions": await select_best(action_hits),
        "Pages": await select_best(page_hits),
        "Resolved alerts": await _find_incidents(viewer, typed_text, is_open=False),
        "Glossary": await select_best(map(_to_glossary_hit, GLOSSARY), limit=MAX_GLOSSARY_HITS),
        "Manual": await select_best(_list_manual_hits(await asyncio.to_thread(load_manual_pages))),
        "Search": _offer_full_search(typed_text, current_cluster, path_search),
    }


def _to_cluster_hit(viewer: Visible, cluster: ClusterReader) -> Hit:
    condition = viewer.status.get(cluster.name)
    word = name_problem(condition)
    return Hit(
        text=cluster.label,
        href=urls.url_for_cluster(cluster.name),
        note=word if cluster.label == cluster.name else f"{cluster.name}, {word}",
        keywords=f"{cluster.name} {word} {name_level(condition)} {format_tags(cluster.config.tags)}",
        display_state=choose_cluster_symbol(condition),
        rank=condition.level.rank,
    )


def _list_server_hits(dashboard: Dashboard, visible_clusters: list[ClusterReader], typed_text: str) -> Iterator[Hit]:
    words = typed_text.casefold().split()
    shortlist = Shortlist(typed_text)
    for cluster in visible_clusters:
        status = dashboard.ensemble.latest(cluster.name)
        if status is None:
            continue
        names = name_servers_on_shared_hosts(status)
        for server in status.servers:
            text = names.get(server.name, server.name)
            own_words = text if server.number is None else f"{text} server.{server.number}"
            if not any(word in own_words.casefold() for word in words):
                continue  # a cluster's name only narrows the search
            keywords = f"{own_words} {cluster.name} {cluster.label}"
            if shortlist.admits(text, keywords):
                href = url_for_server(cluster.name, server.name)
                yield Hit(text, href, cluster.label, keywords=keywords, is_monospace=True)


async def _find_application_parts(
    dashboard: Dashboard, visible_clusters: list[ClusterReader], typed_text: str
) -> list[Hit]:
    """Return the topics, collections, tables and locks that may match, as far as the visitor can see them."""
    words = typed_text.casefold().split()
    lazy_hit_lists = []
    async for cluster in in_slices(visible_clusters):
        for status in visible_applications(dashboard.apps.latest(cluster.name), cluster).statuses:
            lazy_hit_lists.append(_match_application_parts(cluster, status, words))

    first_hits = islice(chain.from_iterable(lazy_hit_lists), MAX_RANKED_PARTS)
    return await asyncio.to_thread(list, first_hits)  # the matching runs only now, outside the event loop


def _match_application_parts(cluster: ClusterReader, status: ApplicationStatus, words: list[str]) -> Iterator[Hit]:
    if not status.model:
        return

    application = status.application
    for part in status.model.named_parts(application.root.rstrip("/")):
        keywords = f"{part.kind} {application.type.title} {cluster.name} {cluster.label}"
        name = part.name.casefold()
        name_and_keywords = f"{part.name} {keywords}".casefold()
        is_match = any(word in name for word in words) and all(word in name_and_keywords for word in words)
        if not is_match:
            continue

        if application.type.name == "locks":
            href = build_application_url(cluster.name, application, part.path)
        else:
            href = urls.url_for_znode(cluster.name, part.path)
        yield Hit(
            escape_invisible(part.name), href, f"{part.kind} in {cluster.label}", keywords=keywords, is_monospace=True
        )


async def _find_incidents(viewer: Visible, typed_text: str, *, is_open: bool) -> tuple[Hit, ...]:
    """Return matching incidents, the most severe of the open ones first."""
    try:
        incidents = await viewer.alerts.find_incidents(IncidentFilter(is_open=is_open), MAX_SEARCHED_INCIDENTS)
    except StoreUnavailable:
        return ()
    keywords = "alert incident " + ("open active firing" if is_open else "resolved over")
    name_by_address = name_servers_of_alerts(viewer.unfiltered, incidents)
    subjects = [name_by_address.get(incident.subject, incident.subject) for incident in incidents]
    hits = [
        Hit(
            f"{viewer.clusters.label(incident.cluster)}: {format_alert_name(incident)} {subject}".rstrip(),
            href=urls.url_for_incident(incident.id),
            note=f"alert {incident.id}",
            keywords=f"#{incident.id} {incident.id} {incident.cluster} {incident.rule} {incident.subject} {keywords}",
            display_state=SEVERITY_DISPLAY_STATES.get(incident.severity, "") if is_open else "",
            rank=incident.severity.rank if is_open else 0,
        )
        for incident, subject in zip(incidents, subjects, strict=True)
    ]
    return await select_best_hits(typed_text, hits, MAX_HITS_PER_KIND)


async def _search_path(
    request: web.Request, visible_clusters: list[ClusterReader], current_cluster: ClusterReader | None, typed_text: str
) -> PathSearch | None:
    """Complete the path typed so far, in the named cluster, else the current one, else all clusters.

    Returns None if the text isn't a path in any cluster whose znodes the visitor can open.
    """
    cluster_and_path = parse_typed_path(typed_text)
    if cluster_and_path is None:
        return None
    typed_cluster, path = cluster_and_path
    clusters = _choose_clusters_for_path(typed_cluster, visible_clusters, current_cluster)
    if not clusters or not urls.may_open(urls.url_for_znode(clusters[0].name)):
        return None
    if view := current_team_view():
        view.count_cluster_read(request)

    connected = [cluster for cluster in clusters if cluster.status.state is State.CONNECTED]
    searched = connected[:MAX_SEARCHED_CLUSTERS]
    hits_per_cluster = await asyncio.gather(*(_complete_path(request, cluster, path) for cluster in searched))
    return PathSearch(
        path=path,
        clusters=searched,
        hits=tuple(chain.from_iterable(hits_per_cluster))[: 2 * MAX_HITS_PER_KIND],
        note=_describe_unsearched_clusters(len(clusters), len(connected)),
    )


def _choose_clusters_for_path(
    typed_cluster: str, visible_clusters: list[ClusterReader], current_cluster: ClusterReader | None
) -> list[ClusterReader]:
    if typed_cluster:
        return _match_clusters(typed_cluster, visible_clusters)
    return [current_cluster] if current_cluster else visible_clusters


def _describe_unsearched_clusters(cluster_count: int, connected_count: int) -> str:
    if connected_count > MAX_SEARCHED_CLUSTERS:
        return (
            f"Only {MAX_SEARCHED_CLUSTERS} of {cluster_count:,} clusters were searched for this path. "
            "To choose one, start with its name."
        )
    if connected_count < cluster_count:
        return f"Not searched for this path: {count(cluster_count - connected_count, 'disconnected cluster')}."
    return ""


def _match_clusters(typed_text: str, visible_clusters: Iterable[ClusterReader]) -> list[ClusterReader]:
    """Return the cluster with this name or label, otherwise those whose name or label contains all of its words."""
    typed_text = typed_text.casefold()
    exact_matches = []
    partial_matches = []
    for cluster in visible_clusters:
        name = cluster.name.casefold()
        label = cluster.label.casefold()
        if typed_text in (name, label):
            exact_matches.append(cluster)
        elif all(word in f"{name} {label}" for word in typed_text.split()):
            partial_matches.append(cluster)
    return exact_matches or partial_matches


async def _complete_path(request: web.Request, cluster: ClusterReader, typed_text: str) -> list[Hit]:
    """Return nothing only if no znode that the visitor can see starts with the text."""
    parent, _, prefix = typed_text.rpartition("/")
    try:
        path = paths.from_text(parent)
        async with asyncio.timeout(ZNODES_TIMEOUT_S):
            children_page, _ = await request.app[CHILDREN].page(cluster, path, limit=MAX_HITS_PER_KIND, prefix=prefix)
    except NoNodeError, InvalidPath:
        return []
    except NoAuthError:
        return [_offer_typed_path(cluster, path, prefix, f"{cluster.label} · no permission to list children")]
    except ClusterUnavailable, TimeoutError:
        return [_offer_typed_path(cluster, path, prefix, f"{cluster.label} timed out")]
    is_missing_from_old_list = children_page.listed_at is not None and not children_page.names
    if children_page.is_unlisted or is_missing_from_old_list:
        return [_offer_typed_path(cluster, path, prefix, f"{cluster.label} · too many children to suggest")]

    exact_match_first = sorted(children_page.names, key=lambda name: name != prefix)
    completed_paths = [paths.join(path, name) for name in exact_match_first]
    if not prefix:
        completed_paths.insert(0, path)
    hits = [
        Hit(escape_invisible(child), urls.url_for_znode(cluster.name, child), cluster.label, is_monospace=True)
        for child in completed_paths
    ]
    if unlisted_count := children_page.matching - children_page.end:
        hits[-1] = replace(hits[-1], note=f"{cluster.label} · {unlisted_count:,} more")
    return hits


def _offer_typed_path(cluster: ClusterReader, parent: str, name: str, note: str) -> Hit:
    path = paths.join(parent, name) if name else parent
    return Hit(escape_invisible(path), urls.url_for_znode(cluster.name, path), note, is_monospace=True)


async def _find_clients(
    request: web.Request, visible_clusters: list[ClusterReader], current_cluster: ClusterReader | None, typed_text: str
) -> tuple[Hit, ...]:
    """Return the clients with this address where they connect, those of the current cluster first."""
    address = parse_typed_address(typed_text)
    if not address:
        return ()

    current_cluster_first = sorted(visible_clusters, key=lambda cluster: cluster is not current_cluster)
    label_by_cluster = {
        cluster.name: cluster.label for cluster in _keep_those_with_visible_clients(request, current_cluster_first)
    }
    search_result = FoundClients(clients=(), unlisted=list(label_by_cluster))
    if CLIENT_FINDER in request.app:
        search_result = await request.app[CLIENT_FINDER](visible_to(request).reader, list(label_by_cluster), address)

    hits = [
        _to_client_hit(client, label_by_cluster[client.cluster]) for client in search_result.clients[:MAX_HITS_PER_KIND]
    ]

    # Offer to look where the clients aren't known: in the current cluster, or else in all if nothing was found.
    unlisted_names = search_result.unlisted[:MAX_SEARCHED_CLUSTERS]
    if current_cluster is not None:
        unlisted_names = [name for name in unlisted_names if name == current_cluster.name]
    elif search_result.clients:
        unlisted_names = []
    hits += [_offer_client_search(address, name, label_by_cluster[name]) for name in unlisted_names]
    return tuple(hits)


def _keep_those_with_visible_clients(request: web.Request, clusters: list[ClusterReader]) -> Iterator[ClusterReader]:
    """Ask once for each ensemble, because the answer looks at all of its clusters."""
    viewer = visible_to(request)
    is_visible_by_name: dict[str, bool] = {}
    for cluster in clusters:
        if cluster.name not in is_visible_by_name:
            neighbours = viewer.clusters.clusters_on_same_ensemble(cluster.name)
            is_visible_by_name |= dict.fromkeys((cluster.name, *neighbours), cluster.may_see_clients())
        if is_visible_by_name[cluster.name]:
            yield cluster


def _offer_client_search(address: str, cluster_name: str, cluster_label: str) -> Hit:
    href = urls.with_query(f"{urls.url_for_cluster(cluster_name)}/clients", {"find": address})
    return Hit(f"Search for {address} in {cluster_label}", href, "clients not loaded yet")


def _to_client_hit(client: FoundClient, cluster_label: str) -> Hit:
    href = f"{urls.url_for_cluster(client.cluster)}/clients/{client.address}"
    note = f"connected to {cluster_label}" if client.is_connected else f"session expired in {cluster_label}"
    return Hit(client.address, href, note, is_monospace=True)


def _list_page_hits(
    request: web.Request, visible_clusters: list[ClusterReader], current_cluster: ClusterReader | None, typed_text: str
) -> Iterator[Hit]:
    dashboard = request.app[ZKDASH]
    person = current_person(request)
    may_configure = person is not None and dashboard.access.may_add_clusters(person)
    for item in (*menus.list_main_pages(), *menus.list_other_pages(person, may_configure=may_configure)):
        if not item.is_only_shortcut:
            yield Hit(item.text, urls.url_for(item.href), keywords=item.search_terms, shortcut=item.shortcut)
    for item in menus.list_status_pages(person, dashboard.config.sharing.statuses, dashboard.config.clusters):
        yield Hit(item.text, urls.url_for(item.href), "status page", keywords="status page uptime")
    if not typed_text:
        return

    items = menus.list_items(menus.Menu.CLUSTER)
    shortlist = _shortlist_clusters(visible_clusters, current_cluster, typed_text)
    with_clients = _keep_those_with_visible_clients(request, visible_clusters)
    shortlist_for_clients = _shortlist_clusters(with_clients, current_cluster, typed_text)
    for cluster in visible_clusters:
        rank = 0 if cluster is current_cluster else OTHER_CLUSTER_RANK
        for item in items:
            if cluster not in (shortlist_for_clients if item.shows_clients else shortlist):
                continue
            yield Hit(
                f"{cluster.label}: {item.text}",
                menus.url_for_cluster_page(item, cluster.name),
                keywords=f"{cluster.name} {item.text} {item.search_terms}",
                shortcut=item.shortcut if cluster is current_cluster else "",
                rank=rank,
            )


def _shortlist_clusters(
    clusters: Iterable[ClusterReader], current_cluster: ClusterReader | None, typed_text: str
) -> set[ClusterReader]:
    """Return the clusters whose pages or actions can be among the best results. All clusters have the same ones."""
    shortlist = Shortlist(typed_text)
    return {each for each in clusters if each is current_cluster or shortlist.admits(f"{each.label}:", each.name)}


def _read_current_page_url(request: web.Request) -> str:
    """Return the path and query of the page on which the box was opened, without base_path; "" if unknown."""
    url = urlsplit(request.headers.get("HX-Current-URL", ""))
    if not url.path:
        return ""

    path_and_query = urlunsplit(url._replace(scheme="", netloc="", fragment=""))
    base_path = urls.get_base_path()
    return safe_return_url(path_and_query).removeprefix(base_path)


async def _can_share_page(request: web.Request, page_url: str) -> bool:
    page = await resolve_page(request, page_url)
    if page is None:
        return False

    try:
        request_for_page = await build_content_request(request, page_url)  # only built, not sent
        shows_past_moment = any(is_moment(cluster) for cluster, _path in page.list_znodes())
    except ValueError:
        return False
    return get_route(request_for_page) in request.app[SHARE_MODES] and not shows_past_moment


def _list_action_hits(
    request: web.Request,
    visible_clusters: list[ClusterReader],
    current_cluster: ClusterReader | None,
    typed_text: str,
    *,
    current_page: str,
    can_share: bool,
) -> Iterator[Hit]:
    """Yield actions for the current page and for clusters."""
    permissions = get_permissions(request)
    if can_share and (permissions.role_anywhere or 0) >= Role.OPERATOR:
        yield Hit(
            "Share this view", urls.with_query(urls.url_for("/shares/new"), {"of": current_page}), keywords="link"
        )
    if current_page:
        yield Hit(
            "Save this view", urls.with_query(urls.url_for("/views"), {"of": current_page}), keywords="name bookmark"
        )

    viewer = visible_to(request)
    clusters = [current_cluster] if current_cluster and not typed_text else visible_clusters
    operated_clusters = [cluster for cluster in clusters if permissions.can_operate(cluster.name)]
    shortlist = _shortlist_clusters(operated_clusters, current_cluster, typed_text)
    for cluster in operated_clusters:
        rank = 0 if cluster is current_cluster else OTHER_CLUSTER_RANK
        if acknowledge_hit := _offer_to_acknowledge(viewer, cluster, rank):
            yield acknowledge_hit
        if cluster in shortlist and (typed_text or current_cluster):
            yield _offer_to_silence(cluster, rank)
            yield _offer_to_plan_maintenance(cluster, rank)


def _offer_to_acknowledge(viewer: Visible, cluster: ClusterReader, rank: int) -> Hit | None:
    for group in viewer.alerts.current(cluster.name).groups:
        if group.unacknowledged:
            href = f"{urls.url_for_incident(group.unacknowledged.id)}#act"
            return Hit(f"Acknowledge {cluster.label}", href, "active alert", keywords=f"{cluster.name} ack", rank=rank)
    return None


def _offer_to_silence(cluster: ClusterReader, rank: int) -> Hit:
    href = urls.with_query(urls.url_for("/alerts/silences/new"), {"clusters": cluster.name})
    return Hit(f"Silence {cluster.label}", href, keywords=f"{cluster.name} mute", rank=rank)


def _offer_to_plan_maintenance(cluster: ClusterReader, rank: int) -> Hit:
    href = urls.with_query(urls.url_for("/alerts/maintenance/new"), {"clusters": cluster.name})
    return Hit(f"Plan maintenance of {cluster.label}", href, keywords=cluster.name, rank=rank)


def _to_glossary_hit(entry: GlossaryEntry) -> Hit:
    return Hit(entry.name, urls.url_for(f"/glossary#{entry.anchor}"), "in the glossary", keywords=entry.keywords)


def _list_manual_hits(pages: Mapping[str, ManualPage]) -> Iterator[Hit]:
    for page in pages.values():
        href = urls.url_for(f"/help/{page.name}")
        yield Hit(page.title, href, keywords=f"{page.name} {page.description}")
        yield from (
            Hit(heading, f"{href}#{anchor}", page.title, keywords=page.title, rank=1)
            for anchor, heading in page.headings
        )


def _offer_full_search(
    typed_text: str, current_cluster: ClusterReader | None, path_search: PathSearch | None
) -> tuple[Hit, ...]:
    """Return links to the full search of znodes, which takes longer. For a missing path, it looks for the last name."""
    if (path_search and path_search.hits) or not urls.may_open(urls.url_for("/search")):
        return ()

    def offer(field: str, noun: str, text: str, clusters: list[ClusterReader]) -> Hit:
        query = {field: text, "cluster": [cluster.name for cluster in clusters], "run": "again"}
        href = urls.with_query(urls.url_for("/search"), query)
        return Hit(f"Search znode {noun} for “{escape_invisible(text)}”", href, "reads the whole tree")

    if path_search and path_search.clusters:
        name = path_search.path.rstrip("/").rpartition("/")[2].strip()
        return (offer("name", "names", name, path_search.clusters),) if name else ()
    if typed_text.startswith("/"):
        return ()
    clusters = [current_cluster] if current_cluster else []
    return offer("name", "names", typed_text, clusters), offer("data", "data", typed_text, clusters)


@dataclass(frozen=True, slots=True)
class Hit:
    """A result. `keywords` are further search terms; `display_state` is shown before it, `shortcut` after it."""

    text: str
    href: str
    note: str = ""
    keywords: str = ""
    display_state: str = ""
    shortcut: str = ""
    is_monospace: bool = False
    rank: int = 0
    """The quality of the match; 0 is best."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PathSearch:
    """What was found for a typed path. `clusters` are those that were searched, and `note` counts the others."""

    path: str
    clusters: list[ClusterReader]
    hits: tuple[Hit, ...]
    note: str


class MatchQuality(enum.IntEnum):
    """Where a typed word occurs in a result, the best first."""

    EXACT = 0
    START_OF_TEXT = 1
    START_OF_WORD = 2
    ANYWHERE = 3
    NO_MATCH = 4


async def select_best_hits(typed_text: str, hits: Iterable[Hit], limit: int) -> tuple[Hit, ...]:
    """Return the results that contain every typed word, best first; all of them without a query."""
    words = typed_text.casefold().split()
    ranked_hits = []
    async for hit in in_slices(hits):
        worst_match = max(_rank_words(words, hit.text, hit.keywords), default=MatchQuality.EXACT)
        if worst_match is not MatchQuality.NO_MATCH:
            ranked_hits.append((worst_match * RANKS_PER_MATCH_QUALITY + hit.rank, hit))
    best = heapq.nsmallest(limit, ranked_hits, key=lambda ranked: ranked[0])
    return tuple(replace(hit, rank=rank) for rank, hit in best)


class Shortlist:
    """Saves building results that have no chance: of texts that match equally well, only the first few are shown."""

    def __init__(self, typed_text: str) -> None:
        self._words = typed_text.casefold().split()
        self._count_by_match: Counter[tuple[MatchQuality, ...]] = Counter()

    def admits(self, text: str, keywords: str = "") -> bool:
        match = _rank_words(self._words, text, keywords)
        self._count_by_match[match] += 1
        return self._count_by_match[match] <= MAX_HITS_PER_KIND


def _rank_words(words: list[str], text: str, keywords: str) -> tuple[MatchQuality, ...]:
    return tuple(_rank_word(word, text.casefold(), keywords.casefold()) for word in words)


def _rank_word(word: str, text: str, keywords: str) -> MatchQuality:
    if word not in text and word not in keywords:
        return MatchQuality.NO_MATCH
    if text == word:
        return MatchQuality.EXACT
    if text.startswith(word):
        return MatchQuality.START_OF_TEXT
    if any(part.startswith(word) for part in WORD_SEPARATORS.split(f"{text} {keywords}")):
        return MatchQuality.START_OF_WORD
    return MatchQuality.ANYWHERE


def parse_typed_path(typed_text: str) -> tuple[str, str] | None:
    """Return the typed cluster ("" for none) and path: "prod /a", "prod:/a" or "/a"; else None."""
    cluster, slash, rest = typed_text.strip().partition("/")
    return (cluster.rstrip(" :"), slash + rest) if slash else None


def parse_typed_address(typed_text: str) -> str:
    """Return the query if it may be part of a client's address, else ""."""
    return typed_text.strip() if PARTIAL_ADDRESS.fullmatch(typed_text.strip()) else ""
