"""What `make demo` and `make setup` install, in either order. Scripts stand in for Python and uv."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]


class Checkout:
    """A folder with the Makefile, in which programs only note their arguments."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._log = folder / "log"
        shutil.copy(ROOT / "Makefile", folder)
        (folder / "static/vendor").mkdir(parents=True)
        for name in ("constraints.txt", "pyproject.toml", "hatch_build.py", "package.json", "package-lock.json"):
            (folder / name).touch()
        (folder / "static/vendor/.lock").touch()
        for program in (".ci/ensure", ".venv/bin/python", ".venv/bin/zkdash", "uv"):
            self.write_program(program)
        shutil.copy(ROOT / ".ci/install", folder / ".ci")

    def write_program(self, name: str, exit_code: int = 0) -> None:
        program = self._folder / name
        program.parent.mkdir(parents=True, exist_ok=True)
        program.write_text(f'#!/bin/sh\necho "{program.name} $*" >>{self._log}\nexit {exit_code}\n')
        program.chmod(0o755)

    def make(self, target: str, *, uv: str = "") -> list[str]:
        """Run make, and return who installed what. Raises CalledProcessError."""
        self._log.write_text("")
        command = ["make", target, "PYTHON=python3", f"UV={uv}"]
        subprocess.run(command, cwd=self._folder, env={"PATH": os.environ["PATH"]}, capture_output=True, check=True)
        calls = [line.split() for line in self._log.read_text().splitlines()]
        return [f"{words[0]} {words[-1]}" for words in calls if "install" in words]


@pytest.fixture
def checkout(tmp_path: Path) -> Checkout:
    return Checkout(tmp_path)


def test_demo_installs_only_zkdash_and_setup_adds_the_tools(checkout: Checkout) -> None:
    assert checkout.make("demo") == ["python ."]
    assert checkout.make("demo") == []
    assert checkout.make("setup") == ["python .[dev]"]


def test_demo_after_setup_installs_nothing(checkout: Checkout) -> None:
    assert checkout.make("setup") == ["python .[dev]"]
    assert checkout.make("demo") == []


@pytest.mark.parametrize("target", ["demo", "test"])
def test_missing_program_is_reported_before_anything_is_installed(checkout: Checkout, target: str) -> None:
    checkout.write_program(".ci/ensure", exit_code=1)
    with pytest.raises(subprocess.CalledProcessError):
        checkout.make(target)

    checkout.write_program(".ci/ensure")
    assert checkout.make("demo") == ["python ."]


def test_demo_uses_uv(checkout: Checkout) -> None:
    assert checkout.make("demo", uv="./uv") == ["uv ."]


def test_demo_uses_pip_if_uv_fails(checkout: Checkout) -> None:
    checkout.write_program("uv", exit_code=1)
    assert checkout.make("demo", uv="./uv") == ["uv .", "python ."]


def test_failed_installation_stops_the_demo_and_is_tried_again(checkout: Checkout) -> None:
    checkout.write_program(".venv/bin/python", exit_code=1)
    with pytest.raises(subprocess.CalledProcessError):
        checkout.make("demo")

    checkout.write_program(".venv/bin/python")
    assert checkout.make("demo") == ["python ."]
