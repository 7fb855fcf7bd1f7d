"""Rules about single znodes, from `[rule:NAME]`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from itertools import takewhile
from typing import TYPE_CHECKING, Any

import re2

from zkdash.apps.application import Application, ApplicationType, Place
from zkdash.apps.model import Snapshot, Znode
from zkdash.apps.reading import Follower
from zkdash.apps.rules import RENAMED, ContentRules, worst_of
from zkdash.common.clock import duration
from zkdash.common.sentences import Phrase, to_full_text, to_phrases
from zkdash.common.words import count
from zkdash.config.rules import ZNODE_RULE, RuleConfig, ZnodeCondition, ZnodeRuleConfig
from zkdash.ensemble.rule_service import RuleLog
from zkdash.ensemble.rules import Key, RuleReading, RuleTransition
from zkdash.zookeeper.states import Severity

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


class ZnodeRules(ContentRules):
    """Watches the znodes of all rules, and logs when rules fire and resolve."""

    def __init__(self, app: Any, log: RuleLog) -> None:
        super().__init__(app, log)
        self._watched: dict[tuple[str, str], _Watched] = {}

    def heard(self) -> Iterable[tuple[str, Callable[..., object]]]:
        return (("Clusters.changed!", self._on_clusters),)

    async def stop(self) -> None:
        await super().stop()
        for watched in self._watched.values():
            watched.follower.stop()

    def _on_clusters(self, _message: str) -> None:
        """Update the watches after the rules or the clusters have changed."""
        wanted = {
            (cluster, rule.name): rule
            for cluster in self.App.clusters.names()
            for rule in self.App.config.znode_rules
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

        follower = Follower(self.App, key[0], lambda: application, keep)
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
                readings |= {(entry.rule.name, path): reading for path, reading in of_rule.items()}
        read = {entry.rule.name for entry in watched if entry.snapshot is not None}
        rules = {entry.rule.name: RuleConfig(for_s=entry.rule.for_s) for entry in watched}
        self._conclude(cluster, readings, rules, lambda key: gone if key[0] in read else "")

    def _key_of(self, rule: str, subject: str) -> Key | None:
        name, _, path = subject.partition(" ")
        return (name, path) if rule == ZNODE_RULE else None

    def _in_log(self, rule: str, subject: str) -> Key:
        return ZNODE_RULE, f"{rule} {subject}".rstrip()

    def _record_change(self, cluster: str, change: RuleTransition, now: int) -> None:
        phrases = to_phrases(change.reason)
        if RENAMED not in phrases:  # the rule hasn't resolved then, and no znode is named
            word = "is firing" if change.firing else "has resolved"
            path = change.subject or self._find_root(cluster, change.rule)
            change = replace(change, reason=Phrase(to_full_text(phrases), f"The rule {change.rule} {word}.", path))
        super()._record_change(cluster, change, now)

    def _find_root(self, cluster: str, rule: str) -> str:
        """Return the znode at or below which all are that a rule can match."""
        watched = self._watched.get((cluster, rule))
        if watched is None:
            return "/"
        names = watched.rule.path.strip("/").split("/")
        return "/" + "/".join(takewhile(lambda name: not set(name) & set("*?["), names))
