"""The rule about what breaks soon."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from zkdash.common.checks import CheckResult
from zkdash.common.events import Severity
from zkdash.common.sentences import Phrase
from zkdash.common.spans import DAY_MS
from zkdash.common.words import first_sentence
from zkdash.config.rules import RuleConfig, Unit
from zkdash.rules.metric import format_amount
from zkdash.rules.rule import UNKNOWN, Evaluation, Evaluations, Rule

if TYPE_CHECKING:
    from zkdash.features.forecast.checks import Forecast

WHOLE_CLUSTER = ""
"""The subject of an evaluation that is about no single server."""
CHECKS_FORGOTTEN_AT_RESTART = frozenset({"sequence", "certificate between servers"})
"""Checks with dates that are only made on request, and whose results aren't stored."""
ABSENT_SERVERS_CHECK_NAME = "absent-servers"
"""The check that is skipped if some servers report no data."""
ALL_FORECASTS_CHECK_NAME = "forecasts"
"""The check that is skipped if no server reports data."""


@dataclass(frozen=True, slots=True)
class Outlook:
    """The forecasts of a cluster at the time `now` (UTC ms); None if none have been made yet.

    `checks` are the results of their checks. `predicted_at_by_check` says when something breaks (UTC ms),
    by the last dated forecast that each check has made since zkdash started.
    """

    forecasts: Sequence[Forecast] | None
    now: int
    checks: Sequence[CheckResult] = ()
    predicted_at_by_check: Mapping[str, int] = field(default_factory=dict)


def _is_relevant_check_skipped(outlook: Outlook, limit_days: float) -> bool:
    """Return whether a check that may have made the rule fire can't be made now.

    Other checks don't count, because some are never possible, and the rule would never resolve.
    """
    skipped_by_check = {result.check: result for result in outlook.checks if result.has_finding is None}
    if ABSENT_SERVERS_CHECK_NAME in skipped_by_check or ALL_FORECASTS_CHECK_NAME in skipped_by_check:
        return True

    deadline = outlook.now + limit_days * DAY_MS
    firing_checks = {check for check, at in outlook.predicted_at_by_check.items() if at < deadline}
    if firing_checks:
        firing_checks.discard("sequence")  # its finding stays until the znodes are counted again
        return any(check in skipped_by_check for check in firing_checks)

    # It may have fired before zkdash started. Without a remedy, the check wasn't possible then either.
    return any(check in skipped_by_check and skipped_by_check[check].remedy for check in CHECKS_FORGOTTEN_AT_RESTART)


def _evaluate_breaks_soon(outlook: Outlook, settings: RuleConfig) -> Evaluations:
    if outlook.forecasts is None:
        return {WHOLE_CLUSTER: UNKNOWN}

    nearest = _find_nearest_dated_forecast(outlook.forecasts)
    days_left = math.inf
    if nearest is not None and nearest.at is not None:
        days_left = (nearest.at - outlook.now) / DAY_MS

    is_critical = settings.critical is not None and days_left < settings.critical
    limit_days = settings.critical if is_critical or settings.warning is None else settings.warning

    if nearest is not None and limit_days is not None and days_left < limit_days:
        when = "Now" if days_left <= 0 else f"Within {format_amount(math.ceil(days_left), 'day')}"
        evaluation = Evaluation(
            is_true=True,
            severity=Severity.CRITICAL if is_critical else Severity.WARNING,
            summary=Phrase(
                f"{when}: {first_sentence(nearest.text)}", instead=f"{when}: A limit is reached", path=nearest.path
            ),
            limit=format_amount(limit_days, "day"),
            advice="the mitigation on the Risks page",
        )
        return {WHOLE_CLUSTER: evaluation}

    if limit_days is not None and _is_relevant_check_skipped(outlook, limit_days):
        return {WHOLE_CLUSTER: UNKNOWN}
    return {WHOLE_CLUSTER: Evaluation(is_true=False, summary="No known risk is due soon")}


def _find_nearest_dated_forecast(forecasts: Sequence[Forecast]) -> Forecast | None:
    dated_forecasts = [forecast for forecast in forecasts if forecast.dated and forecast.at is not None]
    return min(dated_forecasts, key=lambda forecast: (forecast.at, forecast.text), default=None)


BREAKS_SOON = Rule(
    name="breaks-soon",
    title="risk due soon",
    description="Days until the nearest [forecast](forecasts.md) risk is due.",
    severity="warning",
    default="off",
    on="7",
    unit=Unit.DAYS,
    is_lower_limit=True,
    condition=_evaluate_breaks_soon,
    firing="has a risk that is due soon",
    resolved="no longer has a risk that is due soon",
)
RULES = (BREAKS_SOON,)
