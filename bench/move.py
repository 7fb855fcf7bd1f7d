"""From SQLite to PostgreSQL.

`zkdash restore` moves a store of 300 clusters, which `tests/support/builders/aged_store.py` describes, to a PostgreSQL
on the same machine, without `fsync`. The memory is the command's peak resident size.
"""

from __future__ import annotations

import subprocess
import sys
import tempfile
import time
from pathlib import Path

from bench.results import Figures, Measured
from tests.support.builders.aged_store import Age, fill_stores
from tests.support.builders.backups import file_of
from tests.support.services.stores import postgresql_programs, postgresql_server, sqlite_store
from zkdash.common.words import count

CLUSTERS, AGES_IN_DAYS = 300, (1, 401)
UNITS = {"backup": "MiB", "time": "s", "memory": "MiB"}
RUN_AND_PRINT_PEAK = """
import sys
from zkdash.cli.program import main
assert main(sys.argv[1:]) == 0
print(open("/proc/self/status").read().partition("VmHWM:")[2].split()[0])
"""
"""The peak of getrusage would include that of the parent process."""


def measure_move(backup: Path, url: str) -> Figures:
    began = time.monotonic()
    command = [sys.executable, "-c", RUN_AND_PRINT_PEAK, "restore", str(backup), "--store", url]
    peak_kib = int(subprocess.check_output(command, text=True).split()[-1])
    return {"backup": backup.stat().st_size / 2**20, "time": time.monotonic() - began, "memory": peak_kib / 1024}


def measure(_runs: int) -> Measured:
    programs = postgresql_programs()
    assert programs is not None, "there is no PostgreSQL here"

    measured = {}
    with postgresql_server(programs) as server:
        for days in AGES_IN_DAYS:
            with tempfile.TemporaryDirectory(prefix="zkdash-bench-") as folder:
                url = sqlite_store(Path(folder))
                fill_stores([url], Age(CLUSTERS, days))
                measured[f"zkdash, {count(days, 'day')}"] = [measure_move(file_of(url), server.new_database())]
    return measured
