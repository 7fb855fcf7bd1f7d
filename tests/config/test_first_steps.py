"""The sample configuration works after each step, and is the same in the manual."""

from __future__ import annotations

import io
import re
import shlex
import subprocess
from pathlib import Path

import pytest
from argon2 import PasswordHasher

from tests.support.builders.config import Configured, load_here
from zkdash.cli.program import main

ROOT = Path(__file__).parents[2]
SAMPLE = (ROOT / "etc/sample.conf").read_text()
CLUSTER, ALERT, COLLEAGUE = (step.strip() for step in re.split(r"(?m)^# \d\. .*\n(?:# .*\n)*", SAMPLE)[1:])
CERTIFICATE_COMMAND = re.search(r"openssl .*", SAMPLE)[0]


@pytest.fixture
def configured(tmp_path: Path) -> Configured:
    return Configured(tmp_path)


def read_page(page: Path) -> str:
    """Return a page's text, without the indentation of its lists, and with each command on one line."""
    return re.sub(r"(?m)^ +", "", page.read_text()).replace("\\\n", "")


def follow(folder: Path, lines: str, commands: list[str], monkeypatch: pytest.MonkeyPatch) -> dict[str, str]:
    """Save the lines as zkdash.conf, create the certificate and the users, and return each user's role."""
    monkeypatch.setattr("zkdash.access.passwords.HASHER", PasswordHasher(time_cost=1, memory_cost=8, parallelism=1))
    monkeypatch.chdir(folder)
    Path("zkdash.conf").write_text(lines)
    subprocess.run(shlex.split(CERTIFICATE_COMMAND), check=True, capture_output=True)
    for command in commands:
        monkeypatch.setattr("sys.stdin", io.StringIO("correct horse\n"))
        assert main(shlex.split(command)[1:]) == 0

    config = load_here([Path("zkdash.conf")], {"HOME": str(folder)})
    assert config.warnings == ()
    assert config.web.https_addresses == config.web.listen
    roles = {}
    for user in config.access.users:
        roles[user.name] = [grant.role for grant in config.access.grants if grant.users in (("*",), (user.name,))][-1]
    return roles


def test_first_step_watches_a_cluster(configured: Configured) -> None:
    config = configured(CLUSTER)
    assert [(cluster.name, len(cluster.servers)) for cluster in config.clusters] == [("prod", 3)]
    assert config.warnings == ()


def test_second_step_notifies_a_chat(configured: Configured) -> None:
    config = configured(f"{CLUSTER}\n{ALERT}")
    assert [(alert.type, alert.clusters) for alert in config.alerts] == [("apprise", ("*",))]
    assert config.warnings == ()


@pytest.mark.gate
@pytest.mark.slow
def test_third_step_lets_a_colleague_look(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    commands = [f"zkdash user add {name} -c zkdash.conf" for name in ("ada", "bob")]
    every_option = (ROOT / "etc/zkdash.conf").read_text()
    assert follow(tmp_path, every_option + SAMPLE, commands, monkeypatch) == {"ada": "admin", "bob": "viewer"}


def test_manual_has_the_same_steps() -> None:
    assert f"```ini\n{CLUSTER}\n\n{ALERT}\n```" in read_page(ROOT / "docs/get-started.md")


@pytest.mark.parametrize("text", [f"```ini\n{COLLEAGUE}\n```", CERTIFICATE_COMMAND], ids=["lines", "certificate"])
def test_only_the_reference_has_the_steps_for_sign_in(text: str) -> None:
    pages = [ROOT / "README.md", *(ROOT / "docs").rglob("*.md")]
    assert [page for page in pages if text in read_page(page)] == [ROOT / "docs/reference/sign-in.md"]
