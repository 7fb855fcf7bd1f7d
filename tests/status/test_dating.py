"""An outage's name, cause and times, from the probes of real trouble. Times are seconds after the trouble began."""

from dataclasses import replace

import pytest

from tests.support.builders.stories import LEADING, T0, change, moved
from tests.support.website.site import config_of, running_site
from zkdash.alerts.silences import Matchers, SilenceDraft, create_silence
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity, State
from zkdash.ensemble.server_states import QuorumFinding, ServerState
from zkdash.ensemble.verdict import EnsembleStatus, Health, Verdict
from zkdash.store import server_history
from zkdash.store.outages import OutageFilter, OutageKind
from zkdash.store.rows import to_row

pytestmark = pytest.mark.usefixtures("sqlite_without_thread")

FOLLOWER, LEADER = ServerState.FOLLOWER, ServerState.LEADER
DOWN, SILENT, LOOKING = ServerState.DOWN, ServerState.SILENT, ServerState.NOT_SERVING
TOO_FEW_UP, NO_LEADER = QuorumFinding.TOO_FEW_UP, QuorumFinding.NO_LEADER
UNPROVEN = QuorumFinding.TOO_FEW_RESPONDING


def probe(at_s, since_s, quorum=QuorumFinding.NONE, *, epoch=4, kept_serving=False, kept_running=False, **states):
    """Return the changes of one round. Their earlier states are filled in later."""
    facts = {"since_s": since_s, "quorum": quorum, "epoch": epoch, "kept_serving": kept_serving}
    facts["kept_running"] = kept_running
    return [change(at_s, server, None, state, **facts) for server, state in states.items()]


def disconnect(start_s, end_s):
    return [
        moved(start_s, Cause.CONNECTION_LOST, State.CONNECTED, State.SUSPENDED),
        moved(end_s, Cause.RECONNECTED, State.SUSPENDED, State.CONNECTED),
    ]


def loss(start_s, end_s):
    return [
        moved(start_s, Cause.CONNECTION_LOST, State.CONNECTED, State.SUSPENDED),
        moved(start_s + 10, Cause.SESSION_TIMEOUT, State.SUSPENDED, State.LOST),
        moved(end_s, Cause.CONNECTED, State.LOST, State.CONNECTED),
    ]


def stall(start_s, end_s):
    rule = Observation("prod", 0, EventKind.RULE, Cause.FIRING, rule="sync-timeout", severity=Severity.CRITICAL)
    return [replace(rule, at=T0 + start_s * 1000), replace(rule, at=T0 + end_s * 1000, cause=Cause.RESOLVED)]


async def record(site, events, changes):
    """Let it have happened five minutes ago. Return the records with their times, oldest first."""
    shift_ms = now_ms() - 300_000 - T0
    rows, states = [], {}
    for one in [*probe(-200, None, **LEADING), *changes]:
        since = None if one.since is None else one.since + shift_ms
        rows.append(to_row(replace(one, at=one.at + shift_ms, since=since, was=states.get(one.server))))
        states[one.server] = one.now
    await site.platform.store.write(server_history.add_state_changes, rows)

    start = [moved(-200, Cause.STARTING, None, State.LOST), moved(-200, Cause.CONNECTED, State.LOST, State.CONNECTED)]
    for event in sorted([*start, *events], key=lambda event: event.at):
        fields = {name: getattr(event, name) for name in Observation.__dataclass_fields__}
        site.platform.events.record(Observation(**fields | {"at": event.at + shift_ms}))
    site.add(config_of("prod"))
    site["prod"].connect()
    await site.settled()
    await site.platform.outage_recorder.update()

    def to_seconds(at):
        return round((at - shift_ms - T0) / 1000)

    records = await site.platform.outages.find(OutageFilter(kinds=tuple(OutageKind)), 10)
    return [(one, to_seconds(one.started_at), to_seconds(one.ended_at)) for one in reversed(records)]


FROZEN_LEADER = [
    *probe(4, 0, zk2=SILENT),
    *probe(12, 11, epoch=5, zk1=FOLLOWER, zk3=LEADER),
    *probe(30, 29, zk2=LEADER),
    *probe(33, 32, epoch=5, zk2=FOLLOWER),
]
AFTER_FROZEN_LEADER = "Leader zk2 didn't respond (frozen or unreachable), and a new leader was elected."
ALL_SILENT = probe(4, 0, UNPROVEN, zk1=SILENT, zk2=SILENT, zk3=SILENT)
ALL_REFUSING = probe(1, 0, TOO_FEW_UP, zk1=DOWN, zk2=DOWN, zk3=DOWN)
CUT_OFF = "zkdash was cut off from the servers, but they served other clients at about their usual rate."
CASES = {
    "followers freeze": (
        [*disconnect(4, 4.1), *loss(11, 33)],
        [
            *probe(5, 0, zk1=SILENT, zk3=SILENT),
            *probe(13, 12, UNPROVEN, zk2=LOOKING),
            *probe(30, 29, NO_LEADER, zk1=LOOKING, zk3=LOOKING),
            *probe(32, 31, epoch=5, **LEADING),
        ],
        ("Unreachable", "ensemble", 0, 31, "zk1 and zk3 stopped responding, which left zk2 without a quorum."),
    ),
    "followers are killed": (
        [*disconnect(0, 0.2), *loss(2, 36)],
        [
            *probe(2, 1, TOO_FEW_UP, zk1=DOWN, zk2=LOOKING, zk3=DOWN),
            *probe(32, 31, NO_LEADER, zk1=LOOKING, zk3=LOOKING),
            *probe(35, 34, epoch=5, **LEADING),
        ],
        ("No quorum", "ensemble", 0, 34, "zk1 and zk3 stopped."),
    ),
    "one after the other": (
        loss(0, 31),
        [
            *probe(-90, -91, zk3=DOWN),
            *probe(1, 0, TOO_FEW_UP, zk1=LOOKING, zk2=DOWN),
            *probe(31, 30, epoch=5, zk1=LEADER, zk3=FOLLOWER),
        ],
        ("No quorum", "ensemble", 0, 30, "zk3 stopped, then the leader zk2."),
    ),
    "in different ways": (
        loss(10, 31),
        [
            *probe(-20, -21, zk3=DOWN),
            *probe(4, 0, zk2=SILENT),
            *probe(12, 11, TOO_FEW_UP, zk1=LOOKING),
            *probe(31, 30, epoch=5, zk1=LEADER, zk3=FOLLOWER),
        ],
        ("No quorum", "ensemble", 0, 30, "zk3 stopped, then the leader zk2 stopped responding."),
    ),
    "one server has most of the votes": (
        loss(0, 31),
        [*probe(1, 0, TOO_FEW_UP, zk1=LOOKING, zk2=DOWN, zk3=LOOKING), *probe(31, 30, epoch=5, **LEADING)],
        ("No quorum", "ensemble", 0, 30, "The leader zk2 stopped."),
    ),
    "frozen leader": (
        [*disconnect(10, 14), *stall(1, 11)],
        FROZEN_LEADER,
        ("Writes stalled", "election", 0, 11, AFTER_FROZEN_LEADER),
    ),
    "frozen leader that no write check saw": (
        disconnect(10, 14),
        FROZEN_LEADER,
        ("Writes stalled", "election", 0, 11, AFTER_FROZEN_LEADER),
    ),
    "writes stay stalled after the election": (
        [*disconnect(10, 14), *stall(1, 22)],
        FROZEN_LEADER,
        ("Writes stalled", "election", 0, 22, AFTER_FROZEN_LEADER),
    ),
    "quick election with weighted votes": (
        disconnect(0, 3),
        [*probe(1, 0, TOO_FEW_UP, zk1=LOOKING, zk2=DOWN, zk3=LOOKING), *probe(3, 2, epoch=5, zk1=LEADER, zk3=FOLLOWER)],
        ("Disconnect", "election", 0, 3, "Leader zk2 went down, and a new leader was elected"),
    ),
    "frozen follower": (
        disconnect(6, 6.1),
        [*probe(4, 0, zk1=SILENT), *probe(31, 30, zk1=FOLLOWER)],
        ("Disconnect", "server", 6, 6, "zk1, which zkdash was connected to, didn't respond"),
    ),
    "cut": (
        loss(6, 32),
        [*ALL_SILENT, *probe(31, 30, kept_serving=True, **LEADING)],
        ("Not monitored", "link", 0, 30, CUT_OFF),
    ),
    "cut by a firewall that rejects": (
        loss(0, 32),
        [*probe(1, 0, TOO_FEW_UP, zk1=DOWN, zk2=DOWN, zk3=DOWN), *probe(31, 30, kept_serving=True, **LEADING)],
        ("Not monitored", "link", 0, 30, CUT_OFF),
    ),
    "closed tunnel to an idle ensemble": (
        loss(0, 32),
        [*ALL_REFUSING, *probe(31, 30, **LEADING), *probe(40, None, kept_running=True, zk1=FOLLOWER)],
        ("Unreachable", "link", 0, 30, "zkdash couldn't connect, but the ensemble never stopped."),
    ),
    "closed tunnel just after an election": (
        loss(0, 32),
        [
            *probe(-2, None, epoch=5, **LEADING),
            *probe(1, 0, TOO_FEW_UP, epoch=5, zk1=DOWN, zk2=DOWN, zk3=DOWN),
            *probe(31, 30, epoch=5, kept_running=True, **LEADING),
        ],
        ("Unreachable", "link", 0, 30, "zkdash couldn't connect, but the ensemble never stopped."),
    ),
    "closed tunnel, and an election as it opens": (
        loss(0, 32),
        [*ALL_REFUSING, *probe(31, 30, kept_running=True, **LEADING), *probe(33, None, epoch=5, **LEADING)],
        ("No quorum", "ensemble", 0, 30, "zk1, the leader zk2 and zk3 stopped."),
    ),
    "closed tunnel, and then all servers are restarted": (
        loss(0, 32),
        [
            *ALL_REFUSING,
            *probe(21, 20, kept_running=True, **LEADING),
            *probe(23, 22, TOO_FEW_UP, zk1=DOWN, zk2=DOWN, zk3=DOWN),
            *probe(31, 30, epoch=5, **LEADING),
        ],
        ("No quorum", "ensemble", 0, 30, "zk1, the leader zk2 and zk3 stopped."),
    ),
    "all frozen, so their uptime is unbroken": (
        loss(6, 32),
        [*ALL_SILENT, *probe(31, 30, kept_running=True, **LEADING)],
        ("Unreachable", "unreachable", 0, 30, "zkdash lost contact with all 3 servers."),
    ),
    "write check waits for zkdash's session": (
        [*disconnect(10, 14), *stall(1, 17)],
        FROZEN_LEADER,
        ("Writes stalled", "election", 0, 11, AFTER_FROZEN_LEADER),
    ),
    "all died while zkdash was stopped": (
        loss(0, 34),
        [
            *probe(1, None, **dict.fromkeys(LEADING, ServerState.NOT_REACHABLE)),
            *probe(31, 30, NO_LEADER, **dict.fromkeys(LEADING, LOOKING)),
            *probe(33, 32, epoch=5, **LEADING),
        ],
        ("Unreachable", "ensemble", 0, 32, "All servers were out of reach from zkdash's start on, and had no leader"),
    ),
    "cut together with a minority": (
        loss(10, 32),
        [
            *probe(4, 0, zk2=SILENT, zk3=SILENT),
            *probe(12, 11, UNPROVEN, zk1=LOOKING),
            *probe(30, 29, kept_serving=True, zk2=LEADER, zk3=FOLLOWER),
            *probe(32, 31, zk1=FOLLOWER),
        ],
        ("Not monitored", "link", 0, 29, CUT_OFF),
    ),
    "cut, or all frozen": (
        loss(6, 32),
        [*ALL_SILENT, *probe(31, 30, **LEADING)],
        ("Unreachable", "unreachable", 0, 30, "zkdash lost contact with all 3 servers."),
    ),
    "a relay closes all connections": (
        loss(0, 32),
        [*probe(1, 0, UNPROVEN, **dict.fromkeys(LEADING, ServerState.CLOSING)), *probe(31, 30, **LEADING)],
        ("Unreachable", "unreachable", 0, 30, "zkdash lost contact with all 3 servers."),
    ),
    "cut, and at once a majority freezes": (
        loss(6, 32),
        [
            *ALL_SILENT,
            *probe(19, 18, UNPROVEN, kept_serving=True, zk2=LEADER),
            *probe(31, 30, zk1=FOLLOWER, zk3=FOLLOWER),
        ],
        ("Unreachable", "unreachable", 0, 30, "zkdash lost contact with all 3 servers."),
    ),
    "cut, and one server returns late": (
        loss(6, 32),
        [*ALL_SILENT, *probe(23, 22, kept_serving=True, zk1=FOLLOWER, zk2=LEADER), *probe(31, 30, zk3=FOLLOWER)],
        ("Not monitored", "link", 0, 22, CUT_OFF),
    ),
    "cut, and at once a real outage": (
        loss(6, 90),
        [
            *ALL_SILENT,
            *probe(31, 30, kept_serving=True, **LEADING),
            *probe(33, 32, TOO_FEW_UP, zk1=LOOKING, zk2=DOWN, zk3=DOWN),
            *probe(89, 88, epoch=5, **LEADING),
        ],
        ("No quorum", "ensemble", 0, 88, ""),
    ),
    "zkdash stays away long after the servers are back": (
        loss(0, 90),
        [*probe(1, 0, TOO_FEW_UP, zk1=LOOKING, zk2=DOWN, zk3=DOWN), *probe(31, 30, epoch=5, **LEADING)],
        ("No quorum", "ensemble", 0, 90, "The leader zk2 and zk3 stopped."),
    ),
}


@pytest.mark.parametrize("case", CASES)
async def test_trouble_has_one_record_that_the_story_agrees_with(tmp_path, case):
    events, changes, (title, fault, start_s, end_s, cause) = CASES[case]
    async with running_site(tmp_path) as site:
        ((outage, *times),) = await record(site, events, changes)

        assert (outage.title, outage.fault, *times) == (title, fault, start_s, end_s)
        assert outage.cause.startswith(cause)
        for event in await site.platform.events.find(since=outage.started_at, until=outage.ended_at + 60_000):
            assert await site.platform.outages.find_of_event(event) == outage
            if event.kind is EventKind.STATE:
                story = await (await site.client.get(f"/api/v1/events/{event.id}/story")).json()
                assert (story["whose"], story["sentence"]) == (fault, outage.cause)


async def test_earlier_disconnect_is_kept(tmp_path, store_url):
    events, changes, _ = CASES["followers freeze"]
    async with running_site(tmp_path, store_url=store_url) as site:
        records = await record(site, [*disconnect(-10, -9), *events], changes)
        assert [(one.title, *times) for one, *times in records] == [("Disconnect", -10, -9), ("Unreachable", 0, 31)]


async def test_relapse_that_probes_take_for_the_first_failure_starts_with_itself(tmp_path, store_url):
    async with running_site(tmp_path, store_url=store_url) as site:
        changes = [*ALL_REFUSING, *probe(59, 58, epoch=5, **LEADING)]
        records = await record(site, [*loss(0, 25), *loss(28, 60)], changes)
        assert [times for _, *times in records] == [[0, 25], [28, 58]]


async def test_disconnect_right_after_an_outage_is_not_dated_by_that(tmp_path):
    events, changes, _ = CASES["followers freeze"]
    async with running_site(tmp_path) as site:
        records = await record(site, [*events, *disconnect(34, 34.1)], changes)
        assert [(one.title, *times) for one, *times in records] == [("Unreachable", 0, 31), ("Disconnect", 34, 34)]


@pytest.mark.gate
async def test_frozen_leader_during_maintenance_is_planned(tmp_path):
    async with running_site(tmp_path) as site:
        draft = SilenceDraft(Matchers(clusters=("prod",)), "migration", "ada", ends_at=now_ms(), is_maintenance=True)
        await site.platform.store.write(create_silence, draft, now_ms() - 400_000)
        ((outage, *times),) = await record(site, disconnect(10, 14), FROZEN_LEADER)
        assert (outage.kind, *times) == (OutageKind.PLANNED, 0, 11)


@pytest.mark.gate
async def test_stall_that_led_to_an_election_is_not_blamed_on_it(tmp_path):
    async with running_site(tmp_path) as site:
        ((outage, *times),) = await record(site, [*stall(-60, 11), *disconnect(10, 14)], FROZEN_LEADER)
        assert (outage.fault, *times) == ("unknown", -60, 14)
        assert "stalled writes" in outage.cause


async def test_observer_that_zkdash_never_saw_running_is_not_blamed(tmp_path, monkeypatch):
    events, changes, (*_, cause) = CASES["followers are killed"]
    status = EnsembleStatus("prod", verdict=Verdict(Health.UNKNOWN, "", non_voters=frozenset({"zk4"})))
    async with running_site(tmp_path) as site:
        monkeypatch.setattr(site.platform.ensemble, "latest", lambda cluster: status)
        ((outage, *_),) = await record(site, events, [*probe(-200, None, zk4=DOWN), *changes])
        assert outage.cause.startswith(cause)
        assert "zk4" not in outage.cause
