"""Routes and silences for tests of the planner."""

from __future__ import annotations

from tests.support.builders.observations import T0
from zkdash.alerts.silences import Matchers, Silence, SilenceSource

EVERYTHING = frozenset({"*"})


def silence(start: float, end: float | None, window: str = "", **matchers: tuple[str, ...]) -> Silence:
    ends_at = None if end is None else T0 + round(end * 1000)
    return Silence(
        1, Matchers(**matchers), T0 + round(start * 1000), ends_at, window, "upgrade", "ada", SilenceSource.PAGE, T0
    )
