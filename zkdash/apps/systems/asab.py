"""Microservices built on asab: each instance registers itself below `run`.

Source: asab.api.discovery and asab.api.service of asab 25.15.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from zkdash.apps.application import ChildNames, application_type
from zkdash.apps.model import MemberGroup, Membership, Model, Problem, Reading, Rule, Znodes, parse_iso_time
from zkdash.common.words import count
from zkdash.zookeeper import paths

INSTANCE_NAME = re.compile(r".+\.\d{10}\Z")
DEFAULT_ROOT_NAME = "asab"
"""Recognised even without instances."""
WILDCARD_ADDRESSES = ("0.0.0.0", "::")  # noqa: S104 - what services say that they listen on


@dataclass(frozen=True, slots=True)
class Instance:
    """A running instance of a service. `attention` contains the problems that it has reported.

    `discoverable` is whether asab's service discovery finds it, which requires that it listens on all addresses.
    """

    path: str
    id: str
    service: str
    node: str
    site: str
    host: str
    version: str
    web: tuple[str, ...]
    discoverable: bool
    launched: int | None
    attention: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Services(Model):
    """All running instances of all services."""

    instances: tuple[Instance, ...]

    def membership(self) -> Membership:
        return Membership(frozenset(instance.id for instance in self.instances))

    def member_groups(self) -> list[MemberGroup]:
        by_service: dict[str, list[Instance]] = {}
        for instance in self.instances:
            by_service.setdefault(instance.service, []).append(instance)
        return [
            MemberGroup("instance", tuple(instance.id for instance in instances), service=service)
            for service, instances in by_service.items()
        ]


def _looks_like_root(child_names: ChildNames, path: str) -> bool:
    if "run" not in child_names.get_children(path):
        return False
    if paths.last_name(path) == DEFAULT_ROOT_NAME:
        return True
    return any(INSTANCE_NAME.fullmatch(name) for name in child_names.get_children(paths.join(path, "run")))


def _read_model(reading: Reading) -> Services | None:
    znodes = reading.root
    instances = [_read_instance(znodes, name) for name in znodes.names("run") if INSTANCE_NAME.fullmatch(name)]
    instances.sort(key=lambda instance: (not instance.attention, instance.service, instance.id))
    needing_attention = [instance for instance in instances if instance.attention]
    services = {instance.service for instance in instances}
    summary_parts = [f"{count(len(instances), 'instance')} of {count(len(services), 'service')}"]
    if needing_attention:
        summary_parts.append(
            f"{len(needing_attention):,} {'needs' if len(needing_attention) == 1 else 'need'} attention"
        )

    problems = tuple(
        Problem(Rule.ATTENTION, f"{instance.id}: {'; '.join(instance.attention)}", instance.id, path=instance.path)
        for instance in needing_attention
    )
    return Services(summary=", ".join(summary_parts), problems=problems, instances=tuple(instances))


def _read_instance(znodes: Znodes, name: str) -> Instance:
    path = f"run/{name}"
    fields = znodes.json(path)
    attention_requests = fields.fields("attention_required")
    messages = tuple(attention_requests.fields(key).text("message") or "no message" for key in attention_requests)
    web_addresses = [(str(address[0]), str(address[1])) for address in fields.lists("web") if len(address) >= 2]

    return Instance(
        path=znodes.path(path),
        id=fields.text("instance_id") or name,
        service=fields.text("service_id") or fields.text("appclass") or name.rpartition(".")[0],
        node=fields.text("node_id"),
        site=fields.text("site_id"),
        host=fields.text("host"),
        version=fields.text("version"),
        web=tuple(f"[{host}]:{port}" if ":" in host else f"{host}:{port}" for host, port in web_addresses),
        discoverable=any(host in WILDCARD_ADDRESSES for host, _ in web_addresses),
        launched=parse_iso_time(fields.text("launch_time")),
        attention=messages,
    )


APPLICATION = application_type(__file__, _read_model, fits=_looks_like_root)
