"""What pages say about the problems of an application."""

from types import SimpleNamespace

from zkdash.apps.model import Problem, Rule
from zkdash.common.events import Severity
from zkdash.web.components.applications import summarize_problems


def test_summary_names_the_worst_problem_and_counts_the_others() -> None:
    behind = Problem(Rule.BEHIND, "A replica is behind")
    down = Problem(Rule.UNAVAILABLE, "No node is live", severity=Severity.CRITICAL)

    assert summarize_problems(SimpleNamespace(problems=[down])) == "No node is live."
    assert summarize_problems(SimpleNamespace(problems=[behind, down, behind])) == "No node is live. 2 more problems."
