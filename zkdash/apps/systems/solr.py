"""SolrCloud: which replicas can really serve requests, and which shards can be written.

`state.json` still lists replicas on dead nodes as "active", so `live_nodes` must be checked, too.

Sources: ZkStateReader, Slice, Replica and PerReplicaStates of Solr 9.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from zkdash.apps.application import application_type
from zkdash.apps.model import (
    Fields,
    MemberGroup,
    Membership,
    Model,
    NamedPart,
    Problem,
    Reading,
    Rule,
    Znodes,
    parse_integer,
)
from zkdash.common.events import Severity
from zkdash.common.words import count

MAX_WAITING_OPERATIONS = 100
"""If more operations than this are waiting, the overseer is stuck or overloaded."""
PULL_REPLICA_TYPE = "PULL"
"""The type of replicas that only copy the index, and never lead."""
STATE_BY_LETTER = {"A": "active", "D": "down", "R": "recovering", "F": "recovery_failed"}
SHARED_STATES = "clusterstate.json"
"""Up to Solr 8, it can have the state of collections that were created with `stateFormat=1`."""
OVERSEER_QUEUES = ("overseer/queue", "overseer/queue-work", "overseer/collection-queue-work")


@dataclass(frozen=True, slots=True)
class ShardReplica:
    """A replica. `serves` is True if it's active, up to date and on a live node; otherwise `why` has the reason."""

    name: str
    node: str
    type: str
    leader: bool
    serves: bool
    why: str


@dataclass(frozen=True, slots=True)
class Shard:
    """A shard of a collection. `state` is "active", or for example "inactive" after the shard was split."""

    name: str
    replicas: tuple[ShardReplica, ...]
    state: str = "active"

    @property
    def is_active(self) -> bool:
        """Whether it has documents and gets requests."""
        return self.state == "active"

    @property
    def is_writable(self) -> bool:
        return any(replica.leader for replica in self.replicas)

    @property
    def is_electing(self) -> bool:
        """Whether it has no leader, but a replica that may become it."""
        has_candidate = any(replica.serves and replica.type != PULL_REPLICA_TYPE for replica in self.replicas)
        return has_candidate and not self.is_writable

    @property
    def serving_count(self) -> int:
        return sum(replica.serves for replica in self.replicas)


@dataclass(frozen=True, slots=True)
class Collection:
    """A collection with its shards."""

    name: str
    shards: tuple[Shard, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Solr(Model):
    """A SolrCloud cluster. `missing` are nodes that have replicas but aren't live.

    `waiting` is the number of operations in the overseer's queues.
    """

    nodes: tuple[str, ...]
    missing: tuple[str, ...]
    overseer: str
    waiting: int
    collections: tuple[Collection, ...]

    def named_parts(self, root: str) -> Iterable[NamedPart]:
        return (
            NamedPart("collection", collection.name, f"{root}/collections/{collection.name}")
            for collection in self.collections
        )

    def membership(self) -> Membership:
        return Membership(frozenset(self.nodes), {"overseer": self.overseer})

    def member_groups(self) -> list[MemberGroup]:
        return [MemberGroup("node", self.nodes, is_counted=False)]  # the replicas name those that are needed


def _read_model(reading: Reading) -> Solr:
    znodes = reading.root
    live_nodes = znodes.names("live_nodes")
    live_set = frozenset(live_nodes)
    collections = tuple(_read_collections(znodes, live_set))

    active_shards = []
    for collection in collections:
        active_shards += [(collection.name, shard) for shard in collection.shards if shard.is_active]
    nodes_with_replicas = {replica.node for _, shard in active_shards for replica in shard.replicas}
    missing_nodes = tuple(sorted(nodes_with_replicas - {*live_nodes, ""}))

    overseer_id = znodes.json("overseer_elect/leader").text("id")  # SESSION-NODE-n_SEQUENCE
    overseer = overseer_id.partition("-")[2].rpartition("-n_")[0]
    waiting_operations = sum(len(znodes.names(queue)) for queue in OVERSEER_QUEUES)

    problems = list(_find_problems(znodes, active_shards, missing_nodes, live_nodes))
    if waiting_operations > MAX_WAITING_OPERATIONS:
        text = f"{waiting_operations:,} operations are queued for the overseer."
        problems.append(Problem(Rule.BEHIND, text, "overseer", path=znodes.path("overseer")))

    node_count = len(live_nodes) + len(missing_nodes)
    nodes_summary = f"{len(live_nodes)} of {node_count} nodes" if missing_nodes else count(node_count, "node")
    shard_faults = _describe_shard_faults([shard for _, shard in active_shards])
    return Solr(
        summary=", ".join([nodes_summary, count(len(collections), "collection"), *shard_faults]),
        problems=tuple(problems),
        nodes=live_nodes,
        missing=missing_nodes,
        overseer=overseer,
        waiting=waiting_operations,
        collections=collections,
    )


def _describe_shard_faults(shards: Sequence[Shard]) -> list[str]:
    parts = []
    if unavailable := sum(not shard.serving_count for shard in shards):
        parts.append(f"{count(unavailable, 'shard')} unavailable")
    if read_only := sum(shard.serving_count > 0 and not shard.is_writable for shard in shards):
        parts.append(f"{count(read_only, 'shard')} without a leader")
    return parts


def _list_collection_paths(znodes: Znodes, name: str) -> list[str]:
    terms = f"collections/{name}/terms"
    return [f"collections/{name}/state.json", terms, *(f"{terms}/{shard}" for shard in znodes.names(terms))]


def _read_collections(znodes: Znodes, live_nodes: frozenset[str]) -> Iterator[Collection]:
    shared_states = znodes.json(SHARED_STATES)
    for name in znodes.names("collections"):
        if name in shared_states and not znodes.has(f"collections/{name}/state.json"):
            yield _parse_collection(znodes, name, shared_states.fields(name), live_nodes)
        else:
            znodes.require(f"collections/{name}/state.json")
            yield znodes.parse_if_changed(_list_collection_paths(znodes, name), _read_collection, name, live_nodes)


def _read_collection(znodes: Znodes, name: str, live_nodes: frozenset[str]) -> Collection:
    path = f"collections/{name}/state.json"
    states = znodes.json(path)
    if znodes.has(path) and name not in states:
        znodes.note(path, "the collection's state isn't in it")
    return _parse_collection(znodes, name, states.fields(name), live_nodes)


def _parse_collection(znodes: Znodes, name: str, state: Fields, live_nodes: frozenset[str]) -> Collection:
    path = f"collections/{name}/state.json"
    per_replica_states = _parse_per_replica_states(znodes.names(path)) if state.flag("perReplicaState") else None
    all_shards = state.fields("shards")

    shards = []
    for shard in all_shards:
        terms = znodes.json(f"collections/{name}/terms/{shard}")
        fields = all_shards.fields(shard)
        replicas = tuple(_read_replicas(fields.fields("replicas"), terms, per_replica_states, live_nodes))
        shards.append(Shard(shard, replicas, fields.text("state") or "active"))
    return Collection(name, tuple(shards))


class _ReplicaState(NamedTuple):
    state: str = ""
    is_leader: bool = False


def _parse_per_replica_states(names: Iterable[str]) -> dict[str, _ReplicaState]:
    """Parse replica states and whether they lead from znode names, REPLICA:VERSION:STATE or REPLICA:VERSION:STATE:L.

    The highest version of each replica counts.
    """
    highest_version_by_replica: dict[str, int] = {}
    state_by_replica = {}
    for name in names:
        replica, _, rest = name.partition(":")
        version_text, _, letters = rest.partition(":")
        version = parse_integer(version_text)
        if version is not None and version >= highest_version_by_replica.get(replica, version):
            highest_version_by_replica[replica] = version
            state_by_replica[replica] = _ReplicaState(
                STATE_BY_LETTER.get(letters[:1], ""), is_leader=letters.endswith(":L")
            )
    return state_by_replica


def _read_replicas(
    replicas: Fields, terms: Fields, per_replica_states: dict[str, _ReplicaState] | None, live_nodes: frozenset[str]
) -> Iterator[ShardReplica]:
    highest_term = max((terms.number(name) or 0 for name in terms), default=0)
    for name in replicas:
        fields = replicas.fields(name)
        node = fields.text("node_name")
        if per_replica_states is None:
            state, is_leader = _ReplicaState(fields.text("state"), fields.flag("leader"))
        else:
            state, is_leader = per_replica_states.get(name, _ReplicaState())
        term = terms.number(name) if name in terms else None

        why_not_serving = ""
        if node not in live_nodes:
            why_not_serving = "node not live"
        elif state != "active":
            why_not_serving = state.replace("_", " ") or "state unknown"
        elif term is not None and term < highest_term:
            why_not_serving = "out of sync"

        serves = not why_not_serving
        yield ShardReplica(
            name=name,
            node=node,
            type=fields.text("type"),
            leader=is_leader and serves,
            serves=serves,
            why=why_not_serving,
        )


def _find_problems(
    znodes: Znodes,
    active_shards: Iterable[tuple[str, Shard]],
    missing_nodes: Iterable[str],
    live_nodes: tuple[str, ...],
) -> Iterator[Problem]:
    if not live_nodes:
        yield Problem(Rule.UNAVAILABLE, "No live nodes.", "nodes", Severity.CRITICAL, znodes.path("live_nodes"))
    for collection, shard in active_shards:
        own_state = f"collections/{collection}/state.json"
        path = znodes.path(own_state if znodes.has(own_state) else SHARED_STATES)
        subject = f"{collection}/{shard.name}"
        name = f"{collection}: {shard.name or 'a shard without a name'}"
        if not shard.serving_count:
            reason = "no active replicas" if shard.replicas else "no replicas"
            text = f"{name} is unavailable ({reason})."
            yield Problem(Rule.UNAVAILABLE, text, subject, Severity.CRITICAL, path)
            continue
        if not shard.is_writable:
            reason = "leader election in progress" if shard.is_electing else "no leader can be elected"
            text = f"{name} can't accept writes ({reason})."
            yield Problem(Rule.UNAVAILABLE, text, subject, Severity.CRITICAL, path, brief=shard.is_electing)
        if shard.serving_count < len(shard.replicas):
            text = f"{name} has {shard.serving_count} of {len(shard.replicas)} replicas active."
            yield Problem(Rule.BEHIND, text, subject, path=path)
    for node in missing_nodes:
        yield Problem(Rule.MEMBER_MISSING, f"{node} is missing.", node, path=znodes.path("live_nodes"))


APPLICATION = application_type(__file__, _read_model)
