"""Which tests a change selects on a machine without a record."""

from pathlib import Path

import pytest

from tests.changes.guessing import guess_tests, name_of

TEXT_BY_FILE = {
    "tests/browser/test_locales.py": 'page.goto("/clusters/prod/charts")',
    "tests/features/charts/test_comparison.py": "",
    "tests/features/notes/test_notes.py": "flowcharts = []",
    "tests/integration/test_charts_live.py": "",
}
SECONDS_BY_TEST = {
    "tests/browser/test_locales.py::tooltip": 2,
    "tests/features/charts/test_comparison.py::slow": 4,
    "tests/features/charts/test_comparison.py::quick": 1,
    "tests/features/notes/test_notes.py::note": 5,
    "tests/integration/test_charts_live.py::live": 3,
}


@pytest.fixture(autouse=True)
def made_up_tests(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for file, text in TEXT_BY_FILE.items():
        Path(file).parent.mkdir(parents=True)
        Path(file).write_text(text)


@pytest.mark.parametrize(
    ("file", "name"),
    [
        ("zkdash/features/charts/pages.py", "charts"),
        ("zkdash/alerts/notifiers/teams.py", "alerts"),
        ("zkdash/platform.py", "platform"),
        ("templates/charts/_chart.html", "charts"),
        ("static/js/charts/plot.js", "charts"),
        ("static/js/lib/feed.js", "feed"),
        ("static/css/pages/uptime.css", "uptime"),
        ("tests/support/fakes/webhook.py", "webhook"),
    ],
)
def test_file_goes_by_the_name_of_its_package(file, name):
    assert name_of(file) == name


@pytest.mark.parametrize(
    ("changed_files", "budget_s", "chosen", "left_out"),
    [
        ([], 100, "", ""),
        (["zkdash/store/schema.py"], 100, "", ""),
        (["templates/charts/page.html"], 100, "quick live slow tooltip", ""),
        (["templates/charts/page.html"], 4, "quick live", "slow tooltip"),
        (["templates/charts/page.html", "tests/features/notes/test_notes.py"], 6, "note quick", "live slow tooltip"),
    ],
)
def test_closest_and_cheapest_tests_fill_the_time(changed_files, budget_s, chosen, left_out):
    guess = guess_tests(SECONDS_BY_TEST, changed_files, budget_s)
    assert [test.partition("::")[2] for test in guess.tests] == chosen.split()
    assert [test.partition("::")[2] for test in guess.left_out] == left_out.split()


def test_file_that_often_mentions_a_change_comes_before_a_cheaper_one():
    Path("tests/test_often.py").write_text("charts, charts, charts, charts")
    seconds_by_test = {"tests/browser/test_locales.py::tooltip": 2, "tests/test_often.py::test": 4}
    assert guess_tests(seconds_by_test, ["templates/charts/page.html"], 5).tests == ["tests/test_often.py::test"]
