"""HiveServer2 and Apache Kyuubi: the instances from which clients choose one, with their versions.

Sources: HiveServer2 of Hive 4, and ZookeeperDiscoveryClient of Kyuubi 1.11.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass

from zkdash.apps.application import ChildNames, application_type
from zkdash.apps.model import MemberGroup, Membership, Model, Problem, Reading, Rule, Znodes
from zkdash.common.events import Severity
from zkdash.common.words import count
from zkdash.zookeeper import paths

INSTANCE_PREFIXES = ("serverUri=", "serviceUri=")
"""How the names of instances begin. Kyuubi up to 1.8.0 writes the second one."""
DEFAULT_REGISTRY_NAMES = ("hiveserver2", "kyuubi")
"""The default names of registries, which are recognised even without instances."""


@dataclass(frozen=True, slots=True)
class SqlServer:
    """An instance. An `engine` is started by Kyuubi for a user, and ends when it's idle."""

    address: str
    version: str
    engine: bool
    path: str


@dataclass(frozen=True, slots=True, kw_only=True)
class SqlServers(Model):
    """The instances in each registry, which is a znode from which clients choose one."""

    registries: Mapping[str, tuple[SqlServer, ...]]

    def within(self, sees: Callable[[str], bool]) -> SqlServers | None:
        return _build_model({path: instances for path, instances in self.registries.items() if sees(path)})

    def membership(self) -> Membership:
        instances = (instance for registry in self.registries.values() for instance in registry)
        return Membership(frozenset(f"server {instance.address}" for instance in instances if not instance.engine))

    def member_groups(self) -> list[MemberGroup]:
        groups = []
        for path, instances in self.registries.items():
            addresses = tuple(instance.address for instance in instances if not instance.engine)
            groups.append(MemberGroup("server", addresses, service=path, path=path))
        return groups


def _looks_like_root(child_names: ChildNames, path: str) -> bool:
    is_empty_registry = (
        child_names.was_listed(path)
        and not child_names.get_children(path)
        and paths.last_name(path) in DEFAULT_REGISTRY_NAMES
    )
    return is_empty_registry or any(name.startswith(INSTANCE_PREFIXES) for name in child_names.get_children(path))


def _read_model(reading: Reading) -> SqlServers | None:
    previous_registries = reading.before.registries if isinstance(reading.before, SqlServers) else {}

    registries = {}
    for znodes in reading.places:
        stat = znodes.stat()
        has_ever_had_children = stat is not None and stat.cversion != 0
        if not has_ever_had_children:
            continue

        instances = tuple(_read_instances(znodes))
        # Engines end when they're idle, and leave an empty registry behind.
        was_for_clients = znodes.root in previous_registries and not any(
            instance.engine for instance in previous_registries[znodes.root]
        )
        if instances or was_for_clients or paths.last_name(znodes.root) in DEFAULT_REGISTRY_NAMES:
            registries[znodes.root] = instances
    return _build_model(registries)


def _read_instances(znodes: Znodes) -> Iterator[SqlServer]:
    for name in znodes.names():
        if not name.startswith(INSTANCE_PREFIXES):
            continue

        fields = {}
        for assignment in name.split(";"):
            key, _, value = assignment.partition("=")
            fields[key] = value

        address_key = name.partition("=")[0]  # the first field
        yield SqlServer(
            address=fields[address_key],
            version=fields.get("version", ""),
            engine="refId" in fields,  # only the engines of Kyuubi have this field
            path=znodes.path(name),
        )


def _build_model(registries: Mapping[str, tuple[SqlServer, ...]]) -> SqlServers | None:
    if not registries:
        return None

    instances: list[SqlServer] = []

    problems = []
    for path, registry in registries.items():
        instances += registry
        if not registry:
            text = f"No instance is registered in {path}, so clients can't connect."
            problems.append(Problem(Rule.UNAVAILABLE, text, path, Severity.CRITICAL, path))

    engine_count = sum(instance.engine for instance in instances)
    summary = count(len(instances) - engine_count, "server")
    if engine_count:
        summary += f", {count(engine_count, 'engine')}"
    return SqlServers(summary=summary, problems=tuple(problems), registries=registries)


APPLICATION = application_type(__file__, _read_model, fits=_looks_like_root)
