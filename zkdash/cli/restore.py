"""Replace the SQLite database with a backup. Stop zkdash first. For PostgreSQL, use pg_restore."""

from __future__ import annotations

import argparse
from collections import Counter
from collections.abc import Iterable
from pathlib import Path

from zkdash.cli.backup import add_store_options
from zkdash.cli.program import Parser, load_config, say
from zkdash.common.invisible import escape_invisible
from zkdash.common.words import count
from zkdash.store.backup import database_file, restore
from zkdash.store.revocations import Credential, RestoredAccess


def parser() -> Parser:
    parser = Parser(prog="zkdash restore", description=__doc__)
    parser.add_argument("file", metavar="FILE", type=Path, help="a file written by zkdash backup")
    add_store_options(parser)
    return parser


def run(options: argparse.Namespace) -> int:
    database = database_file(load_config(options).store.url)
    report = restore(options.file, database)

    say(f"Restored {database} from {options.file}.")
    if report.kept_as is not None:
        say(f"The replaced database is kept as {report.kept_as}. Delete it when you no longer need it.")
    _report_access(report.access)
    say("Start zkdash now.")
    return 0


def _report_access(restored_access: RestoredAccess) -> None:
    if restored_access.revoked:
        say(f"Revoked or ended after the backup, and still revoked: {_format_counts_by_kind(restored_access.revoked)}.")
    if not restored_access.unverified:
        return

    say(
        "These work again, even if they were revoked after the backup, because there was no previous database to check:"
    )
    for credential in restored_access.unverified:
        name = f' "{escape_invisible(credential.name)}"' if credential.name else ""
        owner = f" of {escape_invisible(credential.owner)}" if credential.owner else ""
        say(f"  {credential.kind}{name}{owner}")
    say("Revoke those that shouldn't work: tokens and sessions on /account/everybody, and share links on /shares.")


def _format_counts_by_kind(credentials: Iterable[Credential]) -> str:
    count_by_kind = Counter(credential.kind for credential in credentials)
    return ", ".join(count(credential_count, kind) for kind, credential_count in count_by_kind.items())
