"""The scripts of `make test` and `make test-changed`, with a real pytest in a small repository."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.changes.probes import ROOT

pytestmark = pytest.mark.long
COPIED = (".ci/test", "tests/changes", "tests/support/in_zkdash")
COPIED += tuple(f"tests/support/{name}.py" for name in ("suites", "starts", "stopwatch", "deadlines"))
RECORD = f"../cache/zkdash/tests-{sys.implementation.cache_tag}.sqlite"
FILES = {
    ".gitignore": "__pycache__/\n.pytest_cache/",
    "pytest.ini": "[pytest]\naddopts = --import-mode=importlib -rA\n"
    "markers =\n long\n realtime\n alone\n process\n gate\n main_way",
    "zkdash/__init__.py": "",
    "zkdash/words.py": 'def greet(): return "hello"\ndef part(): return "bye"\ndef thank(): return "thanks"',
    "zkdash/web/core/rendering.py": """
import jinja2, pathlib
ENVIRONMENT = jinja2.Environment(loader=jinja2.FileSystemLoader(pathlib.Path(__file__).parents[3] / "templates"))
""",
    "templates/page.html": '{% import "parts.html" as parts %}{{ parts.title() }}',
    "templates/parts.html": "{% macro title() %}Clusters{% endmacro %}",
    "README.md": "zkdash",
    "tests/conftest.py": """
from tests.support.suites import choose_default_suite, pytest_collection_modifyitems, show_repeated_tests
def pytest_configure(config): choose_default_suite(config)
def pytest_terminal_summary(terminalreporter): show_repeated_tests(terminalreporter)
""",
    "tests/test_words.py": """
import pathlib, subprocess, sys, pytest
from zkdash import words
from zkdash.web.core.rendering import ENVIRONMENT

@pytest.fixture(scope="module")
def thanks(): return words.thank()
def test_first_user_of_fixture(thanks): pass
def test_second_user_of_fixture(thanks): assert thanks == "thanks"

def test_greeting(): assert words.greet() == "hello"
def test_readme(): assert pathlib.Path("README.md").read_text() == "zkdash"

@pytest.mark.parametrize("time", ["first", "second"])
def test_page(time): assert ENVIRONMENT.get_template("page.html").render() == "Clusters"

@pytest.mark.long
def test_killed_process():
    code = "import os, zkdash.words; print(zkdash.words.part(), flush=True); os.kill(os.getpid(), 9)"
    assert subprocess.run([sys.executable, "-c", code], capture_output=True).stdout == b"bye\\n"
""",
}
GATE_TESTS = """
import pytest
pytestmark = pytest.mark.gate
def test_promise(): pass
@pytest.mark.main_way
def test_quick_promise(): pass
@pytest.mark.realtime
def test_timed_promise(): pass
"""
TIMED_TESTS = """
import pytest
from tests.support.stopwatch import assert_faster

seconds = [2.5, 0.5]
results = ["wrong", "right"]

@pytest.mark.realtime
def test_slow_at_first(): assert_faster(seconds.pop(0), 1.0, "LOST")

@pytest.mark.realtime
def test_wrong_at_first(): assert results.pop(0) == "right"
"""


class Repository:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        for name in COPIED:
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            if Path(ROOT, name).is_dir():
                shutil.copytree(Path(ROOT, name), folder / name, ignore=shutil.ignore_patterns("test_*", "__pycache__"))
            else:
                shutil.copy(Path(ROOT, name), folder / name)
        for name, content in FILES.items():
            self.write(name, content)
        subprocess.run(["git", "init", "--quiet", "--initial-branch=main"], cwd=folder, check=True)
        self.commit()

    def commit(self):
        """Commit what is staged."""
        author = ["-c", "user.name=Test", "-c", "user.email=test@example.com"]
        self.run("git", *author, "commit", "--allow-empty", "--message=Work").check_returncode()

    def write(self, name: str, content: str) -> None:
        (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / name).write_text(content)

    def run(self, *command: str) -> subprocess.CompletedProcess[str]:
        environment = {
            "PATH": os.environ["PATH"],
            "PYTHONPATH": str(self.folder),
            "XDG_CACHE_HOME": str(self.folder.parent / "cache"),
            "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "yes",
            "PYTEST_ADDOPTS": "-p xdist -p rerunfailures -p timeout",
        }
        return subprocess.run(command, cwd=self.folder, env=environment, capture_output=True, text=True)

    def test(self, suite: str, *, workers: int = 0) -> dict[str, str]:
        """Run a suite, and return the last outcome of each test."""
        result = self.run(".ci/test", sys.prefix, suite, str(workers))
        outcomes = read_outcomes(result.stdout)
        assert result.returncode == ("FAILED" in outcomes.values()), result.stdout + result.stderr
        return outcomes


def read_outcomes(output: str) -> dict[str, str]:
    return {name: outcome for outcome, name in re.findall(r"^(PASSED|FAILED) \S+::test_(\S+)", output, re.MULTILINE)}


@pytest.fixture
def repository(tmp_path):
    return Repository(tmp_path / "repository")


def test_only_tests_that_use_a_change_run_until_they_pass(repository):
    assert len(repository.test("main", workers=1)) == 6
    assert repository.test("changed") == {"killed_process": "PASSED"}
    assert repository.test("changed") == {}

    repository.write("zkdash/words.py", FILES["zkdash/words.py"].replace("bye", "ciao").replace("thanks", "merci"))
    repository.write("templates/parts.html", "{% macro title() %}Servers{% endmacro %}")
    repository.write("README.md", "other")
    failures = dict.fromkeys(["second_user_of_fixture", "readme", "page[first]", "page[second]"], "FAILED")
    failures["killed_process"] = "FAILED"
    assert repository.test("changed") == failures | {"first_user_of_fixture": "PASSED"}
    assert repository.test("changed") == failures


def test_without_a_record_only_tests_that_name_a_change_run(repository):
    repository.write("tests/notes/test_notes.py", "import pytest\n@pytest.mark.long\ndef test_notes(): pass")
    repository.run("git", "add", ".")
    repository.commit()
    result = repository.run(".ci/test", sys.prefix, "changed", "0")
    assert (result.returncode, read_outcomes(result.stdout)) == (0, {})
    assert "0 of these tests run now, and 8 are left out" in result.stdout

    repository.write("templates/notes/list.html", "<ul>")
    repository.run("git", "add", ".")
    repository.commit()
    assert repository.test("changed") == {}
    result = repository.run(".ci/test", sys.prefix, "changed", "0", "--since=HEAD~")
    assert read_outcomes(result.stdout) == {"notes": "PASSED"}

    result = repository.run(".ci/test", sys.prefix, "changed", "0", "--since=mian")
    assert result.returncode == 1
    assert 'Commit "mian" not found' in result.stderr


def test_tests_that_do_not_fit_into_the_time_are_named_and_run_next(repository):
    many = "import pytest\n@pytest.mark.realtime\n@pytest.mark.parametrize('n', range(500))\ndef test_many(n): pass"
    repository.write("tests/test_many.py", many)

    first, second = (repository.run(".ci/test", sys.prefix, "changed", "0").stdout for _ in range(2))

    ran = [name for name in read_outcomes(first) if name.startswith("many")]
    assert 0 < len(ran) < 500
    assert f"{500 - len(ran)} in tests/test_many.py" in first
    assert next(iter(read_outcomes(second))) == f"many[{len(ran)}]"


@pytest.mark.gate
def test_gate_has_the_marked_tests_that_make_test_leaves_out(repository):
    repository.write("tests/test_promise.py", GATE_TESTS)
    assert repository.test("gate").keys() == {"promise"}
    assert repository.test("main").keys() & {"promise", "quick_promise", "timed_promise"} == {"quick_promise"}
    assert repository.test("long").keys() == {"promise", "timed_promise", "killed_process"}


def refuse_git(repository):
    repository.write(".git/HEAD", "")


def block_cache(repository):
    repository.write("../cache", "a file instead of a directory")


def damage_record(repository):
    repository.write(RECORD, "no database")


def damage_record_during_the_run(repository):
    repository.write("tests/test_damage.py", f"import pathlib\npathlib.Path({RECORD!r}).write_text('no database')")


@pytest.mark.parametrize("trouble", [refuse_git, block_cache, damage_record, damage_record_during_the_run])
def test_tests_pass_although_they_cannot_be_recorded(repository, trouble):
    trouble(repository)
    result = repository.run(".ci/test", sys.prefix, "main", "1")
    assert result.returncode == 0, result.stdout + result.stderr
    assert list(read_outcomes(result.stdout).values()) == ["PASSED"] * 6
    assert "isn't recorded for make test-changed" in result.stderr


def test_run_without_a_browser_says_so_at_its_end(repository):
    repository.write("tests/test_page.py", "import pytest\n@pytest.mark.browser\ndef test_page(): assert False")
    result = repository.run(".ci/test", sys.prefix, "no-browser", "0")
    assert result.returncode == 0, result.stdout + result.stderr
    assert list(read_outcomes(result.stdout).values()) == ["PASSED"] * 6
    assert "NO TEST RAN IN A BROWSER" in result.stderr.splitlines()[-1]


def test_tests_of_the_changed_package_run_first(repository):
    repository.write("tests/zkdash/test_own.py", "from zkdash import words\ndef test_own(): words.greet()")
    repository.test("main")
    repository.write("zkdash/words.py", FILES["zkdash/words.py"].replace('"hello"', '"hel" + "lo"'))
    assert next(iter(repository.test("changed"))) == "own"


def test_file_that_cannot_be_imported_fails_although_no_test_is_selected(repository):
    repository.write("tests/test_words.py", "import missing")
    result = repository.run(".ci/test", sys.prefix, "changed", "0")
    assert result.returncode == 1
    assert "No module named 'missing'" in result.stdout
    assert "no test has to run" not in result.stdout


def test_arguments_that_match_no_test_are_an_error(repository):
    result = repository.run(".ci/test", sys.prefix, "changed", "0", "zkdash/words.py")
    assert result.returncode == 1
    assert "ARGS selects no test" in result.stderr
    assert "no test has to run" not in result.stdout


def test_only_slow_test_is_repeated_and_a_failure_hides_no_other_test(repository):
    repository.write("tests/test_times.py", TIMED_TESTS)
    result = repository.run(".ci/test", sys.prefix, "long", "0")
    assert result.returncode == 1
    assert read_outcomes(result.stdout) == {
        "slow_at_first": "PASSED",
        "wrong_at_first": "FAILED",
        "killed_process": "PASSED",
    }
    assert re.search(r"test_slow_at_first: .*LOST took 2.500 s, and the limit is 1.000 s", result.stdout)


def test_busy_test_runs_once_before_the_other_long_ones(repository):
    repository.write("tests/test_busy.py", "import pytest\n@pytest.mark.alone\ndef test_busy(): pass")
    result = repository.run(".ci/test", sys.prefix, "long", "0")
    _, alone, together = result.stdout.split("test session starts")
    assert read_outcomes(alone) == {"busy": "PASSED"}
    assert read_outcomes(together) == {"killed_process": "PASSED"}


def test_plain_pytest_leaves_out_long_tests_unless_it_is_given_some(repository):
    assert "killed_process" not in read_outcomes(repository.run(sys.executable, "-m", "pytest").stdout)
    assert "killed_process" in read_outcomes(repository.run(sys.executable, "-m", "pytest", "tests").stdout)


def test_all_stages_run_and_those_that_failed_are_named():
    result = subprocess.run([f"{ROOT}.ci/each", "exit 3", "echo second", "false"], capture_output=True, text=True)
    assert (result.returncode, result.stdout) == (1, "second\n")
    assert result.stderr == "zkdash: failed: exit 3\nzkdash: failed: false\n"
