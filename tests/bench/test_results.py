"""Tables of the benchmarks' figures."""

from __future__ import annotations

import re
from types import SimpleNamespace

import pytest

from bench import profile, results
from bench.__main__ import NAMES, load
from bench.results import PROMISES

MEASURED = {
    name: {
        each.contender: [{promise.figure: 4.0 for promise in PROMISES if promise.benchmark == name}]
        for each in PROMISES
        if each.benchmark == name
    }
    for name in NAMES
}


def test_each_promise_is_a_figure_of_its_benchmark() -> None:
    assert [each.text for each in PROMISES if each.figure not in load(each.benchmark).UNITS] == []
    assert {each.benchmark for each in PROMISES} == set(NAMES)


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


def test_failed_benchmark_leaves_the_other_figures() -> None:
    table = results.promises(MEASURED | {"start": {}})
    assert "| startup with 50 clusters, until the first page | not measured |" in table
    assert "| a search through 111,000 znodes | 4 s |" in table


def test_first_tables_of_the_documentation_are_those_of_the_benchmarks() -> None:
    """Compares everything except the numbers."""
    measured = MEASURED | {
        name: {
            contender: [dict.fromkeys([*load(name).UNITS, "elections caused"], value) for value in (3.0, 4.0)]
            for contender in load(name).WATCHERS
        }
        for name in ("beside_prometheus", "server_load")
    }
    clusters = {"zkdash, 1 cluster": [dict.fromkeys(results.SIZES, 4.0)]}
    for name, fills in results.DOCS.items():
        tables = results.TABLE.findall((results.ROOT / name).read_text())
        for found, fill in zip(tables[: len(fills)], fills, strict=True):
            listed, expected = (
                re.sub(r"[\d.,]+", "0", text)
                for text in (found, fill({"clusters": clusters} if "op" in name else measured))
            )
            assert listed.startswith(expected), name


def test_false_pages_of_all_runs_are_added_up() -> None:
    runs = [
        {"webhook": webhook_s, "elections": pages, "elections caused": 5, "rolling restart": 0}
        for webhook_s, pages in ((3.0, 0), (9.0, 0), (4.0, 2))
    ]
    assert results.paging({"beside_prometheus": {"tuned": runs}}).endswith("| tuned | 4 (3–9) | 2 in 15 | 0 in 3 |\n")


def test_table_of_a_failed_benchmark_stays() -> None:
    page = "| a |\n\ntext\n\n| b |\n\n| c |\n"
    assert results.replace_tables(page, ["", "| new |\n"]) == "| a |\n\ntext\n\n| new |\n\n| c |\n"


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
