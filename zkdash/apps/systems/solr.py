"""SolrCloud: which replicas can really serve requests, and which shards can be written.

`state.json` still lists replicas on dead nodes as "active", so `live_nodes` must be checked, too.

Sources: ZkStateReader, Slice, Replica and PerReplicaStates of Solr 9.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from zkdash.apps.application import application_type
from zkdash.apps.model import Fields, Membership, Model, NamedPart, Problem, Reading, Rule, Znodes, parse_integer
from zkdash.common.words import count
from zkdash.zookeeper.states import Severity

STUCK = 100
"""If more operations than this are waiting, the overseer is stuck or overloaded."""
PULL = "PULL"
"""The type of replicas that only copy the index, and never lead."""
LETTERS = {"A": "active", "D": "down", "R": "recovering", "F": "recovery_failed"}
QUEUES = ("overseer/queue", "overseer/queue-work", "overseer/collection-queue-work")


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
    def active(self) -> bool:
        """Whether it has documents and gets requests."""
        return self.state == "active"

    @property
    def writable(self) -> bool:
        return any(replica.leader for replica in self.replicas)

    @property
    def electing(self) -> bool:
        """Whether it has no leader, but a replica that may become it."""
        return not self.writable and any(replica.serves and replica.type != PULL for replica in self.replicas)

    @property
    def serving(self) -> int:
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


def _read_model(reading: Reading) -> Solr:
    znodes = reading.root
    live = znodes.names("live_nodes")
    collections = tuple(_read_collection(znodes, name, frozenset(live)) for name in znodes.names("collections"))
    active = [(collection.name, shard) for collection in collections for shard in collection.shards if shard.active]
    used = {replica.node for _, shard in active for replica in shard.replicas}
    missing = tuple(sorted(used - {*live, ""}))
    overseer = znodes.json("overseer_elect/leader").text("id").partition("-")[2].rpartition("-n_")[0]
    waiting = sum(len(znodes.names(queue)) for queue in QUEUES)
    unavailable = sum(not shard.serving for _, shard in active)
    read_only = sum(shard.serving > 0 and not shard.writable for _, shard in active)

    parts = [f"{len(live)} of {len(live) + len(missing)} nodes" if missing else count(len(live), "node")]
    if unavailable:
        parts.append(f"{count(unavailable, 'shard')} unavailable")
    if read_only:
        parts.append(f"{count(read_only, 'shard')} without a leader")
    if not unavailable and not read_only:
        parts.append(count(len(collections), "collection"))

    problems = list(_find_problems(znodes, active, missing, live))
    if waiting > STUCK:
        text = f"{waiting:,} operations wait for the overseer."
        problems.append(Problem(Rule.BEHIND, text, "overseer", path=znodes.path("overseer")))

    return Solr(
        summary=", ".join(parts),
        problems=tuple(problems),
        nodes=live,
        missing=missing,
        overseer=overseer,
        waiting=waiting,
        collections=collections,
    )


def _read_collection(znodes: Znodes, name: str, live: frozenset[str]) -> Collection:
    path = f"collections/{name}/state.json"
    state = znodes.json(path).fields(name)
    separate_states = _parse_per_replica_states(znodes.names(path)) if state.flag("perReplicaState") else None
    all_shards = state.fields("shards")

    shards = []
    for shard in all_shards:
        terms = znodes.json(f"collections/{name}/terms/{shard}")
        fields = all_shards.fields(shard)
        replicas = tuple(_read_replicas(fields.fields("replicas"), terms, separate_states, live))
        shards.append(Shard(shard, replicas, fields.text("state") or "active"))
    return Collection(name, tuple(shards))


def _parse_per_replica_states(names: Iterable[str]) -> dict[str, tuple[str, bool]]:
    """Parse replica states and whether they lead from znode names, REPLICA:VERSION:STATE or REPLICA:VERSION:STATE:L.

    The highest version of each replica counts.
    """
    newest: dict[str, tuple[int, str, bool]] = {}
    for name in names:
        replica, _, rest = name.partition(":")
        version, _, letters = rest.partition(":")
        number = parse_integer(version)
        if number is not None and (replica not in newest or number >= newest[replica][0]):
            newest[replica] = number, LETTERS.get(letters[:1], ""), letters.endswith(":L")
    return {replica: (state, leads) for replica, (_, state, leads) in newest.items()}


def _read_replicas(
    replicas: Fields, terms: Fields, separate_states: dict[str, tuple[str, bool]] | None, live: frozenset[str]
) -> Iterator[ShardReplica]:
    highest = max((terms.number(name) or 0 for name in terms), default=0)
    for name in replicas:
        fields = replicas.fields(name)
        node = fields.text("node_name")
        state, leads = (
            (fields.text("state"), fields.flag("leader"))
            if separate_states is None
            else separate_states.get(name, ("", False))
        )
        term = terms.number(name) if name in terms else None
        reason = ""
        if node not in live:
            reason = "its node is gone"
        elif state != "active":
            reason = state.replace("_", " ") or "its state isn't known"
        elif term is not None and term < highest:
            reason = "it's out of date"
        yield ShardReplica(name, node, fields.text("type"), leader=leads and not reason, serves=not reason, why=reason)


def _find_problems(
    znodes: Znodes, active: Iterable[tuple[str, Shard]], missing: Iterable[str], live: tuple[str, ...]
) -> Iterator[Problem]:
    if not live:
        yield Problem(Rule.UNAVAILABLE, "No node is live.", "nodes", Severity.CRITICAL, znodes.path("live_nodes"))
    for name, shard in active:
        path = znodes.path(f"collections/{name}/state.json")
        subject = f"{name}/{shard.name}"
        if not shard.serving:
            reason = "none of its replicas serves" if shard.replicas else "it has no replicas"
            text = f"{name}: {shard.name} is unavailable, because {reason}."
            yield Problem(Rule.UNAVAILABLE, text, subject, Severity.CRITICAL, path)
            continue
        if not shard.writable:
            reason = "a leader is being elected" if shard.electing else "no leader can be elected"
            text = f"{name}: {shard.name} can't be written, because {reason}."
            yield Problem(Rule.UNAVAILABLE, text, subject, Severity.CRITICAL, path, brief=shard.electing)
        if shard.serving < len(shard.replicas):
            text = f"{name}: {shard.serving} of {len(shard.replicas)} replicas of {shard.name} serve."
            yield Problem(Rule.BEHIND, text, subject, path=path)
    for node in missing:
        yield Problem(Rule.MEMBER_MISSING, f"{node} is missing.", node, path=znodes.path("live_nodes"))


APPLICATION = application_type(__file__, _read_model)
