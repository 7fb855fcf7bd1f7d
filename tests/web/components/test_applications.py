"""What pages say about the problems of an application."""

from types import SimpleNamespace

import pytest

from zkdash.apps.model import Problem, Rule
from zkdash.common.events import Severity
from zkdash.web.components.applications import summarize_problems

BEHIND = Problem(Rule.BEHIND, "A replica is behind")
DOWN = Problem(Rule.UNAVAILABLE, "No node is live", severity=Severity.CRITICAL)


@pytest.mark.parametrize(
    ("problems", "has_model", "expected"),
    [
        ([DOWN], True, "No node is live."),
        ([BEHIND, DOWN, BEHIND], True, "0 of 2 nodes"),
        ([BEHIND, DOWN, BEHIND], False, "No node is live. 2 more problems."),
        ([BEHIND, BEHIND], True, "A replica is behind. 1 more problem."),
    ],
)
def test_several_problems_are_summarised_by_the_application_if_its_summary_shows_them(problems, has_model, expected):
    application = SimpleNamespace(type=SimpleNamespace(together=False))
    model = object() if has_model else None
    status = SimpleNamespace(problems=problems, model=model, summary="0 of 2 nodes", application=application)

    assert summarize_problems(status) == expected
