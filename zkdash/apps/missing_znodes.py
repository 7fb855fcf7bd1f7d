"""What a znode rule makes of a znode that doesn't exist. Pure. Times are UTC ms."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field

from kazoo.protocol.states import ZnodeStat

from zkdash.apps.model import Znode
from zkdash.apps.reading import MAX_ZNODES
from zkdash.common.events import Severity
from zkdash.common.spans import DAY_MS, MINUTE_MS
from zkdash.config.rules import ZnodeRuleConfig
from zkdash.rules.rule import UNKNOWN, Evaluation

ZNODE_GONE_REASON = "The znode no longer exists"
RECENT_CHANGE_MS = 5 * MINUTE_MS
"""How long the condition "changed" stays true after a znode has changed."""
MISSED_BY_PATTERN_MS = DAY_MS
"""After so long, a znode that only a pattern has matched counts as removed on purpose."""
CONTAINER_CLEANUP_MS = 5 * MINUTE_MS
"""ZooKeeper removes empty containers every minute. A znode that stays empty for this long is deleted by somebody."""


@dataclass(frozen=True, slots=True)
class Absence:
    """A znode has been missing `since` this time. `last_stat` is None if only its alert shows that it existed."""

    since: int
    last_stat: ZnodeStat | None = None
    was_left_empty: bool = False


def evaluate_missing(rule: ZnodeRuleConfig, path: str, absence: Absence | None, now: int) -> Evaluation:
    """Return a rule's result for a znode that doesn't exist. `absence` is None if zkdash has never seen it."""
    condition, severity = rule.condition, Severity(rule.severity)
    is_named = path == rule.path
    is_missed = absence is not None and not absence.was_left_empty and now - absence.since < MISSED_BY_PATTERN_MS
    stat = None if absence is None else absence.last_stat

    match condition.kind:
        case "fewer" if condition.limit and (is_named or is_missed):
            summary = f"{path} doesn't exist, so it has no children (limit {condition.limit:,.0f})"
            return Evaluation(True, severity, summary, keeps_summary_current=True, predicate="doesn't exist")
        case "changed" if absence and stat and now - absence.since < RECENT_CHANGE_MS:
            return Evaluation(True, severity, f"{path} was deleted", predicate="was deleted")
        case "older" if absence and is_named and (stat is None or stat.version):  # a heartbeat, and no lock or marker
            is_overdue = stat is None or now - stat.mtime > 1000 * condition.limit
            summary = f"{path} no longer exists, so nothing updates it"
            gone = Evaluation(True, severity, summary, keeps_summary_current=True, predicate="no longer exists")
            return gone if is_overdue else UNKNOWN
        case "older" if stat is None or stat.version:
            return Evaluation.unwatched(ZNODE_GONE_REASON)
        case "fewer" | "matches":
            return Evaluation.unwatched(ZNODE_GONE_REASON)
    return Evaluation(is_true=False, summary=ZNODE_GONE_REASON)


@dataclass(slots=True)
class Absences:
    """Remembers the znodes that a rule has seen and that have vanished, for as long as that matters to it."""

    by_path: dict[str, Absence] = field(default_factory=dict)
    _last_znodes: Mapping[str, Znode] = field(default_factory=dict)
    _empty_since: dict[str, int] = field(default_factory=dict)

    def note_reading(self, znodes: Mapping[str, Znode], is_missed: Callable[[str], bool], now: int) -> None:
        """Compare a reading with the one before. `is_missed` tells whether a path is the rule's, and certainly gone."""
        if znodes is self._last_znodes:
            return
        for path in self.by_path.keys() & znodes.keys():
            del self.by_path[path]
        for path in filter(is_missed, self._last_znodes.keys() - znodes.keys()):
            if len(self.by_path) < MAX_ZNODES:
                was_left_empty = now - self._empty_since.get(path, now) >= CONTAINER_CLEANUP_MS
                self.by_path[path] = Absence(now, self._last_znodes[path].stat, was_left_empty)

        empty_paths = (path for path, znode in znodes.items() if znode.stat and not znode.stat.numChildren)
        self._empty_since = {path: self._empty_since.get(path, now) for path in empty_paths}
        self._last_znodes = znodes

    def expect(self, paths: Iterable[str], now: int) -> None:
        """Set the missing znodes that have an alert. It may be from before zkdash started, and only name an alias."""
        seen = {path: absence for path, absence in self.by_path.items() if absence.last_stat}
        self.by_path = seen | {path: self.by_path.get(path, Absence(now)) for path in paths}

    def forget_settled(self, results: Mapping[str, bool | None]) -> None:
        self.by_path = {path: absence for path, absence in self.by_path.items() if results.get(path) is not False}
