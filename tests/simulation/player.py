"""Play stories from tests. They run in another process, because that one's clock and network are replaced."""

from __future__ import annotations

import atexit
import pickle
import subprocess
import sys
from functools import cache
from pathlib import Path

from tests.simulation.judge import judge
from tests.simulation.outcome import Outcome
from tests.simulation.stories import Story
from zkdash.demo import python_environment

_REPO = Path(__file__).parents[2]


@cache
def _start_player() -> subprocess.Popen:
    player = subprocess.Popen(
        [sys.executable, "-m", "tests.simulation", "--pickled"],
        cwd=_REPO,
        env=python_environment(PYTHONHASHSEED="0"),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    )
    atexit.register(player.communicate)
    return player


def play(story: Story) -> Outcome:
    player = _start_player()
    try:
        pickle.dump(story, player.stdin)
        player.stdin.flush()
        return pickle.load(player.stdout)  # noqa: S301 - from our own process
    except BaseException:  # such as a test's timeout: the next test would get this one's outcome
        player.kill()
        _start_player.cache_clear()
        raise


def play_and_judge(story: Story) -> Outcome:
    """Fail if it breaks any rule, even by an imprecision: a story that a test plays has only one outcome."""
    outcome = play(story)
    findings = judge(outcome)
    assert not findings, outcome.tell(findings)
    return outcome
