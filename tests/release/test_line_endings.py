"""zkdash is the same from a checkout on Windows."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from zkdash.web.core.assets import Assets

ROOT = Path(__file__).parents[2]
CONTENT_BY_NAME = {
    ".ci/run": b"#!/bin/sh\ntrue\n",
    "static/js/a.js": b'import "./b.js";\n',
    "docs/pictures/a.png": b"\x89PNG\r\n\x1a\n\0",
    "tests/data/windows.conf": b"[web]\r\n",
    "tests/fuzz/corpus/words/mixed": b"a\r\nb\n",
}


@pytest.mark.skipif(not shutil.which("git"), reason="git isn't installed")
def test_git_for_windows_changes_no_byte(tmp_path: Path) -> None:
    shutil.copy(ROOT / ".gitattributes", tmp_path)
    for name, content in CONTENT_BY_NAME.items():
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_bytes(content)

    environment = {"PATH": os.environ["PATH"]}
    for command in ("init --quiet", "add .", "checkout-index --all --prefix=copy/"):
        subprocess.run(["git", "-c", "core.autocrlf=true", *command.split()], cwd=tmp_path, env=environment, check=True)

    assert {name: (tmp_path / "copy" / name).read_bytes() for name in CONTENT_BY_NAME} == CONTENT_BY_NAME


def test_static_files_with_crlf_are_served_like_those_with_lf(tmp_path: Path) -> None:
    copy = shutil.copytree(ROOT / "static", tmp_path / "static")
    for file in copy.rglob("*.*"):
        if not file.is_relative_to(copy / "vendor") and b"\0" not in file.read_bytes():
            file.write_text(file.read_text(encoding="utf-8"), encoding="utf-8", newline="\r\n")

    assert Assets(copy).version == Assets(ROOT / "static").version
