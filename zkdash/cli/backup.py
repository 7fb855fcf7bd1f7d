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
    database = database_file(load_config(options).store.url)
    with suppress(PermissionError):  # a hardened systemd unit forbids it
        os.nice(NICENESS)
    writes_to_stdout = options.file == "-"
    if not writes_to_stdout:
        back_up(database, Path(options.file))
        say(f"Backed up {database} to {options.file}")
        return 0

    with tempfile.TemporaryDirectory(dir=database.parent) as folder:
        copy = Path(folder, "copy")
        back_up(database, copy)
        with copy.open("rb") as file:
            shutil.copyfileobj(file, sys.stdout.buffer)
    return 0
