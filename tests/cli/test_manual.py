"""The man page and the shell completions are up to date."""

from __future__ import annotations

import subprocess

import pytest

from docs.manual.make import COMPLETIONS, MANUAL, SHARE, files
from zkdash.cli.program import main


def test_manual_and_completions_are_up_to_date() -> None:
    made = files()
    assert {path: (SHARE / path).read_text() for path in made} == made, "make manual"


@pytest.mark.parametrize(
    "command", [[], ["check"], ["export"], ["demo"], ["mcp"], ["add"], ["alerts", "replay"], ["user", "add"]]
)
def test_every_option_is_in_the_manual(command: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    main([*command, "--help"])
    options = {word.strip("[](),") for word in capsys.readouterr().out.split() if word.startswith(("--", "[--"))}
    text = (SHARE / MANUAL).read_text().replace("\\-", "-")
    assert {option for option in options - {"--help"} if option not in text} == set()


def test_bash_completes_commands_and_options() -> None:
    script = f"""source {SHARE / COMPLETIONS["bash"]}
COMP_WORDS=(zkdash ex); COMP_CWORD=1; _shtab_zkdash; echo "${{COMPREPLY[@]}}"
COMP_WORDS=(zkdash export --for); COMP_CWORD=2; _shtab_zkdash; echo "${{COMPREPLY[@]}}" """
    done = subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=True)
    assert done.stdout.split() == ["export", "--format"]
