"""Fit a message into what a receiver can show. Pure functions."""

from __future__ import annotations

import re
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from zkdash.alerts.deliveries import Delivery, DeliveryKind, list_clusters
from zkdash.alerts.notifiers import Message, tags_of, thread_of
from zkdash.common.tags import MAX_TAGS

_MAX_FULL_PARAGRAPHS = 20
_MIN_LINE_WIDTH = 200
_KEPT_FIRST_LINES = 3
_KEPT_LAST_LINES = 3
_MAX_NAMED_CLUSTERS = 3
_MAX_TAG_DETAIL_LENGTH = 250
"""The details of a Jira alert have 8,000 characters at most."""
_KINDS_WITH_FILTERED_INCIDENTS = (DeliveryKind.RESOLVED.value, DeliveryKind.ACKNOWLEDGED.value)
"""Pagers get these messages without some of the incidents that their text describes."""
_URL_OR_MARKDOWN_SIGN = re.compile(r"(?P<url>https?://\S+)|[\\`*~|<\[]|(?<!\w)_|_(?!\w)|^[-+#>]", re.M)


@dataclass(frozen=True, slots=True)
class PagerIncident:
    """What a pager shows as one incident: the most severe one of a thread, and the text about all of them."""

    thread: str
    title: str
    text: str
    severity: str
    cluster: str = "zkdash"
    url: str = ""
    values_by_tag: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """A tag has several values if its clusters differ."""

    @property
    def tag_details(self) -> dict[str, str]:
        """The tags as details, such as {"team": "payments, search"}."""
        tags = list(self.values_by_tag.items())[:MAX_TAGS]
        return {key: cut(", ".join(values), _MAX_TAG_DETAIL_LENGTH) for key, values in tags}


def build_pager_incidents(
    delivery: Delivery, message: Message, max_size: int, measure: Callable[[str], int] = len
) -> list[PagerIncident]:
    """Return an incident for each thread of a message, or one for a test. `max_size` limits their texts."""
    data = message["data"]
    if delivery.kind is DeliveryKind.TEST:
        url = data.get("url") or ""
        values_by_tag = {key: [value] for key, value in tags_of(data).items()}
        text = cut(data["text"], max_size, measure) if delivery.is_requested_test else data["text"]
        return [PagerIncident(delivery.id, data["title"], text, "info", url=url, values_by_tag=values_by_tag)]

    incidents_by_thread: dict[str, list[Mapping[str, Any]]] = defaultdict(list)
    for incident in data["incidents"]:
        incidents_by_thread[thread_of(incident)].append(incident)

    return [
        PagerIncident(
            thread=thread,
            title=_write_title(incidents, default=data["title"]),
            text=fit_paragraphs(extract_paragraphs(data, incidents), max_size, measure),
            severity=incidents[0]["severity"],
            cluster=_describe_clusters(incidents),
            url=incidents[0].get("url") or "",
            values_by_tag=_collect_tags(incidents),
        )
        for thread, incidents in incidents_by_thread.items()
    ]


def _write_title(incidents: Sequence[Mapping[str, Any]], *, default: str) -> str:
    title: str = incidents[0].get("headline", default)
    other_cause_count = len({incident.get("group") for incident in incidents}) - 1
    return f"{title}, and {other_cause_count} more" if other_cause_count else title


def _describe_clusters(incidents: Sequence[Mapping[str, Any]]) -> str:
    clusters = set()
    for incident in incidents:
        clusters.update(incident.get("clusters", [incident["cluster"]]))

    if len(clusters) > _MAX_NAMED_CLUSTERS:
        return f"{len(clusters)} clusters"
    return ", ".join(sorted(clusters))


def _collect_tags(incidents: Sequence[Mapping[str, Any]]) -> dict[str, list[str]]:
    values_by_tag: dict[str, set[str]] = defaultdict(set)
    for incident in incidents:
        for cluster in list_clusters(incident):
            for key, value in tags_of(incident, cluster).items():
                values_by_tag[key].add(value)
    return {key: sorted(values) for key, values in values_by_tag.items()}


def extract_paragraphs(data: Mapping[str, Any], incidents: Sequence[Mapping[str, Any]] | None = None) -> list[str]:
    """Return the paragraphs of a message, or those about some of its incidents, the most important one first."""
    own_problem_notice = f"zkdash itself may have a problem: {data['doubt']}\n\n" if data.get("doubt") else ""

    paragraphs = []
    if incidents is not None:
        is_subset = len(incidents) < len(data["incidents"])
        text_may_cover_other_incidents = is_subset or data.get("kind") in _KINDS_WITH_FILTERED_INCIDENTS
        if text_may_cover_other_incidents:
            paragraphs = [incident["text"] for incident in incidents if incident.get("text")]
    if not paragraphs:
        paragraphs = data["text"].removeprefix(own_problem_notice).split("\n\n")

    paragraphs[0] = own_problem_notice + paragraphs[0]
    return paragraphs


def fit_paragraphs(paragraphs: Sequence[str], max_size: int, measure: Callable[[str], int] = len) -> str:
    """Join paragraphs about incidents to a text of at most `max_size`.

    If they don't fit, or are too many to read, only the first one stays complete, or none. The next ones keep their
    first line, and the rest is counted. A single paragraph loses the ends of long lines, and then lines in its middle,
    because its last line is a link.
    """
    text = "\n\n".join(paragraphs)
    if measure(text) <= max_size and len(paragraphs) <= _MAX_FULL_PARAGRAPHS:
        return text

    if len(paragraphs) == 1:
        if measure(_cut_each_line(text, _MIN_LINE_WIDTH)) <= max_size:
            return _cut_lines_until_fitting(text, max_size, measure)
        lines = text.split("\n")
        if len(lines) > _KEPT_FIRST_LINES + _KEPT_LAST_LINES:
            return fit_paragraphs([_drop_middle_line(lines)], max_size, measure)
        beginning, _, link = text.rpartition("\n")
        if beginning and "://" in link and (room := max_size - measure(f"\n{link}")) >= max_size // 2:
            return f"{cut(beginning, room, measure)}\n{link}"

    if measure(paragraphs[0]) > max_size:
        paragraphs = [_cut_each_line(paragraphs[0], _MIN_LINE_WIDTH), *paragraphs[1:]]
    return _fit_as_summary(paragraphs, max_size, measure)


def _fit_as_summary(paragraphs: Sequence[str], max_size: int, measure: Callable[[str], int]) -> str:
    """Keep the first paragraph complete, unless only without it all of them can be named."""

    def count_fitting_paragraphs(*, with_details: bool) -> int:
        counts = range(1, len(paragraphs) + 1)
        return bisect_right(
            counts, max_size, key=lambda count: measure(_write_summary(paragraphs, count, with_details))
        )

    count_with_details = count_fitting_paragraphs(with_details=True)
    count_without_details = count_fitting_paragraphs(with_details=False)
    details_crowd_out_headlines = count_without_details == len(paragraphs) and count_with_details < len(paragraphs)

    if count_with_details and not details_crowd_out_headlines:
        return _write_summary(paragraphs, count_with_details, with_details=True)
    if count_without_details:
        return _write_summary(paragraphs, count_without_details, with_details=False)
    return cut(paragraphs[0], max_size, measure)


def _write_summary(paragraphs: Sequence[str], kept_count: int, with_details: bool) -> str:
    """Return the first lines of `kept_count` paragraphs, and count the rest.

    `with_details`: the first one is complete.
    """
    first_paragraph = paragraphs[0] if with_details else ""
    first_headline_index = 1 if first_paragraph else 0
    lines = [paragraph.partition("\n")[0] for paragraph in paragraphs[first_headline_index:kept_count]]
    if kept_count < len(paragraphs):
        lines.append(f"… and {len(paragraphs) - kept_count} more.")
    return "\n\n".join(part for part in (first_paragraph, "\n".join(lines)) if part)


def _drop_middle_line(lines: Sequence[str]) -> str:
    """Shorten a paragraph in its middle, where the details of single clusters are, and mark the gap."""
    last_lines = lines[-_KEPT_LAST_LINES:]
    first_lines = lines[:-_KEPT_LAST_LINES][:-2]  # one line makes room for the "…", and one more goes
    return "\n".join([*first_lines, "…", *last_lines])


def _cut_lines_until_fitting(text: str, max_size: int, measure: Callable[[str], int]) -> str:
    widths = range(_MIN_LINE_WIDTH, len(text))
    fitting_count = bisect_right(widths, max_size, key=lambda width: measure(_cut_each_line(text, width)))
    return _cut_each_line(text, widths[fitting_count - 1])


def _cut_each_line(text: str, width: int) -> str:
    return "\n".join(cut(line, width) for line in text.split("\n"))


def cut(text: str, longest: int, size: Callable[[str], int] = len) -> str:
    """Return the text, or as much of its beginning as fits."""
    if size(text) <= longest:
        return text
    fitting_length = bisect_right(range(1, len(text)), longest, key=lambda length: size(f"{text[:length]}…"))
    return f"{text[:fitting_length]}…"


def escape_markdown(text: str) -> str:
    """Escape what Markdown would format. URLs stay as they are."""
    return _URL_OR_MARKDOWN_SIGN.sub(lambda match: match["url"] or f"\\{match[0]}", text)
