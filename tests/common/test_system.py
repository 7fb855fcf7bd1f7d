"""What differs between Linux and macOS is in one module, and zkdash works with the differences of macOS."""

from __future__ import annotations

import json
import re
import resource
import subprocess
import sys

import pytest

from tests.support.processes.forked import REPO
from zkdash.demo import python_environment

LIKE_MACOS = REPO / "tests/support/like_macos"


def run_like_macos(*arguments: str, stdin: str = "") -> str:
    environment = python_environment(PYTHONPATH=f"{LIKE_MACOS}:{REPO}")
    done = subprocess.run([sys.executable, *arguments], input=stdin, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_only_one_module_makes_calls_that_macos_lacks():
    linux_only = re.compile(r"setrlimit|prctl|/proc/|ctypes|TCP_USER_TIMEOUT|sched_[gs]etaffinity")
    modules = [file.name for file in (REPO / "zkdash").rglob("*.py") if linux_only.search(file.read_text())]
    assert modules == ["system.py"]


@pytest.mark.slow
def test_data_is_decoded_without_a_memory_limit():
    code = "import json; from zkdash.common.worker import run_limited; print(run_limited(json.loads, '[1]'))"
    assert run_like_macos("-c", code) == "[1]\n"


@pytest.mark.slow
def test_template_is_rendered_without_a_memory_limit():
    script = (
        "import asyncio; from zkdash.alerts.notifiers.webhook import render;"
        "print(asyncio.run(render('{{ type }}', {'type': 'test', 'data': {}})))"
    )
    assert run_like_macos("-c", script).strip() == "test"


@pytest.mark.skipif(resource.getrlimit(resource.RLIMIT_NOFILE)[1] in range(10_241), reason="the hard limit is lower")
def test_limit_of_open_files_is_raised_as_far_as_macos_allows():
    code = (
        "from resource import *; from zkdash.common.system import raise_open_files_limit\n"
        "setrlimit(RLIMIT_NOFILE, (256, getrlimit(RLIMIT_NOFILE)[1]))\n"
        "raise_open_files_limit(65536); print(getrlimit(RLIMIT_NOFILE)[0])"
    )
    assert run_like_macos("-c", code) == "10240\n"


@pytest.mark.zookeeper
def test_server_can_be_started_and_frozen():
    code = (
        "from zkdash.demo.servers import ZooKeeperServer\n"
        "with ZooKeeperServer() as server: server.freeze(); server.thaw(); print(server.send_four_letter_word('ruok'))"
    )
    assert run_like_macos("-c", code) == "imok\n"


def test_files_are_checked_without_a_memory_limit(own_server):
    own_server.stop()
    report = run_like_macos("-m", "zkdash", "files", "check", "--json", str(own_server.data_folder))
    assert json.loads(report)["best"]
