"""A company's own application, written after the plugin guide of zkdash 2.0.0."""

from __future__ import annotations

from dataclasses import dataclass

from zkdash.apps.application import application_type
from zkdash.apps.model import MemberGroup, Membership, Model, Problem, Reading, Rule, Znodes
from zkdash.common.words import count
from zkdash.zookeeper.states import Severity


@dataclass(frozen=True, slots=True, kw_only=True)
class Shop(Model):
    ports: dict[str, int | None]

    def membership(self) -> Membership:
        return Membership(frozenset(f"till {name}" for name in self.ports))

    def member_groups(self) -> list[MemberGroup]:
        return [MemberGroup("till", tuple(self.ports)), MemberGroup("customer", (), service="web", is_counted=False)]


def _parse_port(znodes: Znodes, name: str) -> int | None:
    return znodes.json(f"tills/{name}").number("port")


def _read(reading: Reading) -> Shop:
    znodes = reading.root
    ports = {name: znodes.parse_if_changed([f"tills/{name}"], _parse_port, name) for name in znodes.names("tills")}

    problems = []
    if not znodes.text("manager"):
        path = znodes.path("manager")
        problems.append(Problem(Rule.UNAVAILABLE, "The shop has no manager.", "manager", Severity.CRITICAL, path))
    return Shop(summary=count(len(ports), "till"), problems=tuple(problems), ports=ports)


APPLICATION = application_type(__file__, _read)
