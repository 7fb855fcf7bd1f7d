"""zkdash files open: show a server's files in the browser, without a configuration."""

from __future__ import annotations

import argparse
import re
import socket
import sys
import tempfile
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from zkdash.cli.program import make_number_parser, say
from zkdash.common import StartError

if TYPE_CHECKING:
    from zkdash.config.folders import FolderConfig
    from zkdash.features.files.messages import MomentFacts

DEFAULT_PORT = 2180
USUAL_FOLDER_NAMES = ("version-2", "data")
"""They don't tell one server from another."""
MAX_NAME_CHARACTERS = 60


def add_open_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "folders", nargs="+", type=Path, metavar="DIR", help="a server's dataDir, a copy of it, or a snapshot"
    )
    parser.add_argument(
        "--at",
        type=check_moment_argument,
        metavar="WHEN",
        help="a zxid, a time such as '2026-12-24 03:10', or 'loaded' for what a server would load (default: latest)",
    )
    parser.add_argument("--logs", type=Path, metavar="DIR", help="its dataLogDir, if zkdash doesn't find it")
    parser.add_argument(
        "--port",
        type=make_number_parser(maximum=65535),
        default=DEFAULT_PORT,
        help="port to listen on at 127.0.0.1 (default: 2180; 0: any free port)",
    )


def check_moment_argument(text: str) -> str:
    from zkdash.features.files.when import parse_when

    try:
        parse_when(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None
    return text


def run_open(options: argparse.Namespace) -> int:
    from zkdash import app, config

    if options.logs and len(options.folders) > 1:
        raise StartError("--logs applies to one server: give only one directory with it")
    _check_port(options.port)
    folders = _open_folders(options)

    with tempfile.TemporaryDirectory(prefix="zkdash-files-") as state_folder:
        store_url = f"sqlite:///{state_folder}/zkdash.sqlite"
        defaults = config.load(files=[], environ={}, listen=f"127.0.0.1:{options.port}", store_url=store_url)
        masking = replace(defaults.masking, unmask_without_sign_in=True)
        with_folders = replace(defaults, folders=tuple(folders), masking=masking)
        return app.run(with_folders, reload=lambda: with_folders)


def _check_port(port: int) -> None:
    """Raise StartError if the port can't be used, before the files are read, which may take minutes."""
    from zkdash.web.server import explain_listen_error

    try:
        socket.create_server(("127.0.0.1", port)).close()
    except OSError as error:
        reason = explain_listen_error(error, port)
        raise StartError(f"can't listen on 127.0.0.1:{port}: {reason}; choose another port with --port") from None


def _open_folders(options: argparse.Namespace) -> list[FolderConfig]:
    """Find the moment in each folder, and return the folders, the one with the latest moment first."""
    from zkdash.config.folders import FolderConfig
    from zkdash.features.files.errors import FileError
    from zkdash.features.files.folders import find_server_files, show_path
    from zkdash.features.files.limits import run_in_worker
    from zkdash.features.files.worker import read_moment_facts

    zxids: dict[FolderConfig, int] = {}
    for path in options.folders:
        try:
            files = find_server_files(path, options.logs)
        except FileError as error:
            raise StartError(str(error)) from None

        facts = None
        try:
            facts = run_in_worker(read_moment_facts, files, options.at)
            say(f"{show_path(path)}: {_describe_moment(facts)}")
        except FileError as error:  # another folder may have the moment
            sys.stderr.write(f"{show_path(path)}: {error}\n")

        folder = FolderConfig(
            name=_choose_folder_name(path, taken=[other.name for other in zxids]),
            folder=path.absolute(),
            log_folder=options.logs.absolute() if options.logs else None,
            ignores_acls=True,
            is_from_command_line=True,
            start_key=None if facts is None else facts.key,
        )
        zxids[folder] = 0 if facts is None else facts.zxid

    if all(folder.start_key is None for folder in zxids):
        raise StartError("no point in time can be shown. Run zkdash files check to see what the files cover")
    return sorted(zxids, key=lambda folder: zxids[folder], reverse=True)


def _describe_moment(facts: MomentFacts) -> str:
    from zkdash.features.files.times import format_transaction

    text = format_transaction(facts.zxid, facts.time)
    if facts.doubt:
        return f"{text}; what a server would load, not an exact state: {facts.doubt}."
    text += "; verified by the server's digest." if facts.is_confirmed else "; no digest to verify it."
    if facts.may_be_uncommitted:
        text += " The last transactions may never have been committed."
    return text


def _choose_folder_name(path: Path, taken: list[str]) -> str:
    """Return what pages and URLs call a folder, such as "zk1" for /backup/zk1/version-2."""
    path = path.resolve()
    while path.name in USUAL_FOLDER_NAMES:
        path = path.parent
    plain_name = re.sub(r"[^A-Za-z0-9._-]+", "-", path.name)[:MAX_NAME_CHARACTERS].strip(".-") or "files"

    name = plain_name
    suffix_number = 1
    while name in taken:
        suffix_number += 1
        name = f"{plain_name}-{suffix_number}"
    return name
