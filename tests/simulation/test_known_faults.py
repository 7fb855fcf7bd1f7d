from __future__ import annotations

from functools import cache

import pytest

from tests.simulation.judge import judge
from tests.simulation.known import STORY_BY_KNOWN_FAULT
from tests.simulation.player import play

play_once = cache(play)


@pytest.mark.xfail(strict=True, raises=AssertionError, reason="a known fault: once it's fixed, delete it in known.py")
@pytest.mark.parametrize("rule", STORY_BY_KNOWN_FAULT)
def test_rule_holds(rule):
    outcome = play_once(STORY_BY_KNOWN_FAULT[rule])
    findings = [finding for finding in judge(outcome) if finding.rule == rule]
    assert not findings, outcome.tell(findings)
