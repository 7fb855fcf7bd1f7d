"""Every feature that reads in bulk is used on a server whose small heap is a quarter full of uneven znodes."""

import json
import re

import pytest

from tests.conftest import kazoo_client
from tests.support.servers.replay import tree as captured_tree
from tests.support.servers.zookeeper import ZooKeeperServer

pytestmark = pytest.mark.gate

SMALL_COUNT, LARGE_COUNT, COLLECTION_COUNT = 600, 24, 100
MAX_REPLY_BYTES = 8_000_000
CONFIG = """\
[zookeeper:c]
servers = {servers}
session_timeout = 40s
record = /states
[rule:queue]
path = /states/*
when = children > 0
[rule:failed]
path = /states/*
when = data matches failed
"""


def to_text(size):
    return (b"a line of plain settings\n" * (size // 25 + 1))[:size]


def flush_transactions(writer):
    """A server keeps its last 500 transactions in its heap."""
    for reply in [writer.set_async("/", b"") for _ in range(500)]:
        reply.get()


def plant(writer):
    """Write 24 values of 1 MB behind small ones, and a SolrCloud with 8 MB of states."""
    for znode in captured_tree("solr"):
        writer.create(znode.path, znode.value, ephemeral=bool(znode.owner), makepath=True)
    state = json.loads(writer.get("/solr/collections/logs/state.json")[0])["logs"]
    state["shards"] = {f"shard{number}": state["shards"]["shard1"] for number in range(118)}
    text = json.dumps(state, indent=2)
    for number in range(COLLECTION_COUNT):
        writer.create(f"/solr/collections/t{number}/state.json", f'{{"t{number}":{text}}}'.encode(), makepath=True)

    writer.create("/states")
    for reply in [writer.create_async(f"/states/a{number:04}", to_text(60)) for number in range(SMALL_COUNT)]:
        reply.get()
    for number in range(LARGE_COUNT - 1):
        writer.create(f"/states/z{number:02}", to_text(990_000))
        if number % 8 == 7:
            flush_transactions(writer)
    writer.create("/states/zz", b"failed" + to_text(1_000_000))
    writer.create("/states/zz/task")
    flush_transactions(writer)


@pytest.fixture
def small_server(tmp_path):
    with ZooKeeperServer(tmp_path / "server", java_options=["-Xmx128m", "-XX:+ExitOnOutOfMemoryError"]) as server:
        yield server


def read_metric(server, name):
    return int(float(re.search(rf"zk_{name}\s+(\S+)", server.send_four_letter_word("mntr"))[1]))


def test_every_feature_gives_its_whole_answer_in_small_replies(small_server, zkdash):
    with kazoo_client(small_server.address) as writer:
        plant(writer)
        dash = zkdash(config=CONFIG.format(servers=small_server.address)).start()
        dash.wait_state("c", "CONNECTED")

        def wait_for_text(path, text, count=1):
            dash.wait_for(lambda: dash.get(path).text.count(text) >= count, 120, f"{text} in {path}")

        api = "/api/v1/clusters/c"
        wait_for_text("/api/v1/incidents?open=1", "queue /states/zz")
        wait_for_text("/api/v1/incidents?open=1", "failed /states/zz")
        wait_for_text(f"{api}/apps", f"{COLLECTION_COUNT + 2} collections")
        wait_for_text("/clusters/c/znodes/states/zz?tab=stat", "z22")
        wait_for_text("/clusters/c/znodes/states?tab=children&sort=-size", "z22")
        wait_for_text("/api/v1/search?larger=900k", '"/states/z', LARGE_COUNT)
        wait_for_text("/api/v1/search?name=task", "/states/zz/task")
        wait_for_text(f"{api}/usage?path=/states", "/states/zz")
        wait_for_text(f"{api}/znodes?path=/states&sort=-size&limit=1", '"zz"')
        wait_for_text(f"{api}/export?path=/states", '"path":"/states/', SMALL_COUNT + LARGE_COUNT + 1)
        wait_for_text("/api/v1/compare?left=c:/states&right=c:/states", '"phase":"done"')

        for number in range(10):
            writer.set(f"/states/z{number:02}", to_text(980_000))
        wait_for_text(f"{api}/changes?path=/states", "980000", 10)

    assert 1_000_000 < read_metric(small_server, "max_client_response_size") < MAX_REPLY_BYTES
    assert "SUSPENDED" not in dash.log
