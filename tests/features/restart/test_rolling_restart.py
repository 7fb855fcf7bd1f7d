"""Which server can be restarted next."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

import pytest

from zkdash.ensemble.comebacks import Presence, advance_presence, recall_presence
from zkdash.ensemble.samples import (
    MemberType,
    Sample,
    Server,
    ServerRole,
    choose_first_sample_of_process,
    may_have_restarted,
)
from zkdash.ensemble.server_states import ServerState, ServerStateChange
from zkdash.ensemble.verdict import EnsembleStatus, assess_ensemble
from zkdash.features.restart.advice import SETTLING_TIME_MS, RestartAdvice, advise, has_settled
from zkdash.zookeeper.admin import Command, CommandFailure, FailureReason

NOW = 1_750_000_000_000
BEGAN = NOW - 600_000
L, F, OUT, DOWN = ServerRole.LEADER, ServerRole.FOLLOWER, ServerRole.READ_ONLY, None
UNSEEN = "zk2 may have restarted already, but zkdash didn't see it down."


def advice(
    *roles: ServerRole | None,
    restarted: Mapping[int, int] = {},
    away: Mapping[int, int] = {},
    uptime_ms: int | None = 9_000_000,
    synced: int = -1,
) -> RestartAdvice:
    """Return the advice for zk1, zk2, … with these roles. `restarted` and `away` map server numbers to times."""
    return advise(status_of(*roles, restarted=restarted, away=away, uptime_ms=uptime_ms, synced=synced), BEGAN)


def status_of(
    *roles: ServerRole | None,
    restarted: Mapping[int, int] = {},
    away: Mapping[int, int] = {},
    uptime_ms: int | None = 9_000_000,
    synced: int = -1,
) -> EnsembleStatus:
    servers = tuple(
        Server(f"zk{number}", f"zk{number}", 2181, number, peer=MemberType.PARTICIPANT, listed=True)
        for number in range(1, len(roles) + 1)
    )
    samples = {}
    for server, role in zip(servers, roles, strict=True):
        refusal = CommandFailure(
            server.name, Command.SRVR, FailureReason.UNREACHABLE, "connection refused", is_port_closed=True
        )
        samples[server.name] = (
            Sample("c", server.name, NOW, False, refusal=refusal)
            if role is DOWN
            else Sample(
                "c", server.name, NOW, True, None, role, "3.9.4", (1 << 32) + 9, uptime_ms,
                {"synced_followers": synced} if role is L and synced >= 0 else {},
            )
        )  # fmt: skip
    return EnsembleStatus(
        "c",
        servers,
        samples,
        samples,
        verdict=assess_ensemble(servers, samples, NOW, full_samples=samples, listed_voter_count=len(roles)),
        restarts={f"zk{number}": at for number, at in restarted.items()},
        last_unavailable_at={f"zk{number}": at for number, at in away.items()},
    )


def test_a_restart_is_only_called_safe_if_the_quorum_is_known_to_survive_it() -> None:
    status = status_of(L, F, F)
    assert advise(status, BEGAN).sentence == "It's safe to restart zk2 next."
    weighted = assess_ensemble(
        status.servers,
        status.samples,
        NOW,
        full_samples=status.full_samples,
        listed_voter_count=3,
        has_majority_quorum=False,
    )
    assert "zkdash can't verify that" in advise(replace(status, verdict=weighted), BEGAN).sentence
    assert advice(L, F, ServerRole.OBSERVER, restarted={2: NOW - 9}).sentence == "It's safe to restart zk3 next."


def test_no_restart_is_advised_while_the_data_of_the_servers_differs() -> None:
    status = status_of(L, F, F)
    diverged = replace(status.verdict, diverged={"1": ("zk1", "zk2"), "2": ("zk3",)})
    waiting = advise(replace(status, verdict=diverged), BEGAN)
    assert waiting.next == ""
    assert waiting.sentence.startswith("Wait: the servers' data has diverged.")


def test_followers_come_first_and_the_leader_last() -> None:
    assert advice(L, F, F).next == "zk2"
    assert advice(L, F, F, restarted={2: NOW - 9}).next == "zk3"
    last = advice(L, F, F, restarted={2: NOW - 9, 3: NOW - 8})
    assert last.next == "zk1"
    assert "Restart zk1 last: it's the leader" in last.sentence


@pytest.mark.parametrize("size", [3, 5])
def test_following_the_advice_restarts_every_server_once_and_the_leader_last(size: int) -> None:
    restarted: dict[int, int] = {}
    while not (now := advice(F, L, *[F] * (size - 2), restarted=restarted)).done:
        number = int(now.next.removeprefix("zk"))
        assert number not in restarted
        restarted[number] = NOW - 9
    assert sorted(restarted) == list(range(1, size + 1))
    assert list(restarted)[-1] == 2


def test_restart_before_the_rolling_restart_does_not_count() -> None:
    assert advice(L, F, F, restarted={2: BEGAN - 1}).next == "zk2"


def test_rolling_restart_waits_for_a_server_that_is_down() -> None:
    waiting = advice(L, DOWN, F)
    assert (waiting.next, waiting.sentence) == ("", "Wait: zk2 is not serving requests yet. Start zk2 if it's stopped.")


def test_rolling_restart_waits_for_a_server_that_is_not_in_sync() -> None:
    waiting = advice(L, F, F, restarted={2: NOW - 9}, synced=1)
    assert (waiting.next, waiting.sentence) == ("", "Wait: 2 of 3 voting servers are in sync with the leader.")


def test_rolling_restart_waits_until_a_restart_is_confirmed() -> None:
    waiting = advice(L, F, F, away={2: NOW + 1})
    assert (waiting.next, waiting.sentence) == ("", "Wait: zkdash is checking the uptime of zk2.")
    assert [step.is_certain for step in waiting.steps] == [False, True, True]
    # A restart before this rolling restart doesn't count.
    assert advice(L, F, F, restarted={2: BEGAN - 1}, away={2: NOW + 1}).next == ""
    # The election that follows doesn't matter for a server that has restarted.
    assert advice(L, F, F, restarted={2: NOW - 9}, away={2: NOW + 1}).next == "zk3"


def test_a_restart_while_zkdash_was_not_running_is_known_by_the_first_election_since() -> None:
    status = status_of(L, F, F, uptime_ms=60_000)
    counts = {"zk1": 2, "zk2": 1, "zk3": 3}
    full = {
        name: replace(status.full_samples[name], metrics={"looking_count": count}) for name, count in counts.items()
    }
    unsure = advise(replace(status, full_samples=full), BEGAN)
    assert unsure.next == "zk3"  # the others may only have had an election
    assert unsure.sentence.endswith(" zk3 may have restarted already: zkdash can't tell that from an election.")
    assert [(step.server, step.is_certain) for step in unsure.steps] == [("zk2", True), ("zk3", False), ("zk1", False)]
    assert advise(replace(status, full_samples=full), NOW - 59_000).next == "zk2"


def test_a_restart_of_a_server_that_had_just_started_is_not_taken_for_an_election() -> None:
    status = status_of(L, F, F)
    first = before = None
    advices = []
    for at, uptime_ms, looking_count, election_ms in (
        (NOW, 400, 1, 497),
        (NOW + 2_000, 500, 1, 91),  # it has restarted, and began to serve only 1.9 s later than before
        (NOW + 9_000, 600, 2, 300),  # an election
        (NOW + 10_000, 500, 2, 300),  # another leader after a reconfiguration, without an election
    ):
        counted = {"looking_count": looking_count, "cnt_election_time": looking_count, "sum_election_time": election_ms}
        after = replace(status.full_samples["zk2"], at=at, uptime_ms=uptime_ms, metrics=counted)
        first, before = choose_first_sample_of_process(first, before, after), after
        now = replace(status, full_samples={**status.full_samples, "zk2": after}, first_full_samples={"zk2": first})
        advices.append([advise(now, since).steps[0] for since in (NOW, NOW + 3_000)])
    assert [[step.restarted_at for step in steps] for steps in advices] == [[None, None], *[[NOW + 1_500, None]] * 3]
    assert all(step.is_certain for steps in advices for step in steps)


def test_servers_without_counters_may_have_restarted_or_had_an_election() -> None:
    status = status_of(L, F, F)
    before = replace(status.full_samples["zk2"], at=NOW, uptime_ms=60_000, metrics={})
    after = replace(before, at=NOW + 9_000, uptime_ms=1_000)
    first = choose_first_sample_of_process(choose_first_sample_of_process(None, None, before), before, after)
    step = advise(
        replace(status, full_samples={**status.full_samples, "zk2": after}, first_full_samples={"zk2": first}), NOW
    ).steps[0]
    assert (step.server, step.restarted_at, step.is_certain) == ("zk2", None, False)


def test_servers_that_are_down_must_be_started_first() -> None:
    assert advice(DOWN, DOWN, OUT).sentence == "Start zk1 and zk2 first: they're down."
    assert advice(DOWN).sentence == "Start zk1 first: it's down."
    assert advice(OUT, OUT, OUT).sentence == "No quorum. Wait for zk1, zk2 and zk3 to start serving requests."


def test_restart_of_a_single_server_is_announced_as_an_outage() -> None:
    assert "has no fault tolerance" in advice(ServerRole.STANDALONE).sentence


def watch_stock_servers(*rounds: str) -> EnsembleStatus:
    """The first round is before the start. "L1:50" leads in epoch 1 and has received 50 packets, "F:3" follows, "S:3"
    is standalone, "-" is down, and "?" isn't serving.
    """
    presence: dict[str, Presence] = {}
    away: dict[int, int] = {}
    previous = {}
    for index, line in enumerate(rounds):
        at = BEGAN - 1000 + 2000 * index
        words = line.split()
        roles = {"L": L, "F": F, "S": ServerRole.STANDALONE, "-": DOWN, "?": ServerRole.LOOKING}
        status = status_of(*(roles[word[0]] for word in words), uptime_ms=None)
        samples = []
        for number, (word, sample) in enumerate(zip(words, status.samples.values(), strict=True), 1):
            epoch, _, packets = word[1:].partition(":")
            if packets:
                metrics = {"packets_received": int(packets)}
                samples.append(replace(sample, at=at, zxid=int(epoch or 1) << 32, metrics=metrics))
                if may_have_restarted(previous.get(number), samples[-1]):
                    away[number] = at
                previous[number] = samples[-1]
            else:
                samples.append(replace(sample, at=at, ok=False))
                away[number] = at
        presence = advance_presence(presence, samples)
    return replace(status, presence=presence, last_unavailable_at={f"zk{number}": at for number, at in away.items()})


@pytest.mark.parametrize(
    ("rounds", "sentence"),
    [
        ([], "It's safe to restart zk2 next."),
        (["L1:51 - F:51"], "Wait: zk2 is not serving requests yet. Start zk2 if it's stopped."),
        (["L1:51 - F:51", "L1:52 ? F:52", "L1:53 F:1 F:53"], "It's safe to restart zk3 next."),
        (["L1:51 ? F:51", "L1:52 F:1 F:52"], f"It's safe to restart zk2 next. {UNSEEN}"),  # it may only have paused
        (["L1:51 F:1 F:51"], f"It's safe to restart zk2 next. {UNSEEN}"),
        (["L1:51 F:51 F:1"], "It's safe to restart zk2 next."),
        (
            ["L1:51 - -", "L1:52 F:1 F:1"],
            "Restart zk1 last: it's the leader, so requests will pause during the election.",
        ),
        (["L1:51 - -", "L1:52 F:1 F:1", "- ? ?", "F:1 L2:1 F:1"], "All servers have been down and are back up."),
        # Neither an election nor a broken tunnel restarts a server.
        (["? ? ?", "L2:1 F:1 F:1"], f"It's safe to restart zk2 next. {UNSEEN}"),
        (["- - -", "L1:51 F:51 F:51"], f"It's safe to restart zk2 next. {UNSEEN}"),
        (["- ? ?", "F:1 F:1 L2:1"], f"It's safe to restart zk2 next. {UNSEEN}"),
    ],
)
def test_next_stock_server_is_the_first_that_was_not_seen_down(rounds: list[str], sentence: str) -> None:
    assert advise(watch_stock_servers("L1:50 F:50 F:50", *rounds), BEGAN).sentence == sentence


def test_only_what_stock_servers_did_since_the_start_counts() -> None:
    status = watch_stock_servers("L1:50 F:50 F:50", "L1:51 - F:51", "L1:52 F:1 F:52")
    assert advise(status, BEGAN + 4000).sentence == "It's safe to restart zk2 next."
    assert advise(watch_stock_servers("L1:50 F:50 F:50"), BEGAN - 2000).sentence.endswith(UNSEEN), (
        "zkdash wasn't running"
    )


@pytest.mark.parametrize(
    ("states", "kept_running", "next_server"),
    [
        ("down follower", False, "zk3"),
        ("down", False, "zk3"),
        ("down follower", True, "zk2"),
        ("silent follower", False, "zk2"),
    ],
)
def test_progress_is_recalled_from_recorded_states(states, kept_running, next_server):
    changes = [
        ServerStateChange(
            "c", "zk2", BEGAN + 1, None, ServerState(state), kept_running=kept_running and state != "down"
        )
        for state in states.split()
    ]
    status = watch_stock_servers("L1:50 F:50 F:50")
    samples = [replace(each, at=NOW, metrics={"packets_received": 9}) for each in status.samples.values()]
    presence = advance_presence(recall_presence(changes, NOW), samples)
    assert advise(replace(status, presence=presence), BEGAN).next == next_server


def test_restart_of_stock_servers_settles() -> None:
    assert has_settled(watch_stock_servers("S:50", "S:1"), BEGAN, NOW)
    assert not has_settled(watch_stock_servers("S:50", "S:51"), BEGAN, NOW)


def test_servers_without_uptimes_are_not_to_be_restarted_despite_a_blocker() -> None:
    blocked = advise(status_of(L, F, F, uptime_ms=None), BEGAN, "a certificate has expired.")
    assert (blocked.sentence, blocked.next) == ("Wait: a certificate has expired.", "")


@pytest.mark.parametrize("size", [1, 3, 5])
def test_rolling_restart_is_done_when_all_servers_have_restarted(size: int) -> None:
    roles = (L, *[F] * (size - 1)) if size > 1 else (ServerRole.STANDALONE,)
    done = advice(*roles, restarted=dict.fromkeys(range(1, size + 1), NOW - 9))
    assert (done.done, done.next, done.sentence) == (True, "", "All servers have restarted and are back up.")


def test_a_restart_has_settled_some_minutes_after_the_last_server_has_restarted() -> None:
    restarted = {1: NOW - 1000, 2: NOW - 3000, 3: NOW - 2000}
    assert not has_settled(status_of(L, F, F, restarted=restarted), BEGAN, NOW)
    assert has_settled(status_of(L, F, F, restarted=restarted), BEGAN, NOW + SETTLING_TIME_MS)
    assert not has_settled(status_of(L, F, DOWN, restarted=restarted), BEGAN, NOW + SETTLING_TIME_MS)
    assert not has_settled(status_of(L, F, F, restarted={2: NOW - 1000}), BEGAN, NOW + SETTLING_TIME_MS)


@pytest.mark.parametrize("group", ["closing", "unreachable", "unknown"])
def test_no_restart_is_called_safe_while_a_server_cannot_be_observed(group: str) -> None:
    status = status_of(L, F, F, F, F)
    status = replace(status, verdict=replace(status.verdict, **{group: ("zk5",)}))

    assert advise(status, BEGAN).sentence.startswith("zkdash can't reach zk5. Check it yourself")
