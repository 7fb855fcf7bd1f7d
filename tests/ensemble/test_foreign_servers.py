"""Detecting configured servers that belong to another ensemble, without false positives."""

from __future__ import annotations

import pytest

from zkdash.ensemble.facts import ServerConfig
from zkdash.ensemble.identity import ForeignServers, find_foreign_servers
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
