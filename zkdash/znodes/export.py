"""Export a subtree as JSON, YAML or zip.

Files don't contain their creation time, so identical subtrees result in identical files.
"""

from __future__ import annotations

import asyncio
import enum
import hashlib
import io
import math
import ntpath
import re
import time
import zipfile
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Mapping, Sequence
from dataclasses import asdict, dataclass
from functools import partial
from itertools import islice
from typing import Any
from urllib.parse import quote

import orjson

from zkdash.common.priority import in_slices
from zkdash.common.words import count, listed
from zkdash.znodes import stat
from zkdash.znodes.data_view import encode_for_json
from zkdash.znodes.huge_lists import HugeListFound
from zkdash.znodes.jobs import ResultFile
from zkdash.znodes.masking import list_applied_rules
from zkdash.znodes.stat import hex_id
from zkdash.znodes.walk import TreeWalk, WalkedZnode
from zkdash.zookeeper import ClusterUnavailable, HugeList, paths
from zkdash.zookeeper.bulk_reads import BulkReads

SAFE_IN_FILE_NAMES = " !#$&'()+,-=@[]^_`{}~.;"
EARLIEST_ZIP_DATE = (1980, 1, 1, 0, 0, 0)
ZIP_YEARS = range(1980, 2108)
ZipDate = tuple[int, int, int, int, int, int]
INDEX_LINES_PER_WRITE = 1000
MAX_FILE_NAME_CHARS = 80
INDEX_NAME = "znodes.jsonl"
MAX_ENTRY_PART_CHARS = 255
"""The longest name of a file or directory that common file systems allow."""
MAX_ENTRY_CHARS = 900
"""macOS allows paths of 1,024 bytes, including the directory that a zip is unpacked into."""
SHORTENED_NAME_CHARS = 120
MAX_ZIPPED_ZNODES = 200_000
"""The maximum number of znodes in a zip file, because its index stays in memory until the end."""
MAX_LOOK_AHEAD_S = 20.0
"""How long to look for huge lists before an export starts. Proxies give up on a silent server after a minute."""
MAX_PARENTS = 200_000
"""How many paths wait in memory meanwhile. What is below further ones isn't looked at."""
FIRST_PIECE_BYTES = 16 * 1024
"""An export that fails before it has written this much is refused with the reason, instead of being cut off."""
INCOMPLETE = b'\n"INCOMPLETE: this export has failed\n'
"""Ends a failed export. YAML that is only cut off would be valid, but not with an open quote."""


@dataclass(slots=True)
class Replacements:
    """What an export has replaced: masked `secrets` in data, and `acl_hashes` of passwords."""

    secrets: int = 0
    acl_hashes: int = 0

    def add(self, znodes: Sequence[WalkedZnode], options: ExportOptions) -> None:
        for znode in znodes:
            if znode.read_error:
                continue  # only its path is exported
            self.secrets += len(list_applied_rules(znode.value))
            if options.acl and znode.acls:
                self.acl_hashes += sum(acl.id.scheme in stat.SCHEMES_WITH_PASSWORDS for acl in znode.acls)

    @property
    def warning(self) -> str:
        """A sentence about them; "" if nothing was replaced."""
        parts = []
        if self.secrets:
            parts.append(count(self.secrets, "secret value"))
        if self.acl_hashes:
            parts.append(count(self.acl_hashes, "ACL password hash", "ACL password hashes"))
        return f"This export isn't a backup: zkdash masked {listed(parts)}." if parts else ""


async def export(
    reads: BulkReads,
    options: ExportOptions,
    walk: TreeWalk | None = None,
    wait_s: float = 0.0,
    replacements: Replacements | None = None,
) -> AsyncGenerator[bytes]:
    """Yield the file in pieces, reading on demand. Raises HugeListFound, and the same as TreeWalk.read_batches.

    The file is then invalid, so that nobody takes it for whole.
    If the connection to the cluster is lost, the export waits up to `wait_s` for it to return, and continues.
    Masked secrets are counted in `replacements`.
    """
    replacements = replacements or Replacements()
    writer = WRITERS[options.format](options)
    walk = walk or TreeWalk(reads, options.path, data=True, acls=options.acl)
    piece = writer.write_header()
    has_started = False
    try:
        async for batch in _read_batches_across_outages(reads, walk, wait_s):
            replacements.add(batch, options)
            piece += await asyncio.to_thread(writer.write_znodes, batch)
            has_started = has_started or len(piece) >= FIRST_PIECE_BYTES
            if has_started:
                yield piece
                piece = b""
        missing = {"denied": walk.denied, "too_large": walk.too_large, "gone": walk.gone}
        yield piece + await asyncio.to_thread(writer.write_footer, missing, replacements)
    except Exception:
        if has_started:
            yield INCOMPLETE
        raise
    finally:
        writer.close()


async def refuse_huge_lists(reads: BulkReads, root: str) -> None:
    """Raise HugeListFound before an export starts that would end at such a list. Raises ClusterUnavailable.

    It lists the tree level by level, until too few znodes are left to make up one. That usually spares the leaves.
    """
    if reads.max_children == math.inf:
        return
    unlisted_count = await reads.count_subtree(root) or math.inf
    parents = deque([root])
    ends_at = time.monotonic() + MAX_LOOK_AHEAD_S
    while parents and unlisted_count > reads.max_children and time.monotonic() < ends_at:
        for answer in await reads.first_children(list(islice(parents, reads.size))):
            parent = parents.popleft()
            if isinstance(answer, HugeList):
                raise HugeListFound(parent, answer.child_count)
            if isinstance(answer, list):
                unlisted_count -= len(answer)
                parents += [paths.join(parent, name) async for name in in_slices(answer[: MAX_PARENTS - len(parents)])]


async def export_known(
    znodes: Sequence[WalkedZnode],
    options: ExportOptions,
    incomplete_parents: Sequence[str] = (),
    replacements: Replacements | None = None,
) -> AsyncGenerator[bytes]:
    """Yield the file for znodes that have already been read, in pieces.

    Some children of `incomplete_parents` are missing. Masked secrets are counted in `replacements`.
    """
    replacements = replacements or Replacements()
    replacements.add(znodes, options)

    missing: dict[str, object] = {}
    if incomplete_parents:
        missing["children_of"] = list(incomplete_parents)
    if without_data := count_without_data(znodes):
        missing["without_data"] = without_data

    writer = WRITERS[options.format](options)
    try:
        yield writer.write_header()
        yield await asyncio.to_thread(writer.write_znodes, znodes)
        yield await asyncio.to_thread(writer.write_footer, missing, replacements)
    finally:
        writer.close()


def count_without_data(znodes: Sequence[WalkedZnode]) -> int:
    """Return how many znodes are exported with a reason in place of their data."""
    return sum(bool(znode.read_error) for znode in znodes)


def _build_footer(missing: Mapping[str, object], replacements: Replacements) -> dict[str, object]:
    footer: dict[str, object] = {"missing": missing}
    if replacements.warning:
        footer["masking"] = asdict(replacements) | {"warning": replacements.warning}
    return footer


async def _read_batches_across_outages(
    reads: BulkReads, walk: TreeWalk, wait_s: float
) -> AsyncIterator[list[WalkedZnode]]:
    while True:
        try:
            async for batch in walk.read_batches():
                _raise_for_huge_list(walk)
                yield batch
            _raise_for_huge_list(walk)
        except ClusterUnavailable as error:
            if walk.is_reading_huge_list:
                raise  # if that has crashed one server, it would crash the next
            has_started = walk.seen > 0
            if not has_started or error.timed_out or not await reads.wait_until_connected(wait_s):
                raise
        else:
            return


def _raise_for_huge_list(walk: TreeWalk) -> None:
    if walk.huge_lists:
        raise HugeListFound(*next(iter(walk.huge_lists.items())))


class JsonWriter:
    """One JSON object with a line for each znode."""

    def __init__(self, options: ExportOptions) -> None:
        self._options = options
        self._is_first_batch = True

    def write_header(self) -> bytes:
        header = orjson.dumps({"cluster": self._options.cluster, "path": self._options.path})
        return header.removesuffix(b"}") + b',"znodes":[\n'

    def write_znodes(self, batch: Sequence[WalkedZnode]) -> bytes:
        lines = b",\n".join([orjson.dumps(znode_to_record(znode, self._options)) for znode in batch])
        separator = b"" if self._is_first_batch else b",\n"
        self._is_first_batch = False
        return separator + lines

    def write_footer(self, missing: Mapping[str, object], replacements: Replacements) -> bytes:
        footer = orjson.dumps(_build_footer(missing, replacements))
        return b"\n]," + footer.removeprefix(b"{") + b"\n"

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
        self._options = options
        self._dump_yaml = partial(yaml.dump, Dumper=Dumper)

    def write_header(self) -> bytes:
        return self._dump({"cluster": self._options.cluster, "path": self._options.path}) + b"znodes:\n"

    def write_znodes(self, batch: Sequence[WalkedZnode]) -> bytes:
        return self._dump([znode_to_record(znode, self._options) for znode in batch]) if batch else b""

    def write_footer(self, missing: Mapping[str, object], replacements: Replacements) -> bytes:
        return self._dump(_build_footer(missing, replacements))

    def close(self) -> None:
        """Do nothing."""

    def _dump(self, value: object) -> bytes:
        text: str = self._dump_yaml(value, allow_unicode=True, sort_keys=False, width=1_000_000)
        return text.encode(errors="surrogatepass")


class ZipWriter:
    """A zip with a file for each value that isn't empty, and `znodes.jsonl` with everything else."""

    def __init__(self, options: ExportOptions) -> None:
        self._options = options
        self._sink = _ByteSink()
        self._zip = zipfile.ZipFile(self._sink, "w", zipfile.ZIP_DEFLATED)
        self._index = ResultFile()
        self._names = _EntryNames()

    def write_header(self) -> bytes:
        return b""

    def write_znodes(self, batch: Sequence[WalkedZnode]) -> bytes:
        for znode in batch:
            record = znode_to_record(znode, self._options)
            if not znode.value:
                self._index.add(record)
                continue

            name = self._names.assign(znode)
            self._write_file(name, znode.value, _to_zip_date(znode))
            metadata = {key: value for key, value in record.items() if key in ("acl", "stat", "masked")}
            self._index.add({"path": znode.path, "file": name} | metadata)
        return self._sink.take_written()

    def _write_file(self, name: str, content: bytes, date: ZipDate) -> None:
        info = zipfile.ZipInfo(name, date)
        info.compress_type = zipfile.ZIP_DEFLATED
        info.external_attr = 0o600 << 16  # the file's permissions
        self._zip.writestr(info, content)

    def write_footer(self, missing: Mapping[str, object], replacements: Replacements) -> bytes:
        with self._zip.open(zipfile.ZipInfo(INDEX_NAME, EARLIEST_ZIP_DATE), "w", force_zip64=True) as file:
            for start in range(0, len(self._index), INDEX_LINES_PER_WRITE):
                file.write(self._index.read_lines(start, INDEX_LINES_PER_WRITE))
            file.write(orjson.dumps(_build_footer(missing, replacements), option=orjson.OPT_APPEND_NEWLINE))
        self._zip.comment = replacements.warning.encode()  # unzip prints it
        self._zip.close()
        return self._sink.take_written()

    def close(self) -> None:
        self._zip.fp = None  # or an unfinished zip would write its directory when it's collected
        self._index.close()


class _ByteSink(io.RawIOBase):
    """An output stream for zipfile that doesn't support seeking."""

    def __init__(self) -> None:
        self._chunks: list[bytes] = []

    def writable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        self._chunks.append(bytes(data))
        return len(data)

    def take_written(self) -> bytes:
        """Return what has been written since the last call."""
        content = b"".join(self._chunks)
        self._chunks = []
        return content


class _EntryNames:
    """Chooses names in a zip file that can all be unpacked, also on systems that ignore their case."""

    def __init__(self) -> None:
        self._files = {INDEX_NAME}
        self._directories: set[str] = set()

    def assign(self, znode: WalkedZnode) -> str:
        """Return the znode's escaped path, followed by `/%data` if it has children.

        If that is too long or already taken, the name is in the directory `%other`.
        """
        parts = [_escape_name(name) for name in znode.path.split("/") if name]
        if znode.path == "/" or (znode.stat is not None and znode.stat.numChildren):
            parts.append("%data")

        name = "/".join(parts)
        if len(name) <= MAX_ENTRY_CHARS and self._reserve(name.lower()):
            return name
        return f"%other/{_shorten(name.replace('/', '_'), znode.path)}"

    def _reserve(self, name: str) -> bool:
        directories = [name[: slash.start()] for slash in re.finditer("/", name)]
        if name in self._files or name in self._directories or not self._files.isdisjoint(directories):
            return False
        self._files.add(name)
        self._directories.update(directories)
        return True


def _escape_name(name: str) -> str:
    """Return a znode's name with %-escapes for what some systems don't allow, and shortened if it's too long."""
    quoted = quote(name, safe=SAFE_IN_FILE_NAMES)
    quoted = re.sub(r";(?=\d*$)", "%3B", quoted)  # unzip would drop it as a version number
    if quoted.endswith((".", " ")):  # Windows would drop it
        quoted = f"{quoted[:-1]}%{ord(quoted[-1]):02X}"
    if ntpath.isreserved(quoted):  # such as "aux" and "nul"
        quoted = f"%{ord(quoted[0]):02X}{quoted[1:]}"
    return quoted if len(quoted) <= MAX_ENTRY_PART_CHARS else _shorten(quoted, name)


def _shorten(escaped: str, original: str) -> str:
    """Return the beginning of a name, made unique by a hash. No name that is only escaped contains "%~"."""
    return f"{escaped[:SHORTENED_NAME_CHARS]}%~{hashlib.sha256(original.encode()).hexdigest()[:32]}"


def _to_zip_date(znode: WalkedZnode) -> ZipDate:
    if znode.stat is None:
        return EARLIEST_ZIP_DATE
    modified = time.gmtime(max(0, znode.stat.mtime // 1000))
    is_representable = modified.tm_year in ZIP_YEARS
    return modified[:6] if is_representable else EARLIEST_ZIP_DATE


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
CONTENT_TYPES = {format: f"application/{format}" for format in ExportFormat}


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
        name = re.sub(r"[^A-Za-z0-9._-]", "_", self.cluster + self.path)
        return f"{name.strip('_')[:MAX_FILE_NAME_CHARS]}.{self.format}"


def znode_to_record(znode: WalkedZnode, options: ExportOptions) -> dict[str, Any]:
    """Return the exported record of a znode, without password hashes in ACLs."""
    record: dict[str, Any] = {"path": znode.path}
    if znode.read_error:
        return record | {"trouble": znode.read_error}
    record["data"], encoding = encode_for_json(znode.value)
    if encoding == "base64":
        record["encoding"] = encoding
    if masking_rules := list_applied_rules(znode.value):
        record["masked"] = len(masking_rules)
    if options.acl and znode.acls is not None:
        entries = stat.describe_acl(znode.acls)
        record["acl"] = [{"scheme": entry.scheme, "id": entry.id, "may": list(entry.permissions)} for entry in entries]
    if options.stat and znode.stat is not None:
        record["stat"] = znode.stat._asdict() | {"ephemeralOwner": hex_id(znode.stat.ephemeralOwner)}
    return record
