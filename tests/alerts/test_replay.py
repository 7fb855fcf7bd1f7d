"""What a route would have been sent for past events, with the silences of their time."""

from __future__ import annotations

from dataclasses import replace
from unittest.mock import patch

import pytest

from tests.support.builders.observations import T0, connected, lost
from tests.support.builders.planning import silence
from tests.support.services.past import ALERTING, ALONE, Story, event, rule, to
from zkdash.alerts.planner import plan_messages
from zkdash.alerts.replay import read_silences_since, replay
from zkdash.alerts.silences import Matchers, Silence, SilenceDraft, create_silence
from zkdash.store import silences as silence_rows

HOUR_S = 3600


def at(second):
    return T0 + second * 1000


def replay_first_messages(observations, silences, *, until_s):
    """Return the seconds at which a route would have heard of a new alert."""
    events = [event(observation, number) for number, observation in enumerate(observations, 1)]
    messages = replay(to(), events, silences, at(until_s), ALERTING, ALONE)
    return [(message.at - T0) // 1000 for message in messages if message.kind == "firing"]


@pytest.mark.parametrize(
    ("ends_s", "ended_s", "sent_s"),
    [(500, None, 500), (500, 300, 300), (None, 300, 300), (300, 500, 300), (500, 50, 100)],
    ids=["expired", "ended early", "without an end, and ended", "ended after it expired", "ended before the loss"],
)
def test_silence_holds_a_loss_back_until_it_was_over(ends_s, ended_s, sent_s):
    muting = replace(silence(0, ends_s, clusters=("a",)), ended_at=ended_s and at(ended_s))

    assert replay_first_messages([lost("a", at(100))], [muting], until_s=1000) == [sent_s]


def test_silence_with_a_start_in_the_past_muted_nothing_before_it_was_created():
    backdated = replace(silence(0, 500, clusters=("a", "b")), created_at=at(200))
    losses = [lost("a", at(100)), lost("b", at(300))]

    assert replay_first_messages(losses, [backdated], until_s=1000) == [100, 500]


def test_silence_that_begins_after_the_last_event_continues_an_earlier_one():
    silences = [silence(200, 600, clusters=("a",)), silence(0, 300, clusters=("a",))]

    assert replay_first_messages([lost("a", at(100))], silences, until_s=1000) == [600]


@pytest.mark.gate
def test_each_event_only_checks_the_silences_of_its_time():
    starts_s = range(0, 200 * HOUR_S, HOUR_S)
    silences = [silence(start_s, start_s + 600, clusters=("other",)) for start_s in starts_s]
    observations = [each for start_s in starts_s for each in (lost("a", at(start_s)), connected("a", at(start_s + 60)))]

    with patch.object(Silence, "is_over", autospec=True, side_effect=Silence.is_over) as is_over:
        sent_s = replay_first_messages(observations, silences, until_s=200 * HOUR_S)

    assert sent_s == list(starts_s)
    assert is_over.call_count < 10 * len(observations)


def test_each_plan_only_gets_the_episodes_of_its_own_clusters():
    observations = []
    for number, cluster in enumerate(["a", *(f"other-{number}" for number in range(10)), "a"]):
        observations += [lost(cluster, at(number * HOUR_S)), connected(cluster, at(number * HOUR_S + 60))]

    with patch("zkdash.alerts.replay.plan_messages", side_effect=plan_messages) as plan:
        assert len(replay_first_messages(observations, [], until_s=12 * HOUR_S)) == 12

    given = [call.kwargs["episodes"] for call in plan.call_args_list]
    assert max(map(len, given)) == 1
    assert max(len(episode.page_times) for episodes in given for episode in episodes) == 2  # both pages of a


def test_checks_leave_out_the_znodes_that_flapped_long_ago():
    story = Story(to(on=frozenset({"*"})))
    condition_counts = []
    for number in range(12):
        for change in range(6):  # over eight minutes, so that it flaps only if no change is forgotten too early
            story.at(number * 1300 + change * 95).see(
                rule("a", "znode", fires=change % 2 == 0, subject=f"job /{number}")
            )
        condition_counts.append(len(story.past.tracker.conditions))

    assert sum(alert.came_and_went for alert in story.at(5 * HOUR_S).past.incidents.values()) == 12
    assert max(condition_counts) <= 2


async def test_silences_of_a_period_include_those_that_were_ended_in_it(store):
    async def add(reason, *, ends_s, ended_s=None):
        draft = SilenceDraft(Matchers(("a",)), reason, "Ada", ends_at=at(ends_s))
        added = await store.write(create_silence, draft, T0)
        if ended_s:
            await store.write(silence_rows.end, added.id, at=at(ended_s), by="Ada")

    await add("expired before", ends_s=100)
    await add("ended before", ends_s=900, ended_s=100)
    await add("expired within", ends_s=300)
    await add("ended within", ends_s=900, ended_s=300)

    found = await read_silences_since(store, at(200))

    assert [each.reason for each in found] == ["ended within", "expired within"]
