"""The form reads a connection string, zkdash's own section or a zoo.cfg. Of any other text, it only offers a part."""

import pytest

from zkdash.config import values
from zkdash.config.connection_strings import find_servers
from zkdash.config.pasted_servers import read_pasted_servers


@pytest.mark.parametrize(
    ("text", "meaning"),
    [
        ("zookeeper:\n  hosts:\n    - a:2181\n    - b:2181", "a:2181,b:2181"),
        ("# Where the brokers register\nzookeeper.connect=a:2181,b:2181/kafka", "a:2181,b:2181/kafka"),
        ("a\nb", "a,b"),
        ("a, b:2182", "a,b:2182"),
        ("[zookeeper]\nservers=a:2181,b:2181\npath=/asab", "a:2181,b:2181/asab"),
        ("[web]\nlisten=8080\n\n[zookeeper]\n# ours\nservers = a:2181 b:2181  # prod\ntimeout=5", "a:2181,b:2181"),
        ("[asab:zookeeper]\nservers=a:2181\npath=/x\nz_path=zookeeper:./y", "a:2181/x/y"),
        ("[zookeeper:prod]\nz_path = zookeeper://a:2181/x\nservers = b", "a:2181/x"),
        ("clientPort=2182\nserver.1=a:2888:3888\nserver.2=b:2888:3888", "a:2182,b:2182"),
        ("server.1=a:2888:3888:participant;2182", "a:2182"),
    ],
)
def test_text_is_read_as_its_program_reads_it(text, meaning):
    connection = read_pasted_servers(text)
    assert (",".join(values.words(connection.servers)) + connection.path, connection.advice) == (meaning, "")


@pytest.mark.parametrize("text", ["[zookeeper]\nservers=a\ntls=yes", "secureClientPort=2281\nserver.1=a:2888:3888"])
def test_tls_is_taken_over(text):
    assert read_pasted_servers(text).needs_tls


def test_own_address_in_a_zoo_cfg_gets_a_warning():
    assert "write its name" in read_pasted_servers("server.1=0.0.0.0:2888:3888\nserver.2=b:2888:3888").advice


@pytest.mark.parametrize(
    ("text", "offer"),
    [
        ("jdbc:hive2://a:2181,b:2181/;serviceDiscoveryMode=zooKeeper", "a:2181,b:2181"),
        ("jdbc:phoenix:a:2181:/hbase", "a:2181/hbase"),
        ("zookeeper.connect=a:2181,b:2181/kafka\nzookeeper.connection.timeout.ms=18000", "a:2181,b:2181/kafka"),
        ("<property><name>hbase.zookeeper.quorum</name><value>a:2181,b:2181</value></property>", "a:2181,b:2181"),
        ("zkCli.sh a:2181", "a:2181"),
        ("#zookeeper.connect=old:2181\nzookeeper.connect=a:2181/kafka\nlisteners=x://b:9092", "a:2181,b:9092/kafka"),
        ("zookeeper.connect=a\\:2181,b\\:2181/kafka", "a:2181,b:2181/kafka"),
        ("zookeeper:\n  hosts:\n    - a:2181\n  root: /l", "a:2181"),
        ("zookeeper.connect a:2181,b:2181", "a:2181,b:2181"),
        ("bin/zkCli.sh -server 10.0.0.1:2181 ls /", "10.0.0.1:2181"),
        ("[zookeeper:a]\nservers=a:2181\n[zookeeper:b]\nservers=b:2181", "a:2181,b:2181"),
        ("zookeeper://ada:12345@a:2181", "a:2181"),
        ("ZOO_SERVERS: server.1=a:2888:3888;2181", ""),
        ('storm.zookeeper.servers:\n  - "a"\nstorm.zookeeper.port: 2182', ""),
    ],
)
def test_other_text_is_refused_with_its_addresses(text, offer):
    with pytest.raises(values.NoServerList) as refusal:
        read_pasted_servers(text)
    assert str(refusal.value) == values.WRITE_SERVERS + (f". Did you mean {offer}?" if offer else "")
    assert find_servers(text) == offer


def test_section_with_two_paths_is_refused():
    with pytest.raises(ValueError, match="two paths, /l and /r"):
        read_pasted_servers("[zookeeper]\nservers=a:2181/l\npath=/r")


def test_line_of_a_list_in_json_is_read():
    assert read_pasted_servers('"a:2181,b:2181/kafka",') == read_pasted_servers("a:2181,b:2181/kafka")
