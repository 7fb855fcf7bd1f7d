"""Servers of a cluster: the configured ones together with those that the ensemble lists."""

from __future__ import annotations

import asyncio
import itertools
from collections import Counter
from typing import Any

import pytest

from tests.support.builders.responses import SRVR
from tests.support.deadlines import patience_s
from zkdash.config.clusters import ClusterConfig, TlsConfig
from zkdash.ensemble.discovery import DiscoveredServers, ServerKnowledge, discover_servers, match_servers_with_members
from zkdash.ensemble.identity import Endpoint, Identities, Report, group_addresses_by_server, identify_servers
from zkdash.ensemble.samples import MemberType, Server
from zkdash.zookeeper import members
from zkdash.zookeeper.addresses import Address
from zkdash.zookeeper.admin import Command, CommandError, CommandTarget, FailureReason
from zkdash.zookeeper.admin.commands import ProbeClient
from zkdash.zookeeper.members import Member, uses_majority_quorum

A, B, C = ("10.0.0.1", 2181), ("10.0.0.2", 2181), ("10.0.0.3", 2181)


def found(
    *servers: tuple[str, int],
    listed: tuple[tuple[Member, str], ...] = (),
    names: dict[str, tuple[str, ...]] | None = None,
    tls: TlsConfig | None = None,
    **known: Any,
) -> DiscoveredServers:
    """Return the discovered servers. `listed` has members and their IPs ("" if not found), `names` the IPs of hosts."""
    config = ClusterConfig("c", servers, tls=tls)

    def addresses(host: str, port: int, ips: tuple[str, ...]) -> list[Address | tuple[str, str]]:
        return [*(Address(host, port, ip) for ip in ips)] or [(f"{host}:{port}", "host name not found")]

    configured = [addresses(host, port, (names or {}).get(host, (host,))) for host, port in servers]
    members = [(member, addresses(member.host, member.port or 1, (ip,) if ip else ())) for member, ip in listed]
    return match_servers_with_members(config, configured, members, ServerKnowledge(**known))


def facts(servers: DiscoveredServers) -> list[tuple[str, int | None, bool, bool]]:
    return [(server.name, server.number, server.configured, server.listed) for server in servers.servers]


def names(servers: DiscoveredServers) -> list[str]:
    return [server.name for server in servers.servers]


def test_configured_servers_are_used_if_the_ensemble_lists_none() -> None:
    servers = found(A, B)
    assert facts(servers) == [("10.0.0.1:2181", None, True, False), ("10.0.0.2:2181", None, True, False)]
    assert servers.voter_count is None


def test_servers_are_matched_by_address_and_unlisted_ones_added() -> None:
    listed = tuple((Member(f"zk{n}", 2181, n, is_observer=n == 4), f"10.0.0.{n}") for n in (1, 2, 3, 4))
    servers = found(A, B, listed=listed)
    assert facts(servers) == [
        ("10.0.0.1:2181", 1, True, True),
        ("10.0.0.2:2181", 2, True, True),
        ("zk3:2181", 3, False, True),
        ("zk4:2181", 4, False, True),
    ]
    assert [server.peer for server in servers.servers] == [MemberType.PARTICIPANT] * 3 + [MemberType.OBSERVER]
    assert servers.voter_count == 3
    assert [target.ip for target in servers.targets["zk3:2181"]] == ["10.0.0.3"]


def test_servers_without_client_port_are_matched_by_host() -> None:
    listed = tuple((Member(f"10.0.0.{n}", None, n), f"10.0.0.{n}") for n in (1, 2, 3))
    servers = found(A, B, listed=listed)
    assert facts(servers)[:2] == [("10.0.0.1:2181", 1, True, True), ("10.0.0.2:2181", 2, True, True)]
    assert servers.servers[2] == Server(
        "10.0.0.3:2181", "10.0.0.3", 2181, 3, MemberType.PARTICIPANT, "http://10.0.0.3:8080/commands", False, True, True
    )


@pytest.mark.parametrize("port", [2181, None])
def test_an_address_is_confirmed_if_the_ensemble_lists_it(port: int | None) -> None:
    listed = tuple((Member(f"zk{n}", port, n), f"10.0.0.{n}") for n in (1, 2, 4))
    assert [server.confirmed for server in found(A, B, C, listed=listed).servers] == [True, True, False]
    # Without the client ports, only a port that all configured servers have is probably the right one.
    other_port = found(A, ("10.0.0.2", 2182), listed=listed[:2])
    assert [server.confirmed for server in other_port.servers][:2] == [port is not None, False]


def test_servers_on_one_host_are_distinguished_by_id() -> None:
    ports = [("127.0.0.1", port) for port in (1, 2, 3)]
    listed = tuple((Member("127.0.0.1", None, n), "127.0.0.1") for n in (1, 2, 3))
    servers = found(*ports, listed=listed)
    assert [(server.number, server.listed, server.peer) for server in servers.servers] == [
        (None, True, MemberType.PARTICIPANT),
    ] * 3
    numbered = found(*ports, listed=listed, server_ids={ports[0]: 3, ports[1]: 2, ports[2]: 1})
    assert [server.number for server in numbered.servers] == [3, 2, 1]
    fewer = found(*ports[:2], listed=listed)
    assert (len(fewer.servers), fewer.voter_count) == (2, 3)
    assert fewer.unprobed_members == (("1 more on 127.0.0.1", "client port unknown"),)


def test_servers_beyond_the_limit_are_said_to_be_unprobed() -> None:
    servers = [("127.0.0.1", port) for port in range(1, 66)]
    assert found(*servers[:64]).unprobed_members == ()
    assert found(*servers).unprobed_members == (("further servers", "zkdash probes at most 64"),)


# One name, several addresses

DUAL_STACK = {"zk1": ("10.0.0.1", "fd00::1"), "zk2": ("10.0.0.2", "fd00::2"), "zk3": ("10.0.0.3", "fd00::3")}
HEADLESS = {"zk-hs": ("10.0.0.1", "10.0.0.2", "10.0.0.3")}


def answering(*servers: tuple[str, ...]) -> Identities:
    """Each of `servers` answers at its own addresses."""
    return Identities({(ip, 2181): (ips[0], 2181) for ips in servers for ip in ips})


def test_a_host_with_an_ipv4_and_an_ipv6_address_is_one_server() -> None:
    servers = found(("zk1", 2181), ("zk2", 2181), ("zk3", 2181), names=DUAL_STACK)
    assert names(servers) == ["zk1:2181", "zk2:2181", "zk3:2181"]
    assert [target.ip for target in servers.targets["zk1:2181"]] == ["10.0.0.1", "fd00::1"]


def test_a_headless_name_is_one_server_until_several_have_answered() -> None:
    before = found(("zk-hs", 2181), names=HEADLESS)
    assert names(before) == ["zk-hs:2181"]
    assert {target.ip for target in before.targets_to_identify} == set(HEADLESS["zk-hs"])
    after = found(("zk-hs", 2181), names=HEADLESS, identities=answering(("10.0.0.1",), ("10.0.0.3",)))
    assert names(after) == ["zk-hs:2181 (10.0.0.1)", "zk-hs:2181 (10.0.0.3)"]


def test_members_behind_a_headless_name_have_the_names_in_the_ensembles_list() -> None:
    listed = tuple((Member(f"zk-{n}.zk-hs", 2181, n), f"10.0.0.{n}") for n in (1, 2, 3))
    servers = found(("zk-hs", 2181), names=HEADLESS, listed=listed)
    assert facts(servers) == [(f"zk-{n}.zk-hs:2181", n, True, True) for n in (1, 2, 3)]
    # A pod that is restarting has no address, but is still a member.
    restarting = found(
        ("zk-hs", 2181),
        names={"zk-hs": HEADLESS["zk-hs"][1:]},
        listed=((listed[0][0], ""), *listed[1:]),
        reached_servers={"zk-1.zk-hs:2181"},
    )
    assert sorted(names(restarting)) == [f"zk-{n}.zk-hs:2181" for n in (1, 2, 3)]
    assert restarting.lookup_errors == {"zk-1.zk-hs:2181": "host name not found"}


def test_server_configured_twice_is_one_server() -> None:
    twice = {"localhost": ("127.0.0.1", "::1"), "outside": ("10.0.0.1",)}
    servers = found(("localhost", 2181), ("127.0.0.1", 2181), names=twice)
    assert names(servers) == ["localhost:2181"]
    same = answering(("127.0.0.1", "10.0.0.1"))
    assert names(found(("127.0.0.1", 2181), ("outside", 2181), names=twice, identities=same)) == ["127.0.0.1:2181"]


@pytest.mark.parametrize("port", [2181, None])
def test_member_configured_by_another_address_is_one_server(port: int | None) -> None:
    listed = tuple((Member(f"fd00::{n}", port, n), f"fd00::{n}") for n in (1, 2, 3))
    reached = {f"[fd00::{n}]:2181" for n in (1, 2, 3)}
    before = found(A, B, C, listed=listed, reached_servers=reached)
    assert {target.ip for target in before.targets_to_identify} == {A[0], B[0], C[0], "fd00::1", "fd00::2", "fd00::3"}
    # Servers that were too slow to be compared are compared again.
    apart = answering(*((ip,) for n in (1, 2, 3) for ip in (f"10.0.0.{n}", f"fd00::{n}")))
    assert (
        found(A, B, C, listed=listed, reached_servers=reached, identities=apart).targets_to_identify
        == before.targets_to_identify
    )
    same = answering(*((f"10.0.0.{n}", f"fd00::{n}") for n in (1, 2, 3)))
    assert facts(found(A, B, C, listed=listed, reached_servers=reached, identities=same)) == [
        (f"10.0.0.{n}:2181", n, True, True) for n in (1, 2, 3)
    ]


def test_address_that_moves_between_members_belongs_to_the_present_one() -> None:
    listed = tuple((Member(f"zk{n}", None, n), f"10.0.0.{n}") for n in (1, 2, 3))
    same = answering(("10.0.0.100", "10.0.0.2"), ("10.0.0.1",), ("10.0.0.3",))
    servers = found(("10.0.0.100", 2181), listed=listed, identities=same)
    assert sorted(number or 0 for _, number, *_ in facts(servers)) == [1, 2, 3]


# Members whose addresses are different outside their network


@pytest.mark.parametrize("own", ["0.0.0.0", "::", "127.0.0.1", "localhost"])  # noqa: S104 - nobody listens
def test_server_that_lists_itself_by_a_local_address_is_counted_once(own: str) -> None:
    listed = ((Member(own, 2181, 1), own), *((Member(f"zk{n}", 2181, n), f"10.0.0.{n}") for n in (2, 3)))
    servers = found(A, B, C, listed=listed)
    assert facts(servers) == [(f"10.0.0.{n}:2181", n, True, True) for n in (1, 2, 3)]
    # The other members are discovered, and the configured server is matched with its own entry in the list.
    one = found(A, listed=listed)
    assert facts(one) == [("10.0.0.1:2181", 1, True, True), ("zk2:2181", 2, False, True), ("zk3:2181", 3, False, True)]


def test_container_with_a_mapped_port_counts_as_one_server() -> None:
    listed = ((Member("localhost", 2181, 1), "127.0.0.1"),)
    # Another container has the port 2181 of this machine.
    servers = found(("127.0.0.1", 12181), listed=listed, identities=answering(("127.0.0.1",)))
    assert facts(servers) == [("127.0.0.1:12181", 1, True, True)]


def test_internal_addresses_of_an_ensemble_add_no_servers() -> None:
    listed = tuple((Member(f"zk{n}", 2181, n), "" if n == 3 else f"172.17.0.{n}") for n in (1, 2, 3))
    servers = found(A, B, C, listed=listed)
    assert [(server.name, server.listed) for server in servers.servers] == [
        ("10.0.0.1:2181", True),
        ("10.0.0.2:2181", True),
        ("10.0.0.3:2181", True),
    ]
    assert servers.unprobed_members == ()


def test_members_with_internal_addresses_are_counted_once() -> None:
    listed = tuple((Member(f"zoo{n}", 2181, n), "") for n in (1, 2, 3))
    servers = found(("localhost", 12181), names={"localhost": ("127.0.0.1",)}, listed=listed)
    assert (names(servers), servers.voter_count) == (["localhost:12181"], 3)
    assert servers.unprobed_members == (("2 more (among zoo1, zoo2, zoo3)", "no address is reachable"),)
    # Its AdminServer says which one it is.
    numbered = found(
        ("localhost", 12181),
        names={"localhost": ("127.0.0.1",)},
        listed=listed,
        server_ids={("127.0.0.1", 12181): 2},
    )
    assert facts(numbered) == [
        ("localhost:12181", 2, True, True),
        ("zoo1:2181", 1, False, True),
        ("zoo3:2181", 3, False, True),
    ]


@pytest.mark.parametrize("answers", [False, True])
def test_a_server_that_the_ensemble_does_not_list_is_no_member(answers: bool) -> None:
    """It was removed by a reconfig, whether its process goes on or not, or belongs to another ensemble."""
    listed = tuple((Member(f"10.0.0.{n}", 2181, n), f"10.0.0.{n}") for n in (1, 2))
    identities = answering(("10.0.0.1",), ("10.0.0.2",), *([("10.0.0.3",)] if answers else []))
    servers = found(A, B, C, listed=listed, identities=identities)
    assert (names(servers), servers.voter_count) == (["10.0.0.1:2181", "10.0.0.2:2181"], 2)
    assert [*servers.outsider_endpoints] == ["10.0.0.3:2181"]


def test_a_list_without_most_of_the_configured_servers_proves_nothing() -> None:
    """zkdash may have read it from the only configured server of another ensemble."""
    servers = found(A, B, C, listed=((Member("10.0.0.3", 2181, 1), "10.0.0.3"),))
    assert (len(servers.servers), servers.outsider_endpoints) == (3, {})


def test_removed_members_are_not_mistaken_for_new_ones() -> None:
    """A reconfig has replaced two of three servers. The new ones haven't answered yet."""
    listed = tuple((Member(f"10.0.0.{n}", 2181, n), f"10.0.0.{n}") for n in (3, 4, 5))
    servers = found(A, B, C, listed=listed, gone_member_ids={A: 1, B: 2})
    assert names(servers) == ["10.0.0.3:2181", "10.0.0.4:2181", "10.0.0.5:2181"]
    assert [*servers.outsider_endpoints] == ["10.0.0.1:2181", "10.0.0.2:2181"]


@pytest.mark.parametrize("answers", [True, False])
def test_a_member_that_answers_at_a_new_address_has_replaced_the_old_one(answers: bool) -> None:
    """Otherwise, the old address may still be the right one from here."""
    listed = tuple((Member(f"zk{n}", None, n), f"10.0.0.{n if n < 3 else 4}") for n in (1, 2, 3))
    servers = found(
        A, B, C, listed=listed, gone_member_ids={C: 3}, identities=answering(*([("10.0.0.4",)] if answers else []))
    )
    assert names(servers) == ["10.0.0.1:2181", "10.0.0.2:2181", "zk3:2181" if answers else "10.0.0.3:2181"]
    assert [*servers.outsider_endpoints] == ["10.0.0.3:2181"] * answers


def test_a_member_that_answers_where_it_is_listed_is_another_server() -> None:
    listed = tuple((Member(f"10.0.0.{n}", 2181, n), f"10.0.0.{n}") for n in (1, 2, 4))
    servers = found(A, B, C, listed=listed, identities=answering(("10.0.0.3",), ("10.0.0.4",)))
    assert facts(servers)[2:] == [("10.0.0.4:2181", 4, False, True)]
    assert servers.outsider_endpoints == {"10.0.0.3:2181": (("10.0.0.3", 2181),)}
    same = found(A, B, C, listed=listed, identities=answering(("10.0.0.3", "10.0.0.4")))
    assert facts(same)[2:] == [("10.0.0.3:2181", 4, True, True)]


def test_member_with_unresolvable_name_is_listed_as_unreachable() -> None:
    listed = ((Member("10.0.0.1", 2181, 1), "10.0.0.1"), (Member("gone", 2181, 2), ""))
    servers = found(A, listed=listed)
    assert names(servers) == ["10.0.0.1:2181", "gone:2181"]
    assert servers.lookup_errors == {"gone:2181": "host name not found"}


def test_with_tls_the_client_ports_that_are_listed_are_not_used() -> None:
    listed = ((Member("10.0.0.1", 2181, 1), "10.0.0.1"), (Member("10.0.0.2", 2181, 2), "10.0.0.2"))
    servers = found(("10.0.0.1", 2281), listed=listed, tls=TlsConfig())
    assert [(server.name, server.guessed) for server in servers.servers] == [
        ("10.0.0.1:2281", False),
        ("10.0.0.2:2281", True),
    ]


async def test_a_configured_server_without_an_address_stays_in_the_list(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(members, "RESOLVE_TIMEOUT_S", patience_s())
    config = ClusterConfig("c", (("127.0.0.1", 1), ("no-such-host.invalid", 2181)))
    servers, _ = await discover_servers(config, b"", ServerKnowledge(), ProbeClient())
    assert names(servers) == ["127.0.0.1:1", "no-such-host.invalid:2181"]
    assert servers.lookup_errors == {"no-such-host.invalid:2181": "host name not found"}


@pytest.mark.parametrize("line", ["group.1=1:2:3", "weight.1=3"])
def test_with_groups_or_weights_the_quorum_is_not_a_majority(line: str) -> None:
    assert not uses_majority_quorum(f"server.1=a:1:2;3\n{line}\n".encode())
    assert uses_majority_quorum(b"server.1=a:1:2;3\nversion=100000000\n")


# Which server answers at an address


def asked(*answers: tuple[str, str, float | None]) -> Identities:
    """Return the identities derived from (ip, role, packets received), in query order, all for one host name."""
    return group_addresses_by_server(
        [Report(CommandTarget("zk", "zk", 2181, ip), role, count) for ip, role, count in answers]
    )


def place(ip: str) -> Endpoint:
    return ip, 2181


def test_rising_packet_counts_identify_one_server() -> None:
    discovered = asked(
        ("10.0.0.1", "standalone", 5),
        ("::1", "standalone", 6),
        ("10.0.0.1", "standalone", 9),
        ("::1", "standalone", 10),
    )
    assert discovered.server_by_endpoint == {place("10.0.0.1"): place("10.0.0.1"), place("::1"): place("10.0.0.1")}
    two = asked(
        ("10.0.0.1", "follower", 5), ("::1", "follower", 6), ("10.0.0.1", "follower", 6), ("::1", "follower", 7)
    )
    assert len(set(two.server_by_endpoint.values())) == 2


def test_election_during_the_comparison_adds_no_server() -> None:
    one = asked(("10.0.0.1", "follower", 5), ("::1", "leader", 6), ("10.0.0.1", "leader", 9), ("::1", "leader", 10))
    assert set(one.server_by_endpoint.values()) == {place("10.0.0.1")}
    assert not one.load_balancers


async def test_servers_with_equal_packet_counts_are_distinguished() -> None:
    """Servers that were started together and are queried only by zkdash, each at an IPv4 and an IPv6 address."""
    targets = [CommandTarget(server, server, 2181, f"{ip}{server}") for ip in ("10.0.0.", "fd00::") for server in "123"]
    received = Counter[str]()

    class Client(ProbeClient):
        def send_four_letter_word(self, target: CommandTarget, command: Command) -> asyncio.Future[bytes]:
            received[target.host] += 1
            answer = asyncio.get_running_loop().create_future()
            answer.set_result(SRVR.replace(b"1234", f"{received[target.host]}".encode()))
            return answer

    identities = await identify_servers(Client(), targets)
    assert identities.server_by_endpoint == {
        place(f"{ip}{server}"): place(f"10.0.0.{server}") for ip in ("10.0.0.", "fd00::") for server in "123"
    }


def test_addresses_with_different_roles_are_different_servers() -> None:
    two = asked(*(("10.0.0.1", "follower", 2 * n) if n % 2 else ("::1", "leader", 2 * n) for n in range(6)))
    assert len(set(two.server_by_endpoint.values())) == 2


async def test_servers_that_are_too_slow_to_be_compared_are_not_counted_twice() -> None:
    """The ensemble lists addresses at which the servers answer quickly."""
    slow, quick = CommandTarget("a", "a", 2181, "10.0.0.1"), CommandTarget("b", "b", 2181, "fd00::1")
    answers = itertools.count()

    class Client(ProbeClient):
        def send_four_letter_word(self, target: CommandTarget, command: Command) -> asyncio.Future[bytes]:
            answer = asyncio.get_running_loop().create_future()
            if (count := next(answers)) < 2 or target is quick:
                answer.set_result(SRVR.replace(b"1234", f"{count}".encode()))
            else:
                answer.set_exception(CommandError(FailureReason.SILENT, "timed out"))
            return answer

    identities = await identify_servers(Client(), [slow, quick])
    assert (identities.server_by_endpoint.keys(), identities.uncompared_endpoints) == (
        {place("fd00::1")},
        {place("10.0.0.1")},
    )
    listed = ((Member("fd00::1", 2181, 1), "fd00::1"),)
    assert facts(found(A, listed=listed, identities=identities)) == [("10.0.0.1:2181", 1, True, True)]


def test_known_address_is_not_mistaken_for_another_server() -> None:
    """The ensemble's list comes after zkdash has compared the configured addresses with each other."""
    relay, direct = place("10.0.0.1"), place("fd00::1")
    identities = Identities({relay: relay}).merge_newer(
        Identities({direct: direct}, uncompared_endpoints=frozenset({relay}))
    )
    listed = ((Member("fd00::1", 2181, 1), "fd00::1"),)
    assert facts(found(A, listed=listed, identities=identities)) == [("10.0.0.1:2181", 1, True, True)]
    compared = identities.merge_newer(Identities({relay: direct, direct: direct}))
    assert not compared.uncompared_endpoints
    assert facts(found(A, listed=listed, identities=compared)) == [("10.0.0.1:2181", 1, True, True)]


RELAY, DIRECT = place("10.0.0.1"), place("10.0.0.2")


@pytest.mark.gate
@pytest.mark.parametrize("is_slow", [False, True], ids=["refuses", "slow"])
@pytest.mark.parametrize("configured", [(A,), (A, B)], ids=["relay", "both"])
def test_two_addresses_of_one_server_are_never_two_servers(
    configured: tuple[tuple[str, int], ...], is_slow: bool
) -> None:
    """The result doesn't depend on which addresses answer when zkdash compares them, or in which order."""
    listed = ((Member("10.0.0.2", 2181, 1), "10.0.0.2"),)
    for history in itertools.product([(), (RELAY,), (DIRECT,), (RELAY, DIRECT)], repeat=4):
        identities, heard, reached = Identities(), set[Endpoint](), set[str]()
        for answering in history:
            slow = frozenset({RELAY, DIRECT}.difference(answering)) if is_slow else frozenset[Endpoint]()
            identities = identities.merge_newer(Identities(dict.fromkeys(answering, RELAY), uncompared_endpoints=slow))
            heard |= {*answering}
            servers = found(*configured, listed=listed, identities=identities, reached_servers=frozenset(reached))
            counted = {
                name
                for name, targets in servers.targets.items()
                if name not in servers.possible_duplicates
                and any((target.ip, target.port) in heard for target in targets)
            }
            reached |= counted
            assert len(counted) <= 1, history
        compared = identities.merge_newer(Identities({RELAY: RELAY, DIRECT: RELAY}))
        servers = found(*configured, listed=listed, identities=compared, reached_servers=frozenset(reached))
        assert (names(servers), servers.possible_duplicates) == (["10.0.0.1:2181"], frozenset()), history


def test_servers_found_to_be_different_stay_separate() -> None:
    listed = ((Member("10.0.0.2", 2181, 1), "10.0.0.2"),)
    identities = Identities().merge_newer(Identities({RELAY: RELAY, DIRECT: DIRECT}))
    for answering in ([], [RELAY], [DIRECT]):
        identities = identities.merge_newer(Identities({one: one for one in answering}))
        servers = found(A, B, listed=listed, identities=identities)
        assert (names(servers), [*servers.outsider_endpoints], servers.possible_duplicates) == (
            ["10.0.0.2:2181"],
            ["10.0.0.1:2181"],
            set(),
        )


def test_servers_without_counters_are_distinguished_by_role_and_address_family() -> None:
    same = asked(
        ("10.0.0.1", "follower", 5), ("::1", "follower", 5), ("10.0.0.1", "follower", 5), ("::1", "follower", 5)
    )
    assert len(set(same.server_by_endpoint.values())) == 1
    pods = asked(*((f"10.0.0.{n}", "leader" if n == 1 else "follower", 5) for n in (1, 2, 3)))
    assert len(set(pods.server_by_endpoint.values())) == 3


def test_an_address_with_several_counts_or_roles_is_a_load_balancer() -> None:
    by_count = asked(*(("10.0.0.9", "follower", count) for count in (5, 90, 6, 91)))
    by_role = asked(*(("10.0.0.9", role, None) for role in ("leader", "follower")))
    assert by_count.load_balancers == by_role.load_balancers == {place("10.0.0.9")}
    assert not asked(*(("10.0.0.9", "follower", count) for count in (5, 6, 7))).load_balancers
