"""200 clusters with 30 each of receivers, znode rules, maintenance windows and team views, beside commit 77b7a0d8.

Both commits run at the same time, each in one process with the scripted servers and the virtual clock of
`tests/simulation`. The figures are that process's CPU time: for *Receivers* and *Views* (the lowest of five requests),
and for the first 30 s after 199 servers were killed at once.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
from pathlib import Path

from bench.release import RELEASE, check_out_release
from bench.results import ROOT, Measured

STORY = Path(__file__).with_name("large_fleet_story.py")
MAX_RUNS = 3
UNITS = {"Receivers": "ms", "Views": "ms", "all lost": "s"}


def start_story(checkout: Path) -> subprocess.Popen[bytes]:
    """With -c, the working directory decides which `zkdash` and `tests` are imported."""
    return subprocess.Popen([sys.executable, "-c", STORY.read_text()], cwd=checkout, stdout=subprocess.PIPE)


def measure(runs: int) -> Measured:
    measured: Measured = {"zkdash": [], RELEASE: []}
    with tempfile.TemporaryDirectory(prefix="zkdash-bench-") as folder:
        checkouts = {"zkdash": ROOT, RELEASE: check_out_release(Path(folder))}
        for _ in range(min(runs, MAX_RUNS)):
            processes = {name: start_story(checkout) for name, checkout in checkouts.items()}
            for name, process in processes.items():
                measured[name].append(json.loads(process.communicate()[0].splitlines()[-1]))
    return measured
