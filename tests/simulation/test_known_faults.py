from __future__ import annotations

from functools import cache

import pytest

from tests.simulation.judge import judge
from tests.simulation.known import SEED_BY_KNOWN_FAULT
from tests.simulation.player import play
from tests.simulation.stories import invent


@cache
def play_once(seed):
    return play(invent(seed))


@pytest.mark.xfail(strict=True, raises=AssertionError, reason="a known fault: once it's fixed, delete it in known.py")
@pytest.mark.parametrize("rule", SEED_BY_KNOWN_FAULT)
def test_rule_holds(rule):
    outcome = play_once(SEED_BY_KNOWN_FAULT[rule])
    findings = [finding for finding in judge(outcome) if finding.rule == rule]
    assert not findings, outcome.tell(findings)
