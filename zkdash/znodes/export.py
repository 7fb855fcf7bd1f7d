"""Export a subtree as JSON, YAML or zip.

Files don't contain their creation time, so identical subtrees result in identical files.
"""

from __future__ import annotations

import asyncio
import enum
import io
import time
import zipfile
from collections.abc import AsyncGenerator, AsyncIterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any
from urllib.parse import quote

import orjson

from zkdash.znodes import stat
from zkdash.znodes.data_view import for_json
from zkdash.znodes.jobs import ResultFile
from zkdash.znodes.masking import masked_by
from zkdash.znodes.stat import hex_id
from zkdash.znodes.walk import TreeWalk, WalkedZnode
from zkdash.zookeeper import ClusterUnavailable
from zkdash.zookeeper.bulk_reads import BulkReads

IN_FILE_NAMES = " !#$&'()+,-=@[]^_`{}~.;"
EARLIEST = (1980, 1, 1, 0, 0, 0)
MAX_ZIPPED = 200_000
"""The maximum number of znodes in a zip file, because its index stays in memory until the end."""


async def export(
    reads: BulkReads, options: ExportOptions, walk: TreeWalk | None = None, wait_s: float = 0.0
) -> AsyncGenerator[bytes, None]:
    """Yield the file in pieces, reading on demand. Raises the same as TreeWalk.batches; the file is then incomplete.

    If the connection to the cluster is lost, the export waits up to `wait_s` for it to return, and continues.
    """
    writer = WRITERS[options.format](options)
    walk = walk or TreeWalk(reads, options.path, data=True, acls=options.acl)
    begun = False
    try:
        async for batch in _read_batches(reads, walk, wait_s):
            if not begun:
                begun = True
                yield writer.begin()
            yield await asyncio.to_thread(writer.nodes, batch)
        missing = {"denied": walk.denied, "too_large": walk.too_large, "gone": walk.gone}
        yield await asyncio.to_thread(writer.end, missing)
    finally:
        writer.close()


async def export_known(
    znodes: Sequence[WalkedZnode], options: ExportOptions, children_of: Sequence[str] = ()
) -> AsyncGenerator[bytes, None]:
    """Yield the file for znodes that have already been read, in pieces. Some children of `children_of` are missing."""
    writer = WRITERS[options.format](options)
    try:
        yield writer.begin()
        yield await asyncio.to_thread(writer.nodes, znodes)
        yield await asyncio.to_thread(writer.end, {"children_of": list(children_of)} if children_of else {})
    finally:
        writer.close()


async def _read_batches(reads: BulkReads, walk: TreeWalk, wait_s: float) -> AsyncIterator[list[WalkedZnode]]:
    while True:
        try:
            async for batch in walk.batches():
                yield batch
        except ClusterUnavailable:
            if not walk.seen or not await reads.wait_until_connected(wait_s):
                raise
        else:
            return


class JsonWriter:
    """One JSON object with a line for each znode."""

    def __init__(self, options: ExportOptions) -> None:
        self._options = options
        self._first = True

    def begin(self) -> bytes:
        head = orjson.dumps({"cluster": self._options.cluster, "path": self._options.path})
        return head[:-1] + b',"znodes":[\n'

    def nodes(self, batch: Sequence[WalkedZnode]) -> bytes:
        lines = b",\n".join([orjson.dumps(znode_to_record(node, self._options)) for node in batch])
        lines, self._first = (lines if self._first else b",\n" + lines), False
        return lines

    def end(self, missing: Mapping[str, object]) -> bytes:
        return b'\n],"missing":' + orjson.dumps(missing) + b"}\n"

    def close(self) -> None:
        """Do nothing."""


def _represent_text(dumper: Any, text: str) -> Any:
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, style="|" if "\n" in text else None)


class YamlWriter:
    """One YAML document with a list of znodes."""

    def __init__(self, options: ExportOptions) -> None:
        import yaml  # slow to import, and only needed here

        class Dumper(getattr(yaml, "CSafeDumper", yaml.SafeDumper)):  # type: ignore[misc]  # not always built
            """Writes YAML with readable multi-line strings."""

        Dumper.add_representer(str, _represent_text)
        self._options, self._write = options, partial(yaml.dump, Dumper=Dumper)

    def begin(self) -> bytes:
        return self._dump({"cluster": self._options.cluster, "path": self._options.path}) + b"znodes:\n"

    def nodes(self, batch: Sequence[WalkedZnode]) -> bytes:
        return self._dump([znode_to_record(node, self._options) for node in batch]) if batch else b""

    def end(self, missing: Mapping[str, object]) -> bytes:
        return self._dump({"missing": missing})

    def close(self) -> None:
        """Do nothing."""

    def _dump(self, value: object) -> bytes:
        text: str = self._write(value, allow_unicode=True, sort_keys=False, width=1_000_000)
        return text.encode(errors="surrogatepass")


class ZipWriter:
    """A zip with a file for each value that isn't empty, and `znodes.jsonl` with everything else."""

    def __init__(self, options: ExportOptions) -> None:
        self._options = options
        self._sink = _Sink()
        self._zip = zipfile.ZipFile(self._sink, "w", zipfile.ZIP_DEFLATED)
        self._index = ResultFile()

    def begin(self) -> bytes:
        return b""

    def nodes(self, batch: Sequence[WalkedZnode]) -> bytes:
        for node in batch:
            about = znode_to_record(node, self._options)
            if node.value:
                name = file_name(node)
                info = zipfile.ZipInfo(name, _to_zip_date(node))
                info.compress_type = zipfile.ZIP_DEFLATED
                info.external_attr = 0o600 << 16
                self._zip.writestr(info, node.value)
                kept = {key: value for key, value in about.items() if key in ("acl", "stat", "masked")}
                about = {"path": node.path, "file": name} | kept
            self._index.add(about)
        return self._sink.take()

    def end(self, missing: Mapping[str, object]) -> bytes:
        with self._zip.open(zipfile.ZipInfo("znodes.jsonl", EARLIEST), "w", force_zip64=True) as file:
            for start in range(0, len(self._index), 1000):
                file.write(self._index.lines(start, 1000))
            file.write(orjson.dumps({"missing": missing}, option=orjson.OPT_APPEND_NEWLINE))
        self._zip.close()
        return self._sink.take()

    def close(self) -> None:
        self._index.close()


class _Sink(io.RawIOBase):
    """An output stream for zipfile that doesn't support seeking."""

    def __init__(self) -> None:
        self._parts: list[bytes] = []

    def writable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        self._parts.append(bytes(data))
        return len(data)

    def take(self) -> bytes:
        parts, self._parts = self._parts, []
        return b"".join(parts)


def file_name(node: WalkedZnode) -> str:
    """Return the name in a zip file: the path, in which characters that some systems don't allow are %-encoded. If the
    znode has children, `/%data` is appended.
    """
    names = [_escape_name(name) for name in node.path.split("/") if name]
    if node.path == "/" or (node.stat is not None and node.stat.numChildren):
        names.append("%data")
    return "/".join(names)


def _escape_name(name: str) -> str:
    quoted = quote(name, safe=IN_FILE_NAMES)
    return quoted if quoted[-1] not in ". " else f"{quoted[:-1]}%{ord(quoted[-1]):02X}"


def _to_zip_date(node: WalkedZnode) -> tuple[int, int, int, int, int, int]:
    at = time.gmtime(max(0, node.stat.mtime // 1000)) if node.stat is not None else None
    return at[:6] if at is not None and 1980 <= at.tm_year < 2108 else EARLIEST


class ExportFormat(enum.StrEnum):
    """The formats of an export."""

    JSON = "json"
    YAML = "yaml"
    ZIP = "zip"


WRITERS: dict[ExportFormat, type[JsonWriter] | type[YamlWriter] | type[ZipWriter]] = {
    ExportFormat.JSON: JsonWriter,
    ExportFormat.YAML: YamlWriter,
    ExportFormat.ZIP: ZipWriter,
}
TYPES = {format: f"application/{format}" for format in ExportFormat}


@dataclass(frozen=True, slots=True)
class ExportOptions:
    """The options of an export. Exports of two clusters are easier to compare without `stat` or `acl`."""

    cluster: str
    path: str
    format: ExportFormat = ExportFormat.JSON
    stat: bool = True
    acl: bool = True

    @property
    def file_name(self) -> str:
        """A name for the file, in plain ASCII."""
        name = "".join(c if (c.isalnum() and c.isascii()) or c in "-_." else "_" for c in self.cluster + self.path)
        return f"{name.strip('_')[:80]}.{self.format}"


def znode_to_record(node: WalkedZnode, options: ExportOptions) -> dict[str, Any]:
    """Return the exported record of a znode, without password hashes in ACLs."""
    fields: dict[str, Any] = {"path": node.path}
    if node.trouble:
        return fields | {"trouble": node.trouble}
    fields["data"], encoding = for_json(node.value)
    if encoding == "base64":
        fields["encoding"] = encoding
    if hidden := masked_by(node.value):
        fields["masked"] = len(hidden)
    if options.acl and node.acls is not None:
        entries = stat.describe_acl(node.acls)
        fields["acl"] = [{"scheme": entry.scheme, "id": entry.id, "may": list(entry.may)} for entry in entries]
    if options.stat and node.stat is not None:
        fields["stat"] = node.stat._asdict() | {"ephemeralOwner": hex_id(node.stat.ephemeralOwner)}
    return fields
