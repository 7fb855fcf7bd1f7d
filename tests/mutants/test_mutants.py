"""Which lines get which faults, and which tests each fault gets."""

from __future__ import annotations

import subprocess
from array import array
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.changes.probes import slot_of
from tests.changes.record import FAILED, Run
from tests.mutants import targets
from tests.mutants.__main__ import parse_arguments
from tests.mutants.choice import choose_tests, find_tests
from tests.mutants.sample import add_probes, draw_sample, drop_conditions
from tests.mutants.targets import CannotRun, find_lines

CODE = """\
LIMIT = 1 or 2

class Door:
    @property
    def opens(self):
        return "ü" and (self.key or self.code)

def keep(names):
    return [f"{name or 1}" for name in names if name]
"""
DIFF = "+++ zkdash/a.py\n@@ -1 +1 @@\n+x\n@@ -4,2 +3,0 @@\n@@ -9,0 +8,2 @@ def f():\n+++ zkdash/b.py\n@@ -1 +0,0 @@\n"


@pytest.fixture
def git(tmp_path, monkeypatch):
    """The answers of git by its first argument, in a repository with three modules. It fails for any other."""
    answers = {"rev-parse": "false", "diff": DIFF, "ls-files": "zkdash/new.py\n"}

    def run(command, **_options):
        if command[1] not in answers or "unknown^{commit}" in command:
            raise subprocess.CalledProcessError(128, command)
        return subprocess.CompletedProcess(command, 0, answers[command[1]])

    monkeypatch.setattr(targets.subprocess, "run", run)
    monkeypatch.chdir(tmp_path)
    Path("zkdash").mkdir()
    for name in ("zkdash/a.py", "zkdash/b.py", "zkdash/new.py", "zkdash/a.toml", "other.py"):
        Path(name).write_text(CODE)
    return answers


def test_each_condition_in_a_function_is_dropped():
    mutants = drop_conditions("a.py", CODE, set(range(10)))

    assert [(each.function, each.dropped.text, each.code.split("\n")[each.line - 1].strip()) for each in mutants] == [
        ("Door.opens", "'ü'", "return ((self.key or self.code))"),
        ("Door.opens", "self.key or self.code", "return ('ü')"),
        ("Door.opens", "self.key", 'return "ü" and ((self.code))'),
        ("Door.opens", "self.code", 'return "ü" and ((self.key))'),
        ("keep", "name", 'return [f"{name or 1}" for name in names if True]'),
    ]


def test_larger_sample_of_the_chosen_lines_begins_with_the_smaller_one(git):
    def draw(seed, size):
        return draw_sample({"zkdash/a.py": {6}}, seed, size, only_conditions=True)

    assert [mutant.line for mutant in draw(1, 100)] == [6] * 4
    assert draw(1, 2) == draw(1, 100)[:2] != draw(2, 2)


def test_named_files_get_faults_in_all_lines_and_others_in_the_changed_ones(git):
    all_lines = set(range(1, 11))

    assert find_lines([], None) == {"zkdash/a.py": {1, 8, 9}, "zkdash/new.py": all_lines}
    assert find_lines([Path("zkdash/a.py")], "HEAD") == {"zkdash/a.py": {1, 8, 9}}
    git.clear()
    assert find_lines([Path("zkdash/b.py").resolve()], None) == {"zkdash/b.py": all_lines}
    with pytest.raises(CannotRun, match="needs git and a clone"):
        find_lines([], None)


@pytest.mark.parametrize(
    ("path", "since", "is_shallow", "error"),
    [
        ("zkdash/c.py", None, "false", "doesn't exist"),
        ("other.py", None, "false", "isn't Python code in zkdash/"),
        ("zkdash/a.toml", None, "false", "isn't Python code in zkdash/"),
        ("zkdash/b.py", "HEAD", "false", "No line was added or changed since HEAD"),
        ("zkdash", "unknown", "false", '"unknown" not found. Name another'),
        ("zkdash", "unknown", "true", "git fetch --unshallow"),
    ],
)
def test_bad_target_is_explained(git, path, since, is_shallow, error):
    git["rev-parse"] = is_shallow
    with pytest.raises(CannotRun, match=error):
        find_lines([Path(path)], since)


@pytest.mark.parametrize("words", ["--size 0", "--seconds -1", "--seconds nan", "--seconds inf"])
def test_bad_number_is_explained(words, capsys):
    with pytest.raises(SystemExit):
        parse_arguments(words.split())
    assert "must be a number above 0" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("key", "code", "deciding"),
    [
        (True, False, ["self.key"]),
        ("", True, ["self.code"]),
        ("", False, ["self.key or self.code"]),
        ("", None, ["self.key or self.code", "self.code"]),
    ],
)
def test_probes_keep_the_result_and_mark_the_conditions_that_decide_it(monkeypatch, key, code, deciding):
    conditions = [mutant.dropped for mutant in drop_conditions("a.py", CODE, set(range(10)))]
    marks = bytearray(len(conditions))
    monkeypatch.setattr("tests.mutants.probes.open_marks", lambda: marks)
    module = {}
    exec(add_probes(CODE, dict(enumerate(conditions))), module)  # noqa: S102 - the code above

    assert module["Door"].opens.fget(SimpleNamespace(key=key, code=code)) is (key or code)
    assert [condition.text for condition, mark in zip(conditions, marks, strict=True) if mark] == deciding


def record(test: str, seconds: float = 1.0, functions: str = "keep", version: str = "passed") -> Run:
    slots = [slot_of(f"zkdash/door.py::{name}") for name in functions.split()]
    return Run(f"tests/{test}", version, seconds, array("I", slots))


def test_function_gets_the_passing_tests_that_ran_it_and_the_closest_first(monkeypatch):
    monkeypatch.setattr("tests.mutants.choice.read_names", lambda file: {"keep"} if "names" in file else set())
    ranked = [
        record("web/test_names.py::a", 3),
        record("web/test_door.py::quick"),
        record("web/test_door.py::slow", 2),
        record("web/test_house.py::a", functions="keep Door.opens"),
        record("web/test_city.py::a", 0.1),
        record("integration/test_door.py::a"),
    ]
    others = [record("a::a", functions="other"), record("a::b", version=FAILED), record("a::c[postgresql]")]

    found = find_tests({"zkdash/door.py": CODE}, [*others, *reversed(ranked)])

    assert found == {"zkdash/door.py": {"keep": ranked, "Door.opens": [ranked[3]]}}


@pytest.mark.parametrize(("budget_s", "chosen"), [(1, []), (2.5, [0, 2]), (6, [0, 2, 3]), (12, [0, 1, 2, 3])])
def test_tests_fill_the_time_which_includes_loading_them_and_their_servers(budget_s, chosen):
    runs = [record("web/a::a"), record("web/a::b", 5), record("web/a::c"), record("integration/a::a")]

    assert choose_tests(runs, budget_s) == [runs[index] for index in chosen]
