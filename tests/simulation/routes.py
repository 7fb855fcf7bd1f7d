"""The routes to chats and hooks: webhooks in every story, and scripts and Discord in some."""

from __future__ import annotations

from typing import NamedTuple

from tests.simulation.stories import Setup

ESCALATE_AFTER_S = 100
GUARDED_ROUTE = "guarded"
"""Its script begins with the guide's line, and so leaves at a test or an outage that is over."""
TEAM_ROUTE = "streaming"
OTHER_TEAM_ROUTE = "payments"
"""Nothing ever fails in its paths."""
OWNER_ROUTE = "owner"


class Route(NamedTuple):
    name: str
    on: str = "LOST, CRITICAL, RECOVERED"
    is_hook: bool = False
    path: int | None = None
    """A team's route only has this path, and escalates to the boss."""
    rules_for_outage: int = 1
    """How many of its rules may each report the same outage: the session's, and that of the probes."""
    type: str = "webhook"
    has_template: bool = False
    znodes: str = ""
    """Its option `paths`."""
    leaves_to_teams: bool = False

    @property
    def gets_losses(self) -> bool:
        return self.on != "RECOVERED"

    @property
    def gets_recoveries(self) -> bool:
        return self.on != "LOST"

    @property
    def gets_every_change(self) -> bool:
        """Whether flapping doesn't delay its losses."""
        gets_json = self.type == "webhook" and not self.has_template
        return (self.is_hook or gets_json) and self.gets_recoveries

    @property
    def joins_no_leader(self) -> bool:
        """Whether it hears of an outage as `no-leader`, and then not again as LOST. Only people read such a chat."""
        return self.type == "discord" and self.on == "*"

    @property
    def is_for_escalations(self) -> bool:
        return self.on == "none"


def list_routes(setup: Setup) -> list[Route]:
    routes = [
        Route("chat", has_template=True),
        Route("everything", on="*", rules_for_outage=2),
        Route("hook", on="LOST, RECOVERED", is_hook=True),
        Route("restart", on="LOST", is_hook=True),
        Route("resume", on="RECOVERED", is_hook=True),
        Route("boss", on="none", is_hook=True),
        *(Route(f"team{path}", path=path) for path in range(1, setup.paths + 1)),
    ]
    if setup.script_habits:
        routes.append(Route(GUARDED_ROUTE, on="LOST", is_hook=True, type="command"))
        routes.append(Route("sms", on="LOST, RECOVERED", is_hook=True, type="command"))
    if setup.discord_on:
        routes.append(Route("discord", on=setup.discord_on, type="discord"))
    if setup.team_paths:
        routes.append(Route(TEAM_ROUTE, has_template=True, znodes=setup.team_paths))
        routes.append(Route(OTHER_TEAM_ROUTE, has_template=True, znodes="/services/payments"))
        routes.append(Route(OWNER_ROUTE, has_template=True, leaves_to_teams=True))
    return routes
