"""Which actions a page offers: only those on the clusters that the user operates."""

from __future__ import annotations

from collections.abc import Iterable

from aiohttp import web

from zkdash.access.permissions import Permissions, Person, Role, find_reason_against_silencing
from zkdash.web.core.permissions import require_person
from zkdash.web.core.query import check_for_unknown_parameters
from zkdash.web.core.visibility import visible_to


def can_operate(person: Person | None, cluster: str) -> bool:
    """Return whether the user is an operator of this cluster, even if it is no longer watched."""
    return person is not None and person.permissions.can_operate(cluster)


def operates_only_some_clusters(person: Person | None) -> bool:
    """Return whether the user is an operator of some clusters, but not of all."""
    if person is None or person.role < Role.OPERATOR:
        return False
    may_silence_all = not find_reason_against_silencing(person.permissions, ())
    return not may_silence_all


def build_actions_stylesheet(permissions: Permissions, clusters: Iterable[str]) -> str:
    """Return a stylesheet that hides an action unless the user operates one of its clusters."""
    operated_selectors = [
        f'[data-acts-on~="{_escape_css(name)}"]' for name in clusters if permissions.can_operate(name)
    ]
    selector = "[data-acts-on]"
    if operated_selectors:
        selector += f":not({', '.join(operated_selectors)})"
    return selector + " { display: none; }\n"


def _escape_css(text: str) -> str:
    """Return a text as the content of a CSS string."""
    return "".join(char if char.isalnum() or char in "-_." else f"\\{ord(char):x} " for char in text)


async def serve_actions_stylesheet(request: web.Request) -> web.Response:
    """GET /acts.css"""
    check_for_unknown_parameters(request)
    text = build_actions_stylesheet(require_person(request).permissions, visible_to(request).clusters.names())
    return web.Response(text=text, content_type="text/css", headers={"Cache-Control": "private, no-cache"})
