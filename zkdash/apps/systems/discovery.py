"""Services registered in the format of Apache Curator's x-discovery, for example by Spring Cloud and Dubbo.

Source: org.apache.curator.x.discovery.ServiceInstance of Curator 5.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from zkdash.apps.application import ChildNames, application_type
from zkdash.apps.model import MemberGroup, Model, Reading, Znodes
from zkdash.common.words import count
from zkdash.zookeeper import paths

INSTANCE_ID = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|[\w.\[\]:-]+:\d{1,5}", re.ASCII)
"""The usual formats of instance IDs: a UUID, or an address with a port."""


@dataclass(frozen=True, slots=True)
class RegisteredInstance:
    """A registered instance. `since` is when it registered (UTC ms)."""

    id: str
    address: str
    path: str
    since: int | None


@dataclass(frozen=True, slots=True)
class Service:
    """A service with its instances."""

    name: str
    instances: tuple[RegisteredInstance, ...]

    @property
    def path(self) -> str:
        return paths.parent(self.instances[0].path) or ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Registry(Model):
    """All services of a registry."""

    services: tuple[Service, ...]

    def within(self, sees: Callable[[str], bool]) -> Registry | None:
        return _build_model(service for service in self.services if sees(service.path))

    def member_groups(self) -> list[MemberGroup]:
        groups = []
        for service in self.services:
            addresses = tuple(instance.address for instance in service.instances)
            groups.append(MemberGroup("instance", addresses, service=service.name, path=service.path))
        return groups


def _looks_like_root(child_names: ChildNames, path: str) -> bool:
    for service in child_names.get_children(path):
        for instance in child_names.get_children(paths.join(path, service)):
            if INSTANCE_ID.fullmatch(instance) or instance.startswith(f"{service}-"):
                return True
    return False


def _read_model(reading: Reading) -> Registry | None:
    """Read a registry. Return None if no instance has an address: names alone don't prove that this is a registry."""
    znodes = reading.root
    return _build_model(Service(name, _read_instances(znodes, name)) for name in znodes.names())


def _build_model(all_services: Iterable[Service]) -> Registry | None:
    services = tuple(service for service in all_services if service.instances)
    if not services:
        return None
    instance_count = sum(len(service.instances) for service in services)
    return Registry(
        summary=f"{count(len(services), 'service')}, {count(instance_count, 'instance')}", services=services
    )


def _read_instances(znodes: Znodes, service: str) -> tuple[RegisteredInstance, ...]:
    instances = []
    for name in znodes.names(service):
        path = f"{service}/{name}"
        if not znodes.data(path).startswith(b"{"):
            continue
        fields = znodes.json(path)
        if fields.text("address") and "port" in fields:
            port = fields.text("port") or fields.text("sslPort")
            since = fields.number("registrationTimeUTC")
            address = f"{fields.text('address')}:{port}"
            instances.append(
                RegisteredInstance(id=fields.text("id") or name, address=address, path=znodes.path(path), since=since)
            )
    return tuple(instances)


APPLICATION = application_type(__file__, _read_model, fits=_looks_like_root)
