"""Pages that explain zkdash: GET /glossary, /keys and /about."""

from __future__ import annotations

import asyncio
import platform
from collections.abc import Sequence
from dataclasses import dataclass

from aiohttp import web

import zkdash
from zkdash.common.files import read_toml
from zkdash.common.plugins import list_added_plugins
from zkdash.common.spans import MINUTE_MS
from zkdash.timeline.renames import RetiredHistory
from zkdash.web.components.name_changes import reviews_renames
from zkdash.web.core import ZKDASH, menus
from zkdash.web.core.permissions import current_person
from zkdash.web.core.rendering import render
from zkdash.web.core.time_range import CUSTOM_RANGE, TimelineQuery
from zkdash.web.core.visibility import get_permissions_key
from zkdash.web.core.words import TEXTS, to_glossary_anchor

MAX_CLOCK_OFFSET_MS = 1_000
"""A clock counts as wrong if it's off by more than this."""


@dataclass(frozen=True, slots=True)
class GlossaryEntry:
    """A term in the glossary. `keywords` are further search terms, `see` the names of related entries."""

    name: str
    meaning: str
    keywords: str = ""
    see: Sequence[str] = ()

    @property
    def anchor(self) -> str:
        return to_glossary_anchor(self.name)


GLOSSARY = tuple(GlossaryEntry(name, **entry) for name, entry in read_toml(__file__, "glossary.toml").items())
GLOSSARY_BY_NAME = {entry.name.casefold(): entry for entry in GLOSSARY}


async def show_glossary(request: web.Request) -> web.Response:
    """GET /glossary"""
    return render(request, "help/glossary.html", words=GLOSSARY, by_name=GLOSSARY_BY_NAME)


async def show_shortcuts(request: web.Request) -> web.Response:
    """GET /keys"""
    menu_items_by_title = [
        ("Go to", (*menus.list_main_pages(), *menus.list_other_pages(current_person(request)))),
        ("In a cluster", menus.list_cluster_pages("NAME")),
    ]
    return render(
        request, "help/keys.html", menu_items_by_title=menu_items_by_title, global_shortcuts=TEXTS["shortcuts"].items()
    )


async def show_about(request: web.Request) -> web.Response:
    """GET /about. Host names, warnings and errors, which quote paths, are only for people who see everything."""
    dashboard = request.app[ZKDASH]
    is_reviewer = reviews_renames(get_permissions_key(request), dashboard)
    sees_everything = get_permissions_key(request).sees_everything
    person = current_person(request)
    return render(
        request,
        "help/about.html",
        zkdash_version=zkdash.__version__,
        python_version=platform.python_version(),
        store_location=dashboard.store.where if sees_everything else "",
        warnings=dashboard.config.warnings if sees_everything else (),
        warning_places=dashboard.config.warning_places if person and person.is_admin else (),
        rename_notices=dashboard.rename_notices if is_reviewer else (),
        build_timeline_url=_build_timeline_url,
        retired_histories=dashboard.retired_histories if is_reviewer else (),
        plugins=await asyncio.to_thread(list_added_plugins),
        sees_everything=sees_everything,
        replicas=dashboard.replicas.peers.running_replicas if sees_everything else (),
        active_replica_id=dashboard.replicas.active_id,
        own_replica_id=dashboard.replicas.id,
        is_store_unavailable=dashboard.store.is_unavailable,
        max_clock_offset_ms=MAX_CLOCK_OFFSET_MS,
    )


def _build_timeline_url(history: RetiredHistory) -> str:
    start, end = history.added_at - MINUTE_MS, history.removed_at + MINUTE_MS
    return TimelineQuery(CUSTOM_RANGE, start, end, clusters=(history.name,)).url()
