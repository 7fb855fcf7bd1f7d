"""The fields of the search form, and which znodes match."""

from __future__ import annotations

import gzip
import zlib
from collections.abc import Callable
from html import unescape
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import cramjam
import lz4.frame
import pytest
from kazoo.protocol.states import ZnodeStat

from tests.support.processes.limited import get_killed
from tests.support.website.site import running_site
from zkdash.common import parsing
from zkdash.features.znodes.crawls_api import summarize_search
from zkdash.features.znodes.search import SearchQuery
from zkdash.web.core.rendering import fragment
from zkdash.znodes import jobs, search
from zkdash.znodes.mark import MARK_BYTES
from zkdash.znodes.masking import MaskedValue
from zkdash.znodes.patterns import MatchMode
from zkdash.znodes.search import Age, Matcher, Search, SearchJob, build_excerpt, parse_search
from zkdash.zookeeper.crawl import Batch

NOW = 1_000_000_000
HOUR = 3_600_000


def stat(**facts: int) -> ZnodeStat:
    plain = dict.fromkeys(ZnodeStat._fields, 0) | {"ctime": NOW - 10 * HOUR, "mtime": NOW - HOUR} | facts
    return ZnodeStat(**plain)


def fits(search: Search, value: bytes | None = b"", **facts: int) -> bool:
    return Matcher(search, NOW).match_stored(value, stat(**facts)) is not None


async def test_search_text_in_the_url_matches_names(tmp_path: Path) -> None:
    async with running_site(tmp_path, "a") as site:
        assert 'value="orders"' in await site.text("/search?q=orders")


def test_search_fields_are_parsed() -> None:
    typed = {
        "name": "a", "name_as": "glob", "data": "b", "data_as": "regex", "case": "1", "owner": "0x1F", "newer": "2h",
        "older": "1 min", "age": "created", "larger": "10k", "smaller": "1.5 MiB", "root": "/x/",
    }  # fmt: skip
    assert parse_search(typed).search == Search(
        "a", MatchMode.GLOB, "b", MatchMode.REGEX, True, 31, 2 * HOUR, 60_000, Age.CREATED, 10_240, 1_572_864, "/x"
    )


def test_all_search_errors_are_reported_together() -> None:
    typed = {
        "name": "(", "name_as": "regex", "data": "x", "data_as": "glob", "owner": "me", "newer": "soon", "larger": "-1",
        "root": "/a/../b",
    }  # fmt: skip
    assert set(parse_search(typed).problems) == {"name", "data", "owner", "newer", "larger", "root"}


def test_search_without_criteria_is_empty() -> None:
    assert not parse_search({"root": "/a", "case": "1", "name_as": "glob"}).search.has_criteria


@pytest.mark.parametrize("text", ["", "1y", "x", "1 2", "-5s", "1e3s", "9" * 13])
def test_durations_need_a_number_and_a_unit(text: str) -> None:
    with pytest.raises(ValueError, match="a number"):
        parsing.parse_duration_ms(text)


def test_text_with_a_slash_is_searched_in_the_whole_path() -> None:
    assert Matcher(Search(name="b/C"), NOW).select_by_name(["/a/b/c", "/a/bc", "/b/c/d"]) == [0, 2]
    assert Matcher(Search(name="b"), NOW).select_by_name(["/a/b", "/b/a"]) == [0]
    assert Matcher(Search(name="b$", name_as=MatchMode.REGEX), NOW).select_by_name(["/a/b", "/b/a"]) == [0]


def test_age_and_size_limits_are_applied() -> None:
    assert fits(Search(newer=2 * HOUR))
    assert not fits(Search(newer=2 * HOUR, age=Age.CREATED))
    assert fits(Search(older=2 * HOUR, age=Age.CREATED))
    assert not fits(Search(larger=10), dataLength=10)
    assert fits(Search(larger=10, smaller=12), dataLength=11)
    assert fits(Search(owner=(1 << 64) - 5), ephemeralOwner=-5)
    assert not fits(Search(data="x"), None)


def test_excerpt_shows_the_context_of_a_match() -> None:
    shown: dict[str, Any] = build_excerpt(b"x" * 100 + b"\xff!" + b"y" * 100, 100, 102)
    assert shown == {"before": "…" + "x" * 60, "match": "\\xff!", "behind": "y" * 60 + "…"}


@pytest.mark.parametrize("character", ["é", "–", "🙂"])
@pytest.mark.parametrize("padding", range(4))
def test_excerpt_splits_no_character(character, padding):
    before = (character * 80 + "x" * padding).encode()
    value = before + f"{'y' * padding}{character * 400}".encode()

    for start, end in ((len(before), len(before) + 1), (len(before) - 1, len(value))):
        assert "\\x" not in "".join(build_excerpt(value, start, end).values())


@pytest.mark.gate
@pytest.mark.parametrize(
    "pack", [gzip.compress, zlib.compress, lz4.frame.compress, lambda data: bytes(cramjam.snappy.compress_raw(data))]
)
def test_compressed_data_is_searched_as_displayed(pack: Callable[[bytes], bytes]) -> None:
    wanted = "hay hay hay needle"
    matcher = Matcher(parse_search({"data": wanted, "larger": "10"}).search, 0)
    text = b"hay " * 20 + b"needle" + b" hay" * 20
    for depth, value in enumerate((pack(text), gzip.compress(pack(text))), 1):
        assert matcher.match_stored(value, stat(dataLength=100)) is None
        assert matcher.may_match_decompressed(value, stat(dataLength=100))
        excerpt, size, _ = matcher.match_decompressed(value, stat(dataLength=100))
        assert excerpt is not None
        assert size >= len(text)
        assert (excerpt["excerpt"]["match"], len(excerpt["packed"])) == (wanted, depth)
    assert matcher.match_decompressed(pack(b"hay " * 20), stat(dataLength=100)) == (None, 80, False)
    assert not matcher.may_match_decompressed(text, stat(dataLength=100))


@pytest.mark.gate
def test_searching_a_decompression_bomb_stops_at_the_limit() -> None:
    bomb = gzip.compress(b"needle" + bytes(50_000_000) + b"haystack")
    matcher = Matcher(parse_search({"data": "needle"}).search, 0)
    excerpt, size, _ = matcher.match_decompressed(bomb, stat(dataLength=100))
    assert excerpt is not None
    assert size == 4 * 1024 * 1024
    assert excerpt["excerpt"]["match"] == "needle"
    assert (
        Matcher(parse_search({"data": "haystack"}).search, 0).match_decompressed(bomb, stat(dataLength=100))[0] is None
    )


@pytest.mark.gate
async def test_value_that_could_not_be_unpacked_counts_as_skipped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(search, "unpack_layers", get_killed)
    container: Any = SimpleNamespace(name="prod", label="prod", config=None)
    job = SearchJob(parse_search({"data": "needle"}).search, (container,))
    value = gzip.compress(b"needle" * 20)

    await job.process_batch(
        job.parts[0], Batch(["/a"], [0], [value], [stat(dataLength=len(value))], (), jobs.NO_PROGRESS)
    )
    assert (job.parts[0].hits, job.parts[0].unopened) == (0, 1)
    job.close()


@pytest.mark.parametrize(
    ("fields", "skipped"), [({"data": "needle"}, 1), ({"data": "needle", "larger": "1M"}, 0), ({"larger": "1M"}, 0)]
)
async def test_search_of_data_says_how_many_values_are_completely_masked(fields, skipped) -> None:
    query = SearchQuery(parse_search(fields), (SimpleNamespace(name="prod", label="prod", config=None),))
    job = SearchJob(query.parsed.search, query.clusters)
    values = [MaskedValue(MARK_BYTES, ["/a"]), MaskedValue(b"password=" + MARK_BYTES, ["password"]), MARK_BYTES]

    batch = Batch(["/a", "/b", "/c"], [0] * 3, values, [stat(dataLength=20)] * 3, (), jobs.NO_PROGRESS)
    await job.process_batch(job.parts[0], batch)
    html = fragment("znodes/_search_run.html", query=query, job=job, total=0)
    assert summarize_search(job)["masked"] == html.count("1 skipped (completely masked)") == skipped
    assert summarize_search(job)["partly_masked"] == skipped

    job.phase = jobs.Phase.DONE
    html = unescape(fragment("znodes/_search_run.html", query=query, job=job, total=0))
    assert html.count("1 znode skipped · Masked secrets in 1 znode weren't searched") == skipped
    job.close()


@pytest.mark.gate
@pytest.mark.parametrize(("text", "hits", "skipped"), [("first", 1, 0), ("last", 0, 1)])
async def test_value_that_is_too_large_to_decompress_counts_as_skipped_unless_it_matches(text, hits, skipped) -> None:
    job = SearchJob(parse_search({"data": text}).search, (SimpleNamespace(name="prod", label="prod", config=None),))
    value = gzip.compress(b"first" + bytes(5_000_000) + b"last", compresslevel=1)

    await job.process_batch(job.parts[0], Batch(["/a"], [0], [value], [stat()], (), jobs.NO_PROGRESS))
    assert (job.parts[0].hits, job.parts[0].unopened) == (hits, skipped)
    job.close()


async def test_total_unpacked_size_of_a_search_is_limited(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(search, "MAX_DECOMPRESSED_BYTES", 10 * 1024 * 1024)
    container: Any = SimpleNamespace(name="prod", label="prod", config=None)
    query = SearchQuery(parse_search({"data": "needle"}), (container,))
    job = SearchJob(query.parsed.search, query.clusters)
    bomb = gzip.compress(b"needle" + bytes(5_000_000))
    stats = [stat(dataLength=len(bomb))] * 10
    for first in (0, 10):
        paths = [f"/n{number}" for number in range(first, first + 10)]
        await job.process_batch(job.parts[0], Batch(paths, [0] * 10, [bomb] * 10, stats, (), jobs.NO_PROGRESS))
    assert (job.parts[0].hits, job.parts[0].unopened, job.decompressed_bytes) == (3, 17, 12 * 1024 * 1024)
    assert "17 compressed values skipped" in fragment("znodes/_search_run.html", query=query, job=job, total=3)
    assert summarize_search(job)["unopened"] == 17
    job.close()


@pytest.mark.parametrize(("clusters", "folded"), [(2, False), (60, True)])
def test_progress_of_many_clusters_is_folded_above_the_results(clusters: int, folded: bool) -> None:
    containers: Any = tuple(SimpleNamespace(name=f"c{number}", label=f"c{number}") for number in range(clusters))
    query = SearchQuery(parse_search({"name": "db"}), containers)
    job = SearchJob(query.parsed.search, query.clusters)
    job.parts[1].phase, job.parts[1].trouble = jobs.Phase.FAILED, "No server answers."
    text = fragment("znodes/_search_run.html", query=query, job=job, total=0)
    assert ("<details" in text) is folded
    if folded:
        assert "Clusters: 1 failed, 59 waiting" in text
        assert text.index("No server answers.") < text.index(">c0<")
    job.close()


@pytest.mark.parametrize("typed", ["dubbo://10.0.0.1", "dubbo%3A%2F%2F", "shop/dubbo://10"])
def test_encoded_name_is_found_as_it_is_shown_and_as_it_is_stored(typed: str) -> None:
    paths = ["/shop/dubbo%3A%2F%2F10.0.0.1%3A20880%2FCart", "/shop/100%"]
    assert Matcher(Search(name=typed), NOW).select_by_name(paths) == [0]
