"""Times as the commands and messages about files show them."""

from __future__ import annotations

from datetime import UTC, datetime


def format_time(time_ms: int) -> str:
    """Format UTC ms so that `--at` reads it again: "2026-12-24 03:12:07.250 UTC"."""
    try:
        moment = datetime.fromtimestamp(time_ms // 1000, UTC)
    except ValueError, OverflowError, OSError:
        return f"{time_ms} ms after 1970"
    return f"{moment:%Y-%m-%d %H:%M:%S}.{time_ms % 1000:03} UTC"


def format_transaction(zxid: int, time_ms: int | None) -> str:
    return f"{zxid:#x}" if time_ms is None else f"{zxid:#x}, {format_time(time_ms)}"
