"""Scripts rely on exit codes. One of these may only change if it was a wrong result: an upgrade note isn't enough.

`promises.py` has those of wrong arguments.
"""

from __future__ import annotations

import os
import shlex
from pathlib import Path

import pytest

from tests.support.builders.made_up_log import RESERVED_SPACE, MadeUpLog, write_with_snapshots
from zkdash.cli import main

pytestmark = pytest.mark.slow

SINCE_1_2 = {
    "check -c valid.conf": 0,
    "check -c valid.conf --strict": 0,
    "check -c warning.conf": 0,
    "check -c warning.conf --strict": 1,
    "check -c invalid.conf": 1,
    "alerts test accepting -c valid.conf": 0,
    "alerts test refusing -c valid.conf": 1,
    "alerts replay": 1,
    "restore missing.sqlite -c valid.conf": 1,
    "restore valid.conf -c valid.conf": 1,
    "backup": 2,
    "user list --file users": 0,
    "user remove nobody --file users": 1,
    "files": 0,
    "files check": 2,
    "files check complete": 0,
    "files check complete --json": 0,
    "files check complete next-epoch-1 next-epoch-2": 0,
    "files check complete old-epoch": 1,
    "files check gap": 1,
    "files check complete empty": 3,
    "files check gap missing": 3,
    "files check complete gap --logs complete": 2,
    "files open missing --port 0": 1,
    "files snapshot complete -o new-1": 0,
    "files snapshot complete -o new-2 --at 0x900000001": 1,
    "files snapshot complete -o new-3 --at nonsense": 2,
    "files snapshot complete -o gap/version-2": 1,
}
BROKEN_ONLY_IN_1_3 = {
    "files check standalone-1 standalone-2": 0,
    "files check complete other-cluster": 0,
    "files check complete unused-cluster": 0,
    "files check uncommitted next-epoch-1 next-epoch-2": 0,
    "files snapshot gap -o new-4": 0,
    "files snapshot gap -o new-5 --subtree /app": 0,
}
CORRECTED_IN_1_3 = {
    "files check no-logs": 1,
    "files check cut-off": 1,
    "files check complete emptied-1 emptied-2": 1,
    "files check committed next-epoch-1 next-epoch-2": 1,
    "files check committed stale": 1,
    "files check set-aside": 3,
}
"""1.2 exited with 0, although servers would start without some of their data."""
EXIT_CODES = SINCE_1_2 | BROKEN_ONLY_IN_1_3 | CORRECTED_IN_1_3


def make_log(epoch=1, begins_after_ms=0):
    log = MadeUpLog(epoch=epoch)
    log.time += begins_after_ms
    log.create("/app/a/b")
    return log


def write(log, name, epoch=1):
    return write_with_snapshots(log, Path(name), (epoch << 32) + 1)


def write_intact_servers():
    write(make_log(), "complete")
    write(make_log(begins_after_ms=500), "other-cluster")
    unused = MadeUpLog()
    unused.open_session()
    write(unused, "unused-cluster", epoch=0)

    log = make_log()
    log.create("/last")
    write(log, "uncommitted")
    log.open_session()
    log.create("/by-a-new-session")
    write(log, "committed")

    log = make_log()
    log.zxid = 2 << 32
    log.set("/app", b"acknowledged")
    for number in (1, 2):
        write(log, f"next-epoch-{number}")
        write(make_log(begins_after_ms=60_000), f"emptied-{number}")
        write(make_log(epoch=0, begins_after_ms=number * 60_000), f"standalone-{number}", epoch=0)


def write_damaged_servers():
    Path("empty").mkdir()
    (write(make_log(), "old-epoch") / "currentEpoch").write_text("0")
    write(make_log(), "set-aside").rename("set-aside/version-2.bak")
    Path("set-aside/version-2").mkdir()

    folder = write(make_log(), "stale")
    for name in ("currentEpoch", "acceptedEpoch"):
        (folder / name).write_text("9")

    folder = write(make_log(), "no-logs")
    (folder / "log.100000001").unlink()
    (folder / "snapshot.100000001").rename(folder / "snapshot.200000000")

    file = write(make_log(), "cut-off") / "log.100000001"
    os.truncate(file, file.stat().st_size - len(RESERVED_SPACE) - 10)

    log = make_log()
    log.lose(log.create("/lost"))
    log.create("/late")
    write(log, "gap")


def write_configurations():
    valid = (
        "[store]\nurl = sqlite:///zkdash.sqlite\n"
        "[alert:accepting]\ntype = command\ncommand = true\n"
        "[alert:refusing]\ntype = command\ncommand = false\n"
    )
    Path("valid.conf").write_text(valid)
    without_time_zone = "[silence:backup]\nclusters = *\nwindow = Mon 02:00-03:00\nreason = backup\nauthor = ada\n"
    Path("warning.conf").write_text(valid + without_time_zone)
    Path("invalid.conf").write_text(f"{valid}[web]\nlisten = 127.0.0.1:99999\n")


@pytest.fixture(scope="module")
def situations(tmp_path_factory):
    folder = tmp_path_factory.mktemp("situations")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        write_intact_servers()
        write_damaged_servers()
        write_configurations()
    return folder


@pytest.mark.long
@pytest.mark.parametrize("command", EXIT_CODES)
def test_exit_code_is_as_released(situations, monkeypatch, command):
    monkeypatch.chdir(situations)

    assert main(shlex.split(command)) == EXIT_CODES[command]
