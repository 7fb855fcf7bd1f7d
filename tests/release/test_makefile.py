"""What `make demo` and `make setup` install, in either order. Scripts stand in for Python and uv."""

from __future__ import annotations

import shlex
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
        for name in ("Makefile", ".python-version"):
            shutil.copy(ROOT / name, folder)
        (folder / "static/vendor").mkdir(parents=True)
        for name in ("constraints.txt", "pyproject.toml", "hatch_build.py", "package.json", "package-lock.json"):
            (folder / name).touch()
        (folder / "static/vendor/.lock").touch()
        for program in (".ci/ensure", ".venv/bin/python", ".venv/bin/zkdash", "uv"):
            self.write_program(program)
        shutil.copy(ROOT / ".ci/install", folder / ".ci")
        (folder / "bin").mkdir()
        for program in ("make", "sed", "head", "rm", "touch", "cp"):
            (folder / "bin" / program).symlink_to(shutil.which(program))

    def write_program(self, name: str, exit_code: int = 0, *, script: str = "") -> None:
        program = self._folder / name
        program.parent.mkdir(parents=True, exist_ok=True)
        program.write_text(f'#!/bin/sh\necho "{program.name} $*" >>{self._log}\n{script}\nexit {exit_code}\n')
        program.chmod(0o755)

    def configure_pip(self, *settings: str) -> None:
        """Let `pip config list` print these lines."""
        lines = shlex.quote("\n".join(settings))
        self.write_program(".venv/bin/python", script=f'[ "$3" != config ] || echo {lines}')

    def make(self, target: str, *, uv: str | None = "", python: str = "python3") -> list[str]:
        """Run make, and return who installed what. With `uv=None`, the machine has no uv. Raises CalledProcessError."""
        self._log.write_text("")
        command = ["make", target, f"PYTHON={python}"]
        if uv is not None:
            command.append(f"UV={uv}")
        subprocess.run(
            command, cwd=self._folder, env={"PATH": str(self._folder / "bin")}, capture_output=True, check=True
        )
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


@pytest.mark.parametrize(("exit_code", "suite"), [(0, "main"), (1, "no-browser")])
def test_tests_without_a_browser_run_if_there_is_no_chromium(checkout, tmp_path, exit_code, suite):
    checkout.write_program(".ci/ensure", script=f'case "$*" in *chromium*) exit {exit_code} ;; esac')
    checkout.write_program(".ci/each")
    checkout.make("test")
    assert f".ci/test .venv {suite} " in (tmp_path / "log").read_text()


@pytest.mark.parametrize("target", ["test-gate", "test-long"])
def test_long_tests_fail_if_there_is_no_chromium(checkout, target):
    checkout.write_program(".ci/ensure", script='case "$*" in *chromium*) echo no browser >&2; exit 1 ;; esac')
    with pytest.raises(subprocess.CalledProcessError) as failure:
        checkout.make(target)
    assert b"no browser" in failure.value.stderr


def test_demo_uses_uv(checkout: Checkout) -> None:
    assert checkout.make("demo", uv="./uv") == ["uv ."]


def test_demo_uses_pip_if_uv_fails(checkout: Checkout) -> None:
    checkout.write_program("uv", exit_code=1)
    assert checkout.make("demo", uv="./uv") == ["uv .", "python ."]


def test_uv_is_fetched_once_if_the_machine_has_none(checkout: Checkout) -> None:
    checkout.write_program(".venv/bin/python", script='[ "$3" != install ] || cp uv .venv/bin')
    assert checkout.make("demo", uv=None) == ["python uv", "uv ."]
    assert checkout.make("setup", uv=None) == ["uv .[dev]"]


def test_setup_uses_pip_if_uv_cannot_be_fetched(checkout: Checkout) -> None:
    checkout.write_program(".venv/bin/python", script='case "$*" in *" uv") exit 1 ;; esac')
    assert checkout.make("setup", uv=None) == ["python uv", "python .[dev]"]


def test_uv_gets_the_index_and_the_certificates_of_pip(checkout: Checkout, tmp_path: Path) -> None:
    checkout.configure_pip(
        "global.cert='/my ca.pem'", "global.index-url='https://a.example'", "install.index-url='https://b.example'"
    )
    checkout.write_program("uv", script='echo "$UV_DEFAULT_INDEX, $SSL_CERT_FILE" >settings')
    assert checkout.make("setup", uv="./uv") == ["uv .[dev]"]
    assert (tmp_path / "settings").read_text() == "https://b.example, /my ca.pem\n"


@pytest.mark.parametrize("setting", [":env:.no-index='1'", "global.extra-index-url='https://a.example'"])
def test_pip_installs_if_uv_would_ignore_its_settings(checkout: Checkout, setting: str) -> None:
    checkout.configure_pip(setting)
    assert checkout.make("setup", uv=None) == ["python .[dev]"]


def test_failed_installation_stops_the_demo_and_is_tried_again(checkout: Checkout) -> None:
    checkout.write_program(".venv/bin/python", exit_code=1)
    with pytest.raises(subprocess.CalledProcessError):
        checkout.make("demo")

    checkout.write_program(".venv/bin/python")
    assert checkout.make("demo") == ["python ."]


def test_another_python_installs_uv_which_fetches_the_right_one(checkout: Checkout, tmp_path: Path) -> None:
    (tmp_path / ".venv/bin/python").rename(tmp_path / "fetched")
    checkout.write_program("bin/python3", script="case $2 in *sys.version*) exit 1 ;; esac")
    checkout.write_program(".tools/uv/bin/pip")
    checkout.write_program(".tools/uv/bin/uv", script='[ "$1" != venv ] || cp fetched .venv/bin/python')
    (tmp_path / ".python-version").write_text("3.99\n")

    assert checkout.make("demo", uv=None, python="") == ["pip uv", "uv ."]
    assert "uv venv --seed --python 3.99 .venv" in (tmp_path / "log").read_text()
