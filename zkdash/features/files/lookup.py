"""Find the tree that somebody has asked for in a server's files. All functions raise FileError."""

from __future__ import annotations

import contextlib

from zkdash.common.moments import LOADED, MomentKey
from zkdash.features.files.archive import Archive, Moment
from zkdash.features.files.contents import count_contents
from zkdash.features.files.errors import FileError, MomentNotKnown
from zkdash.features.files.loading import Loading
from zkdash.features.files.when import Digits, Time, Zxid, parse_when


def open_moment(archive: Archive, key: MomentKey) -> Moment:
    if isinstance(key, int):
        return archive.moment_at(key)

    loaded = Loading(archive).moment
    if loaded is None:
        raise MomentNotKnown("there is no intact snapshot to load, and the logs don't go back to the beginning")
    return loaded


def find_moment(archive: Archive, text: str | None) -> Moment:
    """Return the moment that a text names, or else the one that goes furthest."""
    if text is None:
        return Loading(archive).find_furthest_moment()

    try:
        when = parse_when(text)
    except ValueError as error:
        raise FileError(str(error)) from None

    match when:
        case Zxid(zxid):
            return archive.moment_at(archive.resolve_epoch_start(zxid))
        case Time(utc_ms):
            return archive.moment_at(archive.zxid_at_time(utc_ms))
        case Digits(digits):
            return archive.moment_at(_resolve_digits(archive, digits))
        case _:
            return open_moment(archive, LOADED)


def _resolve_digits(archive: Archive, digits: str) -> int:
    """Return the one transaction in the files that a number can mean."""
    readings = {}
    for base, reading in ((16, "hexadecimal"), (10, "decimal")):
        zxid = archive.resolve_epoch_start(int(digits, base))
        if archive.has_zxid(zxid):
            readings[zxid] = reading
    with contextlib.suppress(MomentNotKnown):
        readings[archive.zxid_at_time(int(digits))] = "a time in ms"

    if not readings:
        raise MomentNotKnown(f"{digits} is neither a zxid nor a time in ms in these files. {archive.describe_range()}")
    if len(readings) > 1:
        choices = ", or ".join(f"{zxid:#x} if it's {reading}" for zxid, reading in readings.items())
        raise FileError(f"{digits} is ambiguous: use {choices}")
    return next(iter(readings))


def find_moment_to_restore(loading: Loading, text: str | None) -> Moment:
    """Like `find_moment`, but prefer an exact moment with znodes to a later tree that isn't exact."""
    if text is not None:
        return find_moment(loading.archive, text)

    furthest = loading.find_furthest_moment()
    exact = loading.last_exact_moment
    if furthest.doubt is None or exact is None or count_contents(exact).is_unused:
        return furthest
    return exact


def warn_of_later_tree(loading: Loading, restored: Moment) -> list[str]:
    furthest = loading.find_furthest_moment()
    if furthest.key == restored.key:
        return []
    return [
        "This is the last exact state, but a server would load later changes. "
        f"To keep them, run this again with --at {LOADED} and a new --output: {count_contents(furthest).describe()}."
    ]
