"""Apache Pulsar: brokers, their leader, bundles without an owner, and the migration to another metadata store.

Sources: the packages broker.loadbalance and broker.namespace, and MigrationState, of Pulsar 4.2.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import pairwise

from zkdash.apps.application import ChildNames, application_type
from zkdash.apps.model import MemberGroup, Membership, Model, Problem, Reading, Rule, Znodes
from zkdash.common.events import Severity
from zkdash.common.words import count

LEADER_PATHS = ("loadbalance/extension/leader", "loadbalance/leader")
"""The znodes of the leader with the extensible load manager, and with the others."""
TYPICAL_ROOT_CHILDREN = frozenset({"admin", "bookies", "loadbalance", "namespace"})
"""Pulsar has at least one of these beside `managed-ledgers`. The last two are containers, which ZooKeeper may delete
when no broker runs.
"""
MIGRATION_PATH = "pulsar/migration-coordinator/migration"
TEXT_BY_MIGRATION_PHASE = {
    "PREPARATION": "is being prepared. Until it's finished, the brokers can't change metadata.",
    "COPYING": "is copying the metadata. Until it's finished, the brokers can't change metadata.",
    "COMPLETED": "is complete. The brokers no longer use these znodes.",
    "FAILED": "has failed. The brokers still use ZooKeeper.",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Pulsar(Model):
    """A Pulsar cluster. `brokers` have their versions as values.

    `unowned` bundles of topics aren't served until a client needs them; None if unknown.
    """

    brokers: Mapping[str, str]
    leader: str
    bundles: int
    unowned: int | None
    migration: str = ""
    migrated: bool = False

    def membership(self) -> Membership | None:
        if self.migrated:
            return None
        return Membership(frozenset(f"broker {name}" for name in self.brokers), {"leader": self.leader})

    def member_groups(self) -> list[MemberGroup]:
        return [MemberGroup("broker", tuple(self.brokers))]

    def has_left_zookeeper(self) -> bool:
        return self.migrated


def _looks_like_root(child_names: ChildNames, path: str) -> bool:
    children = child_names.get_children(path)
    return "managed-ledgers" in children and not TYPICAL_ROOT_CHILDREN.isdisjoint(children)


def _read_model(reading: Reading) -> Pulsar:
    znodes = reading.root
    migration_state = znodes.json(MIGRATION_PATH)
    phase = migration_state.text("phase")
    target = migration_state.text("targetUrl")
    migration = (
        f"The migration to {target} {TEXT_BY_MIGRATION_PHASE[phase]}" if phase in TEXT_BY_MIGRATION_PHASE else ""
    )

    brokers = {name: znodes.json(f"loadbalance/brokers/{name}") for name in znodes.names("loadbalance/brokers")}
    # The extensible load manager doesn't record the owners in ZooKeeper.
    are_owners_recorded = not any("Extensible" in fields.text("loadManagerClassName") for fields in brokers.values())
    is_owned_by_bundle = list(_check_bundle_owners(znodes))

    leader_urls = (znodes.json(path).text("serviceUrl") for path in LEADER_PATHS)
    leader = next(filter(None, leader_urls), "").partition("://")[2]
    leadership = f"leader {leader}" if leader else "no leader"
    migrated = phase == "COMPLETED"

    problems = []
    if not brokers and not migrated:
        text = "No brokers are registered: all topics are unavailable."
        problems.append(
            Problem(Rule.UNAVAILABLE, text, "brokers", Severity.CRITICAL, znodes.path("loadbalance/brokers"))
        )
    elif not leader and not migrated:
        text = "No leader broker: load isn't being balanced."
        problems.append(Problem(Rule.UNAVAILABLE, text, "leader", path=znodes.path("loadbalance"), brief=True))
    if phase == "FAILED":
        problems.append(Problem(Rule.ATTENTION, migration, "migration", path=znodes.path(MIGRATION_PATH)))

    return Pulsar(
        summary=f"migrated to {target}" if migrated else f"{count(len(brokers), 'broker')}, {leadership}",
        problems=tuple(problems),
        brokers={
            name: fields.text("brokerVersionString") or fields.text("brokerVersion") for name, fields in brokers.items()
        },
        leader=leader,
        bundles=len(is_owned_by_bundle),
        unowned=is_owned_by_bundle.count(False) if are_owners_recorded else None,
        migration=migration,
        migrated=migrated,
    )


def _check_bundle_owners(znodes: Znodes) -> Iterator[bool]:
    """Yield for each bundle whether a broker owns it."""
    for tenant in znodes.names("admin/local-policies"):
        for namespace in znodes.names(f"admin/local-policies/{tenant}"):
            for low, high in pairwise(_read_bundle_bounds(znodes, tenant, namespace)):
                yield znodes.has(f"namespace/{tenant}/{namespace}/{low}_{high}")


def _read_bundle_bounds(znodes: Znodes, tenant: str, namespace: str) -> tuple[str, ...]:
    """Return the limits of a namespace's bundles, which are ranges of hashes."""
    return znodes.json(f"admin/local-policies/{tenant}/{namespace}").fields("bundles").texts("boundaries")


APPLICATION = application_type(__file__, _read_model, fits=_looks_like_root)
