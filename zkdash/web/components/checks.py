"""What zkdash can and can't see in a cluster. Each feature reports the results of its own checks."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass

from aiohttp import web

from zkdash.common.checks import CheckResult, Outcome
from zkdash.common.words import as_sentence
from zkdash.znodes.reader import ClusterReader

ReadChecks = Callable[[web.Request, ClusterReader], Awaitable[Sequence[CheckResult]]]
"""Returns a feature's latest results. It asks no server, because open pages call it every few seconds."""
CHECKS: web.AppKey[Sequence[ReadChecks]] = web.AppKey("checks")


@dataclass(frozen=True, slots=True)
class Gap:
    """Checks that weren't made for the same reason. `explanation` has the reason and the remedy, as sentences."""

    titles: tuple[str, ...]
    explanation: str
    since: int | None


def list_checked(results: Iterable[CheckResult]) -> list[str]:
    """Return the titles of the checks that were made, with or without a finding."""
    return [result.title for result in results if result.outcome is not Outcome.NOT_CHECKED]


def find_oldest_count_time(results: Iterable[CheckResult]) -> int | None:
    """Return the time (UTC ms) of the oldest count of znodes that the checks use; None if they use none."""
    return min((result.counted_at for result in results if result.counted_at is not None), default=None)


def group_by_reason(results: Iterable[CheckResult]) -> list[Gap]:
    """Return the checks that weren't made. A group has the latest time of its checks, which is true for all of them."""
    results_by_explanation: dict[str, list[CheckResult]] = {}
    for result in results:
        if result.outcome is Outcome.NOT_CHECKED:
            explanation = f"{as_sentence(result.reason)}. {result.remedy}".rstrip()
            results_by_explanation.setdefault(explanation, []).append(result)

    gaps = []
    for explanation, group in results_by_explanation.items():
        since = max((result.since for result in group if result.since is not None), default=None)
        gaps.append(Gap(tuple(result.title for result in group), explanation, since))
    return gaps
