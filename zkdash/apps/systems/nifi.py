"""Apache NiFi: the cluster coordinator, the primary node, and the nodes that could take over.

Source: CuratorLeaderElectionManager of NiFi 2, which uses Curator's LeaderSelector.
"""

from __future__ import annotations

from dataclasses import dataclass

from zkdash.apps.application import ChildNames, application_type
from zkdash.apps.model import MemberGroup, Membership, Model, Problem, Reading, Rule, Znodes, sort_by_sequence_number
from zkdash.common.events import Severity
from zkdash.common.words import count
from zkdash.zookeeper import paths

EFFECT_BY_MISSING_ROLE = {
    "Cluster Coordinator": "nodes can't join, and flows can't be changed",
    "Primary Node": "primary-only processors aren't running",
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

    def member_groups(self) -> list[MemberGroup]:
        return [MemberGroup("node", self.nodes)]


def _looks_like_root(child_names: ChildNames, path: str) -> bool:
    if "leaders" not in child_names.get_children(path):
        return False
    return any(role in EFFECT_BY_MISSING_ROLE for role in child_names.get_children(paths.join(path, "leaders")))


def _read_model(reading: Reading) -> NiFi:
    znodes = reading.root
    nodes: set[str] = set()
    leader_by_role = {}
    for role in EFFECT_BY_MISSING_ROLE:
        candidates = _read_candidates(znodes, f"leaders/{role}")
        nodes.update(candidates)
        leader_by_role[role] = candidates[0] if candidates else ""

    summary_parts = [count(len(nodes), "node")]
    problems = []
    for role, leader in leader_by_role.items():
        if not leader:
            summary_parts.append(f"no {role.lower()}")
            text = f"No {role.lower()}: {EFFECT_BY_MISSING_ROLE[role]}."
            path = znodes.path("leaders")
            problems.append(Problem(Rule.UNAVAILABLE, text, role, Severity.CRITICAL, path, brief=bool(nodes)))

    return NiFi(
        summary=", ".join(summary_parts),
        problems=tuple(problems),
        coordinator=leader_by_role["Cluster Coordinator"],
        primary=leader_by_role["Primary Node"],
        nodes=tuple(sorted(nodes)),
    )


def _read_candidates(znodes: Znodes, path: str) -> list[str]:
    """Return the addresses in an election, of which the first one leads."""
    return [znodes.text(f"{path}/{name}") for name in sort_by_sequence_number(znodes.names(path))]


APPLICATION = application_type(__file__, _read_model, fits=_looks_like_root)
