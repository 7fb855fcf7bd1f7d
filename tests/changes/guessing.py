"""Chooses among the tests that have no record: those that name what has changed, for as long as the time lasts."""

import re
import subprocess
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path, PurePath

from tests.changes.effects import file_of

PACKAGE = re.compile(r"(?:zkdash/features|zkdash|templates|static/js|static/css)/(?!pages/|lib/)(\w+)/")
SECONDS_BY_KIND = {"alone": 360.0, "scenarios": 18.0, "realtime": 12.0, "zookeeper": 2.0, "browser": 2.0, "long": 0.8}
"""For how long a test occupies workers, on average. The first kind that is its marker or its directory counts."""
QUICK_TEST_S = 0.02
BUDGET_S = 4 * 7 * 60.0
"""Four workers for seven minutes. Set-up, lint, types and loading the tests take up to three more."""


@dataclass
class Guess:
    tests: list[str] = field(default_factory=list)
    left_out: list[str] = field(default_factory=list)
    """Tests that name a change too, but don't fit into the budget."""


def guess_tests(seconds_by_test: Mapping[str, float], changed_files: Collection[str], budget_s: float) -> Guess:
    """Take the tests of changed test files, then those named like a change, and then those that only mention one.

    Within each group, the cheapest come first. In the last one, the time of a file is divided by its mentions, because
    most files mention a name such as "config" once. Test files are read from the working directory.
    """
    names = set(map(name_of, changed_files))
    seconds_by_file: defaultdict[str, float] = defaultdict(float)
    for test, seconds in seconds_by_test.items():
        seconds_by_file[file_of(test)] += seconds
    ranks = {file: rank_file(file, seconds, changed_files, names) for file, seconds in seconds_by_file.items()}
    related = [test for test in seconds_by_test if ranks[file_of(test)] is not None]

    guess = Guess()
    for test in sorted(related, key=lambda test: (ranks[file_of(test)], seconds_by_test[test])):
        budget_s -= seconds_by_test[test]
        (guess.tests if budget_s >= 0 else guess.left_out).append(test)
    return guess


def name_of(file: str) -> str:
    """Return the name of a file's package, which its templates and tests share. Other files go by their own name."""
    package = PACKAGE.match(file)
    return package[1] if package else PurePath(file).stem


def rank_file(
    test_file: str, seconds: float, changed_files: Collection[str], names: Collection[str]
) -> tuple[int, float] | None:
    """Return a sort key, or None if the file has nothing to do with the changes."""
    if test_file in changed_files:
        return 0, 0
    if count_mentions(test_file, names):
        return 1, 0
    if mentions := count_mentions(Path(test_file).read_text(), names):
        return 2, seconds / mentions
    return None


def count_mentions(text: str, names: Iterable[str]) -> int:
    return sum(len(re.findall(rf"(?<![a-z]){re.escape(name)}(?![a-z])", text)) for name in names if name in text)


def estimate_seconds(test: str, markers: Collection[str]) -> float:
    kinds = {*markers, PurePath(file_of(test)).parent.name}
    return next((seconds for kind, seconds in SECONDS_BY_KIND.items() if kind in kinds), QUICK_TEST_S)


def find_start_of_work() -> str:
    """Return the commit at which this work has left the remote's main branch, or else the local one."""
    for branch in ("origin/HEAD", "main"):
        result = subprocess.run(["git", "merge-base", "HEAD", branch], capture_output=True, text=True)
        if result.returncode == 0:
            return result.stdout[:9]
    return "HEAD"


def list_changed_files(since: str) -> list[str]:
    """Return the files that differ from a commit, also new ones. Raises CalledProcessError if it doesn't exist."""
    commands = (
        ["git", "diff", "-z", "--name-only", "--no-renames", "--end-of-options", since, "--"],
        ["git", "ls-files", "-z", "--others", "--exclude-standard"],
    )
    output = "".join(subprocess.check_output(command, text=True) for command in commands)
    return output.split("\0")[:-1]
