"""Rules about single znodes, from `[rule:NAME]`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from functools import partial
from itertools import takewhile
from typing import TYPE_CHECKING

import re2

from zkdash.apps.application import Application, ApplicationType, Subtree
from zkdash.apps.model import Snapshot, Znode
from zkdash.apps.reading import ApplicationWatcher
from zkdash.apps.rule_service import RECONFIGURED_REASON, ContentRules
from zkdash.apps.service import ApplicationService
from zkdash.common.bus import Bus, Subscriber
from zkdash.common.clock import format_duration
from zkdash.common.events import Severity
from zkdash.common.sentences import Phrase, to_full_text, to_phrases
from zkdash.common.spans import MINUTE_MS
from zkdash.common.words import count
from zkdash.config.rules import ZNODE_RULE, RuleConfig, ZnodeCondition, ZnodeRuleConfig
from zkdash.rules.engine import RuleEngine, RuleTracker
from zkdash.rules.firing import RuleKey, RuleTransition, SettingsLookup
from zkdash.rules.rule import UNKNOWN, Evaluation
from zkdash.zookeeper.service import ClusterService
from zkdash.zookeeper.topics import CLUSTERS_CHANGED

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer

RECENT_CHANGE_MS = 5 * MINUTE_MS
"""How long the condition "changed" stays true after a znode has changed."""
MAX_MATCHES = 100
"""How many znodes a rule checks. If more match, it only checks the first ones."""
RULE_APPLICATION_TYPE = ApplicationType(name="rule", title="Rule", forms=(), read=lambda _: None)
_CONDITIONS_ON_MATCH_COUNT = ("missing", "scarce")
ZNODE_GONE_REASON = "The znode no longer exists"


def to_application(rule: ZnodeRuleConfig) -> Application:
    """Describe a rule's znodes as an application, so that they can be read and followed like one."""
    return Application(RULE_APPLICATION_TYPE, rule.path, (to_subtree(rule.path),))


def to_subtree(path: str) -> Subtree:
    """Return the znodes to read for a rule's path, whose components may be patterns."""
    names = path.strip("/").split("/")
    root_names = _take_until_pattern(names[:-1])
    names_below = ["*" if _is_pattern(name) else name for name in names[len(root_names) :]]
    return Subtree(path="/" + "/".join(root_names), read_patterns=("/".join(names_below),))


def _take_until_pattern(names: Iterable[str]) -> list[str]:
    return list(takewhile(lambda name: not _is_pattern(name), names))


def _is_pattern(name: str) -> bool:
    return any(character in name for character in "*?[")


def evaluate_znode_rule(rule: ZnodeRuleConfig, snapshot: Snapshot, now: int) -> dict[str, Evaluation]:
    """Return a rule's evaluations by path: one for each matching znode, or a single one for "missing" and "scarce"."""
    patterns = rule.path.split("/")
    matching_paths = [path for path in snapshot.znodes if _matches_patterns(path, patterns)]
    if rule.condition.kind in _CONDITIONS_ON_MATCH_COUNT:
        may_have_missed_some = bool(snapshot.listing_errors) or not snapshot.complete
        return {rule.path: _check_match_count(rule, len(matching_paths), may_have_missed_some=may_have_missed_some)}

    evaluations_by_path = {}
    for path in sorted(matching_paths)[:MAX_MATCHES]:
        is_true, description = _check_condition(rule.condition, snapshot.znodes[path], now)
        evaluations_by_path[path] = Evaluation(is_true, Severity(rule.severity), f"{path} {description}")
    return evaluations_by_path


def _checks_path(rule: ZnodeRuleConfig, path: str) -> bool:
    """Return whether a rule can have an evaluation for this path."""
    if rule.condition.kind in _CONDITIONS_ON_MATCH_COUNT:
        return path == rule.path
    return _matches_patterns(path, rule.path.split("/"))


def _matches_patterns(path: str, patterns: list[str]) -> bool:
    names = path.split("/")
    return len(names) == len(patterns) and all(map(fnmatchcase, names, patterns))


def _check_match_count(rule: ZnodeRuleConfig, match_count: int, *, may_have_missed_some: bool) -> Evaluation:
    min_count = int(rule.condition.limit) or 1  # "missing" has no limit: one znode is enough
    has_too_few = match_count < min_count

    if rule.condition.kind == "scarce":
        text = f"{rule.path} matches {count(match_count, 'znode')} (limit {min_count:,})"
    elif has_too_few:
        text = f"{rule.path} doesn't exist"
    else:
        text = f"{rule.path} exists"

    is_true = None if has_too_few and may_have_missed_some else has_too_few
    return Evaluation(is_true, Severity(rule.severity), text)


def _check_condition(condition: ZnodeCondition, znode: Znode, now: int) -> tuple[bool | None, str]:
    """Return whether a znode meets a condition (None: unknown), and a description of its state."""
    stat = znode.stat
    if stat is None:
        return None, f"can't be read: {znode.error}"

    age_ms = now - stat.mtime
    match condition.kind:
        case "exists":
            return True, "exists"

        case "changed":
            if age_ms < RECENT_CHANGE_MS:
                return True, "has changed"
            return False, "hasn't changed for 5 minutes"

        case "fewer" | "more":
            description = f"has {count(stat.numChildren, 'child', 'children')} (limit {condition.limit:,.0f})"
            if condition.kind == "fewer":
                return stat.numChildren < condition.limit, description
            return stat.numChildren > condition.limit, description

        case "older":
            age = format_duration(age_ms // MINUTE_MS * MINUTE_MS)
            if age_ms > 1000 * condition.limit:
                return True, f"was last changed {age} ago"
            return False, f"was changed {age} ago"

    text = (znode.value or b"").decode(errors="replace")
    if re2.search(condition.expression, text) is not None:
        return True, "matches the expression"
    return False, "no longer matches the expression"


@dataclass(slots=True)
class _WatchedRule:
    """A znode rule in one cluster, with the last snapshot of the znodes that it checks."""

    rule: ZnodeRuleConfig
    watcher: ApplicationWatcher
    snapshot: Snapshot | None = None


def to_subject(rule_name: str, path: str) -> str:
    """Return the subject of a section's incidents: its name and the znode."""
    return f"{rule_name} {path}".rstrip()


def _extract_rule_name(key: RuleKey) -> str:
    _, subject = key
    return subject.partition(" ")[0]  # a subject is "NAME PATH"


class _ZnodeTracker(RuleTracker[None]):
    """Keeps track of all `[rule:NAME]` sections, which have their own settings and share one name in events."""

    def __init__(self, engine: RuleEngine, watched: Mapping[tuple[str, str], _WatchedRule]) -> None:
        super().__init__(engine, rules=())
        self._watched_rules = watched

    def tracks(self, name: str) -> bool:
        return name == ZNODE_RULE

    def get_settings_lookup(self, cluster: str) -> SettingsLookup:
        def get_settings(key: RuleKey) -> RuleConfig | None:
            watched = self._watched_rules.get((cluster, _extract_rule_name(key)))
            return None if watched is None else RuleConfig(for_s=watched.rule.for_s)

        return get_settings

    def record_change(self, cluster: str, change: RuleTransition, now: int) -> None:
        if not change.is_unwatched:  # such a reason names no znode
            reason = to_full_text(to_phrases(change.reason))
            change = replace(change, reason=self._restrict_to_viewers_of_znode(cluster, change, reason))
        super().record_change(cluster, change, now)

    def _restrict_to_viewers_of_znode(self, cluster: str, change: RuleTransition, reason: str) -> Phrase:
        """Return the reason with a replacement for people who may not see the znode that it names."""
        rule_name, _, path = change.subject.partition(" ")
        without_path = f"Rule {rule_name} is firing." if change.firing else f"Rule {rule_name} has resolved."
        return Phrase(reason, instead=without_path, path=path or self._find_root_of_rule(cluster, rule_name))

    def _find_root_of_rule(self, cluster: str, rule: str) -> str:
        """Return the deepest znode whose subtree contains all that a rule can match."""
        watched = self._watched_rules.get((cluster, rule))
        if watched is None:
            return "/"
        names = watched.rule.path.strip("/").split("/")
        return "/" + "/".join(_take_until_pattern(names))


class ZnodeRules(ContentRules):
    """Watches the znodes of all rules, and logs when rules fire and resolve."""

    def __init__(self, bus: Bus, clusters: ClusterService, apps: ApplicationService, engine: RuleEngine) -> None:
        self._watched_rules: dict[tuple[str, str], _WatchedRule] = {}
        self._apps = apps
        super().__init__(bus, clusters, engine, _ZnodeTracker(engine, self._watched_rules))
        engine.add(self.tracker)

    def subscribers(self) -> Iterable[Subscriber]:
        yield CLUSTERS_CHANGED.subscriber(self._bus, self._on_clusters_changed)

    async def stop(self) -> None:
        await super().stop()
        for watched in self._watched_rules.values():
            watched.watcher.stop()

    def _on_clusters_changed(self, _message: str) -> None:
        """Update the watches after the rules or the clusters have changed."""
        rule_by_cluster_and_name = {}
        clusters = [container.config.identity for container in self._clusters]
        for rule in self._engine.config().znode_rules:
            for cluster in rule.select(clusters):
                rule_by_cluster_and_name[cluster, rule.name] = rule

        for key, watched in list(self._watched_rules.items()):
            if rule_by_cluster_and_name.get(key) != watched.rule:
                watched.watcher.stop()
                del self._watched_rules[key]
                self._note_reconfigured(*key)

        for (cluster, rule_name), rule in rule_by_cluster_and_name.items():
            if (cluster, rule_name) not in self._watched_rules:
                self._start_watching(cluster, rule)
        self._forget_removed_clusters()

    def _note_reconfigured(self, cluster: str, rule_name: str) -> None:
        for key in self.tracker.states_by_cluster.get(cluster, {}):
            if _extract_rule_name(key) == rule_name:
                self._reconfigured_keys.setdefault(cluster, set()).add(key)

    def _start_watching(self, cluster: str, rule: ZnodeRuleConfig) -> None:
        key = (cluster, rule.name)
        application = to_application(rule)

        async def store_snapshot(snapshot: Snapshot) -> None:
            if key in self._watched_rules:
                self._watched_rules[key].snapshot = snapshot

        watcher = ApplicationWatcher(
            cluster,
            clusters=self._clusters,
            open_reads=self._apps.open_reads,
            get_application=lambda: application,
            on_snapshot=store_snapshot,
        )
        self._watched_rules[key] = _WatchedRule(rule, watcher)

    def _check_cluster(self, container: ClusterContainer) -> None:
        self.tracker.end_unwatched(container.name, partial(self._explain_if_path_changed, container.name))
        if not container.is_connected():
            self._discard_snapshots(container.name)
        elif not self._rule_log.offline():
            self.evaluate_rules(container.name)

    def _explain_if_path_changed(self, cluster: str, key: RuleKey) -> str:
        _, subject = key
        rule_name, _, path = subject.partition(" ")
        watched = self._watched_rules.get((cluster, rule_name))
        return RECONFIGURED_REASON if watched and path and not _checks_path(watched.rule, path) else ""

    def _discard_snapshots(self, cluster: str) -> None:
        """The data may have changed by the end of an outage."""
        for watched in self._list_watched_rules(cluster):
            watched.snapshot = None

    def _list_watched_rules(self, cluster: str) -> list[_WatchedRule]:
        return [watched for (rule_cluster, _rule), watched in self._watched_rules.items() if rule_cluster == cluster]

    def evaluate_rules(self, cluster: str) -> None:
        """Evaluate the rules of a cluster, and log changes."""
        now = self._rule_log.now()
        evaluations: dict[RuleKey, Evaluation] = {}
        evaluated_rules = set()

        for watched in self._list_watched_rules(cluster):
            if watched.snapshot is None:
                continue
            evaluated_rules.add(watched.rule.name)

            for path, evaluation in evaluate_znode_rule(watched.rule, watched.snapshot, now).items():
                evaluations[ZNODE_RULE, to_subject(watched.rule.name, path)] = evaluation

        def evaluate_absence(key: RuleKey) -> Evaluation:
            was_read = _extract_rule_name(key) in evaluated_rules
            return Evaluation(is_true=False, summary=ZNODE_GONE_REASON) if was_read else UNKNOWN

        self._report_evaluations(cluster, evaluations, evaluate_absence)
