"""Read the moment that somebody means: a time, a zxid, or what a server would load."""

from __future__ import annotations

import re
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from zkdash.common.moments import LOADED
from zkdash.common.parsing import DATE, TIME_EXAMPLES, NotATime, parse_datetime

EXAMPLES = f"{TIME_EXAMPLES}, or a zxid such as 0x2a00000c40"
_ZXID = re.compile(r"(?:0x)?0*([0-7]?[0-9a-f]{1,15})", re.IGNORECASE)
_ZXID_WITH_DETAILS = re.compile(r"(0x[0-9a-f]+)(?:, \d{4}-.* UTC| transaction .* of epoch .*)")
"""As zkdash prints a moment, and shows a znode's stat."""
_LABEL = re.compile(r"^(?:[cmp]?zxid|[cm]time) ?[=:] ?", re.IGNORECASE)
"""Stands before the value in the output of zkCli.sh and srvr."""
_START_OF_1970 = datetime.fromtimestamp(0, UTC)


@dataclass(frozen=True, slots=True)
class Zxid:
    value: int


@dataclass(frozen=True, slots=True)
class Time:
    utc_ms: int


@dataclass(frozen=True, slots=True)
class Digits:
    """A decimal zxid or a time in ms, as in the API, or a hexadecimal zxid, as in a file's name."""

    text: str


@dataclass(frozen=True, slots=True)
class Loaded:
    """What a server would load."""


def parse_when(text: str) -> Zxid | Time | Digits | Loaded:
    """Parse the value of --at. As everywhere in zkdash, a time without a zone is UTC. Raises ValueError."""
    text = _LABEL.sub("", " ".join(text.split()).strip("[]"))
    if text.lower() == LOADED:
        return Loaded()
    if re.fullmatch(r"\d{1,19}", text, re.ASCII):
        return Digits(text)
    if zxid := _ZXID.fullmatch(text) or _ZXID_WITH_DETAILS.fullmatch(text):
        return Zxid(int(zxid[1], 16))

    if re.fullmatch(DATE, text):
        raise ValueError(f"{text} is a whole day: add the time, as in '{text} 03:10'")
    try:
        return Time((parse_datetime(text) - _START_OF_1970) // timedelta(milliseconds=1))
    except NotATime:
        raise ValueError(f"use {EXAMPLES}, or '{LOADED}'") from None
