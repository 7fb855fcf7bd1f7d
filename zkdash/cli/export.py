"""Write a subtree with its data, stats and ACLs in a stable order, so that equal trees give equal files. zkdash doesn't
need to be running.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import logging
import re
import sys
from collections.abc import AsyncGenerator, Iterator
from pathlib import Path
from typing import IO

from kazoo.exceptions import NoAuthError, NoNodeError

from zkdash.cli.program import Parser, add_config_arguments, find_by_name, load_config, make_number_parser
from zkdash.common import StartError
from zkdash.common.clock import format_iso_time
from zkdash.common.invisible import escape_invisible
from zkdash.common.parsing import describe_ambiguity
from zkdash.common.words import count
from zkdash.config import Config
from zkdash.config.alerts import parse_time
from zkdash.config.clusters import ClusterConfig
from zkdash.config.masking import MaskingConfig
from zkdash.ensemble.connection_advice import advise_on_refused_znode
from zkdash.features.recorder.restore import describe_unrecorded_children, to_exported_znodes
from zkdash.features.recorder.service import RecordedChanges
from zkdash.store import Store
from zkdash.store.errors import StoreUnavailable
from zkdash.znodes.export import (
    ExportOptions,
    Replacements,
    count_without_data,
    export,
    export_known,
    refuse_huge_lists,
)
from zkdash.znodes.huge_lists import HugeListFound
from zkdash.znodes.reader import ClusterReader
from zkdash.znodes.unrestricted import EVERYTHING
from zkdash.znodes.walk import TreeWalk
from zkdash.zookeeper import ClusterUnavailable, InvalidPath, paths
from zkdash.zookeeper.service import temporary_container

FORMATS_BY_SUFFIX = {".json": "json", ".yaml": "yaml", ".yml": "yaml", ".zip": "zip"}
_SERVERS_AS_SUBTREE = re.compile(r"(?:(?P<name>[\w.-]+)=)?(?P<servers>[^/=]+:\d+)(?P<path>/.*)?")


def parser() -> Parser:
    parser = Parser(
        prog="zkdash export",
        usage="zkdash export [-c FILE] [--at TIME] [--format json|yaml|zip] [-o FILE] NAME[:PATH] [NAME=SERVERS ...]",
        description=__doc__,
    )
    parser.add_argument(
        "subtree", metavar="NAME[:PATH]", help="the cluster and the path to export, such as prod:/brokers"
    )
    add_config_arguments(parser)
    parser.add_argument("--format", choices=("json", "yaml", "zip"), default="json", help="default: json")
    parser.add_argument(
        "-o", "--output", default="-", metavar="FILE", help="write to this file instead of standard output"
    )
    parser.add_argument("--no-stat", dest="stat", action="store_false", help="omit stats, to compare clusters")
    parser.add_argument("--no-acl", dest="acl", action="store_false", help="omit ACLs")
    parser.add_argument("--unmask", action="store_true", help="include secrets that [masking] would hide")
    parser.add_argument(
        "--whole", action="store_true", help="also list huge numbers of children, which can crash a server"
    )
    parser.add_argument(
        "--at",
        metavar="TIME",
        help="as it was at this time, such as 2026-11-03T12:00 (UTC), if its changes are recorded",
    )
    parser.add_argument(
        "--wait",
        type=make_number_parser(maximum=999_999),
        default=0,
        metavar="SECONDS",
        help="if the connection is lost during the export, wait this long for it and resume",
    )
    return parser


def run(options: argparse.Namespace) -> int:
    config = load_config(options)
    logging.getLogger().addHandler(logging.NullHandler())

    cluster_name, _, path_text = options.subtree.partition(":")
    present_names = {name: cluster.name for cluster in config.clusters for name in cluster.former_names}
    try:
        cluster = find_by_name(config.clusters, present_names.get(cluster_name, cluster_name), "cluster")
    except StartError as error:
        raise StartError(_advise_on_subtree(options.subtree) or f"{error}") from None
    try:
        path = paths.from_text(path_text or "/")
    except InvalidPath as error:
        raise StartError(f"{error}") from None

    _warn_of_misleading_name(options.output, options.format)
    if options.at:
        export_options = ExportOptions(cluster.name, path, options.format, stat=False, acl=False)
        asyncio.run(_export_recorded_tree(config, export_options, _parse_time(options.at), options.output))
        return 0

    export_options = ExportOptions(cluster.name, path, options.format, stat=options.stat, acl=options.acl)
    masking = None if options.unmask else config.masking
    try:
        asyncio.run(
            _export_live_tree(cluster, export_options, options.output, options.wait, masking, whole=options.whole)
        )
    except HugeListFound as huge:
        raise StartError(f"{huge}. To export them anyway, add --whole") from None
    except NoNodeError:
        raise StartError(f"{path} doesn't exist") from None
    except NoAuthError:
        raise StartError(f"the ACL of {path} doesn't let zkdash read it. {advise_on_refused_znode(cluster)}") from None
    except (ClusterUnavailable, InvalidPath) as error:
        raise StartError(f"{error}") from None
    return 0


def _advise_on_subtree(text: str) -> str:
    """Return the right arguments for a connection string or a path in place of NAME[:PATH]; "" for anything else."""
    if given := _SERVERS_AS_SUBTREE.fullmatch(text):
        name = given["name"] or "prod"
        arguments = f"{name}:{given['path'] or '/'} {name}={given['servers']}"
        return f"name the cluster and the path first, and then its servers: zkdash export {arguments}"

    name, slash, path = text.partition("/")
    if slash and ":" not in name:
        return f"write the cluster's name, a colon and the path: zkdash export {name or 'NAME'}:/{path}"
    return ""


def _warn_of_misleading_name(output: str, file_format: str) -> None:
    expected = FORMATS_BY_SUFFIX.get(Path(output).suffix.lower(), file_format)
    if expected != file_format:
        sys.stderr.write(
            f"zkdash: warning: {output} will contain {file_format}; for {expected}, use --format {expected}\n"
        )


def _parse_time(text: str) -> int:
    if warning := describe_ambiguity(text):
        sys.stderr.write(f"zkdash: warning: {warning}\n")
    try:
        return parse_time(text) or 0
    except ValueError:
        raise StartError(f"{text} isn't a time such as 2026-11-03T12:00") from None


async def _export_live_tree(
    config: ClusterConfig,
    export_options: ExportOptions,
    output: str,
    wait_s: float,
    masking: MaskingConfig | None,
    *,
    whole: bool,
) -> None:
    full_access = EVERYTHING
    async with temporary_container(config) as connected_cluster:
        reader = ClusterReader(connected_cluster, full_access, masking).bulk(whole=whole)
        walk = TreeWalk(reader, export_options.path, data=True, acls=export_options.acl)
        replacements = Replacements()
        try:
            await refuse_huge_lists(reader, export_options.path)
            await _write_chunks(export(reader, export_options, walk, wait_s, replacements), output)
        except ClusterUnavailable as error:
            raise StartError(f"{error}{_describe_progress(walk)}") from None
        _print_summary(export_options, walk)
        _warn_of_replacements(replacements, "To include the values, use --unmask.")


async def _export_recorded_tree(config: Config, export_options: ExportOptions, at: int, output: str) -> None:
    """Export a past state of a subtree, reconstructed from recorded changes. Raises StartError."""
    store = Store(config.store.url)
    recorded = RecordedChanges(store)
    await store.open_read_only()
    try:
        if reason := await recorded.explain_unknown_state(export_options.cluster, export_options.path, at):
            raise StartError(reason.rstrip("."))
        changes = await recorded.read_subtree_at(export_options.cluster, export_options.path, at)
        parents_with_unrecorded_children = await recorded.find_parents_with_unrecorded_children(
            export_options.cluster, export_options.path, at, changes
        )
        znodes = to_exported_znodes(changes)
        deletion = await recorded.find_last_deletion(export_options.cluster, export_options.path, at)
    except StoreUnavailable as error:
        raise StartError(f"{error}") from None
    finally:
        await store.close()

    deletion_hint = ""
    if deletion is not None:
        deletion_hint = f"; for what was deleted shortly before, use --at {format_iso_time(deletion.last_intact_at)}"
    if not znodes:
        reason = (
            describe_unrecorded_children(parents_with_unrecorded_children).rstrip(".")
            if parents_with_unrecorded_children
            else f"{export_options.path} didn't exist then"
        )
        raise StartError(f"{reason}{deletion_hint}")

    replacements = Replacements()
    await _write_chunks(export_known(znodes, export_options, parents_with_unrecorded_children, replacements), output)
    sys.stderr.write(f"zkdash: {count(len(znodes), 'znode')} of {export_options.cluster}{deletion_hint}\n")
    if parents_with_unrecorded_children:
        sys.stderr.write(f"zkdash: INCOMPLETE: {describe_unrecorded_children(parents_with_unrecorded_children)}\n")
    if without_data := count_without_data(znodes):
        sys.stderr.write(f"zkdash: INCOMPLETE: The data of {count(without_data, 'znode')} is unknown or truncated.\n")
    _warn_of_replacements(replacements, "Secrets are masked before they are recorded.")


async def _write_chunks(chunks: AsyncGenerator[bytes], output: str) -> None:
    async with contextlib.aclosing(chunks):
        with _open_output(output) as target:
            async for chunk in chunks:
                await asyncio.to_thread(target.write, chunk)


@contextlib.contextmanager
def _open_output(output: str) -> Iterator[IO[bytes]]:
    """Open the output. A file only gets its name once it's complete. Raises StartError."""
    if output == "-":
        yield sys.stdout.buffer
        sys.stdout.buffer.flush()
        return

    path = Path(output)
    is_device_or_pipe = path.exists() and not path.is_file()  # it must not be replaced by a file
    partial_file = path if is_device_or_pipe else path.with_name(f"{path.name}.part")
    try:
        with partial_file.open("wb") as file:
            yield file
        if not is_device_or_pipe:
            partial_file.replace(path)
    except OSError as error:
        raise StartError(f"can't write {path}: {(error.strerror or str(error)).lower()}") from None
    finally:
        if not is_device_or_pipe:
            with contextlib.suppress(OSError):
                partial_file.unlink()


def _describe_progress(walk: TreeWalk) -> str:
    if not walk.seen:
        return ""
    return (
        f"; the last znode was {escape_invisible(walk.at)}, after {walk.seen:,} znodes; "
        "with --wait the export continues when the cluster is back"
    )


def _print_summary(export_options: ExportOptions, walk: TreeWalk) -> None:
    parts = [f"{count(walk.seen, 'znode')} of {export_options.cluster}"]
    if walk.denied:
        parts.append(f"{walk.denied:,} skipped (no read permission)")
    if walk.too_large:
        parts.append(f"{walk.too_large:,} skipped (too large)")
    if walk.gone:
        parts.append(f"{walk.gone:,} deleted during the export")
    sys.stderr.write(f"zkdash: {', '.join(parts)}\n")


def _warn_of_replacements(replacements: Replacements, about_values: str) -> None:
    if replacements.secrets:
        sys.stderr.write(f"zkdash: {replacements.warning} {about_values}\n")
    elif replacements.acl_hashes:
        sys.stderr.write(f"zkdash: {replacements.warning}\n")
