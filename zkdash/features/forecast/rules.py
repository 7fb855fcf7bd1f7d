"""The rule about what breaks soon."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from zkdash.common.sentences import Phrase
from zkdash.common.spans import DAY_MS
from zkdash.common.words import first_sentence
from zkdash.config.rules import RuleConfig, Unit
from zkdash.rules.metric import format_amount
from zkdash.rules.rule import UNKNOWN, Readings, Rule, RuleReading
from zkdash.zookeeper.states import Severity

if TYPE_CHECKING:
    from zkdash.features.forecast.checks import Forecast


@dataclass(frozen=True, slots=True)
class Outlook:
    """The forecasts of a cluster at the time `now` (UTC ms); None if none have been made yet."""

    forecasts: Sequence[Forecast] | None
    now: int


def _breaks_soon(outlook: Outlook, settings: RuleConfig) -> Readings:
    if outlook.forecasts is None:
        return {"": UNKNOWN}
    dated = [forecast for forecast in outlook.forecasts if forecast.dated and forecast.at is not None]
    first = min(dated, key=lambda forecast: (forecast.at, forecast.text), default=None)
    days = math.inf if first is None or first.at is None else (first.at - outlook.now) / DAY_MS
    is_critical = settings.critical is not None and days < settings.critical
    limit = settings.critical if is_critical or settings.warning is None else settings.warning
    if first is None or limit is None or days >= limit:
        return {"": RuleReading(False, saw="Nothing is known to break soon")}

    when = "Now" if days <= 0 else f"Within {format_amount(math.ceil(days), 'day')}"
    reading = RuleReading(
        True,
        severity=Severity.CRITICAL if is_critical else Severity.WARNING,
        saw=Phrase(f"{when}: {first_sentence(first.text)}", f"{when}: Something breaks", first.path),
        limit=format_amount(limit, "day"),
        next="“What breaks next”, which says what prevents it",
    )
    return {"": reading}


BREAKS_SOON = Rule(
    name="breaks-soon",
    description="Days until something breaks that [forecasts](forecasts.md) have a date for.",
    severity="warning",
    default="off",
    on="7",
    unit=Unit.DAYS,
    is_lower_limit=True,
    condition=_breaks_soon,
    firing="has something that will break soon",
    resolved="has nothing any more that will break soon",
)
RULES = (BREAKS_SOON,)
