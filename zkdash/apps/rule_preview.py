"""Try a znode rule on the current znodes, without alerts."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from zkdash.apps.model import Snapshot
from zkdash.apps.reading import ApplicationReader
from zkdash.apps.znode_rules import check_znodes, describe_unchecked, evaluate_path, search_values, to_application
from zkdash.common.clock import now_ms
from zkdash.config.rules import ZnodeRuleConfig
from zkdash.rules.rule import Evaluation

if TYPE_CHECKING:
    from zkdash.znodes.reader import ClusterReader

MAX_PREVIEWED_ZNODES = 20


@dataclass(frozen=True, slots=True, kw_only=True)
class RulePreview:
    """A rule's current results. `evaluations` are the first ones by path, and the counts cover all."""

    evaluations: Mapping[str, Evaluation]
    match_count: int
    firing_count: int
    unchecked: str
    """Which znodes couldn't be checked."""


async def evaluate_now(cluster: ClusterReader, rule: ZnodeRuleConfig) -> RulePreview:
    reader = ApplicationReader(to_application(rule))  # a rule's znodes are read like an application's
    snapshot = await search_values(rule, await reader.read(cluster.bulk()))
    return build_rule_preview(rule, snapshot, now_ms())


def build_rule_preview(rule: ZnodeRuleConfig, snapshot: Snapshot, now: int) -> RulePreview:
    """Return a rule's results, beginning with the znodes that would trigger an alert."""
    results = check_znodes(rule, snapshot, now)
    firing_first = sorted(results, key=lambda path: (not results[path], path))
    return RulePreview(
        evaluations={path: evaluate_path(rule, snapshot, path, now) for path in firing_first[:MAX_PREVIEWED_ZNODES]},
        match_count=len(results),
        firing_count=sum(map(bool, results.values())),
        unchecked=describe_unchecked(rule, snapshot),
    )


def suggest_rule_name(path: str) -> str:
    plain_names = [name for name in path.split("/") if re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9_-]{0,39}", name)]
    return plain_names[-1] if plain_names else "znodes"
