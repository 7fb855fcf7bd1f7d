"""Compare what zkdash has recorded and sent with what clients saw. Times are seconds since 1970."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from itertools import pairwise
from typing import Any

MUST_RECORD_S = 8
"""A shorter gap in the writes may go unrecorded."""
MUST_NOTIFY_S = 25
EDGE_ERROR_S = 3
_MIN_GAP_S = 1
_HARMLESS_GAP_S = 3
_HARMLESS_EPISODES = ("kill_follower", "cut", "cut_briefly", "restart_zkdash")
"""A frozen follower may cost its clients their sessions."""
_NAME_BY_WORDS = {"has no quorum": "No quorum", "has quorum again": "No quorum", "stalled": "Writes stalled"}
_NAME_BY_WORDS |= {"is unreachable": "Unreachable", "is connected again": "Unreachable"}


@dataclass(frozen=True)
class Episode:
    """Something that was done, until all was calm again. `fault` is what an outage in it should be blamed on."""

    name: str
    start: float
    end: float
    victims: tuple[str, ...] = ()
    fault: str = ""


@dataclass(frozen=True)
class Observed:
    """The times of the clients' successful writes, zkdash's records from its API, and its messages with their times."""

    writes: Sequence[float]
    records: Sequence[dict[str, Any]]
    titles: Sequence[tuple[float, str]]

    def find_gap(self, episode: Episode) -> tuple[float, float]:
        """Return the longest time in which no client could write; it's empty if there was none."""
        gaps = [gap for gap in pairwise(self.writes) if gap[1] - gap[0] > _MIN_GAP_S]
        own = [gap for gap in gaps if episode.start < gap[1] <= episode.end]
        return max(own, key=lambda gap: gap[1] - gap[0], default=(episode.start, episode.start))

    def find_records(self, episode: Episode) -> list[dict[str, Any]]:
        """Return those that began in an episode. Probes may date one a moment before its cause."""
        return [one for one in self.records if episode.start <= get_span(one)[0] + EDGE_ERROR_S < episode.end]

    def find_titles(self, episode: Episode) -> list[str]:
        return [title for at, title in self.titles if episode.start <= at < episode.end]


def get_span(record: dict[str, Any]) -> tuple[float, float]:
    start, end = record["started_at"], record["ended_at"] or "9999-01-01T00:00:00Z"
    return datetime.fromisoformat(start).timestamp(), datetime.fromisoformat(end).timestamp()


def find_mistakes(episode: Episode, observed: Observed) -> Iterator[str]:
    gap_start, gap_end = observed.find_gap(episode)
    down_s = gap_end - gap_start
    records = observed.find_records(episode)
    outages = [record for record in records if record["kind"] == "downtime"]
    titles = observed.find_titles(episode)
    criticals = [title for title in titles if title.startswith("Critical")]

    if down_s >= MUST_RECORD_S and not outages:
        yield f"missed: {down_s:.1f} s without writes aren't an outage"
    if outages and not down_s:
        yield "invented: downtime, although every write succeeded"
    if outages and len(records) > 1 and episode.name != "rolling_restart":
        yield f"split: {len(records)} records"
    if outages and down_s:
        yield from _check_outage(outages[0], episode, (gap_start, gap_end), titles)

    is_cut_off = episode.name == "cut"  # LOST is sent in any case
    if (down_s >= MUST_NOTIFY_S or is_cut_off) and not criticals:
        yield "silent: nothing critical was sent"
    if down_s < _HARMLESS_GAP_S and not is_cut_off and titles:
        yield f"noise: {titles}"


def check_verdict(
    answer: dict[str, Any], start: float, end: float, episodes: Sequence[Episode], observed: Observed
) -> Iterator[str]:
    """Compare the answer to "Was it ZooKeeper?" for a range with the writes in it and around it."""
    gaps = [gap for gap in pairwise(observed.writes) if gap[1] - gap[0] > _MIN_GAP_S]
    is_down = any(since < end - EDGE_ERROR_S and until > start + EDGE_ERROR_S for since, until in gaps)
    nearby = [each for each in episodes if each.start < end + EDGE_ERROR_S and each.end > start]
    is_calm = all(each.name in _HARMLESS_EPISODES for each in nearby)
    has_whole_cut = any(each.name == "cut" and start < each.start and each.end < end for each in nearby)
    is_unseen = has_whole_cut or end < observed.writes[0]

    says = f"{answer['title']!r} from {answer['since']} to {answer['until']}"
    if answer["verdict"] == "no-sign" and is_down:
        yield f"denied: {says}, but no client could write for a while"
    if answer["verdict"] == "no-sign" and is_unseen:
        yield f"unseen: {says}, but zkdash didn't see all of it"
    if answer["verdict"] == "trouble" and is_calm and not is_down:
        yield f"invented: {says}, but the ensemble kept serving: {answer}"


def _check_outage(
    outage: dict[str, Any], episode: Episode, gap: tuple[float, float], titles: Sequence[str]
) -> Iterator[str]:
    start_error, end_error = (recorded - true for recorded, true in zip(get_span(outage), gap, strict=True))
    if max(abs(start_error), abs(end_error)) > EDGE_ERROR_S:
        yield f"times: the start is off by {start_error:+.1f} s, the end by {end_error:+.1f} s"

    if outage["fault"] != episode.fault or not all(victim in outage["cause"] for victim in episode.victims):
        yield f"cause: [{outage['fault']}] {outage['cause']}"
    if (outage["story"]["whose"], outage["story"]["sentence"]) != (outage["fault"], outage["cause"]):
        yield f"cause: the story says [{outage['story']['whose']}] {outage['story']['sentence']}"

    names = {outage["title"], *(name for words, name in _NAME_BY_WORDS.items() for title in titles if words in title)}
    if len(names) > 1:
        yield f"names: {sorted(names)}"
