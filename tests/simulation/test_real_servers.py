"""Scripted servers stay honest: a story has the same pages and records on real ones."""

from __future__ import annotations

import pytest

from tests.simulation.player import play
from tests.simulation.real import play_for_real
from tests.simulation.stories import write
from tests.support.deadlines import slowness

STORIES = {
    "killed": write("kill 1 3", 25, "start 1", 35, "start 3", 25),
    "frozen": write("freeze 1 2", 40, "kill 1 2", 15, "start 1 2", 30, words=("srvr",)),
}
"""No server thaws: a real one then takes between 1 and 12 s to join a quorum, which decides the outage's name."""


def list_pages(outcome):
    return [(page.title, page.closed_at < outcome.ended_at) for page in outcome.pages]


def list_outages(outcome):
    return [record for record in outcome.past_by_path[1].records if record["kind"] == "downtime"]


def name_causes(outcome):
    return [(record["title"], record["fault"]) for record in list_outages(outcome)]


@pytest.mark.zookeeper
@pytest.mark.parametrize("name", STORIES)
async def test_story_has_the_same_pages_and_records_on_real_servers(name, tmp_path):
    simulated = play(STORIES[name])
    real = await play_for_real(STORIES[name], tmp_path)

    stories = f"simulated: {simulated.tell()}\nreal: {real.tell()}"
    assert len(real.pages) == 1, stories
    assert list_pages(real) == list_pages(simulated), stories
    assert name_causes(real) == name_causes(simulated), stories

    (real_outage,), (simulated_outage,) = list_outages(real), list_outages(simulated)
    (real_truth,), (simulated_truth,) = real.facts["down"], simulated.facts["down"]
    real_errors_s = [recorded - true for recorded, true in zip(real_outage["span"], real_truth, strict=True)]
    errors_s = [recorded - true for recorded, true in zip(simulated_outage["span"], simulated_truth, strict=True)]
    assert real_errors_s == pytest.approx(errors_s, abs=4 * slowness()), stories
    assert real.pages[0].at == pytest.approx(simulated.pages[0].at, abs=10 * slowness())
