"""The form suggests a cluster's name from its connection string."""

import pytest

from zkdash.config import values
from zkdash.config.connection_strings import parse_connection_string
from zkdash.features.clusters.name_suggestion import suggest_name


@pytest.mark.parametrize(
    ("connection_string", "name"),
    [
        ("zk1.orders.example:2181, zk2.orders.example:2181", "orders"),
        ("zk1.search.example:2281/solr", "search"),
        ("orders-zk-a.prod.example.com,orders-zk-b.prod.example.com", "orders"),
        ("kafka1,kafka2,kafka3", "kafka"),
        ("zk1.EU2.example.com,zk2.eu2.example.com", "eu2"),
        ("zk-0.zk-hs.payments.svc.cluster.local", "payments"),
        ("_zookeeper._tcp.orders.example", "orders"),
        ("zookeeper.connect=zk1:2181,zk2:2181/prod/kafka", "prod-kafka"),
        ("zk1,zk2,zk3", "zk"),
        ("localhost:2181", "local"),
        ("[::1]:2181", "local"),
        ("127.0.0.1:2181/kafka", "kafka"),
        ("10.0.0.5,10.0.0.6", "zk-10.0.0.5"),
        ("[2001:db8::5]:2181", "zk-2001-db8-5"),
        (f"{'a' * 63}.example", "a" * 40),
    ],
)
def test_name_is_what_tells_the_servers_from_others(connection_string: str, name: str) -> None:
    assert values.name(suggest_name(parse_connection_string(connection_string), taken=())) == name


def test_taken_name_gets_a_number() -> None:
    assert suggest_name(parse_connection_string("localhost"), taken=("local", "local-2")) == "local-3"
