"""The referee notices each kind of mistake, and nothing else."""

from datetime import UTC, datetime

import pytest

from tests.chaos.scoring import Episode, Observed, check_verdict, find_mistakes

EPISODE = Episode("kill_two", 100, 160, victims=("zk1", "zk2"), fault="ensemble")
ALL_WRITES = [at / 10 for at in range(900, 1700)]
WITH_GAP = [at for at in ALL_WRITES if not 100 < at < 130]
TITLES = [(110, "Critical: c has no quorum"), (131, "Resolved: c has quorum again")]


def record(start=101, end=131, **changes):
    fields = {"kind": "downtime", "title": "No quorum", "fault": "ensemble", "cause": "zk1 and zk2 stopped."} | changes
    started_at, ended_at = (datetime.fromtimestamp(at, UTC).isoformat() for at in (start, end))
    story = {"whose": fields["fault"], "sentence": fields["cause"]}
    return {"started_at": started_at, "ended_at": ended_at, "story": story} | fields


@pytest.mark.parametrize(
    ("observed", "mistakes"),
    [
        (Observed(WITH_GAP, [record()], TITLES), []),
        (Observed(ALL_WRITES, [record(kind="disconnect")], []), []),
        (Observed(WITH_GAP, [record(kind="own-fault")], TITLES), ["missed"]),
        (Observed(ALL_WRITES, [record()], []), ["invented"]),
        (Observed(WITH_GAP, [record(), record(100, 101, kind="disconnect")], TITLES), ["split"]),
        (Observed(WITH_GAP, [record(start=104)], TITLES), ["times"]),
        (Observed(WITH_GAP, [record(end=134)], TITLES), ["times"]),
        (Observed(WITH_GAP, [record(cause="zk1 stopped.")], TITLES), ["cause"]),
        (Observed(WITH_GAP, [record(story={"whose": "election", "sentence": ""})], TITLES), ["cause"]),
        (Observed(WITH_GAP, [record(title="Unreachable")], TITLES), ["names"]),
        (Observed(WITH_GAP, [record()], []), ["silent"]),
        (Observed(ALL_WRITES, [], TITLES), ["noise"]),
    ],
)
def test_mistakes_are_found(observed, mistakes):
    assert [mistake.partition(":")[0] for mistake in find_mistakes(EPISODE, observed)] == mistakes


@pytest.mark.parametrize(
    ("start", "end", "verdict", "mistakes"),
    [
        (110, 120, "trouble", []),
        (161, 169, "no-sign", []),
        (110, 120, "no-sign", ["denied"]),
        (161, 169, "trouble", ["invented"]),
        (0, 50, "no-sign", ["unseen"]),
    ],
)
def test_wrong_verdicts_are_found(start, end, verdict, mistakes):
    answer = {"verdict": verdict, "title": "", "since": "", "until": ""}
    found = check_verdict(answer, start, end, [EPISODE], Observed(WITH_GAP, [], []))
    assert [mistake.partition(":")[0] for mistake in found] == mistakes
