"""Which tests a change selects, in a small made-up repository."""

from __future__ import annotations

from array import array

import pytest

from tests.changes.effects import BROWSER
from tests.changes.outline import outline_file
from tests.changes.probes import slot_of
from tests.changes.record import FAILED, Run
from tests.changes.selection import BUDGET_S, MAX_USERS_OF_RARE_PART, Selector

FILES = {
    "zkdash/limits/__init__.py": '"""Limits."""\nfrom zkdash.limits.sizes import MAX_SIZE',
    "zkdash/limits/sizes.py": """
from functools import cache
def kilobytes(count): return 1000 * count
MAX_SIZE = kilobytes(5)
@cache
def load_units(): return ["B", *read("units.toml")]
def format_size(size): return f"{size} {load_units()}"
""",
    "zkdash/limits/units.toml": "",
    "zkdash/checks.py": """
from zkdash import limits
class Check(Base):
    tries = 3
    def __post_init__(self): pass
    def is_large(self, size): return size > limits.MAX_SIZE
def greet(): return "hello"
""",
    "zkdash/features/notes/service.py": "def start(): pass\ndef publish(): pass",
    "templates/notes/list.html": "<ul>",
    "static/js/go.js": "",
    "etc/helm/values.yaml": "",
    "tests/test_helpers.py": "def build(): pass",
    "tests/test_sizes.py": "from tests.test_helpers import build\ndef test_it(): build()",
    "pyproject.toml": "",
}
USES = {
    "large": ["zkdash/checks.py::Check.is_large"],
    "greet": ["zkdash/checks.py::greet"],
    "format": ["zkdash/limits/sizes.py::format_size", "tests/test_sizes.py::"],
    "page": ["templates/notes/list.html"],
    "browser": [BROWSER],
    "helm": ["etc/helm/**"],
}


def outline(files):
    parts = {}
    for file, content in files.items():
        parts |= outline_file(file, content.encode())
    return parts


def passed(test, *used, seconds=1.0):
    return Run(test, "old", seconds, array("I", map(slot_of, used)))


def select(runs, changed_files):
    digests = {name: part.digest for name, part in outline(FILES).items()}
    selector = Selector(outline(FILES | changed_files), {run.test: run for run in runs}, {"old": digests})
    return selector.select(run.test for run in runs)


def replace(file, old, new):
    assert old in FILES[file]
    return {file: FILES[file].replace(old, new, 1)}


CHANGES = {
    "nothing": ({}, ""),
    "a comment": (replace("zkdash/checks.py", '"hello"', '"hello"  # politely'), ""),
    "a package's docstring": (replace("zkdash/limits/__init__.py", "Limits", "All limits"), ""),
    "a function": (replace("zkdash/checks.py", "hello", "hi"), "greet"),
    "a constant, through two imports": (replace("zkdash/limits/sizes.py", "(5)", "(6)"), "large"),
    "a function that computes a constant": (replace("zkdash/limits/sizes.py", "1000", "1024"), "large"),
    "a cached function": (replace("zkdash/limits/sizes.py", '"B"', '"kB"'), "format"),
    "an attribute of a class": (replace("zkdash/checks.py", "3", "4"), "large"),
    "a new overriding method": (replace("zkdash/checks.py", "tries = 3", "tries = 3\n    def run(self): 0"), "large"),
    "a method that runs on import": (replace("zkdash/checks.py", "pass", "self.tries = 1"), "large greet"),
    "a syntax error": (replace("zkdash/checks.py", "def greet", "de greet"), "large greet"),
    "data of a package": ({"zkdash/limits/units.toml": "x = 1"}, "format"),
    "data with its module's name": ({"zkdash/checks.toml": "x = 1"}, "large greet"),
    "a template": ({"templates/notes/list.html": "<ol>"}, "page"),
    "a script": ({"static/js/go.js": "go()"}, "browser"),
    "a file of another program": ({"etc/helm/values.yaml": "x: 1"}, "helm"),
    "a helper in another test file": (replace("tests/test_helpers.py", "pass", "return 1"), "format"),
    "a module that nothing imports": ({"zkdash/plugin.py": "NAME = 1"}, " ".join(USES)),
    "an unknown file": ({"Dockerfile": "FROM python"}, " ".join(USES)),
    "the dependencies": ({"pyproject.toml": "[project]"}, " ".join(USES)),
}


@pytest.mark.parametrize("change", CHANGES)
def test_change_selects_the_tests_that_use_it(change):
    changed_files, expected = CHANGES[change]
    runs = [passed(test, *used) for test, used in USES.items()]
    assert select(runs, changed_files).tests == expected.split()


def test_failed_tests_run_without_a_change():
    runs = [passed("passed", "pyproject.toml"), Run("failed", FAILED, 1.0, array("I"))]
    assert select(runs, {}).tests == ["failed"]


def test_only_slow_tests_that_merely_start_a_changed_feature_are_left_out():
    start, publish = "zkdash/features/notes/service.py::start", "zkdash/features/notes/service.py::publish"
    runs = [passed(f"tests/test_{number}.py::quick", start) for number in range(MAX_USERS_OF_RARE_PART)]
    runs += [
        passed("tests/test_replicas.py::slow", start, seconds=BUDGET_S),
        passed("tests/test_leaks.py::publishes", start, publish, seconds=BUDGET_S / 3),
        passed("tests/features/notes/test_start.py::starts", start, seconds=BUDGET_S / 3),
    ]
    selection = select(runs, replace("zkdash/features/notes/service.py", "pass", "return 1"))
    assert [run.test for run in selection.postponed] == ["tests/test_replicas.py::slow"]
    assert len(selection.tests) == len(runs) - 1


def test_tests_of_the_platform_are_never_left_out():
    runs = [passed(f"tests/test_{number}.py::slow", *USES["greet"], seconds=BUDGET_S) for number in range(30)]
    assert len(select(runs, replace("zkdash/checks.py", "hello", "hi")).tests) == len(runs)
