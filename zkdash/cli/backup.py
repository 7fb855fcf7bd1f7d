"""Copy the SQLite database to a file, even while zkdash is running. For PostgreSQL, use pg_dump."""

from __future__ import annotations

import argparse
import os
import shutil
import sys
import tempfile
from contextlib import suppress
from pathlib import Path

from zkdash.cli.program import Parser, add_config_option, load_config, say
from zkdash.config.sign_in_file import find_setup_files
from zkdash.store.backup import back_up, database_file

NICENESS = 10
"""Lets a running zkdash have the processor first."""


def parser() -> Parser:
    parser = Parser(prog="zkdash backup", description=__doc__)
    parser.add_argument("file", metavar="FILE", help="the backup file, which is overwritten; - for standard output")
    add_store_options(parser)
    return parser


def add_store_options(parser: Parser) -> None:
    """Add the arguments that say which database is meant."""
    add_config_option(parser, "the configuration with [store] url")
    parser.add_argument("--store", metavar="URL", help="the database, like [store] url: sqlite:///zkdash.sqlite")
    parser.set_defaults(clusters=(), listen=None)


def run(options: argparse.Namespace) -> int:
    url = load_config(options).store.url
    database = database_file(url)
    with suppress(PermissionError):  # a hardened systemd unit forbids it
        os.nice(NICENESS)
    if options.file != "-":
        back_up(database, Path(options.file))
        say(f"Backed up {database} to {options.file}")
    else:
        _back_up_to_stdout(database)
    _name_other_files(url)
    return 0


def _back_up_to_stdout(database: Path) -> None:
    with tempfile.TemporaryDirectory(dir=database.parent) as folder:
        copy = Path(folder, "copy")
        back_up(database, copy)
        with copy.open("rb") as file:
            shutil.copyfileobj(file, sys.stdout.buffer)


def _name_other_files(store_url: str) -> None:
    """Name what zkdash keeps beside the database. It has secrets, so it's in no backup."""
    files = find_setup_files(store_url, {})
    paths = (files.saved, files.sign_in, files.users, files.certificate, files.key) if files else ()
    if existing := [path for path in paths if path.exists()]:
        names = ", ".join(path.name for path in existing)
        sys.stderr.write(f"zkdash: the backup doesn't include these, so copy them from {existing[0].parent}: {names}\n")
