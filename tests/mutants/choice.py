"""Which tests a mutant gets, according to the record of `make test-changed`."""

from __future__ import annotations

import ast
import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from functools import cache
from pathlib import Path

from tests.changes.effects import file_of
from tests.changes.probes import find_functions, slot_of
from tests.changes.record import FAILED, Run
from tests.support.suites import MARKERS_BY_FOLDER

ON_POSTGRESQL = re.compile(r"[\[-]postgresql[\]-]")
LOADING_S = 0.25
"""What each further test file adds to the time."""
STARTING_S = 2.0
"""The same for a file that starts servers or plays stories. The record leaves out the time of shared fixtures."""


def find_tests(code_by_file: Mapping[str, str], runs: Iterable[Run]) -> dict[str, dict[str, list[Run]]]:
    """Return the tests that ran each function of each file when they last passed, except those on PostgreSQL."""
    found: dict[str, dict[str, list[Run]]] = defaultdict(dict)
    runs_by_slot: dict[int, list[Run]] = {}
    for file, code in code_by_file.items():
        for name, _ in find_functions(ast.parse(code).body):
            found[file][name] = runs_by_slot.setdefault(slot_of(f"{file}::{name}"), [])

    slots = set(runs_by_slot)
    for run in runs:
        if run.version != FAILED and not ON_POSTGRESQL.search(run.test):
            for slot in slots.intersection(run.slots):
                runs_by_slot[slot].append(run)
    return {file: rank_tests(file, runs_by_function) for file, runs_by_function in found.items()}


def rank_tests(file: str, runs_by_function: Mapping[str, list[Run]]) -> dict[str, list[Run]]:
    """Sort each function's tests: by how close their file is to it, and then the quickest first."""
    function_counts = Counter()
    for runs in runs_by_function.values():
        function_counts.update({file_of(run.test) for run in runs})
    module = Path(file).stem

    @cache
    def rank_file(function: str, tests: str) -> tuple[bool, bool, bool, int, str]:
        names_function = function.rpartition(".")[2] in read_names(tests)
        is_named_like_module = module in Path(tests).stem
        return starts_slowly(tests), not names_function, not is_named_like_module, -function_counts[tests], tests

    return {
        function: sorted(runs, key=lambda run: (rank_file(function, file_of(run.test)), run.seconds))
        for function, runs in runs_by_function.items()
    }


@cache
def read_names(test_file: str) -> set[str]:
    return set(re.findall(r"\w+", Path(test_file).read_text()))


def choose_tests(ranked: Iterable[Run], budget_s: float) -> list[Run]:
    """Return the first tests that fit into the time."""
    chosen = []
    loaded_files = set()
    spent_s = 0.0
    for run in ranked:
        file = file_of(run.test)
        cost_s = run.seconds
        if file not in loaded_files:
            cost_s += STARTING_S if starts_slowly(file) else LOADING_S
        if spent_s + cost_s <= budget_s:
            chosen.append(run)
            loaded_files.add(file)
            spent_s += cost_s
    return chosen


def starts_slowly(test_file: str) -> bool:
    return test_file.split("/")[1] in (*MARKERS_BY_FOLDER, "simulation")
