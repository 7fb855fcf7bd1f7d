"""Public status pages, badges and feeds: GET /status/{page}."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase

from aiohttp import web

from zkdash.access.permissions import Permissions
from zkdash.alerts.causes import by_cause
from zkdash.alerts.incidents import CLUSTER_IS_GONE, ClusterNames, Incident
from zkdash.common.clock import now_ms
from zkdash.common.spans import HOUR_MS
from zkdash.common.tasks import TimedCache
from zkdash.config.web import StatusConfig
from zkdash.rules.catalog import is_about_data
from zkdash.store.incidents import IncidentFilter
from zkdash.timeline.events import WINDOW_WORDS, WINDOWS_MS, Availability, Outage
from zkdash.timeline.service import availability_by_window
from zkdash.web.components.applications import with_problems
from zkdash.web.components.cluster_state import cluster_state
from zkdash.web.core import ZKDASH, Dashboard
from zkdash.web.core.formatting import percent
from zkdash.web.core.permissions import SIGN_IN, current_person, sign_in_required
from zkdash.web.core.query import Query
from zkdash.web.core.rendering import fragment
from zkdash.web.core.urls import absolute_url, at
from zkdash.web.core.visibility import level_of
from zkdash.web.core.words import TEXTS, DisplayState, display_state, worst
from zkdash.zookeeper.facts import ClusterFacts
from zkdash.zookeeper.states import Severity

CHARACTER_PX = 6.6
PAD_PX = 6.0
FOR_PROGRAMS = (".svg", ".atom")
BADGE_FOR = "public, max-age=30"
KEEP_S = 5.0
INCIDENTS_MS = 90 * 24 * HOUR_MS
MOST_INCIDENTS = 100
ENOUGH = 0.99
"""If less than this share of a window was monitored, its availability is shown with a remark."""
STATE_WORDS = TEXTS["status_states"]
UNKNOWN = "unknown"
APP_UNAVAILABLE = "app-unavailable"
COLOURS = {"operational": "#15742f", "disrupted": "#8f4f00", "down": "#b91c2c"}
GREY = "#5b5b64"
STATUSES: web.AppKey[TimedCache[StatusPage]] = web.AppKey("statuses")


async def show(request: web.Request) -> web.Response:
    """GET /status/{page}"""
    Query(request, ())
    status = await find(request)
    word = state_word(status.display_state)
    text = fragment("sharing/status.html", status=status, windows=WINDOWS_MS, window_words=WINDOW_WORDS, word=word)
    return answer(text, "text/html", status.page)


async def badge(request: web.Request) -> web.Response:
    """GET /status/{page}/badge.svg?cluster="""
    name = Query(request, ("cluster",)).text("cluster")
    status = await find(request)
    line = next((each for each in status.lines if each.name == name), None)
    if name and line is None:
        raise web.HTTPNotFound(text="There is no such service on this page.")
    return answer(badge_of(status, line), "image/svg+xml", status.page)


def badge_of(status: StatusPage, line: StatusRow | None) -> str:
    """Return the badge of one cluster, or of the page."""
    left, word = (line.label, line.word) if line else (status.page.title, state_word(status.display_state))
    widths = [round(len(text) * CHARACTER_PX + 2 * PAD_PX) for text in (left, word)]
    return fragment("sharing/status_badge.svg", left=left, word=word, widths=widths, colour=COLOURS.get(word, GREY))


async def feed(request: web.Request) -> web.Response:
    """GET /status/{page}/feed.atom"""
    Query(request, ())
    status = await find(request)
    address = at(f"/status/{status.page.name}")
    # Without public_url, links are relative: anybody can forge a Host header, and caches would keep its URLs.
    here = absolute_url(address, request) if request.app[ZKDASH].config.web.public_url else address
    return answer(fragment("sharing/status_feed.xml", status=status, here=here), "application/atom+xml", status.page)


async def find(request: web.Request) -> StatusPage:
    """Return the status page in the URL. Raises 404.

    If the user isn't signed in, raises 401 for all but public pages, so that it doesn't reveal which pages exist.
    """
    dashboard = request.app[ZKDASH]
    name = request.match_info["page"]
    page = next((each for each in dashboard.config.sharing.statuses if each.name == name), None)
    if current_person(request) is None and (page is None or not page.public):
        raise web.HTTPUnauthorized(text=SIGN_IN) if request.path.endswith(FOR_PROGRAMS) else sign_in_required(request)
    level = level_of(request)
    if page is None or not (page.public or level.role_anywhere):
        raise web.HTTPNotFound(text="Status page not found.")
    seen = None if page.public else level
    return await request.app[STATUSES].get((page, seen), lambda: status_of(dashboard, page, seen), KEEP_S)


def answer(text: str, kind: str, page: StatusConfig) -> web.Response:
    """Return a response. For public pages, it can be cached for a short time and embedded in other sites."""
    headers = {"Referrer-Policy": "no-referrer"}
    if page.public:
        headers |= {"Cache-Control": BADGE_FOR, "Cross-Origin-Resource-Policy": "cross-origin"}
    return web.Response(text=text, content_type=kind, headers=headers)


@dataclass(frozen=True, slots=True)
class StatusRow:
    """A cluster's current state, with its availability and the monitored share for each window."""

    name: str
    label: str
    display_state: DisplayState
    word: str
    available: dict[str, tuple[str, str]]


@dataclass(frozen=True, slots=True)
class PublicIncident:
    """An incident as the public sees it, with its notes: (UTC ms, text).

    `outages` are its parts if the service came back in between. It's over with the last one.
    """

    id: str
    label: str
    words: str
    server: str
    opened_at: int
    resolved_at: int | None
    notes: tuple[tuple[int, str], ...]
    outages: tuple[Outage, ...] = ()

    @property
    def down_ms(self) -> int:
        """How long all of its parts lasted together."""
        return sum(outage.lasted_ms for outage in self.outages)

    @property
    def updated_at(self) -> int:
        """The time (UTC ms) of the incident's last update."""
        return max(self.opened_at, self.resolved_at or 0, *(at for at, _ in self.notes))


@dataclass(frozen=True, slots=True)
class StatusPage:
    """The content of a status page at a certain time (UTC ms)."""

    page: StatusConfig
    at: int
    lines: tuple[StatusRow, ...]
    incidents: tuple[PublicIncident, ...]

    @property
    def updated_at(self) -> int:
        """The time (UTC ms) of the last update of any incident, or the page's own if there is none."""
        return max((incident.updated_at for incident in self.incidents), default=self.at)

    @property
    def display_state(self) -> str:
        """The worst state of the page's clusters, or "none" if it has no clusters."""
        return worst([line.display_state for line in self.lines]) or "none"


async def status_of(dashboard: Dashboard, page: StatusConfig, level: Permissions | None) -> StatusPage:
    """Return the current content of a status page. Raises StoreUnavailable."""
    now, lines = now_ms(), []
    outages: dict[str, tuple[Outage, ...]] = {}
    for container in dashboard.clusters:
        name = container.name
        if not any(fnmatchcase(name, each) for each in page.clusters) or (level and not level.sees_cluster(name)):
            continue
        shown = state_of(dashboard, container)
        by_window = await availability_by_window(dashboard.events, container, now)
        outages[name] = by_window["90d"].outages
        wanted = IncidentFilter((name,), rules=(APP_UNAVAILABLE,), since=now - max(WINDOWS_MS.values()))
        broken = await dashboard.alerts.incidents(wanted, MOST_INCIDENTS, open_first=False)
        available = {
            window: (percent(usable(by_window[window], broken)), watched(by_window[window].known))
            for window in WINDOWS_MS
        }
        lines.append(StatusRow(name, container.label, shown, state_word(shown), available))
    return StatusPage(page, now, tuple(lines), await _incidents(dashboard, page, lines, outages, now))


def state_of(dashboard: Dashboard, container: ClusterFacts) -> DisplayState:
    """Return the worst state of zkdash's session, the ensemble and the applications in it.

    One that works with less reserve is operational.
    """
    status, view = container.status, dashboard.ensemble.latest(container.name)
    applications = with_problems(dashboard.apps.latest(container.name).statuses)
    known = [group.first.rule for group in dashboard.alerts.current(container.name).groups]  # also after a restart
    if APP_UNAVAILABLE in known or any(each.severity is Severity.CRITICAL for each in applications):
        return DisplayState.LOST
    whole = cluster_state(status, view).display_state
    return whole if whole is DisplayState.LOST else display_state(status.state, status.cause)


def usable(availability: Availability, broken: Iterable[Incident]) -> float | None:
    """Return the share of the known time when the cluster was up and its applications weren't `broken`, 0 to 1."""
    unusable_ms, counted = 0, availability.since
    for incident in sorted(broken, key=lambda incident: incident.opened_at):
        end = incident.resolved_at or availability.until
        unusable_ms += max(0, end - max(incident.opened_at, counted))
        counted = max(counted, end)
    return max(0, availability.up_ms - unusable_ms) / availability.known_ms if availability.known_ms else None


def watched(known: float) -> str:
    """Describe how much of a window was monitored. Return "" if nearly all of it was."""
    return "" if known >= ENOUGH else f"of the {percent(known)} that were monitored"


async def _incidents(
    dashboard: Dashboard,
    page: StatusConfig,
    lines: list[StatusRow],
    outages_of: Mapping[str, Sequence[Outage]],
    now: int,
) -> tuple[PublicIncident, ...]:
    labels = {line.name: line.label for line in lines}
    if not labels:
        return ()
    wanted = IncidentFilter(clusters=tuple(labels), since=now - INCIDENTS_MS)
    recent = await dashboard.alerts.incidents(wanted, MOST_INCIDENTS, open_first=False)
    # Clusters on the same servers share incidents, but each service has its own entries.
    names, recorded_for = ClusterNames(together=dashboard.clusters.together), {each.id: each.cluster for each in recent}
    of_services = [replace(each, cluster=name) for each in recent for name in names.of(each) if name in labels]
    outages = by_cause(filter(is_public, of_services), ClusterNames())
    notes = await dashboard.alerts.public_notes([each.id for outage in outages for each in outage.incidents])
    return tuple(
        PublicIncident(
            id=_public_id(min(outage.incidents, key=lambda each: each.id), recorded_for),
            label=labels[worst[0].cluster],
            words=incident_words(worst[0]),
            server=_find_host(worst[0]) if page.hostnames else "",
            opened_at=min(each.began_at for each in outage.incidents),
            resolved_at=_resolved_at(worst, parts),
            notes=tuple(sorted((note.at, note.text) for each in outage.incidents for note in notes[each.id])),
            outages=parts,
        )
        for outage in outages
        for worst in [most_severe(outage.incidents)]
        for parts in [parts_of(worst, outages_of[worst[0].cluster], now)]
    )


def _find_host(incident: Incident) -> str:
    """Return the host of the server that an incident is about; "" if its subject is an application with its path."""
    return "" if is_about_data(incident.rule) else incident.subject.rpartition(":")[0]


def parts_of(incidents: Iterable[Incident], outages: Iterable[Outage], now: int) -> tuple[Outage, ...]:
    """Return the single outages, oldest first, if a service was lost several times during these incidents.

    An incident that is flapping stays open in between, and for some minutes after the last outage.
    """
    lost = [each for each in incidents if each.rule in CLUSTER_IS_GONE]
    since = min((each.opened_at for each in lost), default=now)
    until = max((each.resolved_at or now for each in lost), default=now)
    parts = [outage for outage in outages if outage.lost and outage.end > since and outage.start < until]
    return tuple(sorted(parts, key=lambda outage: outage.start)) if len(parts) > 1 else ()


def _resolved_at(incidents: Sequence[Incident], parts: Sequence[Outage]) -> int | None:
    """Return when the most severe incidents of an outage were over (UTC ms); None if they aren't."""
    if parts and not any(each.firing for each in incidents):
        return parts[-1].end
    return None if incidents[0].is_open else max(each.resolved_at or 0 for each in incidents)


def _public_id(incident: Incident, recorded_for: Mapping[int, str]) -> str:
    """Return the id of an entry. Those of other clusters that share the incident contain their names."""
    return f"{incident.id}" if recorded_for[incident.id] == incident.cluster else f"{incident.id}-{incident.cluster}"


def most_severe(incidents: Sequence[Incident]) -> list[Incident]:
    """Return the most severe incidents of an outage. The outage is over with them, whatever warnings it leaves."""
    severity = min((each.severity for each in incidents), key=lambda severity: severity.rank)
    return [each for each in incidents if each.severity is severity]


def state_word(display_state: str | None) -> str:
    """Return the label for the state of one or more clusters."""
    return STATE_WORDS.get(display_state or "", UNKNOWN)


def incident_words(incident: Incident) -> str:
    """Describe an incident without internal details."""
    if incident.is_open and incident.rule in TEXTS["public_while_open"]:
        return str(TEXTS["public_while_open"][incident.rule])
    return str(TEXTS["public"].get(incident.rule) or TEXTS["public"][incident.severity])


def is_public(incident: Incident) -> bool:
    """Return whether status pages show an incident. Of applications, they only show those that can't be used."""
    return incident.severity is not Severity.INFO and (
        not is_about_data(incident.rule) or incident.rule == APP_UNAVAILABLE
    )
