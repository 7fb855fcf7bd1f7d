"""Apache Druid: servers by role, the leaders, and roles without a server.

Sources: CuratorDruidNodeAnnouncer, DiscoveryModule and NodeRole of Druid 34.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from zkdash.apps.application import Names, application_type
from zkdash.apps.model import Membership, Model, Problem, Reading, Rule, Znodes
from zkdash.common.words import count
from zkdash.zookeeper import paths
from zkdash.zookeeper.states import Severity

SERVERS = "internal-discovery"
LEADERS = {"coordinator": "coordinator/_COORDINATOR", "overlord": "overlord/_OVERLORD"}
"""The roles of which one server leads, with the znodes of its latch."""
NEEDED = {
    "coordinator": "segments aren't balanced or deleted",
    "overlord": "no task starts",
    "broker": "queries fail",
    "historical": "stored data can't be queried",
}
"""What happens without a server of a role. The other roles may have none, though Druid creates their znodes."""
WORKERS = {"middle manager", "indexer"}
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


def _looks_like_root(names: Names, path: str) -> bool:
    return SERVERS in names.of(path) and not NEEDED.keys().isdisjoint(
        map(_parse_role, names.of(paths.join(path, SERVERS)))
    )


def _parse_role(name: str) -> str:
    """Return the role in a znode's name, such as MIDDLE_MANAGER: "middle manager"."""
    return name.replace("_", " ").lower()


def _read_model(reading: Reading) -> Druid:
    znodes = reading.root
    roles = tuple(_read_roles(reading))

    parts = [count(len({server for role in roles for server in role.servers}), "server")]
    parts += [f"no {role.name}" for role in roles if not role.servers]
    return Druid(summary=", ".join(parts), problems=tuple(_find_problems(znodes, roles)), roles=roles)


def _read_roles(reading: Reading) -> Iterator[DruidRole]:
    """Yield the roles that Druid needs, those that are registered, and the workers if all of them have gone."""
    znodes = reading.root
    registered = {
        _parse_role(name): names for name in znodes.names(SERVERS) if (names := znodes.names(f"{SERVERS}/{name}"))
    }

    gone_workers = []
    if WORKERS.isdisjoint(registered) and isinstance(reading.before, Druid):
        gone_workers = sorted(role.name for role in reading.before.roles if role.name in WORKERS)

    for name in dict.fromkeys((*NEEDED, *registered, *gone_workers)):
        leader = _read_leader(znodes, LEADERS[name]) if name in LEADERS else None
        yield DruidRole(name, registered.get(name, ()), leader)


def _find_problems(znodes: Znodes, roles: Sequence[DruidRole]) -> Iterator[Problem]:
    for role in roles:
        if not role.servers:
            text = f"No {role.name} is registered: {NEEDED.get(role.name, 'no task runs')}."
            yield Problem(Rule.UNAVAILABLE, text, role.name, Severity.CRITICAL, znodes.path(SERVERS))

    for role in roles:
        if role.servers and role.leader == "":
            text = f"No {role.name} leads: {NEEDED[role.name]}."
            yield Problem(
                Rule.UNAVAILABLE, text, role.name, Severity.CRITICAL, znodes.path(LEADERS[role.name]), brief=True
            )


def _read_leader(znodes: Znodes, path: str) -> str:
    """Return the address of the server with the lowest sequence number in a latch; "" if there is none."""
    first = min(znodes.names(path), key=lambda name: name[-10:], default="")
    return znodes.text(f"{path}/{first}").partition("://")[2] if first else ""


APPLICATION = application_type(__file__, _read_model, fits=_looks_like_root)
