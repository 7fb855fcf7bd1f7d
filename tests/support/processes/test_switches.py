"""The switches that change a zkdash for its test (tests/support/in_zkdash/sitecustomize.py)."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from tests.support.processes.zkdash_process import SITE
from zkdash.demo import python_environment


def test_process_does_not_start_if_the_constant_of_a_switch_is_gone(tmp_path: Path) -> None:
    package = tmp_path / "zkdash/zookeeper"
    package.mkdir(parents=True)
    (package.parent / "__init__.py").touch()
    (package / "write_checks.py").write_text("RENAMED_S = (5.0,)")
    environment = python_environment(PYTHONPATH=f"{SITE}:{tmp_path}", ZKDASH_TEST_QUICK_COMMITS="yes")

    process = subprocess.run([sys.executable, "-c", ""], env=environment, capture_output=True, text=True)

    assert process.returncode == 1
    assert "does not have the attribute 'COMMIT_TIMEOUTS_S'" in process.stderr
