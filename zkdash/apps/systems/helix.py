"""Apache Helix, which Apache Pinot and others use: instances, and partitions with errors or too few replicas.

Source: PropertyPathBuilder, IdealState and ExternalView of Helix 1.4.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from zkdash.apps.application import application_type
from zkdash.apps.model import MAX_LISTED_NAMES, MemberGroup, Membership, Model, Problem, Reading, Rule, Znodes
from zkdash.common.events import Severity
from zkdash.common.natural_order import to_natural_key
from zkdash.common.words import count, listed
from zkdash.zookeeper import paths

NOT_SERVING_STATES = ("OFFLINE", "DROPPED", "ERROR")


@dataclass(frozen=True, slots=True)
class Resource:
    """A resource, such as a Pinot table. `short` are partitions with too few replicas, `errors` those in ERROR."""

    name: str
    partitions: int
    replicas: int | None
    short: tuple[str, ...]
    errors: tuple[str, ...]
    is_checked: bool = True


@dataclass(frozen=True, slots=True, kw_only=True)
class Helix(Model):
    """A Helix cluster. `missing` are configured instances that aren't live."""

    controller: str
    instances: tuple[str, ...]
    missing: tuple[str, ...]
    resources: tuple[Resource, ...]

    def membership(self) -> Membership:
        return Membership(frozenset(self.instances), {"controller": self.controller})

    def member_groups(self) -> list[MemberGroup]:
        return [MemberGroup("instance", self.instances, is_counted=False)]  # INSTANCES names them


def _read_model(reading: Reading) -> Helix:
    znodes = reading.root
    live = znodes.names("LIVEINSTANCES")
    missing = tuple(name for name in znodes.names("INSTANCES") if name not in live)
    controller = znodes.json("CONTROLLER/LEADER").text("id")
    resources = tuple(
        znodes.parse_if_changed([f"IDEALSTATES/{name}", f"EXTERNALVIEW/{name}"], _read_resource, name)
        for name in znodes.names("IDEALSTATES")
    )
    faulty_partitions = sum(len({*resource.short, *resource.errors}) for resource in resources)
    summary_parts = [
        f"{len(live)} of {len(live) + len(missing)} instances" if missing else count(len(live), "instance")
    ]
    summary_parts.append(
        f"{count(faulty_partitions, 'partition')} not in ideal state"
        if faulty_partitions
        else count(len(resources), "resource")
    )

    return Helix(
        summary=f"{paths.last_name(znodes.root)}: {', '.join(summary_parts)}",
        problems=tuple(_find_problems(znodes, missing, resources)),
        controller=controller,
        instances=live,
        missing=missing,
        resources=resources,
    )


def _read_resource(znodes: Znodes, name: str) -> Resource:
    ideal_state = znodes.json(f"IDEALSTATES/{name}")
    view_path = f"EXTERNALVIEW/{name}"
    view = znodes.json(view_path)
    external_view = view.fields("mapFields")
    if view.fields("simpleFields").number("BUCKET_SIZE"):
        znodes.note(view_path, "its partitions are in buckets, which zkdash doesn't read")
    settings = ideal_state.fields("simpleFields")
    names = {*ideal_state.fields("mapFields"), *ideal_state.fields("listFields"), *external_view}
    partitions = sorted(sorted(names), key=to_natural_key)
    required_replicas = settings.number("REPLICAS") if settings.text("REPLICAS").isdigit() else None
    if required_replicas is None:  # otherwise, its partitions are known to lack replicas
        znodes.require(view_path)

    under_replicated = []
    in_error = []
    for partition in partitions:
        state_by_instance = external_view.fields(partition)
        states = [state_by_instance.text(instance) for instance in state_by_instance]
        if "ERROR" in states:
            in_error.append(partition)
        serving_count = sum(state not in NOT_SERVING_STATES for state in states)
        if required_replicas is not None and serving_count < required_replicas and not znodes.is_unclear(view_path):
            under_replicated.append(partition)
    return Resource(
        name=name,
        partitions=len(partitions),
        replicas=required_replicas,
        short=tuple(under_replicated),
        errors=tuple(in_error),
        is_checked=not znodes.is_unclear(view_path) and not znodes.is_unclear(f"IDEALSTATES/{name}"),
    )


def _find_problems(znodes: Znodes, missing: tuple[str, ...], resources: tuple[Resource, ...]) -> Iterator[Problem]:
    if not znodes.has("CONTROLLER/LEADER"):
        text = "No controller: partitions won't be rebalanced if an instance fails."
        yield Problem(Rule.UNAVAILABLE, text, "controller", Severity.CRITICAL, znodes.path("CONTROLLER"))
    for name in missing:
        yield Problem(Rule.MEMBER_MISSING, f"{name} is missing.", name, path=znodes.path(f"INSTANCES/{name}"))
    for resource in resources:
        path = znodes.path(f"EXTERNALVIEW/{resource.name}")
        if resource.errors:
            verb = "is" if len(resource.errors) == 1 else "are"
            text = f"{resource.name}: {listed(resource.errors, MAX_LISTED_NAMES)} {verb} in ERROR state."
            yield Problem(
                Rule.ATTENTION, text, resource.name, path=path, count=len(resource.errors), parts=resource.errors
            )
        if resource.short:
            partitions = count(len(resource.short), "partition")
            text = f"{resource.name}: {partitions} with fewer than {resource.replicas} replicas."
            yield Problem(Rule.BEHIND, text, resource.name, path=path, count=len(resource.short), parts=resource.short)


APPLICATION = application_type(__file__, _read_model)
