"""An application with only what the plugin guide requires."""

from __future__ import annotations

from dataclasses import dataclass

from zkdash.apps.application import application_type
from zkdash.apps.model import Membership, Model, Problem, Reading, Rule
from zkdash.common.words import count
from zkdash.zookeeper.states import Severity


@dataclass(frozen=True, slots=True, kw_only=True)
class Shop(Model):
    ports: dict[str, int | None]

    def membership(self) -> Membership:
        return Membership(frozenset(f"till {name}" for name in self.ports))


def _read(reading: Reading) -> Shop:
    znodes = reading.root
    ports = {name: znodes.json(f"tills/{name}").number("port") for name in znodes.names("tills")}

    problems = []
    if not znodes.text("manager"):
        path = znodes.path("manager")
        problems.append(Problem(Rule.UNAVAILABLE, "The shop has no manager.", "manager", Severity.CRITICAL, path))
    return Shop(summary=count(len(ports), "till"), problems=tuple(problems), ports=ports)


APPLICATION = application_type(__file__, _read)
