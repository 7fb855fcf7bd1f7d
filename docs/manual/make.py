"""Generate share/, the man page and the shell completions, from the parsers of the command line.

python -m docs.manual.make
"""

from __future__ import annotations

import argparse
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import shtab
from argparse_manpage.manpage import Manpage

from zkdash.cli import add as add_command
from zkdash.cli import alerts, backup, check, demo, export, mcp, restore, run, setup, user
from zkdash.cli import files as files_command

SHARE = Path(__file__).parents[2] / "share"
MANUAL = "man/man1/zkdash.1"
COMPLETIONS = {"bash": "bash-completion/completions/zkdash", "zsh": "zsh/site-functions/_zkdash"}
PATH_COMPLETIONS = {"FILE": shtab.FILE, "DIR": shtab.DIRECTORY}
SUMMARY = "one browser page for many Apache ZooKeeper clusters"


def whole() -> argparse.ArgumentParser:
    """Return the whole command line as one parser with subcommands."""
    top = run.parser()
    usage = "zkdash [COMMAND] [-c FILE] [--listen ADDRESS] [--store URL] [-v] [NAME=SERVERS ...]"
    options: dict[str, Any] = {"parents": [top], "conflict_handler": "resolve", "add_help": False}
    parser = argparse.ArgumentParser(prog="zkdash", usage=usage, description=top.description, **options)
    commands = parser.add_subparsers(title="commands", metavar="COMMAND")
    add(commands, "check", check.parser(), "List every error in the configuration, or what would be watched.")
    for command in (export, files_command, demo, add_command, backup, restore, mcp, alerts, setup, user):
        like = command.parser()
        add(commands, like.prog.removeprefix("zkdash "), like)
    parser._actions.sort(key=lambda action: action is not commands)  # complete commands before clusters
    for each in everyone(parser):
        for action in each._actions:
            if action.metavar in PATH_COMPLETIONS:
                action.complete = PATH_COMPLETIONS[action.metavar]  # type: ignore[attr-defined]  # for shtab
    return parser


def add(commands: Any, name: str, like: argparse.ArgumentParser, description: str = "") -> None:
    """Add a command with the options of another parser."""
    text = description or like.description or ""
    options: dict[str, Any] = {"parents": [like], "conflict_handler": "resolve", "add_help": False}
    prog = like.prog if like.prog != "zkdash" else f"zkdash {name}"
    commands.add_parser(name, prog=prog, description=text, help=text.partition(". ")[0].rstrip("."), **options)


def everyone(parser: argparse.ArgumentParser) -> Iterator[argparse.ArgumentParser]:
    """Yield a parser and those of all its subcommands."""
    yield parser
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for each in action.choices.values():
                yield from everyone(each)


def manual() -> str:
    """Return the man page, without a date or version, so that it only changes with the command line."""
    os.environ["COLUMNS"] = "100"  # otherwise argparse uses the width of the terminal
    data = {"prog": "zkdash", "project_name": "zkdash", "description": SUMMARY, "manual_title": "zkdash"}
    page = str(Manpage(whole(), format="single-commands-section", _data=data))
    return f'.TH ZKDASH "1" "" "zkdash" "zkdash"\n{page.partition(chr(10))[2].rstrip()}\n'


def files() -> dict[str, str]:
    """Return the content of each generated file by its path in share/."""
    made = {path: shtab.complete(whole(), shell).rstrip() + "\n" for shell, path in COMPLETIONS.items()}
    return {MANUAL: manual(), **made}


def main() -> None:
    for path, text in files().items():
        (SHARE / path).parent.mkdir(parents=True, exist_ok=True)
        (SHARE / path).write_text(text)


if __name__ == "__main__":
    main()
