"""Detecting configured servers that belong to another ensemble, without false positives."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from types import SimpleNamespace

import pytest

from zkdash.ensemble.facts import ServerConfig, add_conf_answer
from zkdash.ensemble.identity import EVIDENCE_TTL_S, ForeignServers, find_foreign_servers
from zkdash.ensemble.samples import Sample, Server, ServerRole

LEADER, FOLLOWER, STANDALONE = ServerRole.LEADER, ServerRole.FOLLOWER, ServerRole.STANDALONE
Said = tuple[ServerRole, int]
"""Role and zxid."""


def found(*now: Said, earlier: tuple[Said, ...] = (), configs: tuple[ServerConfig, ...] = ()) -> dict[str, str]:
    """Return the foreign servers among a, b, c and so on, from their current answers and those half a minute ago."""
    names = "abcde"[: len(now)]

    def samples(answers: tuple[Said, ...]) -> dict[str, Sample]:
        return {
            name: Sample("c", name, 0, ok=True, role=role, zxid=zxid)
            for name, (role, zxid) in zip(names, answers, strict=False)
        }

    servers = [Server(name, name, 2181) for name in names]
    return find_foreign_servers(servers, samples(now), samples(earlier), dict(zip(names, configs, strict=False)))


def still(*now: Said) -> dict[str, str]:
    """Like `found`, but with the same answers half a minute ago."""
    return found(*now, earlier=now)


def test_a_standalone_server_is_in_no_ensemble() -> None:
    assert found((LEADER, 5), (FOLLOWER, 5), (STANDALONE, 5)) == {"c": "it's running standalone"}
    assert found((STANDALONE, 5), (STANDALONE, 7)) == {}


def test_configured_servers_decide_which_ensemble_is_meant() -> None:
    """After a name was moved to another ensemble, the members of the old ensemble are the foreign servers."""
    roles = {"new": STANDALONE, "old1": LEADER, "old2": FOLLOWER}
    servers = [Server(name, name, 2181, configured=name == "new") for name in roles]
    samples = {name: Sample("c", name, 0, ok=True, role=role, zxid=5) for name, role in roles.items()}
    assert find_foreign_servers(servers, samples, {}, {}).keys() == {"old1", "old2"}


def test_transactions_that_others_never_see_prove_another_ensemble() -> None:
    ahead = still((LEADER, 0x300000009), (FOLLOWER, 0x300000009), (FOLLOWER, 0x700000001))
    assert ahead == {"c": "its zxid (0x700000001) doesn't match that of a (0x300000009)"}
    assert list(still((FOLLOWER, 0x300000009), (FOLLOWER, 0x300000009), (FOLLOWER, 0x200000008))) == ["c"]
    # Within an epoch, a leader can't be behind.
    assert list(still((LEADER, 0x100000005), (FOLLOWER, 0x100000005), (FOLLOWER, 0x100000009))) == ["c"]
    assert found((LEADER, 0x300000009), (FOLLOWER, 0x300000009), (FOLLOWER, 0x700000001)) == {}  # it may be catching up


def test_stuck_or_restored_members_still_belong_to_the_ensemble() -> None:
    assert still((LEADER, 0x300000009), (FOLLOWER, 0x300000009), (FOLLOWER, 0x300000002)) == {}
    assert still((LEADER, 0x400000000), (FOLLOWER, 0x300000009), (FOLLOWER, 0x300000009)) == {}
    restored = ((LEADER, 0x100000001), (FOLLOWER, 0x100000001))
    assert found(*restored, earlier=((LEADER, 0x300000009), (FOLLOWER, 0x300000009))) == {}


def test_a_removed_member_is_not_of_another_ensemble() -> None:
    """After `reconfig` has removed a server, it keeps its last transactions, or runs standalone."""
    members = [Server(name, name, 2181, listed=True, confirmed=True) for name in "abc"]
    together, apart = (
        {name: Sample("c", name, 0, ok=True, role=role, zxid=5) for name, role in zip("abc", roles, strict=True)}
        for roles in ((LEADER, FOLLOWER, FOLLOWER), (LEADER, FOLLOWER, STANDALONE))
    )
    for known, why in ((ForeignServers(), {}), (ForeignServers(), {"c": "it's running standalone"})):
        if not why:
            known.update_evidence(members, together, {})
        known.update_evidence([*members[:2], Server("c", "c", 2181)], apart, {})
        assert known.evidence_by_server == why


@pytest.mark.parametrize(
    ("other", "zxid", "stranger"),
    [
        (ServerConfig(2, voters={1: "server.1=x:2888", 2: "server.2=y:2888", 3: "server.3=z:2888"}), 7, True),
        # Members may know each other by different names.
        (ServerConfig(2, voters={1: "server.1=x:2888", 2: "server.2=y:2888", 3: "server.3=z:2888"}), 5, False),
        (ServerConfig(2, voters={1: "server.1=zk1:2888", 2: "server.2=0.0.0.0:2888"}), 7, False),
        (ServerConfig(2, voters={}), 7, False),
    ],
)
def test_servers_with_other_members_are_recognised_within_one_epoch(
    other: ServerConfig, zxid: int, stranger: bool
) -> None:
    one = ServerConfig(1, voters={1: "server.1=0.0.0.0:2888", 2: "server.2=zk2:2888", 3: "server.3=zk3:2888"})
    now = ((FOLLOWER, 5), (FOLLOWER, zxid))
    assert bool(found(*now, earlier=now, configs=(one, other))) is stranger


def saying(**answers: Said) -> dict[str, Sample]:
    return {name: Sample("c", name, 0, ok=True, role=role, zxid=zxid) for name, (role, zxid) in answers.items()}


def member(name: str, number: int | None, *, configured: bool = True) -> Server:
    return Server(name, name, 2181, number, configured=configured, listed=True, confirmed=configured and bool(number))


MIXED = saying(a1=(FOLLOWER, 0x100000005), a2=(FOLLOWER, 0x100000005), b1=(LEADER, 0x100000900))
UNLISTED = [Server("a1", "a1", 2181), Server("a2", "a2", 2181)]


def test_unlisted_followers_that_never_catch_up_are_of_another_ensemble() -> None:
    """zkdash's session is on b1, whose other members aren't configured."""
    samples = MIXED | saying(b2=(FOLLOWER, 0x100000900))
    servers = [*UNLISTED, member("b1", 1), member("b2", 2, configured=False)]
    assert find_foreign_servers(servers, samples, samples, {}).keys() == {"b1", "b2"}

    caught_up = samples | saying(a1=(FOLLOWER, 0x100000900), a2=(FOLLOWER, 0x100000900))
    assert find_foreign_servers(servers, caught_up, samples, {}) == {}


@pytest.mark.parametrize(
    "servers",
    [
        [member("a1", None), member("a2", None), member("b1", None)],
        [member("a1", None), member("a2", None), member("b1", 3)],
        [UNLISTED[0], member("a2", None), member("b1", None)],
        [*UNLISTED, Server("b1", "b1", 2181)],
    ],
    ids=["mapped ports", "one at its listed address", "more addresses than members", "no list"],
)
def test_stuck_followers_at_other_addresses_stay_members(servers: Sequence[Server]) -> None:
    assert find_foreign_servers(servers, MIXED, MIXED, {}) == {}


@pytest.mark.parametrize(("prefix", "foreign"), [("a", set()), ("b", {"b1"})])
def test_members_in_conf_tell_ensembles_with_mapped_ports_apart(prefix: str, foreign: set[str]) -> None:
    def conf(prefix: str, own_id: int) -> ServerConfig:
        any_address = "0.0.0.0"  # noqa: S104 - a line of zoo.cfg; nothing listens on it
        hosts = {number: any_address if number == own_id else f"{prefix}{number}" for number in (1, 2, 3)}
        lines = "".join(f"server.{number}={host}:2888:3888:participant\n" for number, host in hosts.items())
        return add_conf_answer(ServerConfig(), f"serverId={own_id}\nmembership: \n{lines}version=0".encode())

    servers = [member(name, None) for name in MIXED]
    configs = {"a1": conf("a", 1), "a2": conf("a", 2), "b1": conf(prefix, 3)}
    assert find_foreign_servers(servers, MIXED, MIXED, configs).keys() == foreign


def test_server_stays_foreign_after_the_session_has_left_it(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = SimpleNamespace(monotonic=lambda: now_s)
    monkeypatch.setattr("zkdash.ensemble.identity.time", clock)
    known = ForeignServers()
    for now_s in (0, 31, 32):  # noqa: B007 - the clock reads it
        known.update_evidence([*UNLISTED, member("b1", 1)], MIXED, {})

    samples = MIXED | saying(a3=(LEADER, 0x100000005))
    servers = [member("a1", 1), member("a2", 2), member("a3", 3, configured=False), Server("b1", "b1", 2181)]
    for now_s in range(63, 2 * int(EVIDENCE_TTL_S), 31):
        known.update_evidence(servers, samples, {})
        assert known.evidence_by_server.keys() == {"b1"}, now_s


def test_standalone_server_is_a_member_as_soon_as_it_has_joined() -> None:
    servers = [member(name, number) for number, name in enumerate("abc", 1)]
    apart = saying(a=(LEADER, 5), b=(FOLLOWER, 5), c=(STANDALONE, 5))
    known = ForeignServers()
    for samples, foreign in (
        (apart, {"c"}),
        (apart | {"c": replace(apart["c"], ok=False, role=ServerRole.UNKNOWN)}, {"c"}),
        (apart | saying(c=(FOLLOWER, 5)), set()),
    ):
        known.update_evidence(servers, samples, {})
        assert known.evidence_by_server.keys() == foreign
