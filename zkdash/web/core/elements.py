"""The live elements of a page: templates mark them, and zkdash sends those that differ when it renders the page again.

Elements can contain others. Each is kept with a marker in the place of every element in it, so that only the innermost
ones that have changed are sent. Each message ends with a stamp, by which the browser checks that it has them all.
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar

from jinja2.utils import htmlsafe_json_dumps
from markupsafe import Markup, escape

Elements = Mapping[str, str]
"""The markup of each element by its id, with `\\0ID\\0` in the place of elements in it."""
_MARKER = re.compile("\0([^\0]*)\0")


class Collected(dict[str, str]):
    """The live elements of a page that has been rendered.

    If `again_s` is set, it must be rendered again by then. If `is_over`, it won't change any more. If
    `is_outdated`, it shows the last known data.
    """

    again_s: float | None = None
    is_over = False
    is_outdated = False


_collected: ContextVar[Collected | None] = ContextVar("live elements", default=None)


def live_part(element_id: str, html: Markup | None = None, caller: Callable[[], Markup] | None = None) -> Markup:
    """Mark an element that changes while the page is open, in a template.

    `{% call live_part("facts") %}<p id="facts">…</p>{% endcall %}`. The element has the id `element_id`. It must depend
    only on the page's URL and on the permissions of its viewers.
    """
    drawn = html or Markup() if caller is None else caller()
    elements = _collected.get()
    if elements is None:
        return drawn
    elements[element_id] = str(drawn).replace(">", " data-part>", 1)  # see `stamp`
    return Markup(f"\0{element_id}\0")  # noqa: S704 - replaced by `whole`


def is_update() -> bool:
    """Return whether the page is rendered only for its live elements, so that it can leave out everything else."""
    return _collected.get() is not None


def render_again(after_s: float) -> None:
    """Render an open page again after this time, because something on it is in progress."""
    elements = _collected.get()
    if elements is not None:
        elements.again_s = after_s


def mark_outdated() -> None:
    """Keep an open page from saying that it's live, because it shows the last known data."""
    elements = _collected.get()
    if elements is not None:
        elements.is_outdated = True


def end_updates() -> None:
    """Close an open page's connection after this update, because the page is no longer available."""
    elements = _collected.get()
    if elements is not None:
        elements.is_over = True


@contextmanager
def collected() -> Iterator[Collected]:
    """Collect the live elements that are rendered in the meantime."""
    elements = Collected()
    with _collecting(elements):
        yield elements


@contextmanager
def not_collected() -> Iterator[None]:
    """Render a whole page for use in an update of another one."""
    with _collecting(None):
        yield


@contextmanager
def _collecting(elements: Collected | None) -> Iterator[None]:
    token = _collected.set(elements)
    try:
        yield
    finally:
        _collected.reset(token)


def whole(elements: Elements, element_id: str) -> str:
    """Return an element with all elements in it."""
    return _MARKER.sub(
        lambda marker: whole(elements, marker[1]) if marker[1] in elements else marker[0], elements[element_id]
    )


def roots(elements: Elements) -> list[str]:
    """Return the ids of the elements that aren't inside another."""
    inner = {name for html in elements.values() for name in _MARKER.findall(html)}
    return [name for name in elements if name not in inner]


def stamp(route: str, elements: Elements) -> str:
    """Return the end of a message, which says what ids the page's elements with the attribute `data-part` have now."""
    checksum = sum(zlib.crc32(name.encode()) for name in elements) % 2**32
    fields = {"route": route, "roots": roots(elements), "checksum": checksum}
    return f"<hx-stamp>{htmlsafe_json_dumps(fields)}</hx-stamp>"


def changes(before: Elements, after: Elements) -> Iterator[str]:
    """Return the parts of a message that turns the elements `before` into `after`; {} replaces all of them.

    htmx finds the targets of all parts before it swaps any, so each target is an element that the page already has.
    """
    for name in roots(after):
        yield from _changes_of(name, before, after)


def _changes_of(name: str, before: Elements, after: Elements) -> Iterator[str]:
    if name not in before:
        yield partial(name, whole(after, name))
        return
    old, new = _MARKER.split(before[name]), _MARKER.split(after[name])  # text and ids in turn
    if old != new and not _is_same_list(old, new):
        yield partial(name, whole(after, name))
        return

    old_ids, new_ids = old[1::2], new[1::2]
    kept = set(old_ids) & set(new_ids)
    for inner in old_ids:
        if inner not in kept:
            yield partial(inner, "", "delete")
    for previous, added in _added_rows(new_ids, kept).items():
        html = "".join(whole(after, inner) for inner in added)
        yield partial(name, html, "afterbegin") if previous is None else partial(previous, html, "afterend")
    for inner in new_ids:  # last, because a morph may replace an element that others are added after
        if inner in kept:
            yield from _changes_of(inner, before, after)


def _added_rows(ids: list[str], kept: set[str]) -> dict[str | None, list[str]]:
    """Return the new ids by the kept one that they follow; None for those at the beginning."""
    added: dict[str | None, list[str]] = {}
    previous = None
    for name in ids:
        if name in kept:
            previous = name
        else:
            added.setdefault(previous, []).append(name)
    return added


def _is_same_list(old: list[str], new: list[str]) -> bool:
    """Return whether an element has only lost or got elements, and nothing stands before or between them.

    Their order only matters if the browser doesn't sort them (see static/js/sort.js).
    """
    kept = set(old[1::2]) & set(new[1::2])
    old_order, new_order = ([name for name in each[1::2] if name in kept] for each in (old, new))
    if old_order != new_order and "data-sorted" not in new[0]:
        return False
    texts = (*old[2:-1:2], *new[2:-1:2])
    return (old[0], old[-1]) == (new[0], new[-1]) and not any(text.strip() for text in texts) and _only_opens(new[0])


def _only_opens(text: str) -> bool:
    """Return whether a list's markup begins with its own start tag only."""
    return text.count("<") == 1 and text.rstrip().endswith(">")


def partial(element_id: str, html: str, swap: str = "outerMorph") -> str:
    """Return markup that htmx swaps into the element with this id."""
    return f'<hx-partial id="{escape(element_id)}" hx-swap="{swap}">{html}</hx-partial>'
