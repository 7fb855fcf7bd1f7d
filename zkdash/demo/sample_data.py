"""Sample data: Kafka, SolrCloud, registered services, a znode with very many children, and clients sharing a lock."""

from __future__ import annotations

import contextlib
import json
import math
import random
import threading
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import NoReturn

import yaml
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException, NodeExistsError
from kazoo.protocol.states import KazooState
from kazoo.recipe.lock import Lock
from kazoo.retry import KazooRetry
from kazoo.security import make_digest_acl

from zkdash.demo.servers import START_TIMEOUT_S

DOCUMENT_COUNT = 20_000
LOCK_PATH = "/locks/checkout"
LOCK_CLIENT_COUNT = 5
LOCK_HELD_S = 15.0
CREATES_PER_REQUEST = 1_000
PARTITIONS_BY_TOPIC = {"orders": 6, "payments": 3, "shipments": 3, "returns": 1, "__consumer_offsets": 12}
SHARDS_BY_COLLECTION = {"products": 2, "suggestions": 1, "reviews": 3}
SOLR_NODES = ("10.1.0.20:8983", "10.1.0.21:8983", "10.1.0.22:8983")
REQUESTS_PER_S = 20
FEATURES_PATH = "/apps/shop/features"
SYNONYMS_PATH = "/synonyms"
SYNONYMS_BY_LANGUAGE = {"en": b"sofa, couch, settee", "de": b"Sofa, Couch", "cs": b"pohovka, sedacka"}
ROLLOUT_DELAY_S = 4.0
"""Long enough for zkdash to begin recording."""
ROLLOUT_INTERVAL_S = 45.0
Tree = Mapping[str, bytes]
Session = tuple[KazooClient, Tree]
"""A client and its ephemeral znodes."""
_ZNODES = yaml.safe_load(Path(__file__).with_name("sample_data.yaml").read_text(encoding="utf-8"))


@dataclass(frozen=True, slots=True)
class Service:
    """A service that has a ZooKeeper server to itself."""

    name: str
    instances: int
    shards: int
    requests_per_s: int


SERVICES = (
    Service("payments", instances=4, shards=128, requests_per_s=55),
    Service("inventory", instances=3, shards=256, requests_per_s=32),
    Service("shipping", instances=2, shards=48, requests_per_s=11),
    Service("checkout-staging", instances=1, shards=8, requests_per_s=4),
)


def build_orders_znodes() -> Tree:
    """Return the persistent znodes of a Kafka cluster and a shop application: path -> value."""
    tree = _encode_values(_ZNODES["orders"])
    tree["/apps/shop/logo.png"] = b"\x89PNG\r\n\x1a\n" + bytes(range(256)) * 8

    for topic, partitions in PARTITIONS_BY_TOPIC.items():
        assignment = {str(number): [number % 3 + 1, (number + 1) % 3 + 1] for number in range(partitions)}
        tree[f"/brokers/topics/{topic}"] = _to_json({"version": 3, "partitions": assignment, "adding_replicas": {}})
        tree[f"/config/topics/{topic}"] = _to_json({"version": 1, "config": {"retention.ms": "604800000"}})
        for number, replicas in assignment.items():
            state = {"controller_epoch": 7, "leader": replicas[0], "version": 1, "leader_epoch": 4, "isr": replicas}
            tree[f"/brokers/topics/{topic}/partitions/{number}/state"] = _to_json(state)
    return tree


def build_search_znodes() -> Tree:
    """Return the persistent znodes of a SolrCloud cluster: path -> value."""
    return _encode_values(_ZNODES["search"])


def build_solr_collections() -> Tree:
    """Return the states of Solr's collections, with two replicas of each shard on the nodes that are registered."""
    tree = {}
    for name, shard_count in SHARDS_BY_COLLECTION.items():
        shards = {f"shard{index + 1}": _build_shard(name, index, shard_count) for index in range(shard_count)}
        state = {"configName": "products", "replicationFactor": "2", "shards": shards}
        tree[f"/collections/{name}/state.json"] = json.dumps({name: state}, indent=2).encode()
    return tree


def _build_shard(collection: str, shard_index: int, shard_count: int) -> dict[str, object]:
    replicas = {}
    for replica_index in range(2):
        node = SOLR_NODES[(shard_index + replica_index) % len(SOLR_NODES)]
        core_number = 2 * shard_index + replica_index + 1
        replica = {
            "core": f"{collection}_shard{shard_index + 1}_replica_n{core_number}",
            "node_name": f"{node}_solr",
            "base_url": f"http://{node}/solr",
            "state": "active",
            "type": "NRT",
        }
        if replica_index == 0:
            replica["leader"] = "true"
        replicas[f"core_node{core_number}"] = replica

    return {"state": "active", "range": _format_hash_range(shard_index, shard_count), "replicas": replicas}


def _format_hash_range(shard_index: int, shard_count: int) -> str:
    """Return a shard's equal part of the signed 32-bit hashes, which Solr writes unsigned."""
    first = 2**31 + 2**32 * shard_index // shard_count
    last = 2**31 + 2**32 * (shard_index + 1) // shard_count - 1
    return f"{first % 2**32:x}-{last % 2**32:x}"


def run_service(hosts: str, service: Service) -> None:
    """Create a service's znodes, and start its instances and its traffic. They run until the process ends."""
    clients = [connect(hosts) for _ in range(service.instances)]
    tree = _build_service_znodes(service)
    create_znodes(clients[0], tree)

    start_renewing_ephemerals([(client, _build_registration(service, number)) for number, client in enumerate(clients)])
    start_traffic(hosts, list(tree), "/state/last-job", requests_per_s=service.requests_per_s)


def _build_service_znodes(service: Service) -> Tree:
    settings = {"database": f"{service.name}-db.example.com", "pool": 20, "timeout_ms": 800}
    tree = {
        "/config/settings.json": json.dumps(settings, indent=2).encode(),
        "/config/features.yaml": b"batching: true\nrollout_percent: 25\n",
    }
    for shard in range(service.shards):
        tree[f"/state/shards/shard-{shard:03}"] = _to_json({"owner": f"{service.name}-{shard % service.instances + 1}"})
    return tree


def _build_registration(service: Service, number: int) -> Tree:
    name = f"{service.name}-api"
    address = f"10.2.0.{10 + number}"
    return {f"/services/{name}/{address}:8080": _to_json({"name": name, "address": address, "port": 8080})}


def list_ephemerals_by_session(cluster: str) -> list[Tree]:
    """Return the ephemeral znodes of live sessions, one tree (path -> value) for each session."""
    return list(map(_encode_values, _ZNODES["sessions"][cluster]))


def _encode_values(texts: Mapping[str, str]) -> dict[str, bytes]:
    return {path: text.encode() for path, text in texts.items()}


def _to_json(value: object) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()


def connect(hosts: str, session_timeout_s: float = 10.0) -> KazooClient:
    """Return a connected client, which is back within seconds after an outage of any length."""
    client = KazooClient(
        hosts,
        timeout=session_timeout_s,
        connection_retry=KazooRetry(max_tries=-1, max_delay=1.0),
        command_retry=KazooRetry(max_tries=-1, max_delay=1.0, deadline=START_TIMEOUT_S),
    )
    client.start(timeout=START_TIMEOUT_S)
    return client


def create_znodes(client: KazooClient, tree: Tree) -> None:
    """Create the missing persistent znodes and their parents, also if a busy machine drops the connection."""
    paths = set(tree)
    for path in tree:
        paths.update(map(str, PurePosixPath(path).parents[:-1]))

    def create_missing() -> None:
        results = [client.create_async(path, tree.get(path, b"")) for path in sorted(paths)]
        for result in results:
            with contextlib.suppress(NodeExistsError):
                result.get(timeout=START_TIMEOUT_S)

    client.retry(create_missing)


def create_unusual_znodes(client: KazooClient) -> None:
    """Create a znode that only its owner may read, and one without data."""
    owner = make_digest_acl("shop", "only-the-demo-knows", all=True)
    with contextlib.suppress(NodeExistsError):
        client.retry(client.create, "/apps/shop/credentials", b"secret", acl=[owner])
    with contextlib.suppress(NodeExistsError):
        client.retry(client.create, "/apps/shop/nothing", None)


def create_and_delete_synonyms(hosts: str, session_timeout_s: float) -> None:
    """Let one session create a subtree, and another one delete it."""
    synonyms = {f"{SYNONYMS_PATH}/{language}": words for language, words in SYNONYMS_BY_LANGUAGE.items()}
    author = connect(hosts, session_timeout_s)
    create_znodes(author, synonyms)
    author.stop()

    culprit = connect(hosts, session_timeout_s)
    culprit.retry(culprit.delete, SYNONYMS_PATH, recursive=True)
    culprit.stop()


def create_documents(client: KazooClient, count: int = DOCUMENT_COUNT) -> None:
    """Create `count` children of /index/documents with few requests."""

    def create_batch(start: int) -> None:
        transaction = client.transaction()
        for document in range(start, min(start + CREATES_PER_REQUEST, count)):
            transaction.create(f"/index/documents/doc-{document:06}", b'{"boost": 1}')
        transaction.commit()

    for start in range(0, count, CREATES_PER_REQUEST):
        client.retry(create_batch, start)  # one at a time, or a slow server's answers to pings would wait behind them


def create_missing_ephemerals(client: KazooClient, tree: Tree) -> None:
    """Create the missing ephemeral znodes of a session. Does nothing while the client is disconnected."""
    if client.state != KazooState.CONNECTED:
        return

    for path, value in tree.items():
        try:
            client.create_async(path, value, ephemeral=True, makepath=True).get(timeout=2)
        except NodeExistsError:
            continue
        except KazooException, client.handler.timeout_exception:
            return


def start_renewing_ephemerals(sessions: Sequence[Session]) -> None:
    """Register sessions now, and again whenever their znodes are gone, as real brokers do, until the process ends.

    Once after an outage isn't enough: the znodes of an old session remain until the servers expire it.
    """
    for client, tree in sessions:
        for path, value in tree.items():
            with contextlib.suppress(NodeExistsError):
                client.retry(client.create, path, value, ephemeral=True, makepath=True)

    def register() -> NoReturn:
        while True:
            time.sleep(2.0)
            for client, tree in sessions:
                create_missing_ephemerals(client, tree)

    threading.Thread(target=register, name="registrations", daemon=True).start()


class StoppableSessions:
    """Sessions that can end as if their processes had. `start_renewing_ephemerals` registers them again afterwards."""

    def __init__(self) -> None:
        self.sessions: Sequence[Session] = ()

    def kill(self) -> None:
        for client, _tree in self.sessions:
            client.stop()

    def launch(self) -> None:
        for client, _tree in self.sessions:
            client.start(timeout=START_TIMEOUT_S)


def start_traffic(hosts: str, paths: Sequence[str], counter_path: str, requests_per_s: int = REQUESTS_PER_S) -> None:
    """Start a client that reads `paths` and writes to `counter_path` at a changing rate, until the process ends."""
    client = connect(hosts)
    client.retry(client.ensure_path, counter_path)
    threading.Thread(
        target=_read_and_write_forever, args=(client, paths, counter_path, requests_per_s), name="traffic", daemon=True
    ).start()


def _read_and_write_forever(
    client: KazooClient, paths: Sequence[str], counter_path: str, requests_per_s: int
) -> NoReturn:
    started_at = time.monotonic()
    writes = 0
    while True:
        try:
            for path in random.choices(paths, k=9):
                client.get(path)
            writes += 1
            client.set(counter_path, str(writes).encode())
        except KazooException, client.handler.timeout_exception:
            time.sleep(1.0)  # the demo has caused an outage

        load_factor = 1 + 0.3 * math.sin((time.monotonic() - started_at) / 20)
        time.sleep(10 / (requests_per_s * load_factor))


def start_rollout(hosts: str) -> None:
    """Start a client that changes FEATURES_PATH now and then, until the process ends."""
    threading.Thread(target=_roll_out_forever, args=(connect(hosts),), name="rollout", daemon=True).start()


def _roll_out_forever(client: KazooClient) -> NoReturn:
    percent = 25
    while True:
        time.sleep(ROLLOUT_DELAY_S)
        percent = percent % 100 + 5
        features = {"new-checkout": {"on": True, "share": percent / 100}, "gift-cards": {"on": False}}
        with contextlib.suppress(KazooException, client.handler.timeout_exception):  # the demo has caused an outage
            client.set(FEATURES_PATH, _to_json(features))
        time.sleep(ROLLOUT_INTERVAL_S)


def queue_for_lock(hosts: str) -> None:
    """Start clients that take turns holding a lock until the process ends, each with its own session."""
    for number in range(1, LOCK_CLIENT_COUNT + 1):
        client = connect(hosts)
        threading.Thread(
            target=_take_lock_forever, args=(client, f"checkout-{number}"), name="lock", daemon=True
        ).start()


def _take_lock_forever(client: KazooClient, name: str) -> NoReturn:
    while True:
        try:
            with Lock(client, LOCK_PATH, name):
                time.sleep(LOCK_HELD_S)
        except KazooException, client.handler.timeout_exception:
            time.sleep(1.0)  # the demo has caused an outage
