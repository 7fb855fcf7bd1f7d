"""Fit a message into what a receiver can show. Pure functions."""

from __future__ import annotations

import re
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from zkdash.alerts.deliveries import Delivery, DeliveryKind
from zkdash.alerts.notifiers import Message, thread_of

_MOST_WHOLE = 20
_SHORTEST_LINE = 200
_FIRST_LINES = 3
_LAST_LINES = 3
_MAY_BE_FILTERED = (DeliveryKind.RESOLVED.value, DeliveryKind.ACKNOWLEDGED.value)
"""Pagers get these messages without some of the incidents that their text describes."""
_MARKDOWN = re.compile(r"https?://\S+|[\\`*~|<\[]|(?<!\w)_|_(?!\w)|^[-+#>]", re.M)


@dataclass(frozen=True, slots=True)
class Page:
    """What a pager shows as one incident: the most severe one of a thread, and the text about all of them."""

    thread: str
    title: str
    text: str
    severity: str
    cluster: str = "zkdash"
    url: str = ""
    reopened: bool = False
    """Whether it was acknowledged, and something worse has happened since. Pagers only notify of a new incident."""


def pages(delivery: Delivery, message: Message, longest: int, size: Callable[[str], int] = len) -> list[Page]:
    """Return an incident for each thread of a message, or one for a test. `longest` is the limit of their texts."""
    data, threads = message["data"], defaultdict[str, list[Mapping[str, Any]]](list)
    if delivery.kind is DeliveryKind.TEST:
        return [Page(delivery.id, data["title"], data["text"], "info", url=data.get("url") or "")]
    for incident in data["incidents"]:
        threads[thread_of(incident)].append(incident)
    reopened = message.get("reopened", ())
    return [
        _page(data, incidents, fitted(texts(data, incidents), longest, size), thread in reopened)
        for thread, incidents in threads.items()
    ]


def _page(data: Mapping[str, Any], incidents: Sequence[Mapping[str, Any]], text: str, reopened: bool) -> Page:
    first, causes = incidents[0], len({incident.get("group") for incident in incidents})
    title = first.get("headline", data["title"]) + (f", and {causes - 1} more" if causes > 1 else "")
    clusters = {name for incident in incidents for name in incident.get("clusters", [incident["cluster"]])}
    place = ", ".join(sorted(clusters)) if len(clusters) < 4 else f"{len(clusters)} clusters"
    return Page(thread_of(first), title, text, first["severity"], place, first.get("url") or "", reopened)


def texts(data: Mapping[str, Any], incidents: Sequence[Mapping[str, Any]] | None = None) -> list[str]:
    """Return the paragraphs of a message, or those about some of its incidents, the most important one first."""
    doubt = f"zkdash itself may have a problem: {data['doubt']}\n\n" if data.get("doubt") else ""
    described = []
    if incidents is not None and (data.get("kind") in _MAY_BE_FILTERED or len(incidents) < len(data["incidents"])):
        described = [incident["text"] for incident in incidents if incident.get("text")]
    first, *rest = described or data["text"].removeprefix(doubt).split("\n\n")
    return [doubt + first, *rest]


def fitted(parts: Sequence[str], longest: int, size: Callable[[str], int] = len) -> str:
    """Join texts about incidents to one of at most `longest`.

    If they don't fit, or are too many to read, only the first one is whole, or none. The next ones have one line
    each, and the rest is counted. If even the first one doesn't fit, its long lines are shortened, because the last one
    is a link.
    """
    whole = "\n\n".join(parts)
    if size(whole) <= longest and len(parts) <= _MOST_WHOLE:
        return whole
    if len(parts) == 1 and size(narrowed(whole, _SHORTEST_LINE)) <= longest:
        widths = range(_SHORTEST_LINE, len(whole))
        fitting = bisect_right(widths, longest, key=lambda width: size(narrowed(whole, width)))
        return narrowed(whole, widths[fitting - 1])
    if len(parts) == 1 and len(lines := whole.split("\n")) > _FIRST_LINES + _LAST_LINES:
        return fitted([_without_a_line(lines)], longest, size)
    if size(parts[0]) > longest:
        parts = [narrowed(parts[0], _SHORTEST_LINE), *parts[1:]]

    def shortened(number: int, first: str) -> str:
        heads = [part.partition("\n")[0] for part in parts[bool(first) : number]]
        more = [f"… and {len(parts) - number} more."] if number < len(parts) else []
        return "\n\n".join(filter(None, [first, "\n".join(heads + more)]))

    def most(first: str) -> int:
        return bisect_right(range(1, len(parts) + 1), longest, key=lambda number: size(shortened(number, first)))

    with_details, without = most(parts[0]), most("")
    if with_details and (with_details == len(parts) or without < len(parts)):
        return shortened(with_details, parts[0])
    return shortened(without, "") if without else cut(parts[0], longest, size)


def _without_a_line(lines: Sequence[str]) -> str:
    """Shorten a paragraph in its middle, where the details of single clusters are, and mark the gap."""
    return "\n".join([*lines[: -_LAST_LINES - 2], "…", *lines[-_LAST_LINES:]])


def narrowed(text: str, width: int) -> str:
    """Return the text with each line cut to a width."""
    return "\n".join(cut(line, width) for line in text.split("\n"))


def cut(text: str, longest: int, size: Callable[[str], int] = len) -> str:
    """Return the text, or as much of its beginning as fits."""
    if size(text) <= longest:
        return text
    return text[: bisect_right(range(1, len(text)), longest, key=lambda end: size(f"{text[:end]}…"))] + "…"


def markdown(text: str) -> str:
    """Escape what Markdown would format. URLs stay as they are."""
    return _MARKDOWN.sub(lambda sign: sign[0] if sign[0][1:] else f"\\{sign[0]}", text)
