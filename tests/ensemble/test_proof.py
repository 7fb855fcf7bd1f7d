"""What proves that an ensemble has lost its quorum, and what must not."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.support.builders.verdicts import NOW, view_of
from zkdash.ensemble.proof import is_quorum_loss_proven
from zkdash.ensemble.verdict import EnsembleStatus

ZK1, ZK2, ZK3 = "zk1:2181", "zk2:2181", "zk3:2181"


def with_sample(status: EnsembleStatus, server: str, **fields) -> EnsembleStatus:
    return replace(status, samples={**status.samples, server: replace(status.samples[server], **fields)})


@pytest.mark.parametrize("servers", ["2 × down, not serving", "3 × down, 2 × not serving", "4 × down, not serving"])
def test_too_many_refusals_and_a_survivor_are_proof(servers):
    assert is_quorum_loss_proven(view_of(servers))


@pytest.mark.parametrize(
    ("servers", "known"),
    [
        pytest.param("down, 2 × not serving", "", id="election of three"),
        pytest.param("2 × down, 3 × not serving", "", id="election of five while another server is down"),
        pytest.param("down, leader, follower", "", id="rolling restart"),
        pytest.param("2 × down, leader", "", id="the leader hasn't noticed"),
        pytest.param("2 × down, not serving", "zkdash's session reads", id="a session can read"),
        pytest.param("3 × down", "", id="no survivor"),
        pytest.param("down", "", id="standalone"),
        pytest.param("down, silent, not serving", "", id="a silent server may be running"),
        pytest.param("down, closes connections, not serving", "", id="a busy server may be running"),
        pytest.param("2 × refuses, not serving", "", id="election behind a firewall"),
        pytest.param("2 × down, not serving", "votes have weights", id="weights"),
        pytest.param(
            "down, 2 × not serving, 2 × down",
            "3 servers vote; zk4 isn't listed there; zk5 isn't listed there; "
            "zk4 last served as an observer; zk5 last served as an observer",
            id="observers are down during an election",
        ),
        pytest.param("3 × down, not serving", "3 servers vote; zk4 last served as an observer", id="observer survives"),
    ],
)
def test_anything_less_is_no_proof(servers, known):
    assert not is_quorum_loss_proven(view_of(servers, known))


def test_unreachable_host_is_no_refusal():
    status = view_of("2 × down, not serving")
    no_route = replace(status.samples[ZK1].refusal, is_port_closed=False)
    assert not is_quorum_loss_proven(with_sample(status, ZK1, refusal=no_route))


@pytest.mark.parametrize("server", [ZK1, ZK3], ids=["refusal", "survivor"])
def test_sample_of_an_earlier_round_does_not_count(server):
    assert not is_quorum_loss_proven(with_sample(view_of("2 × down, not serving"), server, at=NOW - 300))


@pytest.mark.parametrize(("took_ms", "is_proven"), [(400, True), (1_400, False)], ids=["distant", "slow"])
def test_survivor_must_respond_before_another_server_can_be_back(took_ms, is_proven):
    status = with_sample(view_of("2 × down, not serving"), ZK3, at=NOW + took_ms, took_ms=took_ms)
    assert is_quorum_loss_proven(status) is is_proven
