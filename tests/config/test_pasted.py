"""What people paste from other programs is read as those programs read it, or refused with its true cause."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.builders.config import Configured
from zkdash.cli.program import main
from zkdash.config import Config
from zkdash.config.connection_strings import parse_connection_string
from zkdash.config.zoo_cfg import is_zoo_cfg, suggest_section
from zkdash.zookeeper.addresses import server_name

CLUSTER = "[zookeeper:p]\nservers = h\n"
SECURE_NODE = "<node><host>a</host><secure>1</secure><port>9281</port></node>"


@pytest.fixture
def configured(tmp_path: Path) -> Configured:
    return Configured(tmp_path)


def locate(config: Config) -> str:
    (cluster,) = config.clusters
    return ",".join(server_name(*server) for server in cluster.servers) + cluster.path.removesuffix("/")


@pytest.mark.parametrize(
    ("pasted", "meaning"),
    [
        # ClickHouse
        ("<node><host>a</host> <!-- keeper #1 ; old -->\n  <port>9181</port></node>", "a:9181"),
        ("<node><port>9181</port><host>::1</host></node><!-- <node><host>b</host></node> -->", "[::1]:9181"),
        ('<zookeeper>\n<node index="1"><host>a</host></node>\n<root>/ch</root>\n</zookeeper>', "a:2181/ch"),
        ("<c><shard><host>x</host></shard><zookeeper><node1><host>a</host></node1></zookeeper></c>", "a:2181"),
        (
            "<c><shard><host>x</host></shard><zookeeper-servers><node><host>a</host></node></zookeeper-servers></c>",
            "a:2181",
        ),
        # Pulsar and BookKeeper
        ("metadataStoreUrl=zk:a:1,b:2/pulsar", "a:1,b:2/pulsar"),
        ("zk:10.0.0.1:1", "10.0.0.1:1"),
        ("zk:zk:2182", "zk:2182"),
        ("zk:2182,zk2:2182", "zk:2182,zk2:2182"),
        ("metadataServiceUri=zk+hierarchical://a:1;b:2/ledgers", "a:1,b:2/ledgers"),
        ("zk+null://a:1/ledgers", "a:1/ledgers"),
        ("metadata-store:zk:a:1/ledgers", "a:1/ledgers"),
        # Patroni
        ("hosts: ['a:1', 'b:2']", "a:1,b:2"),
        ("hosts: [a:1]", "a:1"),
        ('hosts: ["[::1]:1", "[::2]"]', "[::1]:1,[::2]:2181"),
        ("zookeeper:\n  hosts:\n    - a:1\n    - b:2", "a:1,b:2"),
        ("PATRONI_ZOOKEEPER_HOSTS=\"'a:1','b:2'\"", "a:1,b:2"),
        ("[::1],[::2]", "[::1]:2181,[::2]:2181"),
        # HBase
        ("a,b:2182:/hbase", "a:2182,b:2182/hbase"),
        ("a:1,b,c:3:2182:/hbase", "a:1,b:2182,c:3/hbase"),
        ("zk:2182:/hbase", "zk:2182/hbase"),
        ("hbase+zk://a:1/hbase", "a:1/hbase"),
        # JSON
        ('"ZookeeperConnectString": "a:1,b:2/kafka",', "a:1,b:2/kafka"),
        # A path that only looks like an address
        ("a:1/10.0.0.1:2182", "a:1/10.0.0.1:2182"),
    ],
)
def test_servers_of_other_programs(configured: Configured, pasted: str, meaning: str) -> None:
    config = configured(f"[zookeeper:p]\nservers = {pasted}\n")
    assert (locate(config), config.clusters[0].tls, config.warnings) == (meaning, None, ())
    if "\n" not in pasted:
        assert locate(configured("", clusters=(f"p={pasted}",))) == meaning


@pytest.mark.parametrize(
    ("logged", "meaning"),
    [
        ("a/10.0.0.1:2182", "a:2182"),
        ("/10.0.0.1:2182", "10.0.0.1:2182"),
        ("a/<unresolved>:1, b/10.0.0.2:2", "a:1, b:2"),
        ("localhost/0:0:0:0:0:0:0:1:2182", "localhost:2182"),
        ("/[0:0:0:0:0:0:0:1]:2182", "[0:0:0:0:0:0:0:1]:2182"),
    ],
)
def test_address_in_a_log_of_java_is_that_server(logged: str, meaning: str) -> None:
    given = parse_connection_string(logged)
    assert (given.servers, given.path) == (meaning, "")
    assert given.advice.endswith(f"To be clear, write {meaning}")


def test_z_path_without_servers_is_always_a_path(configured: Configured) -> None:
    assert locate(configured(f"{CLUSTER}z_path = zookeeper:///10.0.0.1:1\n")) == "h:2181/10.0.0.1:1"


def test_secure_nodes_are_watched_with_tls(configured: Configured) -> None:
    for config in (
        configured(f"[zookeeper:p]\nservers = {SECURE_NODE}\n"),
        configured(f"[zookeeper:p]\nz_path = {SECURE_NODE}\n"),
        configured("", clusters=(f"p={SECURE_NODE}",)),
        configured("", {"ASAB_ZOOKEEPER_SERVERS": SECURE_NODE}),
    ):
        assert (locate(config), bool(config.clusters[0].tls), config.warnings) == ("a:9281", True, ())


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        (f"[zookeeper:p]\nservers = {SECURE_NODE}\ntls = no\n", "marked as secure, but TLS is off: write tls = yes"),
        (f"[zookeeper]\nservers = {SECURE_NODE}\n{CLUSTER}[zookeeper:q]\n", "but TLS is off: write tls = yes"),
        (f"[zookeeper:p]\nservers = {SECURE_NODE}<node><host>b</host></node>\n", "only some nodes are secure"),
        (f"{CLUSTER}record = /config/*\n", "record = /config/*: * isn't a wildcard here"),
        (f"{CLUSTER}path = /kafka*\n", "path = /kafka*: * isn't a wildcard here"),
        (f"{CLUSTER}[rules]\nwatches = 10.000\n", "write 10000 if it separates thousands, or else 10"),
        (f"{CLUSTER}[rules]\nwatches = 5 / 12.345 for 1m\n", "write 12345 if it separates thousands, or else 12.3450"),
        (f"{CLUSTER}auth_file = empty\n", "auth_file = empty: this file is empty, so auth isn't set"),
        (f"{CLUSTER}auth_file =\n", "auth_file = : this names no file, so auth isn't set"),
    ],
)
def test_what_a_release_started_with_starts_with_a_warning(configured: Configured, text: str, advice: str) -> None:
    configured.file("\n", "empty")
    config = configured(text)
    (warning,) = config.warnings
    assert advice in warning
    assert config.clusters[0].tls is None


@pytest.mark.parametrize(
    "lines",
    [
        'label = "Kafka #2"',
        "record = `/config/*`  # not /other/*",
        "[rules]\nwatches = 10.5 / 10000",
        "[alert:a]\nurl = http://h\nheaders = Content-Type: application/json; charset=utf-8",
        "[alert:a]\nurl = http://h\nheaders = Cache-Control: no-cache, max-age=0",
    ],
)
def test_clear_lines_get_no_warning(configured: Configured, lines: str) -> None:
    assert configured(f"{CLUSTER}{lines}\n").warnings == ()


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        (f"{CLUSTER}chroot = /kafka\n", "write the path like this: path = /kafka"),
        (f"{CLUSTER}use_ssl = true\n", "write tls = yes"),
        (f"{CLUSTER}sasl_file = empty\n", "sasl_file = empty: this file is empty"),
        ("[zookeeper:p]\nservers = <!-- <node><host>a</host></node> -->\n", "only whole <node>"),
        ("[zookeeper:p]\nservers = <node><host>a</host><port>1</port>\n", "only whole <node>"),
        ("[zookeeper:p]\nservers = <identity>me:pw</identity><host>a</host>\n", "servers = (hidden): write HOST"),
        ("[alert:a]\nurl = ops@example.com\n", "write url = mailtos://USER:PASSWORD@"),
        ("[alert:a]\nurl = mailto:ops@example.com, dev@example.com\n", "write url = mailtos://USER:PASSWORD@"),
        ("[alert:a]\nurl = smtp://mail.example.com\n", "write url = mailtos://USER:PASSWORD@"),
        ("[alert:a]\nurl = http://h\nto = ops@example.com\n", "write url = mailtos://USER:PASSWORD@"),
        ("[rules]\nlost = off\n", "this rule can't be changed"),
        ("[rules]\nwatches = 10,000\n", "write numbers as 10000 or 1.5"),
        ("broker.id=1\nlog.dirs=/data\n", "a line without a [section]"),
    ],
)
def test_one_error_names_the_cause(configured: Configured, text: str, advice: str) -> None:
    configured.file("", "empty")
    assert advice in configured.error(text)


@pytest.mark.parametrize(
    ("zoo_cfg", "suggested"),
    [
        ("dataDir=/d\n", "servers = localhost:2181\n"),
        ("clientPort = 1\nclientPortAddress = 10.0.0.1\n", "servers = 10.0.0.1:1\n"),
        ("clientPort=1\nserver.1=0.0.0.0:2:3\nserver.2=[::2]:2:3:observer\n", "servers = localhost:1, [::2]:1\n"),
        ("server.1=a:2:3:participant;0.0.0.0:4\nserver.2=b:2:3;5\nserver.3=c:2:3;d:6\n", "servers = a:4, b:5, d:6\n"),
        ("secureClientPort=7\nserver.1=a:2:3|b:2:3\n#server.2=c:2:3\n", "servers = a:7\ntls = yes\n"),
        ("dynamicConfigFile=/conf/zoo.cfg.dynamic\n", "zkdash check -c /conf/zoo.cfg.dynamic"),
        ('clientPort="1"\nserver.1="a:2:3"\nserver.2="b:2:3;4"\n', "servers = a:1, b:4\n"),
        ("clientPort='1'\nclientPortAddress='0.0.0.0'\n", "servers = localhost:1\n"),
    ],
)
def test_servers_of_a_zoo_cfg_are_suggested(zoo_cfg: str, suggested: str) -> None:
    assert is_zoo_cfg(zoo_cfg)
    assert suggest_section(zoo_cfg).endswith(suggested)


def test_check_says_what_a_zoo_cfg_is(configured: Configured, capsys: pytest.CaptureFixture[str]) -> None:
    file = configured.file("tickTime=2000\r\nclientPort=2182\r\nserver.1=a:2888:3888\r\n", "zoo.cfg")
    assert main(["check", "-c", str(file)]) == 1
    errors = capsys.readouterr().err
    assert errors.startswith(f"{file}: this is a ZooKeeper configuration file")
    assert errors.endswith("\n\n[zookeeper:prod]\nservers = a:2182\n\nzkdash: 1 error in the configuration\n")


@pytest.mark.parametrize(("name", "cause"), [("missing.json", "No such file"), ("zkdash.conf", "isn't a table")])
def test_check_fails_on_a_table_of_releases_that_would_stop_the_start(
    configured: Configured, capsys: pytest.CaptureFixture[str], name: str, cause: str
) -> None:
    assert main(["check", "-c", str(configured.file(f"[web]\nreleases = {name}\n"))]) == 1
    assert cause in capsys.readouterr().err
