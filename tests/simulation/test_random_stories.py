"""Random stories with fixed seeds. `make simulate` plays new ones."""

from __future__ import annotations

import pytest

from tests.simulation.player import play, play_and_judge
from tests.simulation.stories import invent, write

SEEDS = [pytest.param(7054, marks=pytest.mark.gate), 7005, 7079]
"""Between them, they have relapses, five servers, neighbours, a Kafka, maintenance, a rename, a full disk, partitions,
scripts that are slow, fail and hang, office hours and both kinds of Discord."""


@pytest.mark.parametrize("seed", SEEDS)
def test_story_breaks_no_rule(seed):
    print(f'again: make simulate ARGS="--seed {seed} --stories 1 --shrink"')  # noqa: T201 - shown if it fails
    play_and_judge(invent(seed))


def test_story_repeats_exactly():
    story = write("freeze 1 3", 20, "restart 2", "refuse 10", 20, "start 1 3", 10, paths=2)
    first, second = play(story), play(story)
    assert first.pages
    assert (first.diary, first.chat, first.past_by_path) == (second.diary, second.chat, second.past_by_path)
