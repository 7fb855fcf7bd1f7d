"""decision_table.md matches the code, row by row, and the documentation quotes its sentences."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.builders.verdicts import FAILURES, ROLES, incidents, view_of
from zkdash.ensemble.verdict import Health

PAGE = Path(__file__).with_name("decision_table.md")
HEALTH = Path(__file__).parents[2] / "docs/reference/health.md"


def rows() -> list[list[str]]:
    """The cells of each row: servers, other known facts, health, sentence, incidents."""
    return [row for row in cells_of(PAGE.read_text()) if row[0] != "servers"]


def cells_of(text: str) -> list[list[str]]:
    """Return the cells of all tables in a text, without the lines between head and body."""
    cells = [[cell.strip() for cell in line.strip("|").split("|")] for line in text.splitlines() if line[:1] == "|"]
    return [row for row in cells if row[0].strip("-")]


ROWS = rows()


@pytest.mark.parametrize("row", ROWS, ids=["; ".join(filter(None, row[:2])) for row in ROWS])
def test_verdict_matches_the_decision_table(row: list[str]) -> None:
    servers, known, health, sentence, opened = row
    view = view_of(servers, known)
    assert (view.verdict.health, view.verdict.sentence) == (health, sentence)
    assert incidents(view) == set(filter(None, opened.replace("`", "").split(", ")))


def test_decision_table_contains_every_health_and_every_server_state() -> None:
    assert {row[2] for row in ROWS} == set(Health) - {Health.NOT_PROBED}
    states = {state.partition("× ")[2] or state for row in ROWS for state in row[0].split(", ")}
    assert states == {*ROLES, *FAILURES, "not asked"}


def test_documentation_shows_sentences_that_zkdash_says() -> None:
    examples = cells_of(HEALTH.read_text().partition("## What you will see")[2].partition("\n## ")[0])[1:]
    assert len(examples) == 11
    assert [row[:2] for row in examples if row[:2] not in [known[2:4] for known in ROWS]] == []
