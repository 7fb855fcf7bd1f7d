"""The wiring has types: mistakes in it fail `make types`."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
FEATURE = """\
from zkdash.context import App
from zkdash.ensemble.topics import OFFLINE_CHANGED, VERDICT_CHANGED
from zkdash.web.core import Live


def on_offline(_message: str, reason: str) -> None: ...


def on_nothing(_message: str) -> None: ...


def setup(app: App) -> None:
    OFFLINE_CHANGED.subscribe(app.bus, on_offline)
    app.bus.publish(OFFLINE_CHANGED, app.ensemble.offline)
    app.ensemble.lastest("prod")  # wrong
    app.alarms.hold(None)  # wrong
    app.bus.publish(VERDICT_CHANGED, "prod")  # wrong
    app.bus.publish(OFFLINE_CHANGED, 7)  # wrong
    app.bus.publish("Ensemble.ofline!", "")  # wrong
    VERDICT_CHANGED.subscribe(app.bus, on_offline)  # wrong
    OFFLINE_CHANGED.subscribe(app.bus, on_nothing)  # wrong
    app.clusters.gett("prod")  # wrong
    [container.is_conected() for container in app.clusters]  # wrong
    Live(("Ensemble.ofline!",))  # wrong
"""


@pytest.mark.long
def test_misspelt_methods_and_wrong_arguments_of_messages_are_found(tmp_path: Path) -> None:
    file = tmp_path / "feature.py"
    file.write_text(FEATURE)
    command = [sys.executable, "-m", "mypy", str(file)]
    output = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False).stdout

    wrong = {number for number, line in enumerate(FEATURE.splitlines(), 1) if line.endswith("# wrong")}
    assert {int(number) for number in re.findall(r"feature\.py:(\d+): error", output)} == wrong, output
