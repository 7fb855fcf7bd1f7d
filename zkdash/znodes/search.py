"""Search znodes by name, data and stat."""

from __future__ import annotations

import asyncio
import enum
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from kazoo.protocol.states import ZnodeStat

from zkdash.common.parsing import parse_duration_ms, parse_size_bytes
from zkdash.common.worker import Failed, run_limited
from zkdash.znodes.formats.registry import may_be_packed, unpack_layers
from zkdash.znodes.jobs import ClusterCrawl, CompressedCandidate, CrawlJob, ResultFile
from zkdash.znodes.mark import MARK_BYTES
from zkdash.znodes.masking import MaskedValue
from zkdash.znodes.patterns import BadPattern, MatchMode, compile_data_finder, compile_name_matcher
from zkdash.znodes.reader import ClusterReader
from zkdash.znodes.stat import decoded_url, hex_id
from zkdash.zookeeper import InvalidPath, paths
from zkdash.zookeeper.crawl import Batch
from zkdash.zookeeper.protocol import UNSIGNED_64

FIELDS = ("name", "name_as", "data", "data_as", "case", "owner", "newer", "older", "age", "larger", "smaller", "root")
_MULTIBYTE_CHARACTER = re.compile(rb"[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}")
EXCERPT_CONTEXT_BYTES = 60
"""How many bytes are shown before and after a match."""
MAX_EXCERPT_MATCH_BYTES = 240
MAX_DECOMPRESSED_BYTES = 2 * 1024**3
"""How many bytes one search decompresses in total. After that, values are only searched as stored."""


class Age(enum.StrEnum):
    """The timestamp that `newer` and `older` refer to."""

    MODIFIED = "modified"
    CREATED = "created"


@dataclass(frozen=True, slots=True)
class Search:
    """The search criteria. Those that are empty or None match everything. Times are ages in ms, sizes are in bytes."""

    name: str = ""
    name_as: MatchMode = MatchMode.TEXT
    data: str = ""
    data_as: MatchMode = MatchMode.TEXT
    case: bool = False
    owner: int | None = None
    newer: int | None = None
    older: int | None = None
    age: Age = Age.MODIFIED
    larger: int | None = None
    smaller: int | None = None
    root: str = "/"

    @property
    def has_criteria(self) -> bool:
        """Whether any search criteria are set."""
        return bool(self.name or self.needs_data)

    @property
    def needs_data(self) -> bool:
        """Whether the search has to read more than the znodes' names."""
        limits = (self.owner, self.newer, self.older, self.larger, self.smaller)
        return bool(self.data) or any(limit is not None for limit in limits)


@dataclass(frozen=True, slots=True)
class ParsedSearch:
    """A parsed search, the entered text of its fields, and an error message for each invalid field."""

    search: Search
    typed: Mapping[str, str]
    problems: Mapping[str, str]


@dataclass(slots=True)
class _FieldReader:
    typed: Mapping[str, str]
    problems: dict[str, str] = field(default_factory=dict)

    def parse(self, field_name: str, parse_text: Callable[[str], Any], allowed_forms: str = "") -> Any:
        """Return a field's value; None if it's empty or invalid. Without `allowed_forms`, the error names them."""
        text = self.typed.get(field_name, "").strip()
        if not text:
            return None
        try:
            return parse_text(text)
        except ValueError as error:
            self.problems[field_name] = (
                f"{LABELS[field_name]}: “{text[:60]}” is invalid: enter {allowed_forms or error}."
            )
            return None

    def check_pattern(self, field_name: str, mode: MatchMode, compile_pattern: Callable[..., object]) -> None:
        try:
            compile_pattern(self.typed.get(field_name, ""), mode)
        except BadPattern as error:
            self.problems[field_name] = f"{LABELS[field_name]}: {error}"


LABELS = {
    "name": "Name", "name_as": "Name", "data": "Data", "data_as": "Data", "owner": "Owner session",
    "newer": "Newer than", "older": "Older than", "age": "Age", "larger": "Larger than",
    "smaller": "Smaller than", "root": "Path",
}  # fmt: skip


def parse_search(typed: Mapping[str, str]) -> ParsedSearch:
    """Parse the fields of a search (FIELDS). Invalid ones are left out and described in `problems`."""
    reader = _FieldReader(typed)
    mode_names = ", ".join(MatchMode)
    search = Search(
        name=typed.get("name", ""),
        name_as=reader.parse("name_as", MatchMode, mode_names) or MatchMode.TEXT,
        data=typed.get("data", ""),
        data_as=reader.parse("data_as", MatchMode, mode_names) or MatchMode.TEXT,
        case=typed.get("case", "") == "1",
        owner=reader.parse("owner", _parse_session_id, "a session ID such as 0x1000a2b3c4d0000"),
        newer=reader.parse("newer", parse_duration_ms),
        older=reader.parse("older", parse_duration_ms),
        age=reader.parse("age", Age, ", ".join(Age)) or Age.MODIFIED,
        larger=reader.parse("larger", parse_size_bytes),
        smaller=reader.parse("smaller", parse_size_bytes),
    )
    try:
        search = replace(search, root=paths.from_text(typed.get("root", "").strip() or "/"))
    except InvalidPath as error:
        reader.problems["root"] = f"{LABELS['root']}: {error}"
    if search.name:
        reader.check_pattern("name", search.name_as, compile_name_matcher)
    if search.data:
        reader.check_pattern("data", search.data_as, compile_data_finder)
    return ParsedSearch(search, typed, reader.problems)


class DecompressedMatch(NamedTuple):
    """The details of a match or None, how many bytes were decompressed, and whether the rest may hide a match."""

    details: dict[str, Any] | None
    decompressed_bytes: int
    is_incomplete: bool = False


class Matcher:
    """Tests whether znodes match a search. The constructor raises BadPattern."""

    def __init__(self, search: Search, now_ms: int) -> None:
        self._search = search
        self._matches_whole_path = search.name_as is not MatchMode.GLOB and "/" in search.name
        self._matches_name = (
            compile_name_matcher(search.name, search.name_as, case_sensitive=search.case) if search.name else None
        )
        self._find_in_data = (
            compile_data_finder(search.data, search.data_as, case_sensitive=search.case) if search.data else None
        )
        self._since = now_ms - search.newer if search.newer is not None else None
        self._until = now_ms - search.older if search.older is not None else None

    def select_by_name(self, znode_paths: list[str]) -> list[int]:
        """Return the indexes of the paths whose name matches. Text with a slash is matched against the whole path."""
        if self._matches_name is None:
            return list(range(len(znode_paths)))
        names = znode_paths if self._matches_whole_path else [path.rpartition("/")[2] for path in znode_paths]
        matches = self._matches_name
        return [
            index for index, name in enumerate(names) if matches(name) or ("%" in name and matches(_decode_urls(name)))
        ]

    def match_stored(self, value: bytes | None, stat: ZnodeStat) -> dict[str, Any] | None:
        """Match a znode's data and stat, without decompressing. Returns the details of the match, or None."""
        details = self.match_stat(stat)
        if details is None or self._find_in_data is None:
            return details
        span = self._find_in_data(value) if value else None
        if value is None or span is None:
            return None
        return details | {"excerpt": build_excerpt(value, *span)}

    def may_match_unmasked(self, value: bytes | None, stat: ZnodeStat) -> bool:
        """Return whether the data is wanted, but has masked secrets. This says nothing about what it contains."""
        if self._find_in_data is None or not isinstance(value, MaskedValue):
            return False
        return self.match_stat(stat) is not None

    def may_match_decompressed(self, value: bytes | None, stat: ZnodeStat) -> bool:
        """Return whether the value may contain a match in compressed data, so that it's worth decompressing."""
        if self._find_in_data is None or not value:
            return False
        return may_be_packed(value) and self.match_stat(stat) is not None

    def match_decompressed(self, value: bytes, stat: ZnodeStat) -> DecompressedMatch:
        """Match a znode's decompressed data and its stat. This may take about 10 ms. Raises Failed."""
        layers, content, problem = run_limited(unpack_layers, value)
        decompressed_bytes = sum(layer.size for layer in layers)
        if not layers or self._find_in_data is None:
            return DecompressedMatch(None, decompressed_bytes)

        details = self.match_stat(stat)
        span = self._find_in_data(content)
        if details is None or span is None:
            return DecompressedMatch(None, decompressed_bytes, is_incomplete=bool(problem))

        details["excerpt"] = build_excerpt(content, *span)
        details["packed"] = [layer.name for layer in layers]
        return DecompressedMatch(details, decompressed_bytes)

    def match_stat(self, stat: ZnodeStat) -> dict[str, Any] | None:
        """Return the details of a match that come from the stat; None if the stat doesn't match."""
        search = self._search
        if search.owner is not None and stat.ephemeralOwner & UNSIGNED_64 != search.owner:
            return None

        timestamp = stat.ctime if search.age is Age.CREATED else stat.mtime
        if self._since is not None and timestamp < self._since:
            return None
        if self._until is not None and timestamp > self._until:
            return None

        size = stat.dataLength
        if search.larger is not None and size <= search.larger:
            return None
        if search.smaller is not None and size >= search.smaller:
            return None

        return {
            "size": size,
            "created": stat.ctime,
            "modified": stat.mtime,
            "owner": hex_id(stat.ephemeralOwner) if stat.ephemeralOwner else None,
        }


def _decode_urls(path: str) -> str:
    """Return a name or a path as the tree shows it."""
    return "/".join(decoded_url(name) or name for name in path.split("/"))


def build_excerpt(value: bytes, start: int, end: int) -> dict[str, str]:
    r"""Return a match with some context. Bytes that aren't UTF-8 are shown as \xNN."""
    start, _ = _find_character_around(value, start)
    _, end = _find_character_around(value, min(end, start + MAX_EXCERPT_MATCH_BYTES))
    context_start, _ = _find_character_around(value, max(0, start - EXCERPT_CONTEXT_BYTES))
    _, context_end = _find_character_around(value, end + EXCERPT_CONTEXT_BYTES)

    text_before = _decode_with_escapes(value[context_start:start])
    if context_start > 0:
        text_before = f"…{text_before}"
    text_behind = _decode_with_escapes(value[end:context_end])
    if context_end < len(value):
        text_behind = f"{text_behind}…"
    return {"before": text_before, "match": _decode_with_escapes(value[start:end]), "behind": text_behind}


def _find_character_around(value: bytes, at: int) -> tuple[int, int]:
    """Return the start and end of the UTF-8 character that a cut at this place would split; else that place twice."""
    for character in _MULTIBYTE_CHARACTER.finditer(value, max(0, at - 3), at + 3):
        if character.start() < at < character.end():
            return character.span()
    return at, at


def _decode_with_escapes(data: bytes) -> str:
    return data.decode(errors="backslashreplace")


def _parse_session_id(text: str) -> int:
    session_id = int(text, 16 if text.lower().startswith("0x") else 10)
    if not 0 < abs(session_id) <= UNSIGNED_64:
        raise ValueError
    return session_id & UNSIGNED_64


class SearchJob(CrawlJob):
    """A search. `hits` has a record for each match: cluster, path and details."""

    def __init__(self, search: Search, clusters: tuple[ClusterReader, ...]) -> None:
        super().__init__(clusters, search.root, data=search.needs_data)
        self.search = search
        self.hits = ResultFile()
        self.decompressed_bytes = 0
        self._matcher = Matcher(search, self.began_at)

    async def process_batch(self, crawl: ClusterCrawl, batch: Batch) -> None:
        matcher = self._matcher
        for index in matcher.select_by_name(list(batch.paths)):
            hit: dict[str, Any] = {
                "cluster": crawl.cluster.name,
                "path": batch.paths[index],
                "children": batch.children[index],
            }
            if not self.search.needs_data:
                self._add_hit(crawl, hit)
                continue

            value = batch.data[index]
            stat = batch.stats[index]
            details = matcher.match_stored(value, stat)
            if details is not None:
                self._add_hit(crawl, hit | details)
            elif matcher.may_match_unmasked(value, stat):
                if value == MARK_BYTES:
                    crawl.masked += 1
                else:
                    crawl.partly_masked += 1
            elif value and matcher.may_match_decompressed(value, stat):
                crawl.compressed_candidates.append(CompressedCandidate(hit, value, stat))
        await self.finish_batch(crawl)

    async def finish_batch(self, crawl: ClusterCrawl) -> None:
        while crawl.compressed_candidates:
            if self.decompressed_bytes >= MAX_DECOMPRESSED_BYTES:
                crawl.unopened += len(crawl.compressed_candidates)
                crawl.compressed_candidates.clear()
                return
            hit, value, stat = crawl.compressed_candidates[0]
            try:
                match = await asyncio.to_thread(self._matcher.match_decompressed, value, stat)
            except Failed:
                match = DecompressedMatch(None, 0, is_incomplete=True)
            del crawl.compressed_candidates[0]
            self.decompressed_bytes += match.decompressed_bytes
            if match.details is not None:
                self._add_hit(crawl, hit | match.details)
            elif match.is_incomplete:
                crawl.unopened += 1

    def _add_hit(self, crawl: ClusterCrawl, hit: dict[str, Any]) -> None:
        self.hits.add(hit)
        crawl.hits += 1

    def close(self) -> None:
        self.hits.close()
