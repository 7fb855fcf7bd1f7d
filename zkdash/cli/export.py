"""Write a subtree with its data, stats and ACLs in a stable order, so that equal trees give equal files. zkdash doesn't
need to be running.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import logging
import sys
from collections.abc import AsyncGenerator, Iterator
from dataclasses import replace
from pathlib import Path
from typing import IO

from kazoo.exceptions import NoAuthError, NoNodeError

from zkdash.cli.program import Parser, add_configuration, configured, load, loader, whole_number
from zkdash.common import StartError
from zkdash.common.clock import iso
from zkdash.common.invisible import visible
from zkdash.config import Config
from zkdash.config.alerts import moment
from zkdash.config.clusters import ClusterConfig
from zkdash.config.masking import MaskingConfig
from zkdash.features.recorder.restore import only_counted, past_znodes
from zkdash.features.recorder.service import RecordedChanges
from zkdash.store import Store
from zkdash.store.errors import StoreUnavailable
from zkdash.znodes.export import ExportOptions, export, export_known
from zkdash.znodes.reader import ClusterReader
from zkdash.znodes.unrestricted import EVERYTHING
from zkdash.znodes.walk import TreeWalk
from zkdash.zookeeper import ClusterUnavailable, InvalidPath, paths
from zkdash.zookeeper.service import temporary_container


def parser() -> Parser:
    parser = Parser(
        prog="zkdash export",
        usage="zkdash export [-c FILE] [--at TIME] [--format json|yaml|zip] [-o FILE] NAME[:PATH] [NAME=SERVERS ...]",
        description=__doc__,
    )
    parser.add_argument("what", metavar="NAME[:PATH]", help="the cluster and the path to export, such as prod:/brokers")
    add_configuration(parser)
    parser.add_argument("--format", choices=("json", "yaml", "zip"), default="json", help="default: json")
    parser.add_argument(
        "-o", "--output", default="-", metavar="FILE", help="write to this file instead of standard output"
    )
    parser.add_argument("--no-stat", dest="stat", action="store_false", help="leave stats out, to compare clusters")
    parser.add_argument("--no-acl", dest="acl", action="store_false", help="leave ACLs out")
    parser.add_argument("--unmask", action="store_true", help="include secrets that [masking] would hide")
    parser.add_argument(
        "--at",
        metavar="TIME",
        help="as it was at this time, such as 2026-11-03T12:00 (UTC), if its changes are recorded",
    )
    parser.add_argument(
        "--wait",
        type=whole_number(999_999),
        default=0,
        metavar="SECONDS",
        help="if the cluster is lost during the export, wait this long for it and continue",
    )
    return parser


def run(options: argparse.Namespace) -> int:
    config = load(loader(options))
    logging.getLogger().addHandler(logging.NullHandler())
    name, _, path = options.what.partition(":")
    cluster = configured(config.clusters, name, "cluster")
    try:
        wanted = ExportOptions(name, paths.from_text(path or "/"), options.format, stat=options.stat, acl=options.acl)
    except InvalidPath as error:
        raise StartError(f"{error}") from None
    if options.at:
        asyncio.run(_export_past(config, replace(wanted, stat=False, acl=False), options.at, options.output))
        return 0
    try:
        masking = config.masking if not options.unmask else None
        asyncio.run(_export(cluster, wanted, options.output, options.wait, masking))
    except NoNodeError:
        raise StartError(f"{wanted.path} doesn't exist") from None
    except NoAuthError:
        raise StartError(f"the ACL of {wanted.path} doesn't let zkdash read it") from None
    except (ClusterUnavailable, InvalidPath) as error:
        raise StartError(f"{error}") from None
    return 0


async def _export(
    config: ClusterConfig, wanted: ExportOptions, output: str, wait_s: float, masking: MaskingConfig | None
) -> None:
    async with temporary_container(config) as container:
        reads = ClusterReader(container, EVERYTHING, masking).bulk()
        walk = TreeWalk(reads, wanted.path, data=True, acls=wanted.acl)
        try:
            await _save(export(reads, wanted, walk, wait_s), output)
        except ClusterUnavailable as error:
            raise StartError(f"{error}{_how_far(walk)}") from None
        _tell(wanted, walk)


async def _export_past(config: Config, wanted: ExportOptions, time: str, output: str) -> None:
    """Export a past state of a subtree, reconstructed from recorded changes. Raises StartError."""
    try:
        at = moment(time) or 0
    except ValueError:
        raise StartError(f"{time} isn't a time such as 2026-11-03T12:00") from None
    store = Store(config.store.url)
    recorded = RecordedChanges(store)
    await store.look()
    try:
        if unknown := await recorded.unknown_at(wanted.cluster, wanted.path, at):
            raise StartError(unknown.rstrip("."))
        changes = await recorded.at(wanted.cluster, wanted.path, at)
        counted = await recorded.counted_at(wanted.cluster, wanted.path, at, changes)
        znodes = past_znodes(changes)
        deletion = await recorded.last_deletion(wanted.cluster, wanted.path, at)
    except StoreUnavailable as error:
        raise StartError(f"{error}") from None
    finally:
        await store.close()
    earlier = "" if deletion is None else f"; for what was deleted shortly before, use --at {iso(deletion.before)}"
    if not znodes:
        why = only_counted(counted).rstrip(".") if counted else f"{wanted.path} didn't exist then"
        raise StartError(f"{why}{earlier}")
    await _save(export_known(znodes, wanted, counted), output)
    sys.stderr.write(f"zkdash: {len(znodes):,} znodes of {wanted.cluster}{earlier}\n")
    if counted:
        sys.stderr.write(f"zkdash: INCOMPLETE: {only_counted(counted)}\n")


async def _save(pieces: AsyncGenerator[bytes], output: str) -> None:
    async with contextlib.aclosing(pieces):
        with _target(output) as target:
            async for piece in pieces:
                await asyncio.to_thread(target.write, piece)


@contextlib.contextmanager
def _target(output: str) -> Iterator[IO[bytes]]:
    """Open the output. A file only gets its name once it's complete. Raises StartError."""
    if output == "-":
        yield sys.stdout.buffer
        sys.stdout.buffer.flush()
        return
    path = Path(output)
    is_special = path.exists() and not path.is_file()  # a device or a pipe, which must not be replaced by a file
    part = path if is_special else path.with_name(f"{path.name}.part")
    try:
        with part.open("wb") as file:
            yield file
        if not is_special:
            part.replace(path)
    except OSError as error:
        raise StartError(f"can't write {path}: {(error.strerror or str(error)).lower()}") from None
    finally:
        if not is_special:
            with contextlib.suppress(OSError):
                part.unlink()


def _how_far(walk: TreeWalk) -> str:
    if not walk.seen:
        return ""
    return (
        f"; the last znode was {visible(walk.at)}, after {walk.seen:,} znodes; with --wait the export continues "
        "when the cluster is back"
    )


def _tell(wanted: ExportOptions, walk: TreeWalk) -> None:
    numbers = {
        "skipped (no read permission)": walk.denied,
        "skipped (too large)": walk.too_large,
        "deleted meanwhile": walk.gone,
    }
    lost = [f"{number:,} {what}" for what, number in numbers.items() if number]
    sys.stderr.write(f"zkdash: {walk.seen:,} znodes of {wanted.cluster}{', '.join(['', *lost])}\n")
