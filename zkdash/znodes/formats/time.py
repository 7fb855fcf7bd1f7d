"""Data that is a time, as text or as bytes."""

from __future__ import annotations

import re
from datetime import UTC, datetime
from typing import NamedTuple

from zkdash.znodes.formats import Body, Confidence, Content, Fact, Facts, Format, Guess

DIGITS = re.compile(r"\s*(\d{9,13})\s*", re.ASCII)
MAX_TEXT_BYTES = 100
PLAUSIBLE_FROM_S = 946_684_800
"""2000-01-01. Times from then until the end of 2099 are plausible."""
PLAUSIBLE_UNTIL_S = 4_102_444_800


class _EpochTime(NamedTuple):
    """A number read as a time. `source` says how it was stored."""

    number: int
    unit: str
    source: str

    def to_datetime(self) -> datetime:
        seconds, milliseconds = (self.number, 0) if self.unit == "seconds" else divmod(self.number, 1000)
        return datetime.fromtimestamp(seconds, UTC).replace(microsecond=milliseconds * 1000)


def guess_time(content: Content) -> Guess | None:
    """Recognise numbers that are times between 2000 and 2099."""
    return Guess(Confidence.LIKELY) if _find_plausible_times(content) else None


def show_time(content: Content) -> Body:
    """Return the time in UTC, with its unit and encoding."""
    rows: list[Fact] = []
    for epoch_time in _find_plausible_times(content):
        moment = epoch_time.to_datetime()
        readable = moment.isoformat(sep=" ", timespec="milliseconds" if moment.microsecond else "seconds")
        rows.append(Fact("UTC", readable.removesuffix("+00:00"), epoch_time.source))
        rows.append(Fact("ISO 8601", moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")))
        rows.append(Fact("Weekday", moment.strftime("%A")))
        rows.append(Fact(f"Epoch {epoch_time.unit}", str(epoch_time.number)))
    return Facts(tuple(rows))


def _find_plausible_times(content: Content) -> list[_EpochTime]:
    """Return each interpretation with a plausible year."""
    times = []
    for source, number in _read_numbers_by_source(content).items():
        if PLAUSIBLE_FROM_S <= number < PLAUSIBLE_UNTIL_S:
            times.append(_EpochTime(number, "seconds", source))
        elif PLAUSIBLE_FROM_S * 1000 <= number < PLAUSIBLE_UNTIL_S * 1000:
            times.append(_EpochTime(number, "milliseconds", source))
    return times


def _read_numbers_by_source(content: Content) -> dict[str, int]:
    data = content.data
    if content.likely_text and len(data) < MAX_TEXT_BYTES and (digits := DIGITS.fullmatch(content.likely_text)):
        return {"from digits": int(digits[1])}
    if len(data) == 8 and content.confidence is not Confidence.CERTAIN:
        return {
            "from 8 bytes, big-endian": int.from_bytes(data, "big"),
            "from 8 bytes, little-endian": int.from_bytes(data, "little"),
        }
    return {}


TIMESTAMP = Format("time", "Time", "a time", guess_time, show_time)
