"""Restore the SQLite database and its files from a backup, or fill an empty PostgreSQL database. Stop zkdash first."""

from __future__ import annotations

import argparse
import asyncio
import shlex
import shutil
import sys
import tempfile
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from zkdash.cli.backup import Installed, add_store_option, read_installed, stopping_as_with_ctrl_c
from zkdash.cli.backup_files import check_saved_sections_are_configured
from zkdash.cli.program import Parser, add_config_arguments, say
from zkdash.cli.restore_check import check_result
from zkdash.cli.restore_files import RestoredFiles, WrittenFile, restore_files
from zkdash.cli.store_writes import write_store
from zkdash.common import StartError
from zkdash.common.invisible import escape_invisible
from zkdash.common.progress import TerminalProgress
from zkdash.common.scratch import scratch_folder
from zkdash.common.words import count
from zkdash.store import Store, sign_in_setup
from zkdash.store.backup import (
    RestoreReport,
    backup_requires_sign_in,
    check_backup,
    database_file,
    read_backed_up_files,
    restoring,
)
from zkdash.store.revocations import Credential, RestoredAccess, RestoredSilences, SilenceSummary


def parser() -> Parser:
    parser = Parser(prog="zkdash restore", description=__doc__)
    source = parser.add_mutually_exclusive_group(required=True)
    source.add_argument(
        "file", metavar="FILE", nargs="?", type=Path, help="a file of zkdash backup; - for standard input"
    )
    source.add_argument(
        "--set-aside", action="store_true", help="PostgreSQL: move zkdash's tables to a new schema, before a restore"
    )
    add_config_arguments(parser, "the clusters that zkdash gets on its command line, if the configuration names them")
    add_store_option(parser)
    return parser


def run(options: argparse.Namespace) -> int:
    installed = read_installed(options)
    store = Store(installed.store_url)
    if options.set_aside:
        _set_tables_aside(store)
        return 0

    with _open_backup(options.file) as backup:
        source = "standard input" if backup != options.file else str(backup)
        if store.is_sqlite:
            report, undo_commands = _restore_sqlite(backup, source, installed, options)
        else:
            report, undo_commands = RestoreReport(_fill_postgresql(backup, source, store, installed)), []
        needs_sign_in = backup_requires_sign_in(backup)

    has_own_sign_in = (installed.document.section("access").get("sign_in") or "none").lower() != "none"
    has_sign_in_file = installed.files is not None and installed.files.sign_in.exists() and not has_own_sign_in
    if not needs_sign_in and (has_sign_in_file or report.lineage.required_sign_in):
        write_store(installed.store_url, partial(sign_in_setup.require_sign_in, new_link_owner=""))
        needs_sign_in = True

    _report_access(report.access)
    _report_silences(report.access.silences)
    if undo_commands:
        say("\n  ".join(["To undo this restore, run the following while zkdash is stopped:", *undo_commands]))
    check_result(options, needs_sign_in=needs_sign_in)
    say("Start zkdash now.")
    return 0


@contextmanager
def _open_backup(file: Path) -> Iterator[Path]:
    """Yield the file, or for - a private copy of standard input."""
    if str(file) != "-":
        yield file
        return
    if sys.stdin.isatty():
        raise StartError("redirect the backup into this command, as in zkdash restore - < FILE")

    with stopping_as_with_ctrl_c(), ExitStack() as stack:
        try:
            copy = stack.enter_context(scratch_folder(Path(tempfile.gettempdir()))) / "standard-input"
            with copy.open("wb") as target:
                shutil.copyfileobj(sys.stdin.buffer, target)
        except OSError as error:
            raise StartError(f"can't copy the backup to $TMPDIR: {error.strerror}") from None
        if not copy.stat().st_size:
            raise StartError("standard input is empty: pass the backup with < FILE, and -i to docker or kubectl")
        try:
            yield copy
        except StartError as error:
            raise StartError(str(error).replace(str(copy), "standard input")) from error


def _restore_sqlite(
    backup: Path, source: str, installed: Installed, options: argparse.Namespace
) -> tuple[RestoreReport, list[str]]:
    """Return what was done, and the commands that undo it."""
    database, files = database_file(installed.store_url), installed.files
    with stopping_as_with_ctrl_c(), restoring(backup, database) as report:
        backed_up = read_backed_up_files(backup)
        restored = (
            restore_files(backed_up, files, report.lineage) if files and backed_up is not None else RestoredFiles()
        )

    kept = f" The replaced database is kept as {report.kept_as}." if report.kept_as else ""
    say(f"Restored {database} from {source}.{kept}")
    if backed_up is None:
        is_alone = not files or not any(path.exists() for path in files.in_use)
        advice = (
            "If you had those in files beside it, put them back before you start zkdash."
            if is_alone
            else "Those stay as they are."
        )
        say(f"This backup is only a database, without clusters, receivers or users. {advice}")

    removed = set(map(str.casefold, restored.removed_users))  # zkdash revokes what they own when it starts
    report.access.unverified[:] = [each for each in report.access.unverified if each.owner.casefold() not in removed]
    return report, _list_undo_commands(report, restored.written, options)


def _list_undo_commands(
    report: RestoreReport, written: Sequence[WrittenFile], options: argparse.Namespace
) -> list[str]:
    if report.kept_as is None and not any(file.kept_as for file in written):
        return []

    commands = [["cp", file.kept_as, file.path] if file.kept_as else ["rm", file.path] for file in written]
    if report.kept_as and not report.is_replaced_damaged:
        config_options = [word for file in options.config or () for word in ("-c", file)]
        store_option = ["--store", options.store] if options.store else []
        commands.append(["zkdash", "restore", report.kept_as, *options.clusters, *config_options, *store_option])
    return [shlex.join(map(str, command)) for command in commands]


def _fill_postgresql(backup: Path, source: str, store: Store, installed: Installed) -> RestoredAccess:
    from zkdash.store.move import move_to_postgresql  # loads asyncpg, which is slow

    check_backup(backup, may_be_newer=False)
    saved_file = installed.files.saved if installed.files else None
    check_saved_sections_are_configured(read_backed_up_files(backup) or [], saved_file, installed.document)
    with TerminalProgress() as progress:
        report = asyncio.run(move_to_postgresql(backup, store, progress))

    say(f"Restored {store.where} from {source}: {count(report.row_count, 'row')}.")
    if report.adjusted:
        say("PostgreSQL can't store these as they were, so characters were replaced, keys shortened or numbers capped:")
    for column, value_count in sorted(report.adjusted.items()):
        say(f"  {count(value_count, 'value')} of {column}")
    return report.access


def _set_tables_aside(store: Store) -> None:
    if store.is_sqlite:
        raise StartError("--set-aside is for PostgreSQL: check [store] url, or restore SQLite with zkdash restore FILE")

    if kept_in := asyncio.run(store.set_tables_aside()):
        say(f"The tables are kept in the schema {kept_in}. Drop it when you no longer need it.")
    else:
        say(f"Nothing was moved: {store.where} has no complete set of zkdash's tables.")
    say("Run pg_restore or zkdash restore FILE now.")


def _report_access(restored_access: RestoredAccess) -> None:
    if restored_access.revoked:
        say(f"Revoked or ended after the backup, and still revoked: {_format_counts_by_kind(restored_access.revoked)}.")
    if not restored_access.unverified:
        return

    say("These work again. zkdash couldn't check whether you revoked any of them after the backup:")
    for credential in restored_access.unverified:
        name = f' "{escape_invisible(credential.name)}"' if credential.name else ""
        owner = f" of {escape_invisible(credential.owner)}" if credential.owner else ""
        say(f"  {credential.kind}{name}{owner}")
    say("Revoke those that shouldn't work: tokens and sessions on /account/everybody, and share links on /shares.")


def _report_silences(silences: RestoredSilences) -> None:
    _list_silences("These were ended or shortened after the backup, and stay that way:", silences.ended)
    _list_silences("These were moved after the backup, so they're ended. Create them again:", silences.moved)
    _list_silences(
        "These mute alerts again, even if they were ended after the backup. Check them on /alerts/silences:",
        silences.unverified,
    )


def _list_silences(heading: str, silences: Sequence[SilenceSummary]) -> None:
    if silences:
        say(heading)
    for silence in silences:
        say(f'  {silence.kind} "{escape_invisible(silence.reason)}"')


def _format_counts_by_kind(credentials: Iterable[Credential]) -> str:
    count_by_kind = Counter(credential.kind for credential in credentials)
    return ", ".join(count(credential_count, kind) for kind, credential_count in count_by_kind.items())
