"""The routes to webhooks that every story has."""

from __future__ import annotations

from typing import NamedTuple

from tests.simulation.stories import Setup

ESCALATE_AFTER_S = 100


class Route(NamedTuple):
    name: str
    on: str = "LOST, CRITICAL, RECOVERED"
    is_hook: bool = False
    path: int | None = None
    """A team's route only has this path, and escalates to the boss."""
    rules_for_outage: int = 1
    """How many of its rules may each report the same outage: the session's, and that of the probes."""

    @property
    def gets_losses(self) -> bool:
        return self.on != "RECOVERED"

    @property
    def gets_recoveries(self) -> bool:
        return self.on != "LOST"

    @property
    def is_for_escalations(self) -> bool:
        return self.on == "none"


def list_routes(setup: Setup) -> list[Route]:
    return [
        Route("chat"),
        Route("everything", on="*", rules_for_outage=2),
        Route("hook", on="LOST, RECOVERED", is_hook=True),
        Route("restart", on="LOST", is_hook=True),
        Route("resume", on="RECOVERED", is_hook=True),
        Route("boss", on="none", is_hook=True),
        *(Route(f"team{path}", path=path) for path in range(1, setup.paths + 1)),
    ]
