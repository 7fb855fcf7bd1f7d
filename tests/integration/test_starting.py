"""If zkdash can't start, it prints the reason in one line and exits with 1."""

from __future__ import annotations

import re
import socket
import sqlite3
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.deadlines import patience_s
from tests.support.processes.zkdash_process import REPO, ZkDashProcess
from tests.support.website.html import Page

MakeProcess = Callable[..., ZkDashProcess]
DEAD = "prod=127.0.0.1:1"


def plain_end(dash: ZkDashProcess) -> str:
    """Start zkdash, check that it fails with exit code 1 and a one-line message, and return the message."""
    dash.launch(PYTHONPATH=str(REPO))  # without the log of slow callbacks, which would be further lines
    assert dash.wait_ended() == 1
    lines = dash.log.splitlines()
    assert len(lines) == 1, dash.log
    assert lines[0].startswith("zkdash: ")
    return lines[0].removeprefix("zkdash: ")


@pytest.mark.gate
def test_port_in_use_is_reported(zkdash: MakeProcess) -> None:
    with socket.socket() as other:
        other.bind(("127.0.0.1", 0))
        other.listen()
        address = f"127.0.0.1:{other.getsockname()[1]}"
        line = plain_end(zkdash(DEAD, config=f"[web]\nlisten = {address}\n"))
        assert line.startswith(f"can't listen on {address}: the address is already in use; choose another address")


def test_second_zkdash_on_a_database_is_refused_until_the_first_is_killed(zkdash: MakeProcess) -> None:
    first = zkdash(DEAD).start()
    second = zkdash(config=f"[store]\nurl = sqlite:///{first.folder}/zkdash.sqlite\n")
    assert plain_end(second).startswith(f"another zkdash is already using {first.folder}/zkdash.sqlite")

    first.kill9()
    second.start()


@pytest.mark.parametrize(
    ("url", "expected"),
    [
        ("sqlite:////proc/nothing/zkdash.sqlite", r"/proc/nothing"),
        ("postgresql://ada:hidden@127.0.0.1:1/zkdash", r"127\.0\.0\.1"),
    ],
)
def test_unavailable_store_stops_the_start(url: str, expected: str, zkdash: MakeProcess) -> None:
    line = plain_end(zkdash(DEAD, config=f"[store]\nurl = {url}\n"))
    assert re.search(expected, line, re.IGNORECASE), line
    assert "hidden" not in line


def test_database_of_another_program_stops_the_start(zkdash: MakeProcess, tmp_path: Path) -> None:
    file = tmp_path / "letter.txt"
    file.write_text("Dear Ada,\n" * 1000)
    line = plain_end(zkdash(DEAD, config=f"[store]\nurl = sqlite:///{file}\n"))
    assert "letter.txt" in line
    assert file.read_text().startswith("Dear Ada")


def test_store_of_a_newer_version_is_rejected(zkdash: MakeProcess, tmp_path: Path) -> None:
    file = tmp_path / "later.sqlite"
    with sqlite3.connect(file) as store:
        store.execute("CREATE TABLE alembic_version (version_num VARCHAR(32) NOT NULL)")
        store.execute("INSERT INTO alembic_version VALUES ('9999')")
    store.close()
    assert "later" in plain_end(zkdash(DEAD, config=f"[store]\nurl = sqlite:///{file}\n"))


def test_starts_without_a_cluster_and_explains_how_to_add_one(zkdash: MakeProcess) -> None:
    answer = zkdash().start().get("/")
    assert answer.status == 200
    assert "Test connection" in Page(answer.text).text
    assert 'action="/add-cluster"' in answer.text


def test_startup_log_mentions_connecting_instead_of_a_loss(zkdash: MakeProcess) -> None:
    dash = zkdash(DEAD).start()
    assert re.search(r'cluster="prod" servers="127\.0\.0\.1:1"\S* Connecting to the cluster\.', dash.log)
    assert 'cause="starting"' not in dash.log


def test_sigterm_during_startup_ends_zkdash(tmp_path: Path) -> None:
    script = """
import asyncio, os, signal, sys
from zkdash import app, cli
start = app.ZkDashApplication._start
async def interrupted(self):
    os.kill(os.getpid(), signal.SIGTERM)
    await asyncio.sleep(0.05)
    await start(self)
app.ZkDashApplication._start = interrupted
sys.exit(cli.main())
"""
    config = tmp_path / "zkdash.conf"
    config.write_text(f"[web]\nlisten = 127.0.0.1:0\n[store]\nurl = sqlite:///{tmp_path}/zkdash.sqlite\n")
    command = [sys.executable, "-c", script, "-c", str(config), "prod=127.0.0.1:1"]
    assert subprocess.run(command, cwd=tmp_path, capture_output=True, timeout=patience_s()).returncode == 0


def test_sighup_while_the_configuration_is_read_reloads_it_after_the_start(tmp_path: Path) -> None:
    script = """
import os, signal, sys
from zkdash import app, cli
from zkdash.cli import run
signal.signal(signal.SIGHUP, signal.SIG_DFL)
read = run.read_or_report
def interrupted(read_config):
    os.kill(os.getpid(), signal.SIGHUP)
    return read(read_config)
run.read_or_report = interrupted
app.ZkDashApplication._report_reload_trouble = app.ZkDashApplication.stop
sys.exit(cli.main())
"""
    config = tmp_path / "zkdash.conf"
    config.write_text(f"[web]\nlisten = 127.0.0.1:0\n[store]\nurl = sqlite:///{tmp_path}/zkdash.sqlite\n")
    command = [sys.executable, "-c", script, "-c", str(config)]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=patience_s())
    assert result.returncode == 0
    assert "Configuration reloaded." in result.stderr


def test_garbage_is_collected_although_it_was_in_use_at_an_earlier_collection(tmp_path):
    script = """
import gc, os, sys, weakref
from zkdash import app, cli
start = app.ZkDashApplication._start
class Page: ...
async def start_and_leave_a_page(self):
    await start(self)
    page = Page()
    page.itself, reference = page, weakref.ref(page)
    gc.collect()
    del page
    gc.collect()
    print(gc.isenabled(), gc.get_freeze_count() > len(gc.get_objects()), reference(), flush=True)
    os._exit(0)
app.ZkDashApplication._start = start_and_leave_a_page
cli.main()
"""
    config = tmp_path / "zkdash.conf"
    config.write_text(f"[web]\nlisten = 127.0.0.1:0\n[store]\nurl = sqlite:///{tmp_path}/zkdash.sqlite\n")
    command = [sys.executable, "-c", script, "-c", str(config), "prod=127.0.0.1:1"]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=patience_s())
    assert result.stdout.splitlines()[-1] == "True True None"
