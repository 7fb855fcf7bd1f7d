"""Statistics in servers' answers, in every format and with parts missing."""

from __future__ import annotations

import math

import orjson
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.builders.responses import KEEPER, KEEPER_MNTR, SRVR
from zkdash.ensemble.facts import (
    ServerConfig,
    find_config_drift,
    find_diverged_digests,
    find_outdated_voter_lists,
    parse_conf_settings,
    parse_server_config,
)
from zkdash.zookeeper.admin import Command, PathLoad
from zkdash.zookeeper.admin.stats import (
    MAX_METRICS,
    MAX_PATHS,
    ServerStats,
    parse_mntr,
    parse_monitor,
    parse_server_stats,
    parse_srvr,
    parse_version,
)
from zkdash.zookeeper.members import parse_dynamic_config


def test_clickhouse_keeper_stats_are_parsed() -> None:
    stats = parse_srvr(KEEPER)
    assert stats is not None
    assert (stats.state, stats.version, stats.zxid) == ("follower", "23.8.2.7", 4711)
    assert (stats.metrics["packets_sent"], stats.metrics["num_alive_connections"]) == (5128, 4)
    monitored = parse_mntr(KEEPER_MNTR)
    assert monitored is not None
    assert (monitored.state, monitored.version, monitored.metrics["znode_count"]) == ("follower", "23.8.2.7", 132)


def test_srvr() -> None:
    assert parse_srvr(SRVR) == ServerStats(
        "leader",
        "3.9.2",
        0x10000012D,
        None,
        {
            "packets_received": 1234.0,
            "packets_sent": 1230.0,
            "num_alive_connections": 7.0,
            "outstanding_requests": 2.0,
            "znode_count": 305.0,
            "min_latency": 0.0,
            "avg_latency": 0.2173,
            "max_latency": 44.0,
        },
    )


@pytest.mark.parametrize("answer", [b"", b"imok", b"Zookeeper version: 3.9.2\nMode: emperor\n", SRVR[20:], b"\0" * 99])
def test_invalid_answer_to_srvr_is_ignored(answer: bytes) -> None:
    assert parse_srvr(answer) is None


def test_mntr_metrics_have_adminservers_names() -> None:
    stats = parse_mntr(
        b"zk_version\t3.8.4-9316c2a7, built on x\nzk_server_state\tfollower\nzk_uptime\t1509\nzk_avg_latency\t0.5\n"
        b"zk_peer_state\tfollowing - broadcast\nzk_secrets_write_per_namespace\t3\nzk_x\tNaN\nnonsense\n"
    )
    assert stats == ServerStats("follower", "3.8.4", None, 1509, {"uptime": 1509.0, "avg_latency": 0.5})


LOADS = {
    "/app": {"cnt_app_read": 5.0, "sum_app_read": 500.0, "cnt_app_write": 2.0, "sum_app_write": 80.0},
    "/a b,c=(d)_é": {"cnt_a b,c=(d)_é_write": 3.0},
    "/x_read_per_namespace": {"cnt_x_read_per_namespace_read": 7.0, "avg_x_read_per_namespace_read": 9.0},
}


def test_reads_and_writes_are_known_for_each_top_level_znode() -> None:
    values = {f"{name}_per_namespace": value for load in LOADS.values() for name, value in load.items()}
    lines = "".join(f"zk_{name}\t{value}\n" for name, value in values.items())
    for stats in (
        parse_monitor({"server_state": "leader"} | values),
        parse_mntr(f"zk_server_state\tleader\n{lines}".encode()),
    ):
        assert stats is not None
        assert stats.metrics == {}
        assert stats.paths == {
            "/app": PathLoad(5, 2, 500, 80),
            "/a b,c=(d)_é": PathLoad(0, 3),
            "/x_read_per_namespace": PathLoad(7),
        }


def test_load_of_znodes_is_known_from_servers_with_prometheus_metrics() -> None:
    values = {'read_per_namespace_count{key="app"}': 5.0, 'write_per_namespace_sum{key="app"}': 80.0}
    values |= {'read_per_namespace{key="app",quantile="0.5"}': 1.0}
    found = parse_monitor({"server_state": "leader"} | values)
    assert found is not None
    assert found.paths == {"/app": PathLoad(5, 0, 0, 80)}


def test_names_of_znodes_are_removed_from_monitor() -> None:
    stats = parse_monitor(
        {
            "version": "3.8.0-${mvngit.commit.id}, built on 2024-12-29 17:54 UTC",
            "server_state": "observer",
            "uptime": 10,
            "avg_payroll_read_per_namespace": 3.0,
            "ready": True,
            "peer_state": "observing",
            "quorum_size": 3,
        }
    )
    assert stats == ServerStats("observer", "3.8.0", None, 10, {"uptime": 10.0, "quorum_size": 3.0})


@pytest.mark.parametrize("name", ["jvm_memory_bytes_{}", "jvm_memory_{}_bytes"], ids=["3.9", "3.10"])
def test_heap_is_known_from_servers_with_prometheus_metrics(name: str) -> None:
    values = {f'{name.format("used")}{{area="heap"}}': 3e8, f'{name.format("max")}{{area="heap"}}': 1e9}
    values |= {f'{name.format("used")}{{area="nonheap"}}': 7.0, 'readlatency{quantile="0.5"}': 1.0}
    lines = "".join(f"zk_{name}\t{value}\n" for name, value in values.items())
    for stats in (
        parse_monitor({"server_state": "leader"} | values),
        parse_mntr(b"zk_server_state\tleader\n" + lines.encode()),
    ):
        assert stats is not None
        assert stats.metrics == {"heap_used": 3e8, "heap_max": 1e9}


def test_thousands_of_znodes_in_the_root_do_not_hide_the_metrics() -> None:
    names = [f"zk_{kind}_znode-{number}_write_per_namespace" for number in range(30_000) for kind in ("avg", "cnt")]
    busy = b"zk_cnt_busy_read_per_namespace\t10\n"
    lines = "".join(f"{name}\t9\n" for name in names).encode()
    answer = b"zk_server_state\tleader\n" + lines + busy + b"zk_znode_count\t5\n"
    assert len(answer) > 1 << 20
    stats = parse_mntr(answer)
    assert stats is not None
    assert stats.metrics == {"znode_count": 5.0}
    assert (len(stats.paths), stats.paths["/busy"]) == (MAX_PATHS, PathLoad(10))


@pytest.mark.parametrize("position", [0, 1, 215, 216, 217, 999, 1000])
def test_metric_between_those_of_znodes_is_found(position: int) -> None:
    lines = [f"zk_cnt_z{number:04}_read_per_namespace\t1234" for number in range(1000)]
    lines.insert(position, "zk_znode_count\t5")

    stats = parse_mntr("\n".join(["zk_server_state\tleader", *lines]).encode())

    assert stats.metrics == {"znode_count": 5.0}


def test_server_stats() -> None:
    stats = {"server_state": "leader", "last_processed_zxid": -1, "uptime": 5, "num_alive_client_connections": 2}
    stats_read = parse_server_stats({"version": "3.8.0", "read_only": False, "server_stats": stats, "node_count": 9})
    assert stats_read is not None
    assert (stats_read.state, stats_read.zxid, stats_read.uptime_ms) == ("leader", (1 << 64) - 1, 5)
    assert stats_read.metrics == {"uptime": 5.0, "num_alive_connections": 2.0, "znode_count": 9.0}
    assert parse_server_stats({"read_only": True, "server_stats": stats}).state == "read-only"  # type: ignore[union-attr]  # it is there
    assert parse_server_stats({"server_stats": []}) is None


def test_negative_metrics_are_unknown() -> None:
    srvr = b"Zookeeper version: 3.9.4\nOutstanding: -1\nConnections: 2\nMode: follower\n"
    mntr = b"zk_server_state\tfollower\nzk_outstanding_requests\t-1\nzk_num_alive_connections\t2\n"
    monitor = {"server_state": "follower", "outstanding_requests": -1, "num_alive_connections": 2}
    for found in (parse_srvr(srvr), parse_mntr(mntr), parse_monitor(monitor)):
        assert found is not None
        assert found.metrics == {"num_alive_connections": 2.0}


def test_number_of_metrics_is_limited() -> None:
    found = parse_monitor({"server_state": "leader"} | {f"m{number}": number for number in range(9999)})
    assert found is not None
    assert len(found.metrics) == MAX_METRICS


def test_versions() -> None:
    assert [
        parse_version(text) for text in ("3.10.0-rc1, x", "3.4.14-4c25d480e66aadd371de8bd2fd8da255ac140bcf", "", 3)
    ] == [
        *("3.10.0-rc1", "3.4.14", "", ""),
    ]


@given(st.binary(max_size=300).map(lambda tail: b"Zookeeper version: 3\nMode: leader\n" + tail) | st.binary())
def test_parsing_srvr_and_mntr_never_raises(answer: bytes) -> None:
    for found in (parse_srvr(answer), parse_mntr(answer), parse_mntr(b"zk_server_state\tleader\nzk_a\t" + answer)):
        assert found is None or all(map(math.isfinite, found.metrics.values()))


_json = st.recursive(
    st.none() | st.booleans() | st.integers(-(1 << 70), 1 << 70) | st.text(max_size=9) | st.floats(allow_nan=False),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=9), inner, max_size=3),
    max_leaves=8,
)
_KEYS = [
    *("server_state", "version", "uptime", "server_stats", "read_only", "node_count", "last_processed_zxid"),
    *("digests", "zxid", "digest", "digest_version", "current_config", "server_id", "tick_time"),
    *("datadir_size", "logdir_size", "data_dir", "data_log_dir"),
]


def test_lists_of_voters_are_only_compared_if_they_were_read_at_the_same_time() -> None:
    """After a reconfig, servers whose list was read earlier would seem to disagree."""

    def voters(ids: str, read_at: float) -> ServerConfig:
        return ServerConfig(settings={"voters": ids}, read_at=read_at)

    after, before = voters("1, 2", 300.0), voters("1, 2, 3", 200.0)
    assert find_config_drift({"a": after, "b": before, "c": before}) == {}
    assert find_outdated_voter_lists({"a": after, "b": before, "c": voters("1, 2", 200.0)}) == {"b"}
    assert find_config_drift({"a": after, "b": voters("1, 2, 3", 301.0)}) == {
        "voters": {"1, 2": ("a",), "1, 2, 3": ("b",)}
    }


@pytest.mark.gate
@settings(max_examples=40)  # tests/fuzz tries the same for longer
@given(st.dictionaries(st.sampled_from(_KEYS), _json | st.dictionaries(st.sampled_from(_KEYS), _json)))
def test_parsing_adminserver_json_never_raises(value: dict[str, object]) -> None:
    parse_monitor(value | {"server_state": "leader"})
    parse_server_stats(value)
    facts = parse_server_config(dict.fromkeys(Command, {"digests": [value]} | value), zxid=1)
    assert find_config_drift({"a": facts, "b": facts}) == {}
    assert find_diverged_digests({"a": facts, "b": facts}) == {}


def test_only_numbers_of_a_server_configuration_are_kept() -> None:
    configuration = {"server_id": 3, "tick_time": 2000, "data_dir": "/secret", "max_client_cnxns": "60", "x": 1}
    view = {"current_config": {"10": {"client_address": ""}, "2": {}}}
    facts = parse_server_config({Command.CONF: configuration, Command.VOTING_VIEW: orjson.loads(orjson.dumps(view))})
    assert (facts.number, facts.settings, facts.digests) == (3, {"tick_time": "2000", "voters": "2, 10"}, {})
    assert facts.voters == {}
    assert parse_conf_settings(b"initLimit=10\ntickTime=" + b"9" * 5000) == {"init_limit": "10"}


@pytest.mark.parametrize(
    ("snapshot", "zxid", "missing"),
    [
        ("500000005", 0x50000000F, 10),
        ("500000005", 0x500000005, 0),
        ("500000009", 0x500000005, 0),  # it was written after the server reported its zxid
        ("400000005", 0x500000007, 7),  # at least: the previous leader's aren't known
        ("0", 3, 3),
        (None, 3, None),
        ("of the server", 3, None),
        ("5", None, None),
    ],
)
def test_transactions_since_the_last_snapshot(snapshot: str | None, zxid: int | None, missing: int | None) -> None:
    assert parse_server_config({Command.LAST_SNAPSHOT: {"zxid": snapshot}}, zxid).transactions_since_snapshot == missing


def test_size_of_snapshots_and_logs_counts_one_directory_once() -> None:
    sizes = {"datadir_size": 5, "logdir_size": 3}
    for log, size in (("/data", 5), ("/log", 8)):
        configuration = {"data_dir": "/data", "data_log_dir": log}
        assert parse_server_config({Command.DIRS: sizes, Command.CONF: configuration}).disk_bytes == size


def test_voters_come_from_the_ensemble_configuration() -> None:
    view = {
        "1": {"server_addresses": ["zk1.example:2888", "10.0.0.1:2888"], "client_address": "0.0.0.0:2181"},
        "2": {"server_addresses": ["[fe80::1]:2888"], "client_address": ""},
        "3": {"server_addresses": ["zk3:2888\nserver.9=evil:1"], "client_address": "zk3:2181"},
        "4": {"server_addresses": ["zk4:2888"], "client_address": "zk4:2181\nserver.9=evil:1"},
    }
    voters = parse_server_config({Command.VOTING_VIEW: {"current_config": view}}).voters
    assert voters == {1: "server.1=zk1.example:2888;0.0.0.0:2181", 2: "server.2=[fe80::1]:2888", 4: "server.4=zk4:2888"}
    told = parse_dynamic_config("\n".join(voters.values()).encode())
    assert [(one.host, one.port, one.number, one.is_observer) for one in told] == [
        ("zk1.example", 2181, 1, False),
        ("fe80::1", None, 2, False),
        ("zk4", None, 4, False),
    ]
