"""Rules about single znodes, from `[rule:NAME]`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from itertools import takewhile
from typing import TYPE_CHECKING

import re2

from zkdash.apps.application import Application, ApplicationType, Place
from zkdash.apps.model import Snapshot, Znode
from zkdash.apps.reading import Follower
from zkdash.apps.rule_service import RENAMED, ContentRules
from zkdash.apps.rules import worst_of
from zkdash.apps.service import ApplicationService
from zkdash.common.bus import Bus, Subscriber
from zkdash.common.clock import duration
from zkdash.common.sentences import Phrase, to_full_text, to_phrases
from zkdash.common.words import count
from zkdash.config.rules import ZNODE_RULE, RuleConfig, ZnodeCondition, ZnodeRuleConfig
from zkdash.rules.engine import RuleEngine, RuleTracker
from zkdash.rules.firing import Key, RuleTransition, Settings
from zkdash.rules.rule import RuleReading
from zkdash.zookeeper.service import ClusterService
from zkdash.zookeeper.states import Severity
from zkdash.zookeeper.topics import CLUSTERS_CHANGED

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer

RECENT_MS = 300_000
"""How long the condition "changed" stays true after a znode has changed."""
MATCHES_MAX = 100
"""How many znodes a rule checks. If more match, it only checks the first ones."""
NO_TYPE = ApplicationType("rule", "Rule", (), lambda _: None)


def place_of(path: str) -> Place:
    """Return the znodes to read for a rule's path, whose components may be patterns."""
    names = path.strip("/").split("/")
    fixed = next((at for at, name in enumerate(names) if set(name) & set("*?[")), len(names) - 1)
    reads = "/".join("*" if set(name) & set("*?[") else name for name in names[fixed:])
    return Place("/" + "/".join(names[:fixed]), (reads,))


def znode_readings(rule: ZnodeRuleConfig, snapshot: Snapshot, now: int) -> Iterator[tuple[str, RuleReading]]:
    """Return the readings of a rule: one for each matching znode, or a single one for "missing" and "scarce"."""
    depth = rule.path.count("/")
    matching = [
        path
        for path in snapshot.znodes
        if path.count("/") == depth and all(map(fnmatchcase, path.split("/"), rule.path.split("/")))
    ]
    severity = Severity(rule.severity)
    if rule.condition.kind in ("missing", "scarce"):
        needed = int(rule.condition.limit) or 1
        few = len(matching) < needed
        words = f"matches {count(len(matching), 'znode')} (limit {needed:,})"
        if rule.condition.kind == "missing":
            words = "doesn't exist" if few else "exists"
        unknown = few and (snapshot.unlisted or not snapshot.complete)
        yield rule.path, RuleReading(None if unknown else few, severity, f"{rule.path} {words}")
        return
    for path in sorted(matching)[:MATCHES_MAX]:
        true, words = _holds(rule.condition, snapshot.znodes[path], now)
        yield path, RuleReading(true, severity, f"{path} {words}")


def _holds(condition: ZnodeCondition, znode: Znode, now: int) -> tuple[bool | None, str]:
    """Check a znode against a condition. Return the result (None: unknown) and a description of the znode's state."""
    stat, limit = znode.stat, condition.limit
    if stat is None:
        return None, f"can't be read: {znode.trouble}"
    match condition.kind:
        case "exists":
            return True, "exists"
        case "changed":
            recent = now - stat.mtime < RECENT_MS
            return recent, "has changed" if recent else "hasn't changed for 5 minutes"
        case "fewer" | "more":
            words = f"has {count(stat.numChildren, 'child', 'children')} (limit {limit:,.0f})"
            return (stat.numChildren < limit if condition.kind == "fewer" else stat.numChildren > limit), words
        case "older":
            old = now - stat.mtime > 1000 * limit
            return old, f"{'was last' if old else 'was'} changed {duration((now - stat.mtime) // 60_000 * 60_000)} ago"
    text = (znode.value or b"").decode(errors="replace")
    true = re2.search(condition.expression, text) is not None
    return true, f"{'matches' if true else 'no longer matches'} the expression"


@dataclass(slots=True)
class _Watched:
    """A znode rule in one cluster, with the last snapshot of the znodes that it checks."""

    rule: ZnodeRuleConfig
    follower: Follower
    snapshot: Snapshot | None = None


def to_subject(rule: str, path: str) -> str:
    """Return the subject of a section's incidents: its name, and the znode unless that must not be named."""
    return f"{rule} {path}".rstrip()


class _ZnodeTracker(RuleTracker[None]):
    """Keeps track of all `[rule:NAME]` sections, which have their own settings and share one name in events."""

    def __init__(self, engine: RuleEngine, watched: Mapping[tuple[str, str], _Watched]) -> None:
        super().__init__(engine, rules=())
        self._watched = watched

    def tracks(self, name: str) -> bool:
        return name == ZNODE_RULE

    def settings_in(self, cluster: str) -> Settings:
        def settings_of(key: Key) -> RuleConfig | None:
            watched = self._watched.get((cluster, key[1].partition(" ")[0]))
            return None if watched is None else RuleConfig(for_s=watched.rule.for_s)

        return settings_of

    def record_change(self, cluster: str, change: RuleTransition, now: int) -> None:
        phrases = to_phrases(change.reason)
        if RENAMED not in phrases:  # the rule hasn't resolved then, and no znode is named
            name, _, path = change.subject.partition(" ")
            instead = f"The rule {name} is firing." if change.firing else f"The rule {name} has resolved."
            reason = Phrase(to_full_text(phrases), instead, path or self._find_root(cluster, name))
            change = replace(change, reason=reason)
        super().record_change(cluster, change, now)

    def _find_root(self, cluster: str, rule: str) -> str:
        """Return the znode at or below which all are that a rule can match."""
        watched = self._watched.get((cluster, rule))
        if watched is None:
            return "/"
        names = watched.rule.path.strip("/").split("/")
        return "/" + "/".join(takewhile(lambda name: not set(name) & set("*?["), names))


class ZnodeRules(ContentRules):
    """Watches the znodes of all rules, and logs when rules fire and resolve."""

    def __init__(self, bus: Bus, clusters: ClusterService, apps: ApplicationService, engine: RuleEngine) -> None:
        self._watched: dict[tuple[str, str], _Watched] = {}
        self._apps = apps
        super().__init__(bus, clusters, engine, _ZnodeTracker(engine, self._watched))
        engine.add(self.tracker)

    def subscribers(self) -> Iterable[Subscriber]:
        yield CLUSTERS_CHANGED.subscriber(self._bus, self._on_clusters)

    async def stop(self) -> None:
        await super().stop()
        for watched in self._watched.values():
            watched.follower.stop()

    def _on_clusters(self, _message: str) -> None:
        """Update the watches after the rules or the clusters have changed."""
        wanted = {
            (cluster, rule.name): rule
            for cluster in self._clusters.names()
            for rule in self._engine.config().znode_rules
            if any(fnmatchcase(cluster, pattern) for pattern in rule.clusters)
        }
        for key, watched in list(self._watched.items()):
            if wanted.get(key) != watched.rule:
                watched.follower.stop()
                del self._watched[key]
        for key in wanted.keys() - self._watched.keys():
            self._watch(key, wanted[key])

    def _watch(self, key: tuple[str, str], rule: ZnodeRuleConfig) -> None:
        application = Application(NO_TYPE, rule.path, (place_of(rule.path),))

        async def keep(snapshot: Snapshot) -> None:
            if key in self._watched:
                self._watched[key].snapshot = snapshot

        follower = Follower(self._clusters, self._apps.reads, key[0], lambda: application, keep)
        self._watched[key] = _Watched(rule, follower)

    def _look(self, container: ClusterContainer) -> None:
        if not container.is_connected():
            self._forget(container.name)
        elif not self._log.offline():
            self.judge(container.name)

    def _forget(self, cluster: str) -> None:
        """Discard the snapshots of a cluster, because its data may have changed after an outage."""
        for (name, _), watched in self._watched.items():
            if name == cluster:
                watched.snapshot = None

    def judge(self, cluster: str) -> None:
        """Evaluate the rules of a cluster, and log changes."""
        now, gone = self._log.now(), "The znode no longer exists"
        watched = [entry for (name, _), entry in self._watched.items() if name == cluster]
        readings: dict[Key, RuleReading] = {}
        for entry in watched:
            if entry.snapshot is not None:
                of_rule = dict(znode_readings(entry.rule, entry.snapshot, now))
                if not self._named(cluster):
                    of_rule = {"": worst_of([*of_rule.values()] or [RuleReading(False, saw=gone)])}
                for path, reading in of_rule.items():
                    readings[ZNODE_RULE, to_subject(entry.rule.name, path)] = reading
        read = {entry.rule.name for entry in watched if entry.snapshot is not None}
        self._conclude(cluster, readings, lambda key: gone if key[1].partition(" ")[0] in read else "")
