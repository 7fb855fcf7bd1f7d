"""Silences, and all other reasons to hold back a notification."""

from __future__ import annotations

import enum
import json
from collections.abc import Iterable
from dataclasses import asdict, dataclass, field, fields, replace
from fnmatch import fnmatchcase

from zkdash.alerts.incidents import CLUSTER_IS_GONE, ClusterNames, Incident
from zkdash.config.alerts import AlertConfig, SilenceConfig
from zkdash.config.windows import Windows, windows
from zkdash.store import silences as rows
from zkdash.store.rows import Row, new_row, of_row
from zkdash.store.schema import Connection
from zkdash.zookeeper.states import Severity

HOLD_MS = 5 * 60_000
"""The longest time for which alerts are held back because zkdash itself may have a problem."""
LOSS_MS = 60_000
"""The rule no-answer reports a cluster without a session as lost after this time at the latest."""
LOOK_MS = 2_000
HELD, INHIBITED, SILENCED, OFF_HOURS = "held", "inhibited", "silenced", "off-hours"
LONGEST_TEXT = 500
MOST_PATTERNS = 100
_LONGEST_PATTERN = 200
_LONGEST_MS = 10 * 366 * 86_400_000
NOT_CONFIGURED = "the configuration"


@dataclass(frozen=True, slots=True)
class AlertHold:
    """A hold on all alerts since a time (UTC ms), because zkdash itself may have a problem."""

    reason: str
    since: int
    is_pause: bool = False


@dataclass(frozen=True, slots=True)
class PlanningContext:
    """The data that the planner needs besides a route and its incidents.

    `lost` are the lost clusters, `silences` those that haven't ended, `names` the clusters' names. `recovered_at` is
    when this process last recovered from a problem of its own, None if it had none. `started_at` is when it
    began to watch, None if it took over while it was already watching.
    """

    now: int
    silences: tuple[Silence, ...] = ()
    lost: frozenset[str] = frozenset()
    hold: AlertHold | None = None
    names: ClusterNames = field(default_factory=ClusterNames)
    recovered_at: int | None = None
    started_at: int | None = None

    @property
    def watching_since(self) -> int | None:
        """Return when this process started or last recovered; None during a hold, or if it has done neither."""
        if self.hold is not None:
            return None
        return max(filter(None, (self.started_at, self.recovered_at)), default=None)


@dataclass(frozen=True, slots=True)
class MuteReason:
    """The reason for holding back a notification.

    `kind` is HELD, INHIBITED, SILENCED or OFF_HOURS; `until` is the time (UTC ms) of the next check.
    """

    kind: str
    why: str
    until: int | None = None
    silence_id: int | None = None


def mute(route: AlertConfig, incident: Incident, context: PlanningContext) -> MuteReason | None:
    """Return the reason for holding back notifications about an incident; None if there is none."""
    held = context.hold
    if held is not None and held.since - HOLD_MS < context.now < held.since + HOLD_MS:
        return MuteReason(HELD, f"held back: {held.reason}", held.since + HOLD_MS)
    clusters = context.names.of(incident)
    if incident.rule not in CLUSTER_IS_GONE and context.lost.issuperset(clusters):
        return MuteReason(INHIBITED, "the whole cluster is lost")
    if _may_be_a_loss(route, incident, context):
        return MuteReason(INHIBITED, "zkdash has no session, so the whole cluster may be lost", context.now + LOOK_MS)
    for silence in context.silences:
        if silence.is_active(context.now) and silence.matchers.match(incident, context.names):
            # The reason is left out: not everybody who sees the incident has permission to read it.
            return MuteReason(SILENCED, f"silenced by {silence.author}", silence.until(context.now), silence.id)
    if route.hours is not None and not route.hours.contains(context.now):
        return MuteReason(OFF_HOURS, "outside the route's active hours", route.hours.next_edge(context.now))
    return None


def _may_be_a_loss(route: AlertConfig, incident: Incident, context: PlanningContext) -> bool:
    """Return whether to wait until it's clear if the cluster is lost, so that an outage sends one message, not two.

    A short election may also resolve in the meantime. Routes that name the rule don't wait.
    """
    if incident.severity is not Severity.CRITICAL or incident.rule in CLUSTER_IS_GONE or "CRITICAL" not in route.on:
        return False
    if any(fnmatchcase(incident.rule, pattern) for pattern in route.on):
        return False
    is_new = 0 <= context.now - incident.opened_at < LOSS_MS
    return is_new and not any(map(context.names.is_connected, context.names.of(incident)))


class SilenceSource(enum.StrEnum):
    """The place where a silence was created."""

    PAGE = "page"
    API = "api"
    CONFIG = "config"


def _all_match(*pairs: tuple[tuple[str, ...], str]) -> bool:
    return all(not patterns or any(fnmatchcase(text, pattern) for pattern in patterns) for patterns, text in pairs)


@dataclass(frozen=True, slots=True)
class Matchers:
    """The filters of a silence: case-sensitive shell patterns. Every list that isn't empty must match."""

    clusters: tuple[str, ...] = ()
    rules: tuple[str, ...] = ()
    severities: tuple[str, ...] = ()
    labels: tuple[str, ...] = ()
    subjects: tuple[str, ...] = ()

    def match(self, incident: Incident, names: ClusterNames) -> bool:
        """Return whether an incident and all clusters that it affects match."""
        clusters = names.of(incident)
        pairs = (
            *((self.clusters, cluster) for cluster in clusters),
            (self.rules, incident.rule),
            (self.severities, incident.severity.value),
            *((self.labels, names.label(cluster)) for cluster in clusters),
            (self.subjects, incident.subject),
        )
        return _all_match(*pairs)

    def covers(self, cluster: str, label: str) -> bool:
        """Return whether the filters of clusters and labels match a cluster."""
        return _all_match((self.clusters, cluster), (self.labels, label))

    @property
    def is_any(self) -> bool:
        """Whether the silence matches every incident."""
        return not any(getattr(self, field.name) for field in fields(self))


@dataclass(frozen=True, slots=True)
class SilenceDraft:
    """A silence to create; `add_silence` validates it.

    `ends_at` None means no end, which is only allowed for recurring silences. `window` is, for example, "Sat,Sun
    02:00-04:00 Europe/Prague", or empty. Times are UTC ms; `starts_at` None means now.
    """

    matchers: Matchers
    reason: str
    author: str
    starts_at: int | None = None
    ends_at: int | None = None
    window: str = ""
    source: SilenceSource = SilenceSource.PAGE


@dataclass(frozen=True, slots=True)
class Silence:
    """A silence, active from `starts_at` to `ends_at` or until somebody ends it.

    A recurring silence is only active within its window.
    """

    id: int
    matchers: Matchers
    starts_at: int
    ends_at: int | None
    window: str
    reason: str
    author: str
    source: SilenceSource
    created_at: int
    name: str = ""
    ended_at: int | None = None
    ended_by: str = ""

    @property
    def windows(self) -> Windows | None:
        return windows(self.window) if self.window else None

    def is_over(self, now: int) -> bool:
        """Return whether the silence has ended for good."""
        return self.ended_at is not None or (self.ends_at is not None and self.ends_at <= now)

    def is_active(self, now: int) -> bool:
        """Return whether the silence is active at this time."""
        if self.is_over(now) or now < self.starts_at:
            return False
        recurs = self.windows
        return recurs is None or recurs.contains(now)

    def until(self, now: int) -> int | None:
        """Return the time (UTC ms) when an active silence pauses or ends, None for never. Users may end it earlier."""
        recurs = self.windows
        ends = [at for at in (self.ends_at, recurs.next_edge(now) if recurs else None) if at is not None]
        return min(ends, default=None)


def silence_of(row: Row) -> Silence:
    """Return a database row as a silence."""
    patterns = json.loads(row["matchers"])
    matchers = Matchers(**{field.name: tuple(patterns.get(field.name, ())) for field in fields(Matchers)})
    return of_row(Silence, row, matchers=matchers)


async def add(connection: Connection, draft: SilenceDraft, now: int, name: str = "") -> Silence:
    """Create a silence. Raises ValueError with a readable message.

    One from the configuration isn't checked again: an error would stop all alerts.
    """
    starts_at = now if draft.starts_at is None else draft.starts_at
    if draft.source is not SilenceSource.CONFIG:
        check(draft, starts_at, now)
        reason, author = checked(draft.reason, "a reason"), checked(draft.author, "who silences it")
        draft = replace(draft, reason=reason, author=author)
    given = {each.name: getattr(draft, each.name) for each in fields(draft)} | {"starts_at": starts_at}
    silence = Silence(id=0, created_at=now, name=name, **given)
    row = new_row(silence) | {"matchers": json.dumps(asdict(silence.matchers))}
    return replace(silence, id=await rows.add(connection, row))


def checked(text: str, what: str) -> str:
    """Return a line of user input without surrounding white space.

    Raises ValueError if it's empty, too long or has unprintable characters.
    """
    text = text.strip()
    if not text or len(text) > LONGEST_TEXT or not text.isprintable():
        raise ValueError(f"write {what} on one line of {LONGEST_TEXT} characters at most")
    return text


def check(draft: SilenceDraft, starts_at: int, now: int) -> None:
    """Validate the filters and times of a draft. Raises ValueError with a readable message."""
    if draft.matchers.is_any:
        raise ValueError("choose what to silence: clusters, rules, severities, labels or servers; * matches any")
    for matcher in fields(Matchers):
        patterns = getattr(draft.matchers, matcher.name)
        if len(patterns) > MOST_PATTERNS:
            raise ValueError(f"write {MOST_PATTERNS} {matcher.name} at most")
        if any(not each.strip() or len(each) > _LONGEST_PATTERN or not each.isprintable() for each in patterns):
            raise ValueError(f"write {matcher.name} as names or patterns of up to {_LONGEST_PATTERN} characters")
    if draft.window:
        windows(draft.window)
    elif draft.ends_at is None:
        raise ValueError("set when it ends")
    if draft.ends_at is not None:
        if draft.ends_at <= starts_at:
            raise ValueError("it ends before it starts")
        if draft.ends_at <= now:
            raise ValueError("it would already have ended")
        if draft.ends_at - starts_at > _LONGEST_MS:
            raise ValueError("it would last for more than ten years")
    if starts_at < 0 or starts_at > now + _LONGEST_MS:
        raise ValueError("it would start in more than ten years")


async def sync(connection: Connection, configured: Iterable[SilenceConfig], now: int) -> None:
    """Create, change and end the silences that come from the configuration, so that they match it."""
    wanted = {silence.name: silence for silence in configured}
    every = map(silence_of, await rows.find(connection))
    known = {each.name: each for each in every if each.source is SilenceSource.CONFIG and each.ended_at is None}
    for name, silence in known.items():
        if name not in wanted or not _same(silence, wanted[name]):
            await rows.end(connection, silence.id, now, NOT_CONFIGURED)
    for name, config in wanted.items():
        silence_now = known.get(name)
        over = config.ends_at is not None and config.ends_at <= now
        if not over and (silence_now is None or not _same(silence_now, config)):
            await add(connection, _draft(config), now, name)


def _draft(config: SilenceConfig) -> SilenceDraft:
    matchers = Matchers(config.clusters, config.rules, config.severities, config.labels, config.subjects)
    return SilenceDraft(
        matchers, config.reason, config.author, config.starts_at, config.ends_at, config.window, SilenceSource.CONFIG
    )


def _same(silence: Silence, config: SilenceConfig) -> bool:
    draft = _draft(config)
    return (
        (silence.matchers, silence.reason, silence.author, silence.ends_at, silence.window)
        == (draft.matchers, draft.reason, draft.author, draft.ends_at, draft.window)
        and config.starts_at in (None, silence.starts_at)
    )  # fmt: skip
