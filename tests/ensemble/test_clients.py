"""Clients of an ensemble, combined from the answers of its servers."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from tests.support.builders.client_lists import cons, taken, text
from zkdash.common.clock import now_ms
from zkdash.ensemble.clients import (
    NEAR_LIMIT,
    ClientSort,
    PacketCounts,
    RequestCounts,
    ServerAnswers,
    build_client_list,
    count_received_packets,
    sort_clients,
)
from zkdash.znodes.holders import MissingAnswer
from zkdash.zookeeper.admin import Command, CommandAnswer, CommandFailure, FailureReason, Transport
from zkdash.zookeeper.admin.answers import (
    count_watches,
    parse_all_ephemerals,
    parse_connection_limit,
    parse_connections,
)
from zkdash.zookeeper.admin.sessions import parse_listed_connections


def admin(command: Command, server: str = "zk1", **body: object) -> CommandAnswer:
    return CommandAnswer(server, command, Transport.ADMIN, json.dumps(body).encode(), 1)


DUMP = text(
    Command.DUMP,
    "SessionTracker dump:\nSessions with Ephemerals (2):\n0x100:\n\t/a\n\t/b\n0xffffffffffffffff:\n\t/c\n",
)
MINUS_ONE = 2**64 - 1


def test_connections_are_grouped_by_client_address_across_servers() -> None:
    clients = taken(
        cons("zk1", "10.0.0.1:1[1](queued=2,recved=10,sid=0x1,est=2000,llat=7)"),
        cons(
            "zk2", "10.0.0.1:2[1](queued=1,recved=5,sid=0x2,est=1000,llat=3)", "0:0:0:0:0:0:0:1:9[1](queued=0,sid=0x3)"
        ),
    )
    first, second = clients.clients
    assert (first.address, second.address) == ("0:0:0:0:0:0:0:1", "10.0.0.1")
    assert [(one.server, one.connections) for one in second.servers] == [("zk1", 1), ("zk2", 1)]
    assert (second.oldest, second.received, second.queued, second.last_latency_ms) == (1000, 15, 3, 7)
    assert (clients.connections, clients.heard, clients.at, clients.one_port) == (3, ("zk1", "zk2"), 5, True)


def test_ephemerals_belong_to_their_session_or_are_unknown() -> None:
    said = cons("zk1", "10.0.0.1:1[1](queued=0,sid=0x100)", "10.0.0.2:1[1](queued=0,sid=0x5)")
    known, unknown = taken(said, dump=[DUMP]), taken(said)
    assert [client.ephemerals for client in known.clients] == [2, 0]
    assert [client.ephemerals for client in unknown.clients] == [None, None]
    assert [client.watches for client in known.clients] == [None, None]
    assert known.away == {MINUS_ONE: 1}


def test_znodes_of_a_moving_session_are_counted_once() -> None:
    line = "10.0.0.1:{}[1](queued=0,sid=0x100)"
    (client,) = taken(cons("zk1", line.format(1)), cons("zk2", line.format(2)), dump=[DUMP]).clients
    assert (len(client.sessions), client.ephemerals) == (2, 2)


def test_znodes_outside_the_clusters_path_are_only_counted() -> None:
    dump = text(Command.DUMP, "Sessions with Ephemerals (1):\n0x100:\n\t/etc/a\n\t/secret\n")
    found = build_client_list(ServerAnswers([cons("zk1", "10.0.0.1:1[1](queued=0,sid=0x100)")], [dump], []), (), "/etc")
    (client,) = found.clients
    assert (client.ephemerals, found.list_ephemeral_paths(client.sessions)) == (2, ["/a"])


def test_watches_of_all_servers_are_added_up() -> None:
    wchp = [text(Command.WCHP, "/a\n\t0x100\n\t0x5\n/b\n\t0x100\n", server) for server in ("zk1", "zk2")]
    found = taken(cons("zk1", "10.0.0.1:1[1](queued=0,sid=0x100)"), watches=list(wchp))
    assert (found.clients[0].watches, found.with_watches) == (4, True)


def test_connection_limit_applies_to_each_server_separately() -> None:
    lines = [f"10.0.0.1:{port}[1](queued=0,sid=0x{port:x})" for port in range(1, 18)]
    limits: list[CommandAnswer | CommandFailure] = [
        text(Command.CONF, "clientPort=2181\nmaxClientCnxns=20\n"),
        admin(Command.CONF, "zk2", max_client_cnxns=0),
    ]
    near, free = taken(cons("zk1", *lines), limits=limits), taken(cons("zk2", *lines), limits=limits)
    assert (near.clients[0].tightest.share_of_limit, near.clients[0].near_limit) == (NEAR_LIMIT, True)
    assert (near.clients_near_limit, free.clients_near_limit) == (near.clients, ())
    assert (free.clients[0].tightest.limit, free.clients[0].near_limit) == (0, False)
    assert taken(cons("zk3", *lines), limits=limits).clients[0].tightest.limit is None


def test_refused_command_names_the_setting_that_allows_it() -> None:
    refused = CommandFailure(
        "zk2", Command.CONS, FailureReason.NOT_ALLOWED, "not allowed", ("4lw.commands.whitelist=srvr,cons",)
    )
    clients = build_client_list(
        ServerAnswers([cons("zk1"), refused], [], []), [MissingAnswer("zk9", "", "name unknown")]
    )
    assert [gap.server for gap in clients.gaps] == ["zk9", "zk2"]
    assert clients.settings == ("4lw.commands.whitelist=srvr,cons",)
    assert clients.heard == ("zk1",)


@pytest.mark.parametrize(
    ("order", "expected"),
    [
        (ClientSort.ADDRESS, ["10.0.0.9", "10.0.0.10", "::1"]),
        (ClientSort.CONNECTIONS, ["10.0.0.10", "10.0.0.9", "::1"]),
        (ClientSort.OLDEST, ["::1", "10.0.0.9", "10.0.0.10"]),
        (ClientSort.WAITING, ["::1", "10.0.0.9", "10.0.0.10"]),
        (ClientSort.EPHEMERALS, ["10.0.0.9", "10.0.0.10", "::1"]),
    ],
)
def test_clients_are_sorted_as_requested(order: ClientSort, expected: list[str]) -> None:
    clients = taken(
        cons(
            "zk1",
            "10.0.0.10:1[1](queued=0,recved=1,sid=0x1,est=30)",
            "10.0.0.10:2[1](queued=0,recved=1,sid=0x2,est=40)",
            "10.0.0.9:1[1](queued=0,recved=9,sid=0x100,est=20)",
            "::1:1[1](queued=4,sid=0x4,est=10)",
        ),
        dump=[DUMP],
    )
    assert [client.address for client in sort_clients(clients.clients, order)] == expected


def test_adminserver_json_equals_four_letter_words() -> None:
    dump = admin(Command.DUMP, session_id_to_ephemeral_paths={"256": ["/a", "/b"], "-1": ["/c"]})
    assert sorted(parse_all_ephemerals(dump)) == sorted(parse_all_ephemerals(DUMP))
    assert sorted(parse_all_ephemerals(DUMP)) == [(0x100, "/a"), (0x100, "/b"), (MINUS_ONE, "/c")]
    watches = admin(Command.WCHP, path_to_session_ids={"/a": [256, -1], "/b": [256]})
    assert count_watches(watches) == {0x100: 2, MINUS_ONE: 1}


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"[]",
        b'{"session_id_to_ephemeral_paths": 1, "path_to_session_ids": [1]}',
        b"\xff\x00",
        b'{"max_client_cnxns":"x"}',
        b'{"session_id_to_ephemeral_paths": {"x": ["/a"], "1": 5}, "path_to_session_ids": {"/a": [true, "x"]}}',
    ],
)
@pytest.mark.parametrize("way", Transport)
def test_invalid_answers_contain_no_ephemerals_or_watches(body: bytes, way: Transport) -> None:
    assert not list(parse_all_ephemerals(CommandAnswer("zk1", Command.DUMP, way, body, 1)))
    assert not count_watches(CommandAnswer("zk1", Command.WCHP, way, body, 1))
    assert parse_connection_limit(CommandAnswer("zk1", Command.CONF, way, body, 1)) is None


def count(at: int, *lines: str) -> PacketCounts:
    return count_received_packets([cons("zk1", *lines, at=at)])


def test_old_counts_of_other_clusters_are_forgotten() -> None:
    counts = RequestCounts()
    for cluster, at in (("removed", 1000), ("recent", now_ms() - 60_000), ("prod", now_ms())):
        counts.update_rates(cluster, count(at, "10.0.0.1:1[1](queued=0,recved=1,sid=0x1)"))
    assert list(counts._count_and_rates_by_cluster) == ["recent", "prod"]


def test_busiest_clients_are_those_that_send_the_most_requests_now() -> None:
    lines = "10.0.0.1:1[1](queued=0,recved={},sid=0x1)", "10.0.0.2:1[1](queued=0,recved={},sid=0x2)"
    counts = RequestCounts()
    assert not counts.has_recent_rates("prod")
    counts.update_rates("other", count(now_ms(), lines[0].format(100)))
    assert not counts.has_recent_rates("other"), "a single count says nothing about the present"
    assert counts.update_rates("prod", count(1000, lines[0].format(90_000), lines[1].format(5))) == {}
    later = count(3000, lines[0].format(90_010), lines[1].format(405), "10.0.0.3:1[1](queued=0,recved=4,sid=0x3)")
    rates = counts.update_rates("prod", later)
    assert rates == {("zk1", "10.0.0.1:1"): 5, ("zk1", "10.0.0.2:1"): 200, ("zk1", "10.0.0.3:1"): 2}
    assert counts.update_rates("prod", later) == rates, "the same answer again"
    assert counts.update_rates("prod", count(0)) == rates, "no server answers"
    answers = ServerAnswers([cons("zk1", lines[0].format(90_010), lines[1].format(405))], [], [])
    clients = sort_clients(build_client_list(answers, (), "/", rates).clients, ClientSort.BUSIEST)
    assert [(client.address, client.rate) for client in clients] == [("10.0.0.2", 200), ("10.0.0.1", 5)]


def test_quick_count_of_requests_equals_that_of_the_whole_list() -> None:
    listed = {"remote_socket_address": "host/10.0.0.3:7", "session_id": 3, "packets_received": 9}
    answers = [
        cons("zk1", "10.0.0.1:1[1](queued=0,recved=4,sid=0x1)", "[0:0:0:0:0:0:0:1]:2[1](queued=0,recved=5,sid=0x2)"),
        text(Command.CONS, " 10.0.0.2:5(recved=6,sent=1,sid=0x0000000000000004)\n", "keeper"),
        admin(Command.CONS, "zk2", connections=[listed, 1], secure_connections=[listed | {"packets_received": "x"}]),
    ]
    assert count_received_packets(answers) == ServerAnswers(answers, [], []).count_received_packets()
    assert len(count_received_packets(answers).by_connection) == 4


USUAL_LINE = (
    "10.0.0.7:45946[1](queued=2,recved=4,sent=3,sid=0x1f,lop=GETD,est=1700000000000,to=6000,lcxid=0x3,lzxid=0x9,"
    "lresp=75,llat=8,minlat=0,avglat=0,maxlat=3)"
)


@pytest.mark.parametrize(
    ("usual", "other"),
    [
        ("", ""),
        ("GETD", "NA"),
        ("GETD", "x" * 99),
        ("queued=2", "queued=-2"),
        ("sent=3", "sent="),
        ("0x1f", "0x0"),
        ("0x1f", "0x" + "f" * 17),
        ("1700000000000", "0"),
        ("1700000000000", "9" * 15),
        ("lcxid=0x3,", ""),
        ("10.0.0.7", "höst/10.0.0.7"),
        (",minlat=0,avglat=0,maxlat=3)", ""),
    ],
)
def test_quick_list_of_connections_equals_the_full_one(usual: str, other: str) -> None:
    answer = cons("zk1", USUAL_LINE.replace(usual, other))
    quick = [replace(connection, last_zxid=None) for connection in parse_listed_connections(answer)]
    assert quick == [replace(connection, last_zxid=None) for connection in parse_connections(answer)]
