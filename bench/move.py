"""python -m bench.move: the time and memory of `zkdash restore` from SQLite into PostgreSQL, by the age of the store.

`tests/support/builders/aged_store.py` describes the data. The memory is the command's peak resident size.
"""

from __future__ import annotations

import subprocess
import sys
import tempfile
import time
from pathlib import Path

from bench.results import machine, number, table
from tests.support.builders.aged_store import Age, fill_stores
from tests.support.builders.backups import file_of
from tests.support.services.stores import postgresql_programs, postgresql_server, sqlite_store

CLUSTERS, AGES_IN_DAYS = 300, (1, 401)
RUN_AND_PRINT_PEAK = """
import sys
from zkdash.cli.program import main
assert main(sys.argv[1:]) == 0
print(open("/proc/self/status").read().partition("VmHWM:")[2].split()[0])
"""
"""The peak of getrusage would include that of the parent process."""


def measure_move(backup: Path, url: str) -> list[str]:
    """Return the backup's MiB, the seconds, and the peak memory in MiB."""
    began = time.monotonic()
    command = [sys.executable, "-c", RUN_AND_PRINT_PEAK, "restore", str(backup), "--store", url]
    peak_kib = int(subprocess.check_output(command, text=True).split()[-1])
    return [number(backup.stat().st_size / 2**20), number(time.monotonic() - began), number(peak_kib / 1024)]


def main() -> None:
    programs = postgresql_programs()
    if programs is None:
        sys.exit("there is no PostgreSQL here")

    rows = []
    with postgresql_server(programs) as server:
        for days in AGES_IN_DAYS:
            with tempfile.TemporaryDirectory(prefix="zkdash-bench-") as folder:
                url = sqlite_store(Path(folder))
                fill_stores([url], Age(CLUSTERS, days))
                rows.append([str(days), *measure_move(file_of(url), server.new_database())])
    print(machine(), table(["days", "backup, MiB", "time, s", "memory, MiB"], rows), sep="\n\n")


if __name__ == "__main__":
    main()
