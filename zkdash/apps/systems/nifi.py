"""Apache NiFi: the cluster coordinator, the primary node, and the nodes that could take over.

Source: CuratorLeaderElectionManager of NiFi 2, which uses Curator's LeaderSelector.
"""

from __future__ import annotations

from dataclasses import dataclass

from zkdash.apps.application import Names, application_type
from zkdash.apps.model import Membership, Model, Problem, Reading, Rule, Znodes
from zkdash.common.words import count
from zkdash.zookeeper import paths
from zkdash.zookeeper.states import Severity

ROLES = {
    "Cluster Coordinator": "nodes can't join, and flows can't be changed",
    "Primary Node": "processors that run only on the primary node stand still",
}
"""What happens if nobody has a role."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NiFi(Model):
    """A NiFi cluster. `nodes` are those that take part in an election. A role is "" if nobody has it."""

    coordinator: str
    primary: str
    nodes: tuple[str, ...]

    def membership(self) -> Membership:
        roles = {"cluster coordinator": self.coordinator, "primary node": self.primary}
        return Membership(frozenset(f"node {name}" for name in self.nodes), roles)


def _looks_like_root(names: Names, path: str) -> bool:
    return "leaders" in names.of(path) and bool(ROLES.keys() & names.of(paths.join(path, "leaders")))


def _read_model(reading: Reading) -> NiFi:
    znodes = reading.root
    candidates = {role: _read_candidates(znodes, f"leaders/{role}") for role in ROLES}
    leaders = {role: next(iter(nodes), "") for role, nodes in candidates.items()}
    nodes = tuple(sorted({node for nodes in candidates.values() for node in nodes}))
    missing = [role for role, leader in leaders.items() if not leader]

    return NiFi(
        summary=", ".join([count(len(nodes), "node"), *(f"no {role.lower()}" for role in missing)]),
        problems=tuple(
            Problem(
                Rule.UNAVAILABLE, f"There is no {role.lower()}: {ROLES[role]}.", role, Severity.CRITICAL,
                znodes.path("leaders"), brief=bool(nodes),
            )
            for role in missing
        ),
        coordinator=leaders["Cluster Coordinator"],
        primary=leaders["Primary Node"],
        nodes=nodes,
    )  # fmt: skip


def _read_candidates(znodes: Znodes, path: str) -> list[str]:
    """Return the addresses in an election, of which the first one leads."""
    return [znodes.text(f"{path}/{name}") for name in sorted(znodes.names(path), key=lambda name: name[-10:])]


APPLICATION = application_type(__file__, _read_model, fits=_looks_like_root)
