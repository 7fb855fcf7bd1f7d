"""Turn the JSON lines of a search or comparison into one response that is small enough for an assistant."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterable, Iterator
from typing import Any

import aiohttp
import orjson

from zkdash.common.bodies import BodyTooLarge

MAX_WAIT_S = 45.0
"""Many assistants give up on a tool after a minute."""
MAX_RESULTS_BYTES = 50_000
MAX_DIFF_BYTES = 10_000
MAX_LISTED_CLUSTERS = 20
DESCRIPTION = (
    "Returns `results`, the totals in `end`, and `complete`. If that is false, results may be missing, and `notes` "
    "says why."
)
SCOPE_NOTE = "Masked secrets and znodes that you have no access to are never searched or compared."
NARROW_DOWN = "Choose a smaller subtree, or narrow the request in another way."


async def collect_results(pieces: AsyncIterable[bytes]) -> str:
    """Return what arrives within the limits of time and size as a JSON object, which says whether that is all."""
    results: list[dict[str, Any]] = []
    end = None
    try:
        async with asyncio.timeout(MAX_WAIT_S):
            end = await _read_results(pieces, results)
        gaps = list(_describe_gaps(end)) if end else [f"These are only the first results. {NARROW_DOWN}"]
    except TimeoutError:
        gaps = [f"Not finished after {MAX_WAIT_S:.0f} s. {NARROW_DOWN}"]
    except BodyTooLarge:
        gaps = [f"The response is too large. {NARROW_DOWN}"]
    except aiohttp.ClientError, EOFError, ValueError:
        gaps = ["zkdash's response was cut off. Try again."]

    notes = [*gaps, SCOPE_NOTE]
    if end and len(clusters := end.get("clusters", ())) > MAX_LISTED_CLUSTERS:
        end["clusters"] = sorted(clusters, key=_is_complete)[:MAX_LISTED_CLUSTERS]
        notes.append(f"`end` lists {MAX_LISTED_CLUSTERS} of {len(clusters):,} clusters, incomplete ones first.")
    return orjson.dumps({"complete": not gaps, "notes": notes, "end": end, "results": results}).decode()


async def _read_results(pieces: AsyncIterable[bytes], results: list[dict[str, Any]]) -> dict[str, Any] | None:
    """Fill `results`, and return how the crawl ended; None if not all of them fit. Raises EOFError."""
    free_bytes = MAX_RESULTS_BYTES
    unfinished_line = b""
    async for piece in pieces:
        *lines, unfinished_line = (unfinished_line + piece).split(b"\n")
        for line in lines:
            record = orjson.loads(line)
            if "end" in record:
                return dict(record["end"])
            record.get("data", {}).pop("marks", None)  # an assistant only needs the lines
            if len(line) > MAX_DIFF_BYTES and "data" in record:  # it would crowd out the other differences
                record["data"] |= {"lines": [], "note": "The diff is too long. Read both znodes with getZnode."}
            free_bytes -= len(orjson.dumps(record))
            if free_bytes < 0:
                return None
            results.append(record)
    raise EOFError


def _describe_gaps(end: dict[str, Any]) -> Iterator[str]:
    """Yield the reasons why a crawl that has ended may have missed results."""
    if end["phase"] != "done":
        yield "zkdash couldn't finish: see `phase` and `trouble` in `end`."
    if end.get("unreadable") or any(map(_has_skipped_znodes, end.get("clusters", ()))):
        yield "Some znodes were skipped, because their ACL denies zkdash access or they are too large."
    if end.get("unopened"):
        yield "Some compressed values weren't searched."
    if end.get("masked") or end.get("partly_masked"):
        yield "Some values weren't searched or compared, because all or part of them is masked."


def _is_complete(crawl: dict[str, Any]) -> bool:
    return crawl["phase"] == "done" and not _has_skipped_znodes(crawl)


def _has_skipped_znodes(crawl: dict[str, Any]) -> bool:
    return bool(crawl["denied"] or crawl["too_large"])
