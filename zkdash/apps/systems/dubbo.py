"""Apache Dubbo: providers and consumers of each interface, decoded from the names of their znodes.

Sources: org.apache.dubbo.registry.zookeeper.ZookeeperRegistry and UrlUtils.isMatch of Dubbo 3.3.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from urllib.parse import parse_qsl, unquote, urlsplit

from zkdash.apps.application import ChildNames, application_type
from zkdash.apps.model import MAX_LISTED_NAMES, MemberGroup, Model, Problem, Reading, Rule, Znodes
from zkdash.common.words import count, listed
from zkdash.zookeeper import paths

WILDCARD = "*"
INSTANCES_PATH = "/services"
"""Where Dubbo 3 registers the instances of applications."""


@dataclass(frozen=True, slots=True)
class Endpoint:
    """A provider or a consumer of an interface."""

    application: str
    address: str
    group: str
    version: str
    release: str
    path: str

    def can_use(self, provider: Endpoint) -> bool:
        """Return whether a consumer accepts a provider's group and version. It may list several groups."""
        groups = [group.strip() for group in self.group.split(",")]
        accepts_group = self.group == WILDCARD or provider.group in groups
        accepts_version = self.version in (WILDCARD, provider.version)
        return accepts_group and accepts_version


@dataclass(frozen=True, slots=True)
class Interface:
    """An interface with its providers and consumers.

    With register-mode=instance, not its providers are registered, but the `applications` that provide it. Their values
    are how many instances each has.
    """

    name: str
    providers: tuple[Endpoint, ...]
    consumers: tuple[Endpoint, ...]
    applications: Mapping[str, int] = field(default_factory=dict)

    @property
    def path(self) -> str:
        any_endpoint, *_ = (*self.providers, *self.consumers)
        return paths.ancestors(any_endpoint.path)[-2]

    @property
    def serves_all_consumers(self) -> bool:
        """Whether each consumer has a provider."""
        return not self.unserved_consumers

    @property
    def unserved_consumers(self) -> list[Endpoint]:
        """The consumers without a provider. Instances of `applications` may serve any: their groups aren't known."""
        instance_counts = self.applications.values()
        if any(instance_counts):
            return []  # their groups and versions aren't known, so they may serve any consumer

        distinct_providers = {(provider.group, provider.version): provider for provider in self.providers}.values()
        return [consumer for consumer in self.consumers if not any(map(consumer.can_use, distinct_providers))]


@dataclass(frozen=True, slots=True, kw_only=True)
class Dubbo(Model):
    """All interfaces of a registry."""

    interfaces: tuple[Interface, ...]

    def within(self, sees: Callable[[str], bool]) -> Dubbo | None:
        interfaces = [interface for interface in self.interfaces if sees(interface.path)]
        names = {interface.name for interface in interfaces}
        problems = tuple(problem for problem in self.problems if problem.subject in names)
        return _build_model(interfaces, problems) if interfaces else None

    def member_groups(self) -> list[MemberGroup]:
        groups = []
        for interface in self.interfaces:
            addresses = tuple(provider.address for provider in interface.providers)
            unnamed = ("",) * sum(interface.applications.values())
            groups.append(MemberGroup("provider", addresses + unnamed, service=interface.name, path=interface.path))
            groups.append(MemberGroup("consumer", ("",) * len(interface.consumers), is_counted=False))
        return groups


def _looks_like_root(child_names: ChildNames, path: str) -> bool:
    for interface in child_names.get_children(path):
        categories = child_names.get_children(paths.join(path, interface))
        if "providers" in categories or {"consumers", "configurators"} <= categories:
            return True
    return False


def _read_model(reading: Reading) -> Dubbo | None:
    znodes = reading.root
    interfaces = []
    unreadable_names = set()
    for name in znodes.names():
        providers = tuple(_read_endpoints(znodes, f"{name}/providers"))
        consumers = tuple(_read_endpoints(znodes, f"{name}/consumers"))
        if znodes.is_unclear(f"{name}/providers"):
            unreadable_names.add(unquote(name))
        if providers or consumers:
            interfaces.append(
                Interface(
                    name=unquote(name),
                    providers=providers,
                    consumers=consumers,
                    applications=_count_mapped_instances(znodes, name, providers),
                )
            )
    interfaces.sort(key=lambda interface: (interface.serves_all_consumers, interface.name))

    problems = tuple(
        _report_unserved_consumers(interface)
        for interface in interfaces
        if not interface.serves_all_consumers and interface.name not in unreadable_names
    )
    return _build_model(interfaces, problems)


def _build_model(interfaces: Sequence[Interface], problems: tuple[Problem, ...]) -> Dubbo:
    summary = count(len(interfaces), "interface")
    if problems:
        summary += f", {len(problems):,} without providers"
    return Dubbo(summary=summary, problems=problems, interfaces=tuple(interfaces))


def _count_mapped_instances(znodes: Znodes, interface: str, providers: tuple[Endpoint, ...]) -> dict[str, int]:
    """Return the number of instances of each application that only the interface's mapping names as a provider."""
    if znodes.root == "/":
        return {}  # INSTANCES_PATH is beside Dubbo's root, so it's outside of this cluster

    mapping = znodes.text(f"mapping/{unquote(interface)}")
    mapped_applications = {name.strip() for name in mapping.split(",")} - {""}
    registered_applications = {provider.application for provider in providers}
    only_mapped = sorted(mapped_applications - registered_applications)

    instance_counts = {name: len(znodes.names(f"{INSTANCES_PATH}/{name}")) for name in only_mapped}
    if providers:  # leave out former providers, which stay in the mapping
        return {name: instances for name, instances in instance_counts.items() if instances}
    return instance_counts


def _report_unserved_consumers(interface: Interface) -> Problem:
    unserved = interface.unserved_consumers
    if interface.providers:
        requested = listed(sorted({_describe_group_and_version(consumer) for consumer in unserved}), MAX_LISTED_NAMES)
        reason = f"no provider has {requested}"
    elif interface.applications:
        reason = f"{INSTANCES_PATH} has no instance of {listed(interface.applications)}"
    else:
        reason = "no providers"
    text = f"{interface.name} has {count(len(unserved), 'consumer')}, but {reason}."
    return Problem(Rule.UNAVAILABLE, text, interface.name, path=paths.parent(unserved[0].path) or "")


def _describe_group_and_version(consumer: Endpoint) -> str:
    group = f"group {consumer.group}" if consumer.group else "the default group"
    version = f"version {consumer.version}" if consumer.version else "the default version"
    return f"{version} in {group}"


def _read_endpoints(znodes: Znodes, path: str) -> Iterator[Endpoint]:
    for name in znodes.names(path):
        try:
            url = urlsplit(unquote(name))
            fields = dict(parse_qsl(url.query))
        except ValueError:
            znodes.note(f"{path}/{name}", "name isn't a URL")
            continue
        yield Endpoint(
            application=fields.get("application", ""),
            address=url.netloc,
            group=fields.get("group") or fields.get("default.group", ""),
            version=fields.get("version") or fields.get("default.version", ""),
            release=fields.get("release", ""),
            path=znodes.path(f"{path}/{name}"),
        )


APPLICATION = application_type(__file__, _read_model, fits=_looks_like_root)
