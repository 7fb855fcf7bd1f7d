"""Apache Kafka with ZooKeeper: brokers, partitions, reassignments, permissions and quotas.

Sources: the classes kafka.zk.ZkData and kafka.cluster.Partition of Kafka 3.3, 3.6 and 3.9.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from urllib.parse import unquote

from zkdash.apps.application import application_type
from zkdash.apps.model import (
    MAX_LISTED_NAMES,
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
from zkdash.common.words import abridge, count, listed

MAX_TOPIC_PROBLEMS = 100
"""If more topics than this have the same problem, the rest are combined into one problem."""
MAX_QUOTED_KEY_CHARS = 20
MAX_QUOTED_VALUE_CHARS = 80
NO_LEADER = -1
MAX_MIGRATION_SILENCE_MS = 120_000
"""During a migration, the KRaft controller updates /migration every second, even if nothing changes."""
KRAFT_STOPPED_WRITING = (
    "The KRaft controller no longer writes here: either the migration is finished, or the KRaft controllers are down. "
    "Keep these znodes until you know which it is."
)
THROTTLE_PREFIXES = ("leader.replication.throttled", "follower.replication.throttled")


@dataclass(frozen=True, slots=True)
class Broker:
    """A broker. If it isn't `live`, it has replicas but isn't registered. `since` is when it registered (UTC ms).

    `only_copies` are the topics that lose a partition while it restarts, because no other replica is in sync.
    """

    id: int
    live: bool
    endpoints: tuple[str, ...] = ()
    rack: str = ""
    since: int | None = None
    leads: int = 0
    replicas: int = 0
    only_copies: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Partition:
    """A partition. `leader` is None if unknown, -1 if it's offline. `adding` are the new replicas of a reassignment.
    `stalled` says why these can't be copied. If it's `electing`, a replica in sync could lead. `since` is when it went
    offline (UTC ms), if known.
    """

    number: int
    replicas: tuple[int, ...]
    leader: int | None
    isr: tuple[int, ...]
    adding: tuple[int, ...] = ()
    removing: tuple[int, ...] = ()
    stalled: str = ""
    electing: bool = False
    since: int = 0

    @property
    def is_offline(self) -> bool:
        return self.leader == NO_LEADER

    @property
    def new_replicas_in_sync(self) -> int:
        """The number of new replicas in a reassignment that are already in sync."""
        return len(set(self.adding) & set(self.isr))

    @property
    def is_being_reassigned(self) -> bool:
        """Whether the partition is being reassigned and some new replicas aren't in sync yet."""
        return self.new_replicas_in_sync < len(set(self.adding))

    @property
    def is_under_replicated(self) -> bool:
        """Whether Kafka counts the partition as under-replicated. Replicas that are being added are ignored."""
        return self.leader is not None and len(self.isr) < len(set(self.replicas) - set(self.adding))

    @property
    def has_preferred_leader(self) -> bool:
        """Whether the preferred (first) replica leads. Also True without a known leader or during a reassignment."""
        if self.leader in (None, NO_LEADER) or self.adding:
            return True  # there's nothing to correct
        preferred_replica = next(iter(self.replicas), None)
        return self.leader == preferred_replica


@dataclass(frozen=True, slots=True)
class Topic:
    """A topic. `min_isr` is its min.insync.replicas or the default of all brokers, None if ZooKeeper has neither.

    Since 3.7, Kafka never needs more replicas in sync than a partition has. Older versions do: `min_isr_is_strict` is
    True if the cluster is known to run one of them.
    """

    name: str
    partitions: tuple[Partition, ...]
    min_isr: int | None = None
    settings: int = 0
    min_isr_is_strict: bool = False

    @property
    def offline_partitions(self) -> tuple[int, ...]:
        return tuple(partition.number for partition in self.partitions if partition.is_offline)

    @property
    def under_replicated_count(self) -> int:
        return sum(partition.is_under_replicated for partition in self.partitions)

    @property
    def below_min_isr_count(self) -> int | None:
        """The number of partitions that can't be written with acks=all; None if that is unknown."""
        partition_count = self._count_partitions_by_isr(lambda in_sync, needed: in_sync < needed)
        if not partition_count and self.too_few_replicas_count:
            return None  # it depends on Kafka's version whether those partitions can be written
        return partition_count

    @property
    def too_few_replicas_count(self) -> int:
        """The number of partitions with fewer replicas than min.insync.replicas, if Kafka's version is unknown."""
        if self.min_isr is None or self.min_isr_is_strict:  # strict ones are counted as below min ISR
            return 0
        return sum(len(partition.replicas) < self.min_isr for partition in self.partitions)

    @property
    def at_min_isr_count(self) -> int | None:
        """The number of partitions that can't be written with acks=all if one more replica fails."""
        return self._count_partitions_by_isr(lambda in_sync, needed: in_sync == needed)

    def _count_partitions_by_isr(self, is_counted: Callable[[int, int], bool]) -> int | None:
        """Count the partitions that `is_counted` accepts, given the replicas in sync and how many Kafka needs."""
        if self.min_isr is None:
            return None
        partition_count = 0
        for partition in self.partitions:
            # Since Kafka 3.7, a partition never needs more replicas in sync than it has.
            needed = self.min_isr if self.min_isr_is_strict else min(self.min_isr, len(partition.replicas))
            if partition.leader is not None and is_counted(len(partition.isr), needed):
                partition_count += 1
        return partition_count

    @property
    def reassigning_count(self) -> int:
        return sum(partition.is_being_reassigned for partition in self.partitions)

    @property
    def unread_count(self) -> int:
        """The number of partitions whose state zkdash hasn't read."""
        return sum(partition.leader is None for partition in self.partitions)


@dataclass(frozen=True, slots=True)
class KafkaSetting:
    """A description of a permission, a quota or a changed configuration, with its znode."""

    text: str
    path: str
    at: int | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Kafka(Model):
    """A Kafka cluster. `controller` is None if there is none. `kraft` describes the state of a migration to KRaft.

    `one_rack` are the topics of which a partition has all replicas in one rack, though there are others.
    """

    controller: int | None
    brokers: tuple[Broker, ...]
    topics: tuple[Topic, ...]
    deleting: tuple[str, ...] = ()
    kraft: str = ""
    permissions: tuple[KafkaSetting, ...] = ()
    quotas: tuple[KafkaSetting, ...] = ()
    changes: tuple[KafkaSetting, ...] = ()
    scram_users: tuple[KafkaSetting, ...] = ()
    throttles: tuple[KafkaSetting, ...] = ()
    one_rack: tuple[str, ...] = ()

    @property
    def topics_in_use(self) -> list[Topic]:
        """The topics that aren't being deleted."""
        return [topic for topic in self.topics if topic.name not in self.deleting]

    @property
    def reassignments(self) -> list[tuple[Topic, Partition]]:
        """The partitions whose replicas are being added or removed."""
        partitions = ((topic, partition) for topic in self.topics for partition in topic.partitions)
        return [(topic, partition) for topic, partition in partitions if partition.adding or partition.removing]

    @property
    def unpreferred_leader_count(self) -> int:
        """The number of partitions that aren't led by their preferred replica."""
        return sum(not partition.has_preferred_leader for topic in self.topics for partition in topic.partitions)

    @property
    def topics_with_too_few_replicas(self) -> list[str]:
        """The topics that can't be written with acks=all if the cluster runs Kafka 3.4 to 3.6."""
        return [topic.name for topic in self.topics_in_use if topic.too_few_replicas_count]

    def named_parts(self, root: str) -> Iterable[NamedPart]:
        for topic in self.topics:
            yield NamedPart("topic", topic.name, f"{root}/brokers/topics/{topic.name}")
            yield NamedPart("topic config", topic.name, f"{root}/config/topics/{topic.name}")

    def related_part(self, root: str, path: str) -> NamedPart | None:
        parent, _, topic = path.rpartition("/")
        if parent == f"{root}/brokers/topics":
            return NamedPart("settings", topic, f"{root}/config/topics/{topic}")
        if parent == f"{root}/config/topics":
            return NamedPart("partitions", topic, f"{root}/brokers/topics/{topic}")
        return None

    def membership(self) -> Membership | None:
        if self.kraft:
            return None  # brokers that have migrated to KRaft are no longer registered in ZooKeeper
        live = frozenset(f"broker {broker.id}" for broker in self.brokers if broker.live)
        return Membership(live, {"controller": "" if self.controller is None else f"broker {self.controller}"})

    def member_groups(self) -> list[MemberGroup] | None:
        if self.kraft:
            return None
        live = tuple(str(broker.id) for broker in self.brokers if broker.live)
        return [MemberGroup("broker", live, is_counted=False)]  # the partitions name those that are needed

    def has_left_zookeeper(self) -> bool:
        return self.kraft == KRAFT_STOPPED_WRITING

    def cautions(self) -> Iterator[str]:
        for broker in self.brokers:
            if names := broker.only_copies:
                topics = f"{'topic' if len(names) == 1 else 'topics'} {listed(names, MAX_LISTED_NAMES)}"
                yield f"Restarting broker {broker.id} makes {topics} unavailable: no other replica is in sync."


def _read_model(reading: Reading) -> Kafka:
    znodes = reading.root
    controller, kraft_state = _read_controller(znodes, reading.at)
    znode_name_by_id = {
        broker_id: name for name in znodes.names("brokers/ids") if (broker_id := parse_integer(name)) is not None
    }

    default_min_isr = znodes.json("config/brokers/<default>").fields("config").number("min.insync.replicas")
    live_ids = None if kraft_state else frozenset(znode_name_by_id)
    topics = [
        _read_topic(znodes, name, live_ids, default_min_isr, is_current=kraft_state != KRAFT_STOPPED_WRITING)
        for name in znodes.names("brokers/topics")
    ]
    if _is_older_than_kafka_3_4(znodes, reading.before):
        topics = [replace(topic, min_isr_is_strict=True) for topic in topics]
    topics.sort(key=lambda topic: (not topic.offline_partitions, not topic.under_replicated_count, topic.name))

    kafka = Kafka(
        summary="",
        controller=controller,
        brokers=(),
        topics=tuple(topics),
        deleting=znodes.names("admin/delete_topics"),
        kraft=kraft_state,
        permissions=tuple(_read_permissions(znodes)),
        quotas=tuple(_read_quotas(znodes)),
        changes=tuple(_read_config_changes(znodes)),
        scram_users=tuple(_read_settings(znodes, ("users",), "SCRAM-")),
        throttles=tuple(_read_settings(znodes, ("brokers", "topics"), *THROTTLE_PREFIXES)),
    )

    # The brokers follow from the topics, and the rest from both.
    kafka = replace(kafka, brokers=tuple(_read_brokers(znodes, kafka, znode_name_by_id)))
    return replace(
        kafka,
        summary=_summarize(kafka),
        problems=tuple(_find_problems(znodes, kafka)),
        one_rack=tuple(_find_topics_in_one_rack(kafka)),
    )


def _read_controller(znodes: Znodes, now: int) -> tuple[int | None, str]:
    """Return the controller's ID, and the state of the migration to KRaft ("" if a broker is the controller)."""
    controller = znodes.json("controller")
    migration_stat = znodes.stat("migration")
    controller_id = controller.number("brokerid")
    kraft_epoch = controller.number("kraftControllerEpoch")

    is_controller_a_broker = kraft_epoch is None or kraft_epoch < 0
    if is_controller_a_broker:
        return controller_id, ""

    has_stopped_writing = migration_stat is not None and now - migration_stat.mtime > MAX_MIGRATION_SILENCE_MS
    if _was_metadata_copied_to_kraft(znodes) and has_stopped_writing:
        return controller_id, KRAFT_STOPPED_WRITING
    return (
        controller_id,
        f"The KRaft controller {controller_id} has taken over. Until the migration is finished, it also writes here.",
    )


def _is_older_than_kafka_3_4(znodes: Znodes, previous_model: Model | None) -> bool:
    """Return whether the controller registers as it did before 3.4. All later versions write the same to ZooKeeper."""
    if not znodes.has("controller") and isinstance(previous_model, Kafka):
        # Without a controller, keep the last answer.
        return any(topic.min_isr_is_strict for topic in previous_model.topics)
    return znodes.json("controller").number("version") == 1  # the version of its format, which is 2 since 3.4


def _was_metadata_copied_to_kraft(znodes: Znodes) -> bool:
    """Return whether a migration has copied the metadata to KRaft."""
    kraft_offset = znodes.json("migration").number("kraft_metadata_offset")
    return kraft_offset is not None and kraft_offset > 0


def _read_topic(
    znodes: Znodes, name: str, live_ids: frozenset[int] | None, default_min_isr: int | None, *, is_current: bool
) -> Topic:
    """Read a topic. `live_ids` are the registered brokers; None during a migration, when live brokers may be missing.

    Unless its state `is_current`, what ZooKeeper says about it is no longer true.
    """
    path = f"brokers/topics/{name}"
    topic = znodes.json(path)
    settings = znodes.json(f"config/topics/{name}").fields("config")
    replicas = topic.fields("partitions")
    adding = topic.fields("adding_replicas")
    removing = topic.fields("removing_replicas")

    partitions = []
    for key in replicas:
        partition_number = parse_integer(key)
        if partition_number is None:
            znodes.note(path, f"{key[:MAX_QUOTED_KEY_CHARS]} isn't a partition number")
            continue

        state_path = f"{path}/partitions/{partition_number}/state"
        if is_current:
            znodes.require(state_path)
        state = znodes.json(state_path)
        leader = state.number("leader") if is_current else None
        stat = znodes.stat(state_path) if leader == NO_LEADER else None
        partition = Partition(
            number=partition_number,
            replicas=replicas.numbers(key),
            leader=leader,
            isr=state.numbers("isr") if is_current else (),
            adding=adding.numbers(key),
            removing=removing.numbers(key),
            since=0 if stat is None else stat.mtime,
        )
        if live_ids is not None:
            partition = _correct_for_dead_brokers(partition, live_ids)
            partition = _explain_stalled_reassignment(partition, live_ids)
        partitions.append(partition)
    partitions.sort(key=lambda partition: partition.number)

    min_isr = settings.number("min.insync.replicas")
    if min_isr is None:
        min_isr = default_min_isr
    return Topic(name=name, partitions=tuple(partitions), min_isr=min_isr, settings=len(list(settings)))


def _correct_for_dead_brokers(partition: Partition, live_ids: frozenset[int]) -> Partition:
    """Compare a partition's state with the live brokers: one may have died before a controller has noticed."""
    if partition.leader in live_ids:
        return replace(partition, isr=tuple(broker_id for broker_id in partition.isr if broker_id in live_ids))

    has_leader_died = partition.leader not in (None, NO_LEADER)
    if has_leader_died:
        has_live_replica_in_sync = not live_ids.isdisjoint(partition.isr)
        return replace(partition, leader=NO_LEADER, electing=has_live_replica_in_sync)

    are_all_replicas_dead = bool(partition.replicas) and live_ids.isdisjoint(partition.replicas)
    if partition.leader is None and are_all_replicas_dead:  # its state is unknown, but nobody can lead it
        return replace(partition, leader=NO_LEADER)
    return partition


def _explain_stalled_reassignment(partition: Partition, live_ids: frozenset[int]) -> Partition:
    """Add the reason why a partition's new replicas can't be copied, if there is one."""
    if not partition.adding:
        return partition
    if dead_ids := sorted({*partition.adding} - live_ids):
        return replace(partition, stalled=f"waiting for {_describe_brokers(dead_ids)}")
    return replace(partition, stalled="no leader to replicate from" if partition.is_offline else "")


def _describe_brokers(ids: Sequence[int]) -> str:
    """Return "broker 3" or "brokers 3 and 4"."""
    return f"{'broker' if len(ids) == 1 else 'brokers'} {listed(ids, MAX_LISTED_NAMES)}"


def _read_brokers(znodes: Znodes, kafka: Kafka, znode_name_by_id: Mapping[int, str]) -> Iterator[Broker]:
    """Return the registered brokers, and those that are missing. During a migration, nobody knows which are."""
    leader_counts: Counter[int | None] = Counter()
    replica_ids: list[int] = []
    sole_replica_topics_by_broker: dict[int, list[str]] = defaultdict(list)
    for topic in kafka.topics_in_use:
        for partition in topic.partitions:
            leader_counts[partition.leader] += 1
            replica_ids += partition.replicas
            if len(partition.isr) == 1 and not partition.is_offline:
                sole_replica_topics_by_broker[partition.isr[0]].append(topic.name)
    replica_counts = Counter(replica_ids)

    all_ids = set(znode_name_by_id)
    if not kafka.kraft:
        all_ids.update(replica_counts)  # those that have replicas but aren't registered are missing

    for broker_id in sorted(all_ids):
        fields = znodes.json(f"brokers/ids/{znode_name_by_id.get(broker_id, broker_id)}")
        endpoints = fields.texts("endpoints")
        if not endpoints and broker_id in znode_name_by_id:
            endpoints = (f"{fields.text('host')}:{fields.text('port')}",)
        yield Broker(
            id=broker_id,
            live=broker_id in znode_name_by_id,
            endpoints=endpoints,
            rack=fields.text("rack"),
            since=fields.number("timestamp"),
            leads=leader_counts[broker_id],
            replicas=replica_counts[broker_id],
            only_copies=tuple(dict.fromkeys(sole_replica_topics_by_broker[broker_id])),
        )


def _find_topics_in_one_rack(kafka: Kafka) -> Iterator[str]:
    rack_by_broker = {broker.id: broker.rack for broker in kafka.brokers if broker.rack}
    if len(set(rack_by_broker.values())) < 2:
        return

    for topic in kafka.topics_in_use:
        replica_sets = (partition.replicas for partition in topic.partitions if len(partition.replicas) > 1)
        # A broker without a rack counts as a rack of its own.
        if any(len({rack_by_broker.get(id, id) for id in replicas}) == 1 for replicas in replica_sets):
            yield topic.name


def _find_problems(znodes: Znodes, kafka: Kafka) -> Iterator[Problem]:
    yield from _check_controller(znodes, kafka)
    yield from _check_offline_partitions(znodes, kafka)
    yield from _check_replication(znodes, kafka)
    yield from _check_deletions(znodes, kafka)
    yield from _check_reassignments(znodes, kafka)


def _check_controller(znodes: Znodes, kafka: Kafka) -> Iterator[Problem]:
    if kafka.controller is None and not znodes.has("controller"):
        text = "No controller: partition leaders can't be elected, and topics can't be changed."
        yield Problem(Rule.UNAVAILABLE, text, "controller", Severity.CRITICAL, znodes.path(), brief=True)
    if kafka.controller is not None and not kafka.kraft and _was_metadata_copied_to_kraft(znodes):
        path = znodes.path("migration")
        text = (
            f"Broker {kafka.controller} is the controller, but {path} says that the metadata was copied "
            "to KRaft. If you have rolled back a migration, finish the steps in Kafka's docs before you migrate "
            "again: otherwise, KRaft skips copying the metadata from here, and deletes or overwrites it."
        )
        yield Problem(Rule.ATTENTION, text, "migration", Severity.CRITICAL, path)


def _check_offline_partitions(znodes: Znodes, kafka: Kafka) -> Iterator[Problem]:
    offline_by_topic = {}
    for topic in kafka.topics_in_use:
        partitions = [partition for partition in topic.partitions if partition.is_offline and not partition.electing]
        if partitions:
            offline_by_topic[topic.name] = partitions

    for name, partitions in list(offline_by_topic.items())[:MAX_TOPIC_PROBLEMS]:
        noun = "partition" if len(partitions) == 1 else "partitions"
        numbers = listed([partition.number for partition in partitions], MAX_LISTED_NAMES)
        text = f"Topic {name}: {noun} {numbers} offline (no leader)."
        since = min(partition.since for partition in partitions)
        yield Problem(
            Rule.UNAVAILABLE,
            text,
            name,
            Severity.CRITICAL,
            path=znodes.path(f"brokers/topics/{name}"),
            since=since,
            count=len(partitions),
            parts=tuple(str(partition.number) for partition in partitions),
        )
    if (more_topics := len(offline_by_topic) - MAX_TOPIC_PROBLEMS) > 0:
        text = f"{more_topics:,} more topics have offline partitions."
        topic_paths = tuple(znodes.path(f"brokers/topics/{name}") for name in list(offline_by_topic)[-more_topics:])
        yield Problem(Rule.UNAVAILABLE, text, "*", Severity.CRITICAL, count=more_topics, affected_paths=topic_paths)

    if electing := sum(partition.electing for topic in kafka.topics_in_use for partition in topic.partitions):
        text = f"{count(electing, 'partition')} offline until the controller elects a new leader."
        yield Problem(Rule.UNAVAILABLE, text, "election", Severity.CRITICAL, znodes.path("controller"), brief=True)


def _check_replication(znodes: Znodes, kafka: Kafka) -> Iterator[Problem]:
    for broker in kafka.brokers:
        if not broker.live:
            text = f"Broker {broker.id} is missing: it has {count(broker.replicas, 'replica')}, but isn't registered."
            yield Problem(Rule.MEMBER_MISSING, text, f"broker {broker.id}", path=znodes.path("brokers/ids"))
    if unwritable := sum(topic.below_min_isr_count or 0 for topic in kafka.topics_in_use):
        text = f"{count(unwritable, 'partition')} below min ISR: writes with acks=all will fail."
        yield Problem(Rule.BEHIND, text, "min.insync.replicas", count=unwritable)
    if under_replicated := sum(topic.under_replicated_count for topic in kafka.topics_in_use):
        text = f"{count(under_replicated, 'partition')} {'is' if under_replicated == 1 else 'are'} under-replicated."
        yield Problem(Rule.BEHIND, text, "under-replicated", count=under_replicated)


def _check_deletions(znodes: Znodes, kafka: Kafka) -> Iterator[Problem]:
    """Report deletions that wait for a missing broker."""
    if kafka.kraft:
        return  # during a migration to KRaft, nobody knows which brokers are missing
    live_ids = {broker.id for broker in kafka.brokers if broker.live}

    waiting_topic_count = 0
    missing_ids: set[int] = set()
    for topic in kafka.topics:
        if topic.name not in kafka.deleting:
            continue
        replica_ids = set[int]().union(*(partition.replicas for partition in topic.partitions))
        if not replica_ids <= live_ids:
            waiting_topic_count += 1
            missing_ids |= replica_ids - live_ids

    if waiting_topic_count:
        verb = "returns" if len(missing_ids) == 1 else "return"
        missing_brokers = _describe_brokers(sorted(missing_ids))
        text = f"{count(waiting_topic_count, 'topic')} can't be deleted until {missing_brokers} {verb}."
        yield Problem(Rule.BEHIND, text, "deletion", path=znodes.path("admin/delete_topics"))


def _check_reassignments(znodes: Znodes, kafka: Kafka) -> Iterator[Problem]:
    """Report reassignments that stand still, and what they have left behind."""
    stalled_by_reason = Counter(partition.stalled for _, partition in kafka.reassignments if partition.stalled)
    for reason, partition_count in stalled_by_reason.items():
        text = f"Reassignment of {count(partition_count, 'partition')} is stalled: {reason}."
        yield Problem(Rule.BEHIND, text, f"reassignment {reason}", path=znodes.path("brokers/topics"))

    # A rate has no effect without a list of replicas, nor the list without a rate.
    throttle_texts = " ".join(setting.text for setting in kafka.throttles)
    is_throttled = "throttled.rate" in throttle_texts and "throttled.replicas" in throttle_texts
    knows_all_topics = all(topic.partitions for topic in kafka.topics) and not znodes.is_unclear("brokers/topics")
    if is_throttled and knows_all_topics and not kafka.reassignments:
        text = (
            "Replication is still throttled, though no partition is being reassigned, so a broker may never catch up "
            "after a restart. kafka-reassign-partitions.sh --verify, with the file of the last reassignment, removes "
            "the throttle if that reassignment is complete."
        )
        yield Problem(Rule.BEHIND, text, "throttle", path=kafka.throttles[0].path)


def _summarize(kafka: Kafka) -> str:
    topics = kafka.topics_in_use
    if kafka.kraft == KRAFT_STOPPED_WRITING:
        return f"{count(len(topics), 'topic')}, no longer written by the KRaft controller"

    live_count = sum(broker.live for broker in kafka.brokers)
    summary_parts = [
        f"{live_count} of {len(kafka.brokers)} brokers"
        if live_count < len(kafka.brokers)
        else count(live_count, "broker")
    ]
    summary_parts += _describe_partitions(kafka) or [count(len(topics), "topic")]
    if kafka.kraft:
        summary_parts.append("migrating to KRaft")
    if kafka.controller is None:
        summary_parts.append("no controller")
    return ", ".join(summary_parts)


def _describe_partitions(kafka: Kafka) -> list[str]:
    """Return what is unusual about the partitions, the worst first."""
    topics = kafka.topics_in_use
    parts = []
    if offline := sum(len(topic.offline_partitions) for topic in topics):
        parts.append(f"{count(offline, 'partition')} offline")
    if under_replicated := sum(topic.under_replicated_count for topic in topics):
        parts.append(f"{under_replicated:,} under-replicated")
    if refusing := kafka.topics_with_too_few_replicas:
        parts.append(f"{count(len(refusing), 'topic')} may reject acks=all")
    if reassigning := sum(topic.reassigning_count for topic in topics):
        parts.append(f"{reassigning:,} being reassigned")
    if unread := sum(topic.unread_count for topic in topics):
        parts.append(f"{count(unread, 'partition')} not read")
    return parts


def _read_settings(znodes: Znodes, entity_types: Iterable[str], *prefixes: str) -> Iterator[KafkaSetting]:
    """Return the settings whose names begin with one of the prefixes. Those of users are secrets, so without values."""
    for entity_type in entity_types:
        for name in znodes.names(f"config/{entity_type}"):
            path = f"config/{entity_type}/{name}"
            settings = znodes.json(path).fields("config")
            for key in sorted(key for key in settings if key.startswith(prefixes)):
                is_secret = entity_type == "users"
                value = "" if is_secret else f" = {abridge(settings.text(key), MAX_QUOTED_VALUE_CHARS)}"
                yield KafkaSetting(f"{entity_type.removesuffix('s')} {unquote(name)}: {key}{value}", znodes.path(path))


def _read_permissions(znodes: Znodes) -> Iterator[KafkaSetting]:
    """Describe each ACL in words: "alice may read topic orders"."""
    yield from _read_acls(znodes, "kafka-acl", names_are_prefixes=False)
    for pattern_type in znodes.names("kafka-acl-extended"):
        yield from _read_acls(znodes, f"kafka-acl-extended/{pattern_type}", names_are_prefixes=True)


def _read_acls(znodes: Znodes, root: str, *, names_are_prefixes: bool) -> Iterator[KafkaSetting]:
    for resource_type in znodes.names(root):
        noun = _split_camel_case(resource_type)
        for name in znodes.names(f"{root}/{resource_type}"):
            path = f"{root}/{resource_type}/{name}"
            resource = f"{noun}s prefixed with {name}" if names_are_prefixes else f"{noun} {name}"
            for acl in znodes.json(path).objects("acls"):
                yield KafkaSetting(_describe_acl(acl, resource), znodes.path(path))


def _describe_acl(acl: Fields, resource: str) -> str:
    operation = _split_camel_case(acl.text("operation"))
    is_denied = acl.text("permissionType") == "Deny"
    if operation == "all":
        operation = "do anything with" if is_denied else "do everything with"

    host = acl.text("host")
    origin = "" if host in ("*", "") else f" from {host}"
    user = acl.text("principal").removeprefix("User:")
    if user == "*":
        user = "any user"

    if is_denied:
        return f"{user} may not {operation} {resource}{origin}"
    return f"{user} may {operation} {resource}{origin}"


def _split_camel_case(name: str) -> str:
    """Split a CamelCase name into lower-case words: "TransactionalId" becomes "transactional id"."""
    return re.sub(r"(?<=[a-z])(?=[A-Z])", " ", name).lower()


QUOTA_TEMPLATES = {
    "producer_byte_rate": "may produce {} bytes/s",
    "consumer_byte_rate": "may consume {} bytes/s",
    "request_percentage": "may use {}% of request thread time",
    "controller_mutation_rate": "may create and delete {} partitions/s",
    "connection_creation_rate": "may open {} connections/s",
}


def _read_quotas(znodes: Znodes) -> Iterator[KafkaSetting]:
    for kind, noun in (("users", "user"), ("clients", "client"), ("ips", "address")):
        for name in znodes.names(f"config/{kind}"):
            path = f"config/{kind}/{name}"
            yield from _read_entity_quotas(znodes, path, _describe_entity(noun, name))
            for client in znodes.names(f"{path}/clients"):
                entity = f"{_describe_entity(noun, name)} as {_describe_entity('client', client)}"
                yield from _read_entity_quotas(znodes, f"{path}/clients/{client}", entity)


def _describe_entity(noun: str, name: str) -> str:
    return f"any other {noun}" if name == "<default>" else f"{noun} {unquote(name)}"


def _read_entity_quotas(znodes: Znodes, path: str, entity: str) -> Iterator[KafkaSetting]:
    settings = znodes.json(path).fields("config")
    for key, template in QUOTA_TEMPLATES.items():
        if key in settings:
            number = parse_integer(settings.text(key).removesuffix(".0"))
            limit = settings.text(key) if number is None else f"{number:,}"
            yield KafkaSetting(f"{entity} {template.format(limit)}", znodes.path(path))


def _read_config_changes(znodes: Znodes) -> Iterator[KafkaSetting]:
    """Return recent configuration changes, newest first. Kafka keeps them for about 15 minutes."""
    seen_entities = {""}  # so that changes without an entity are skipped
    for name in reversed(znodes.names("config/changes")):
        stat = znodes.stat(f"config/changes/{name}")
        entity = znodes.json(f"config/changes/{name}").text("entity_path")
        if entity not in seen_entities and stat is not None:
            seen_entities.add(entity)
            yield KafkaSetting(unquote(entity), znodes.path(f"config/{entity}"), stat.ctime)


APPLICATION = application_type(__file__, _read_model)
