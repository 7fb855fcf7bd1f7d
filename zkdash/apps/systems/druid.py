"""Apache Druid: servers by role, the leaders, and roles without a server.

Sources: CuratorDruidNodeAnnouncer, DiscoveryModule and NodeRole of Druid 34.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from zkdash.apps.application import ChildNames, application_type
from zkdash.apps.model import MemberGroup, Membership, Model, Problem, Reading, Rule, Znodes, sort_by_sequence_number
from zkdash.common.events import Severity
from zkdash.common.words import count
from zkdash.zookeeper import paths

SERVERS_PATH = "internal-discovery"
LATCH_PATH_BY_ROLE = {"coordinator": "coordinator/_COORDINATOR", "overlord": "overlord/_OVERLORD"}
"""The roles of which one server leads, with the znodes of its latch."""
EFFECT_BY_REQUIRED_ROLE = {
    "coordinator": "segments aren't balanced or deleted",
    "overlord": "tasks can't start",
    "broker": "queries fail",
    "historical": "stored data can't be queried",
}
"""What happens without a server of a role. The other roles may have none, though Druid creates their znodes."""
TASK_ROLE = "peon"
"""A peon runs one task, and ends with it."""
WORKER_ROLES = {"middle manager", "indexer"}
"""Without any of them, tasks only run in Kubernetes."""


@dataclass(frozen=True, slots=True)
class DruidRole:
    """A role with its servers. `leader` is None if the role has none."""

    name: str
    servers: tuple[str, ...]
    leader: str | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Druid(Model):
    """A Druid cluster."""

    roles: tuple[DruidRole, ...]

    def membership(self) -> Membership:
        members = frozenset(f"{role.name} {server}" for role in self.roles for server in role.servers)
        leaders = {f"leading {role.name}": role.leader for role in self.roles if role.leader is not None}
        return Membership(members, leaders)

    def member_groups(self) -> list[MemberGroup]:
        return [MemberGroup(role.name, role.servers, is_counted=role.name != TASK_ROLE) for role in self.roles]


def _looks_like_root(child_names: ChildNames, path: str) -> bool:
    if SERVERS_PATH not in child_names.get_children(path):
        return False
    role_names = child_names.get_children(paths.join(path, SERVERS_PATH))
    return any(_parse_role(name) in EFFECT_BY_REQUIRED_ROLE for name in role_names)


def _parse_role(name: str) -> str:
    """Return the role in a znode's name, such as MIDDLE_MANAGER: "middle manager"."""
    return name.replace("_", " ").lower()


def _read_model(reading: Reading) -> Druid:
    znodes = reading.root
    roles = tuple(_read_roles(reading))

    summary_parts = [count(len({server for role in roles for server in role.servers}), "server")]
    summary_parts += [f"no {role.name}" for role in roles if not role.servers]
    return Druid(summary=", ".join(summary_parts), problems=tuple(_find_problems(znodes, roles)), roles=roles)


def _read_roles(reading: Reading) -> Iterator[DruidRole]:
    """Yield the roles that Druid needs, those that are registered, and the workers if all of them have gone."""
    znodes = reading.root
    servers_by_role = {}
    for name in znodes.names(SERVERS_PATH):
        if servers := znodes.names(f"{SERVERS_PATH}/{name}"):
            servers_by_role[_parse_role(name)] = servers

    gone_workers = []
    if WORKER_ROLES.isdisjoint(servers_by_role) and isinstance(reading.before, Druid):
        gone_workers = sorted(role.name for role in reading.before.roles if role.name in WORKER_ROLES)

    for name in dict.fromkeys((*EFFECT_BY_REQUIRED_ROLE, *servers_by_role, *gone_workers)):
        leader = _read_leader_address(znodes, LATCH_PATH_BY_ROLE[name]) if name in LATCH_PATH_BY_ROLE else None
        yield DruidRole(name, servers_by_role.get(name, ()), leader)


def _find_problems(znodes: Znodes, roles: Sequence[DruidRole]) -> Iterator[Problem]:
    for role in roles:
        if not role.servers:
            text = f"No {role.name} is registered: {EFFECT_BY_REQUIRED_ROLE.get(role.name, 'no tasks can run')}."
            yield Problem(Rule.UNAVAILABLE, text, role.name, Severity.CRITICAL, znodes.path(SERVERS_PATH))

    for role in roles:
        is_leader_missing = role.leader == ""  # None means that the role needs none
        if role.servers and is_leader_missing:
            text = f"No {role.name} leader: {EFFECT_BY_REQUIRED_ROLE[role.name]}."
            yield Problem(
                Rule.UNAVAILABLE,
                text,
                role.name,
                Severity.CRITICAL,
                znodes.path(LATCH_PATH_BY_ROLE[role.name]),
                brief=True,
            )


def _read_leader_address(znodes: Znodes, latch_path: str) -> str:
    """Return the address of the server with the lowest sequence number in a latch; "" if there is none."""
    candidates = sort_by_sequence_number(znodes.names(latch_path))
    if not candidates:
        return ""
    leader_url = znodes.text(f"{latch_path}/{candidates[0]}")
    return leader_url.partition("://")[2]


APPLICATION = application_type(__file__, _read_model, fits=_looks_like_root)
