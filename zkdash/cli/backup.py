"""Copy the SQLite database, saved clusters, receivers and users to a file, even while zkdash is running.

For PostgreSQL, use pg_dump.
"""

from __future__ import annotations

import argparse
import os
import shutil
import signal
import stat
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from zkdash.cli.backup_files import collect_files
from zkdash.cli.program import (
    Parser,
    add_config_option,
    build_command_environment,
    get_config_files,
    read_or_report,
    say,
)
from zkdash.common import StartError
from zkdash.config.ini import ConfigError, Document, read
from zkdash.config.sections import find_forms
from zkdash.config.sign_in_file import SetupFiles, find_setup_files
from zkdash.config.store import read_store
from zkdash.store.backup import BackedUpFile, back_up, database_file, open_unnamed_backup

NICENESS = 10
"""Lets a running zkdash have the processor first."""
_ACCESS_OF_OTHERS = stat.S_IRWXG | stat.S_IRWXO


@dataclass(frozen=True, slots=True)
class Installed:
    """The user's own configuration, and the database and the files that it leads to. Those may be damaged."""

    document: Document
    store_url: str
    files: SetupFiles | None


def parser() -> Parser:
    parser = Parser(prog="zkdash backup", description=__doc__)
    parser.add_argument("file", metavar="FILE", help="the backup file, which is overwritten; - for standard output")
    add_config_option(parser, "the configuration with [store] url")
    add_store_option(parser)
    return parser


def add_store_option(parser: Parser) -> None:
    parser.add_argument("--store", metavar="URL", help="the database, like [store] url: sqlite:///zkdash.sqlite")


def read_installed(options: argparse.Namespace) -> Installed:
    environ = build_command_environment(options)

    def read_valid() -> Installed:
        document = read(get_config_files(options), environ, find_forms)
        if options.store is not None:
            document.override("store", "url", options.store, source="--store")
        url = read_store(document, environ).url
        if document.errors:
            raise ConfigError(tuple(document.errors), {})
        return Installed(document, url, find_setup_files(url, environ))

    return read_or_report(read_valid)


def run(options: argparse.Namespace) -> int:
    installed = read_installed(options)
    database = database_file(installed.store_url)
    with suppress(PermissionError):  # a hardened systemd unit forbids it
        os.nice(NICENESS)

    files = collect_files(installed.files) if installed.files else []
    with stopping_as_with_ctrl_c():
        if options.file != "-":
            back_up(database, Path(options.file), files)
            say(f"Backed up {database} to {options.file}")
            is_private = not Path(options.file).stat().st_mode & _ACCESS_OF_OTHERS
        else:
            is_private = _back_up_to_stdout(database, files)

    protection = "Only its owner can read it." if is_private else "Keep it where only you can read it (chmod 600)."
    notes = [f"The backup has secrets. {protection}"]
    if files:
        notes.append(f"It includes {', '.join(file.name for file in files)}.")
    if installed.document.files:
        notes.append("Your own configuration, and the files that it names, aren't in it.")
    sys.stderr.write(f"zkdash: {' '.join(notes)}\n")
    return 0


def _back_up_to_stdout(database: Path, files: Sequence[BackedUpFile]) -> bool:
    """Return whether only its owner can read the output."""
    if sys.stdout.isatty():
        raise StartError("a backup isn't text: redirect it, as in zkdash backup - > FILE")
    output = sys.stdout.fileno()
    before = os.fstat(output)
    is_file = stat.S_ISREG(before.st_mode)
    if is_file:
        with suppress(OSError):
            os.fchmod(output, 0o600)

    with open_unnamed_backup(database, files) as copy, ExitStack() as if_unfinished:
        if is_file:
            if_unfinished.callback(os.ftruncate, output, before.st_size)
        try:
            with open(output, "wb", closefd=False) as target:  # what stays in stdout's buffer would fail again at exit
                shutil.copyfileobj(copy, target)
        except OSError as error:
            raise StartError(f"can't write the backup to standard output: {error.strerror}") from None
        if_unfinished.pop_all()
    return is_file and not os.fstat(output).st_mode & _ACCESS_OF_OTHERS


@contextmanager
def stopping_as_with_ctrl_c() -> Iterator[None]:
    """Clean up when timeout, systemd or a closed terminal ends the command."""
    numbers = [number for number in (signal.SIGTERM, signal.SIGHUP) if signal.getsignal(number) is signal.SIG_DFL]
    for number in numbers:
        signal.signal(number, signal.default_int_handler)
    try:
        yield
    finally:
        for number in numbers:
            signal.signal(number, signal.SIG_DFL)
