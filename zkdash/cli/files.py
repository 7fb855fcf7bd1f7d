"""Read ZooKeeper's own files: check whether servers can start from them, and browse or restore a point in time."""

from __future__ import annotations

import argparse
import json
import re
from pathlib import Path
from typing import TYPE_CHECKING

from zkdash.cli.files_open import add_open_arguments, check_moment_argument, run_open
from zkdash.cli.program import EXIT_FAILED, Parser, say
from zkdash.common import StartError

if TYPE_CHECKING:
    from zkdash.features.files.check import CheckResult
    from zkdash.features.files.folders import ServerFiles
    from zkdash.features.files.releases import Releases

EXIT_NOT_CHECKED = 3
FOLDER_HELP = "a server's dataDir, a copy of it, or a snapshot"
CHECK_DESCRIPTION = (
    "Check whether servers can start from their files, what would be lost, which copy is best, and what to do next. "
    "The exit code is 0 if all start with all their data, 1 if not or if an ensemble has diverged histories, "
    "and 3 if a directory can't be checked."
)
OPEN_DESCRIPTION = "Browse a server's files at any point in time, as if they were a cluster."
SNAPSHOT_DESCRIPTION = "Write a point-in-time snapshot for a new ensemble, or scripts that restore one subtree."


def parser() -> Parser:
    parser = Parser(prog="zkdash files", description=__doc__)
    parser.set_defaults(run_action=None)
    commands = parser.add_subparsers(metavar="COMMAND")

    check_command = commands.add_parser(
        "check", help="check whether servers can start from them", description=CHECK_DESCRIPTION
    )
    _add_check_arguments(check_command)
    check_command.set_defaults(run_action=_run_check)

    open_command = commands.add_parser("open", help="browse them at any point in time", description=OPEN_DESCRIPTION)
    add_open_arguments(open_command)
    open_command.set_defaults(run_action=run_open)

    snapshot_command = commands.add_parser(
        "snapshot", help="write a snapshot or restore scripts", description=SNAPSHOT_DESCRIPTION
    )
    _add_snapshot_arguments(snapshot_command)
    snapshot_command.set_defaults(run_action=_run_snapshot)
    return parser


def run(options: argparse.Namespace) -> int:
    if options.run_action is None:
        parser().print_help()
        return 0
    return int(options.run_action(options))


# check


def _add_check_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("folders", nargs="+", type=Path, metavar="DIR", help=FOLDER_HELP)
    parser.add_argument(
        "--logs",
        action="append",
        type=Path,
        metavar="DIR",
        help="its dataLogDir, if zkdash doesn't find it; once for each DIR, in the same order",
    )
    parser.add_argument(
        "--zookeeper",
        type=_parse_release,
        metavar="VERSION",
        help="the ZooKeeper version to check for, such as 3.8.4 (default: inferred from the files)",
    )
    parser.add_argument(
        "--jute-maxbuffer",
        type=_parse_jute_maxbuffer,
        metavar="BYTES",
        help="the servers' jute.maxbuffer, if it's raised (default: 1048575)",
    )
    parser.add_argument("--json", action="store_true", help="print the result as JSON")


def _parse_release(text: str) -> Releases:
    from zkdash.features.files.releases import parse_release

    try:
        return parse_release(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def _parse_jute_maxbuffer(text: str) -> int:
    """Parse a number as Java does for this property. It would ignore a value with a unit."""
    if not re.fullmatch(r"[1-9][0-9]{0,9}|0[xX]0*[1-9a-fA-F][0-9a-fA-F]{0,7}", text):
        raise argparse.ArgumentTypeError("use the number of bytes, as in -Djute.maxbuffer=, such as 8388608")
    return int(text, 0)


def _run_check(options: argparse.Namespace) -> int:
    from zkdash.features.files import report
    from zkdash.features.files.check import check_files, check_folder
    from zkdash.features.files.clusters import group_by_cluster
    from zkdash.features.files.limits import run_in_worker
    from zkdash.features.files.plan import make_plan

    log_folders = options.logs or [None] * len(options.folders)
    if len(log_folders) != len(options.folders):
        parser().error("give --logs once for each directory, in the same order")

    def check(files: ServerFiles) -> CheckResult:
        return run_in_worker(check_files, files, options.zookeeper, options.jute_maxbuffer)

    folders = [check_folder(path, logs, check) for path, logs in zip(options.folders, log_folders, strict=True)]
    folders = report.drop_log_folders(folders)
    plans = [make_plan(cluster) for cluster in group_by_cluster(folders)]
    if options.json:
        document = report.to_json(plans[0]) if len(plans) == 1 else report.clusters_to_json(plans, folders)
        say(json.dumps(document, indent=2))
    else:
        say(report.format_report(plans[0]) if len(plans) == 1 else report.format_clusters(plans))

    if any(folder.result is None for folder in folders):
        return EXIT_NOT_CHECKED
    return 0 if all(plan.is_all_clear for plan in plans) else EXIT_FAILED


# snapshot


def _add_snapshot_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("folder", type=Path, metavar="DIR", help=FOLDER_HELP)
    parser.add_argument(
        "--at",
        type=check_moment_argument,
        metavar="WHEN",
        help="a zxid, a time such as '2026-12-24 03:10' (UTC), or 'loaded' for what a server would load "
        "(default: the last exact state)",
    )
    parser.add_argument(
        "-o", "--output", required=True, type=Path, metavar="DIR", help="a new directory for the output"
    )
    parser.add_argument("--logs", type=Path, metavar="DIR", help="its dataLogDir, if zkdash doesn't find it")

    output_kinds = parser.add_mutually_exclusive_group()
    output_kinds.add_argument(
        "--zoo-cfg", type=Path, metavar="FILE", help="the new ensemble's zoo.cfg, for the servers in /zookeeper/config"
    )
    output_kinds.add_argument(
        "--subtree", type=_parse_znode_path, metavar="PATH", help="write scripts that restore only this subtree instead"
    )
    parser.add_argument(
        "--servers",
        default="localhost:2181",
        metavar="SERVERS",
        help="where these scripts connect (default: localhost:2181)",
    )


def _parse_znode_path(text: str) -> str:
    if not text.startswith("/"):
        raise argparse.ArgumentTypeError("use an absolute znode path, such as /kafka/config")
    return text.rstrip("/") or "/"


def _run_snapshot(options: argparse.Namespace) -> int:
    from zkdash.features.files.errors import FileError
    from zkdash.features.files.folders import find_server_files
    from zkdash.features.files.limits import run_in_worker
    from zkdash.features.files.writer import write_moment

    try:
        files = find_server_files(options.folder, options.logs)
        if options.subtree is None:
            say(run_in_worker(write_moment, files, options.at, options.output, options.zoo_cfg))
        else:
            from zkdash.features.files.subtree import write_restore_scripts

            arguments = (options.at, options.output, options.subtree, options.servers)
            say(run_in_worker(write_restore_scripts, files, *arguments))
    except FileError as error:
        raise StartError(str(error)) from None
    return 0
