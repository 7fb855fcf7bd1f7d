"""The tables at the top of docs/how-it-works/notifications.md are played as they stand."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.simulation.player import play_and_judge
from tests.simulation.stories import WARM_UP_S, Setup, Step, Story

MANUAL = Path(__file__).parents[2] / "docs/how-it-works/notifications.md"


def read_rows(heading):
    section = MANUAL.read_text().partition(f"## {heading}\n")[2].partition("\n## ")[0]
    return [[cell.strip() for cell in line.split("|")[1:-1]] for line in re.findall(r"(?m)^\| \d.*", section)]


def to_story_time(text):
    minutes, seconds = text.split(":")
    return WARM_UP_S + 60 * int(minutes) + int(seconds)


def write_story(rows, returning_servers):
    steps = []
    for start, end in re.findall(r"from (\d+:\d\d) to (\d+:\d\d)", str(rows)):
        steps += [Step(to_story_time(start), "kill", (1, 2)), Step(to_story_time(end), "start", returning_servers)]
    return Story(Setup(words=("srvr",)), (*steps, Step(to_story_time(rows[-1][0]) + 10, "end")))


def list_columns(outcome):
    pager = []
    for number, page in enumerate(outcome.pages, 1):
        pager += [(page.at, f"pages (#{number})"), (page.closed_at, f"closes #{number}")]
    return [
        sorted((at, text) for at, text in pager if at < outcome.ended_at),
        [(message.at, message.data["title"].replace("127.0.0.12", "zk2")) for message in outcome.chat],
        [(message.at, "runs") for message in outcome.messages["restart"]],
    ]


@pytest.mark.parametrize(("heading", "returning_servers"), [("One outage", (1,)), ("One bad night", (1, 2))])
def test_receivers_get_what_the_table_says(heading, returning_servers):
    rows = read_rows(heading)
    outcome = play_and_judge(write_story(rows, returning_servers))

    for index, column in enumerate(list_columns(outcome), 2):
        assert column == [(pytest.approx(to_story_time(row[0]), abs=5), row[index]) for row in rows if row[index]]
