"""Generate the table in docs/rules.md from the rules: python -m docs.manual.rules, which `make fmt` runs."""

from __future__ import annotations

import re
from pathlib import Path

from zkdash.rules.catalog import incident_types
from zkdash.rules.rule import CauseGroup, IncidentType, Rule

PAGE = Path(__file__).parents[1] / "rules.md"
HEAD = "| rule | severity | default | fires when | cause |\n|---|---|---|---|---|\n"
CAUSE_WORDS = {
    CauseGroup.OUTAGE: "outage",
    CauseGroup.SLOWNESS: "slowness",
    CauseGroup.DATA: "damaged data",
    CauseGroup.APPLICATION: "application",
    None: "",
}


def with_table(page: str) -> str:
    """Return the page with the current table instead of its own."""
    rows = "".join(map(_row, sorted(incident_types().values(), key=_place)))
    return re.sub(rf"{re.escape(HEAD)}(?:\|.*\n)*", lambda _: HEAD + rows, page)


def _place(declared: IncidentType) -> tuple[int, int, str]:
    return list(CAUSE_WORDS).index(declared.cause), declared.rank_in_cause, declared.name


def _row(declared: IncidentType) -> str:
    default = ""
    if isinstance(declared, Rule):
        default = f"`{declared.default}` (`on`: `{declared.on}`)" if declared.on else f"`{declared.default}`"
    cells = f"`{declared.name}`", declared.severity, default, declared.description, CAUSE_WORDS[declared.cause]
    return f"| {' | '.join(cells)} |\n".replace("|  |", "| |")


if __name__ == "__main__":
    PAGE.write_text(with_table(PAGE.read_text()))
