"""ClickHouse with two replicas of each table, of which one is killed, and statements that it misses."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from tests.support.network.http import request
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.programs import program
from tests.support.servers.software import Programs, details, wait_summary
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.demo import free_port

CONFIG = """\
<yandex>
  <logger><level>warning</level><console>1</console></logger>
  <http_port>{http}</http_port><tcp_port>{tcp}</tcp_port><interserver_http_port>{other}</interserver_http_port>
  <interserver_http_host>127.0.0.1</interserver_http_host><listen_host>127.0.0.1</listen_host>
  <path>{folder}/data/</path><tmp_path>{folder}/tmp/</tmp_path><users_config>{folder}/users.xml</users_config>
  <mark_cache_size>5368709</mark_cache_size>
  <default_profile>default</default_profile><default_database>default</default_database>
  <zookeeper>
    <node index="1"><host>127.0.0.1</host><port>{zookeeper}</port></node><session_timeout_ms>6000</session_timeout_ms>
  </zookeeper>
  <macros><replica>{name}</replica></macros>
  <remote_servers><shop><shard>{members}</shard></shop></remote_servers>
  <distributed_ddl><path>/clickhouse/task_queue/ddl</path></distributed_ddl>
</yandex>
"""
MEMBER = "<replica><host>127.0.0.1</host><port>{}</port></replica>"
USERS = """\
<yandex>
  <profiles><default/></profiles><quotas><default/></quotas>
  <users>
    <default>
      <password/><networks><ip>127.0.0.1</ip></networks><profile>default</profile><quota>default</quota>
    </default>
  </users>
</yandex>
"""
TABLE = """\
CREATE TABLE NAME (day Date, id UInt64)
ENGINE = ReplicatedMergeTree('/clickhouse/tables/NAME', '{replica}') PARTITION BY toYYYYMM(day) ORDER BY id
"""


def query(port: int, statement: str) -> str:
    """Run a statement, and return what it selects."""
    answer = request(port, "POST", "/", body=statement.encode())
    assert answer.status == 200, answer.text
    return answer.text.strip()


def test_zkdash_knows_which_replicas_of_clickhouse_are_active(
    zookeeper: ZooKeeperServer, programs: Programs, zkdash: Callable[..., ZkDashProcess], tmp_path: Path
) -> None:
    server = program("clickhouse-server")
    ports = {"one": free_port(), "two": free_port()}
    tcp = {"one": free_port(), "two": free_port()}
    members = "".join(map(MEMBER.format, tcp.values()))
    for name, port in ports.items():
        folder = tmp_path / name
        folder.mkdir()
        zookeeper_port = zookeeper.address.rpartition(":")[2]
        numbers = {"http": port, "tcp": tcp[name], "other": free_port(), "zookeeper": zookeeper_port}
        (folder / "config.xml").write_text(CONFIG.format(name=name, folder=folder, members=members, **numbers))
        (folder / "users.xml").write_text(USERS)
        programs.start(name, [server, f"--config-file={folder}/config.xml"])
    for port in ports.values():
        programs.wait(lambda port=port: query(port, "SELECT 1"), "ClickHouse to answer")  # type: ignore[misc]  # mypy can't infer a lambda with defaults
        for table in ("events", "old"):
            query(port, TABLE.replace("NAME", table))
    dash = zkdash(f"prod={zookeeper.address}/clickhouse").start()

    def active() -> int:
        (table,) = (one for one in details(dash, "clickhouse")["tables"] if one["path"].endswith("events"))
        assert len(table["replicas"]) == 2
        return sum(one["active"] for one in table["replicas"])

    count = "SELECT active_replicas FROM system.replicas WHERE table = 'events'"
    wait_summary(dash, "clickhouse", "2 replicated tables, 4 replicas")
    assert active() == int(query(ports["one"], count)) == 2
    programs.kill("two")
    query(ports["one"], "INSERT INTO events VALUES ('2026-01-01', 1)")
    wait_summary(dash, "clickhouse", "2 replicated tables, 2 replicas down")
    assert active() == int(query(ports["one"], count)) == 1
    (problem,) = details(dash, "clickhouse")["problems"]
    assert "is down: it hosts replicas of 2 tables, 1 task behind." in problem
    query(ports["one"], "DROP TABLE old")
    wait_summary(dash, "clickhouse", "1 replicated table, 1 replica down")
    assert any("may have been dropped" in problem for problem in details(dash, "clickhouse")["problems"])
    assert not any("is unavailable" in problem for problem in details(dash, "clickhouse")["problems"])

    # The answer is an error, because one of the two servers can't run it.
    request(ports["one"], "POST", "/?distributed_ddl_task_timeout=1", body=b"CREATE DATABASE sales ON CLUSTER shop")
    waits = f"hasn't run on 127.0.0.1:{tcp['two']} (down): "
    dash.wait_for(
        lambda: waits in " ".join(details(dash, "clickhouse")["problems"]), 30, "what the statement waits for"
    )
