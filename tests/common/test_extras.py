"""The command that installs an extra."""

from __future__ import annotations

import sys
import tomllib
from pathlib import Path

import pytest

from zkdash.common import extras


def test_requirements_are_those_of_the_package():
    project = tomllib.loads((Path(__file__).parents[2] / "pyproject.toml").read_text())["project"]

    for extra, requirement in extras.REQUIREMENT_BY_EXTRA.items():
        assert project["optional-dependencies"][extra] == [requirement]


@pytest.mark.parametrize(
    ("file", "text", "has_pip", "command"),
    [
        ("pyvenv.cfg", "home = /usr/bin", True, "'/my env/python' -m pip install 'mcp>=2.3'"),
        ("pyvenv.cfg", "home = /usr/bin\nuv = 0.9.0", False, "uv pip install --python '/my env/python' 'mcp>=2.3'"),
        ("pipx_metadata.json", "{}", True, "pipx inject zkdash 'mcp>=2.3'"),
        ("other", "", False, "'/my env/python' -m ensurepip && '/my env/python' -m pip install 'mcp>=2.3'"),
    ],
)
def test_command_fits_the_installation(tmp_path, monkeypatch, file, text, has_pip, command):
    (tmp_path / file).write_text(text)
    monkeypatch.setattr(sys, "prefix", str(tmp_path))
    monkeypatch.setattr(sys, "executable", "/my env/python")
    monkeypatch.setattr(extras, "find_spec", lambda _name: object() if has_pip else None)

    assert extras.format_install_command("mcp") == command
