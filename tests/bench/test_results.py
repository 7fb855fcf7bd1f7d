"""Tables of the benchmarks' figures."""

from __future__ import annotations

import re
from types import SimpleNamespace

import pytest

from bench import profile, results
from bench.__main__ import NAMES, load


def test_each_ratio_is_of_a_figure_of_its_benchmark() -> None:
    assert [each for each in results.RATIOS if each.figure not in load(each.benchmark).UNITS] == []


def test_page_has_the_method_of_each_benchmark() -> None:
    page = results.PAGE.read_text()
    assert [name for name in NAMES if results.section(load(name), {}) not in page] == []


@pytest.mark.parametrize(
    ("value", "expected"),
    [(0.04213, "0.0421"), (1.0, "1"), (12.34, "12.3"), (99.96, "100"), (1234.5, "1,230"), (0, "0")],
    ids=["small", "whole", "fraction", "rounded up", "thousands", "nothing"],
)
def test_numbers_have_three_significant_digits(value: float, expected: str) -> None:
    assert results.number(value) == expected


def test_warm_up_does_not_count() -> None:
    runs = iter(range(10))
    measured = results.alternate({"a": lambda: {"run": next(runs)}, "b": lambda: {"run": next(runs)}}, 2)
    assert measured == {"a": [{"run": 2}, {"run": 4}], "b": [{"run": 3}, {"run": 5}]}


def test_section_has_medians_and_ranges() -> None:
    benchmark = SimpleNamespace(__name__="bench.hook", __doc__="Start.\n\nText.\n", UNITS={"wall": "s", "CPU": "s"})
    measured = {"zkdash": [{"wall": 4.0}, {"wall": 2.0}, {"wall": 9.0}]}
    text = results.section(benchmark, measured)  # type: ignore[arg-type]  # as much of a module as it reads
    assert text.startswith("## Start\n\n`python -m bench hook`\n\nText.\n\n| | wall, s | CPU, s |\n")
    assert text.endswith("| **zkdash** | 4 (2–9) | – |\n")


def test_ratio_compares_figures_of_the_same_run() -> None:
    measured = {
        "zkdash": [{"first page": 2.0}, {"first page": 9.0}, {"first page": 4.0}],
        "libraries and an empty page": [{"first page": 1.0}, {"first page": 6.0}, {"first page": 1.0}],
    }
    text = results.section(load("start"), measured)
    assert text.endswith("*zkdash*: 2 (1.5–4) times *libraries and an empty page*.\n")


def test_ratio_names_its_goal() -> None:
    text = results.section(load("pages"), {"zkdash": [{"CPU": 2.0}], "health check": [{"CPU": 1.0}]})
    assert text.endswith("*zkdash*: 2 times *health check*. The goal is 3.\n")


def test_benchmark_without_figures_has_only_its_command_and_method() -> None:
    text = results.section(load("pages"), {})
    assert text.endswith(load("pages").__doc__.partition("\n\n")[2])
    assert "`python -m bench pages`" in text


def test_figures_in_the_manual_are_not_repeated(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(results, "ROOT", tmp_path)
    monkeypatch.setattr(results, "PAGE", tmp_path / "results.md")
    monkeypatch.setattr(results, "machine", lambda: "A machine.")
    guide = tmp_path / "docs/guides/operations.md"
    guide.parent.mkdir(parents=True)
    guide.write_text("| a |\n\n## Sizing\n\n| b |\n\n| c |\n")

    results.write({"clusters": load("clusters")}, {"clusters": {"many": [{"memory": 471.0}]}})

    assert re.fullmatch(r"\| a \|\n\n## Sizing\n\n.*\n.*\n\| many \| 471 .*\n\n\| c \|\n", guide.read_text())
    assert "471" not in results.PAGE.read_text()
    assert "(../docs/guides/operations.md#sizing)" in results.PAGE.read_text()


def test_false_pages_of_all_runs_are_added_up() -> None:
    runs = [
        {"webhook": webhook_s, "elections": pages, "rolling restart": 0}
        for webhook_s, pages in ((3.0, 0), (9.0, 0), (4.0, 2))
    ]
    table = results.figures_table(load("beside_prometheus"), {"tuned": runs})
    assert table.endswith("| tuned | 4 (3–9) | 2 in 15 | 0 in 3 |\n")


RAW = """\
_bootstrap (threading.py:1002);run (threading.py:982);_worker (concurrent/futures/thread.py:81) 50
main (zkdash/__main__.py:3);_write (zkdash/web/live.py:120);write (asyncio/selector_events.py:900) 30
main (zkdash/__main__.py:3);render (zkdash/web/core/rendering.py:9);root (jinja2/environment.py:5);escape (html.py:1) 15
main (zkdash/__main__.py:3);_run_once (asyncio/base_events.py:1) 5
"""


def test_profile_excludes_waiting_threads() -> None:
    assert profile.stacks(RAW).total() == 50


def test_standard_library_time_counts_for_its_caller() -> None:
    assert profile.shares(profile.by_library(profile.stacks(RAW)), 9) == {
        "zkdash/web": 60,
        "jinja2": 30,
        "zkdash/__main__": 10,
    }


def test_profile_counts_time_of_called_functions() -> None:
    shares = profile.shares(profile.by_function(profile.stacks(RAW)), 2)
    assert shares == {"web/live.py: _write": 60, "web/core/rendering.py: render": 30}
