"""What people do with the image: sign-in in a mounted file, and commands behind its entry point."""

from __future__ import annotations

import io
from pathlib import Path

import pytest

from tests.support.builders.config import Configured, load_here
from zkdash.cli.program import main

ROOT = Path(__file__).parents[2]
SIGN_IN = "[access]\nsign_in = basic\nusers_file = users\n[grant:everybody]\nusers = *\n"


@pytest.fixture
def configured(tmp_path: Path) -> Configured:
    return Configured(tmp_path)


@pytest.fixture
def entry_point(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The arguments of the image's entry point, with its folders moved to `tmp_path`."""
    text = (ROOT / "etc/zkdash.docker.conf").read_text()
    for folder in ("/etc/zkdash", "/var/lib/zkdash"):
        text = text.replace(folder, str(tmp_path))
    (tmp_path / "zkdash.conf").write_text(text)
    (tmp_path / "conf.d").mkdir()
    monkeypatch.setenv("PUBLIC_URL", "")
    return ["-c", str(tmp_path / "zkdash.conf")]


@pytest.mark.gate
def test_sign_in_is_added_in_a_mounted_file(
    entry_point: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    without_sign_in = load_here([Path(entry_point[1])], {"PUBLIC_URL": ""})
    (tmp_path / "conf.d/access.conf").write_text(SIGN_IN)
    monkeypatch.setattr("sys.stdin", io.StringIO("correct horse\n"))

    assert main([*entry_point, "user", "add", "ada"]) == 0
    assert main([*entry_point, "check", "--strict"]) == 0
    assert "http://0.0.0.0:2180 (sign-in: basic)\n" in capsys.readouterr().out
    assert load_here([Path(entry_point[1])], {"PUBLIC_URL": ""}).web == without_sign_in.web  # so it needs no restart


def test_image_has_no_warning_with_an_empty_directory_of_files(entry_point: list[str], tmp_path: Path) -> None:
    assert "mkdir --parents /etc/zkdash/conf.d" in (ROOT / "Dockerfile").read_text()
    assert main([*entry_point, "check", "--strict"]) == 0

    (tmp_path / "conf.d/misnamed.cfg").touch()
    assert main([*entry_point, "check", "--strict"]) == 1


def test_files_behind_the_entry_point_are_read_after_its_own(
    entry_point: list[str], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    own = tmp_path / "own.conf"
    own.write_text("[web]\nlisten = 9\n")
    assert main([*entry_point, "check", "-c", str(own)]) == 0
    assert f"Read: {entry_point[1]}, {own}\nPages: http://127.0.0.1:9 " in capsys.readouterr().out


def test_later_file_cannot_seem_to_turn_sign_in_off(configured: Configured) -> None:
    configured.file("[web]\nwithout_sign_in = anyone may look\n", "later.conf")
    sign_in = "[access]\nsign_in = proxy\nproxy_addresses = 127.0.0.1\n[grant:everybody]\nusers = *\n"
    error = configured.error(f"[general]\ninclude = later.conf\n{sign_in}")
    assert "remove it: it has no effect with [access] sign_in. " in error
