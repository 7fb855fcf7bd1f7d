"""An application whose open tills are ephemeral znodes, such as /shop/tills/north with {"port": 7001}."""

from __future__ import annotations

from dataclasses import dataclass

from zkdash.apps.application import application_type
from zkdash.apps.model import Membership, Model, Problem, Reading, Rule
from zkdash.common.words import count
from zkdash.zookeeper.states import Severity


@dataclass(frozen=True, slots=True, kw_only=True)
class Shop(Model):
    port_by_till: dict[str, int | None]

    def membership(self) -> Membership:
        """Return the members. The timeline shows when one leaves or joins."""
        return Membership(frozenset(f"till {name}" for name in self.port_by_till))


def _read(reading: Reading) -> Shop:
    znodes = reading.root
    port_by_till = {name: znodes.json(f"tills/{name}").number("port") for name in znodes.names("tills")}

    problems = []
    if not port_by_till:
        no_tills = Problem(
            rule=Rule.UNAVAILABLE,
            text="No till is open.",
            subject="tills",
            severity=Severity.CRITICAL,
            path=znodes.path("tills"),
        )
        problems.append(no_tills)
    return Shop(summary=count(len(port_by_till), "till"), problems=tuple(problems), port_by_till=port_by_till)


APPLICATION = application_type(__file__, _read)
