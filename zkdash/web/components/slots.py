"""Slots: places on pages where other features add sections. A section that fails costs only itself."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache

from aiohttp import web
from markupsafe import Markup

from zkdash.common.bus import Topic
from zkdash.common.log import RepeatedWarning, get_logger
from zkdash.store.errors import StoreUnavailable
from zkdash.web.core import ZKDASH
from zkdash.web.core.failures import STORE_TIMEOUT_S, UNAVAILABLE_STORE_TIMEOUT_S
from zkdash.web.core.permissions import get_policy
from zkdash.web.core.rendering import fragment
from zkdash.znodes.reader import ClusterReader

L = get_logger(__name__)


@dataclass(frozen=True, slots=True)
class Slot:
    """A place for sections on the page with this route."""

    route: str
    place: str


CLUSTER_WARNINGS = Slot("/clusters/{name}", "below the cluster's state")
CLUSTER_PAGE = Slot("/clusters/{name}", "below its applications")


@dataclass(frozen=True, slots=True, kw_only=True)
class Section:
    """A part of a page about a cluster. `id` is that of its element, and `title` names it if it can't be shown.

    `render` returns the whole content with its heading, or empty markup if there is nothing to show. It may raise
    StoreUnavailable, and is given up after PATIENCE_S. An open page is rendered again after the topics in `updated_by`.
    Readers who get no advice for operators only see it if it `is_for_all_readers`.
    """

    id: str
    title: str
    render: Callable[[web.Request, ClusterReader], Awaitable[Markup]]
    updated_by: Sequence[Topic[...]] = ()
    is_for_all_readers: bool = False


SECTIONS: web.AppKey[Mapping[Slot, Sequence[Section]]] = web.AppKey("sections")


async def render_slot(request: web.Request, slot: Slot, cluster: ClusterReader) -> dict[str, Markup]:
    """Return the element of each section in a slot, by its id."""
    sections = request.app[SECTIONS].get(slot, ())
    if not get_policy(request).advice:
        sections = [section for section in sections if section.is_for_all_readers]
    contents = await asyncio.gather(*(_render_section(request, section, cluster) for section in sections))
    return {
        section.id: Markup('<div id="{}">{}</div>').format(section.id, content)
        for section, content in zip(sections, contents, strict=True)
    }


async def _render_section(request: web.Request, section: Section, cluster: ClusterReader) -> Markup:
    store = request.app[ZKDASH].store
    try:
        async with asyncio.timeout(UNAVAILABLE_STORE_TIMEOUT_S if store.is_unavailable else STORE_TIMEOUT_S):
            return await section.render(request, cluster)
    except StoreUnavailable:
        failure_kind = "database"
    except TimeoutError:
        failure_kind = "database" if store.is_unavailable else "slow"
    except Exception:
        warn = _get_section_warning(section.id)
        warn(section=section.id, cluster=cluster.name)
        failure_kind = "error"
    return fragment("components/_missing_section.html", title=section.title, why=failure_kind)


@cache
def _get_section_warning(_section_id: str) -> RepeatedWarning:
    """Return a section's own warning. An open page renders a broken section again every few seconds."""
    return RepeatedWarning(L, "A section of a page has failed.", with_traceback=True)
