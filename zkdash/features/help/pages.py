"""Pages that explain zkdash: GET /glossary, /keys and /about."""

from __future__ import annotations

import platform
from collections.abc import Sequence
from dataclasses import dataclass

from aiohttp import web

import zkdash
from zkdash.common.files import read_toml
from zkdash.web.core import ZKDASH, menus
from zkdash.web.core.permissions import current_person
from zkdash.web.core.rendering import render
from zkdash.web.core.visibility import get_permissions_key
from zkdash.web.core.words import TEXTS, to_glossary_anchor

CLOCK_OFF_MS = 1_000
"""A clock counts as wrong if it's off by more than this."""


@dataclass(frozen=True, slots=True)
class GlossaryEntry:
    """A term in the glossary. `also` are further search terms, `see` the names of related entries."""

    name: str
    meaning: str
    also: str = ""
    see: Sequence[str] = ()

    @property
    def anchor(self) -> str:
        return to_glossary_anchor(self.name)


WORDS = tuple(GlossaryEntry(name, **entry) for name, entry in read_toml(__file__, "glossary.toml").items())
BY_NAME = {word.name.casefold(): word for word in WORDS}


async def glossary(request: web.Request) -> web.Response:
    """GET /glossary"""
    return render(request, "help/glossary.html", words=WORDS, by_name=BY_NAME)


async def keys(request: web.Request) -> web.Response:
    """GET /keys"""
    groups = [
        ("Go to", (*menus.list_main_pages(), *menus.list_other_pages(current_person(request)))),
        ("In a cluster", menus.list_cluster_pages("NAME")),
    ]
    return render(request, "help/keys.html", groups=groups, everywhere=TEXTS["shortcuts"].items())


async def about(request: web.Request) -> web.Response:
    """GET /about. Host names, and warnings, which quote paths, are only shown to people who see everything."""
    dashboard = request.app[ZKDASH]
    sees_everything = get_permissions_key(request).sees_everything
    person = current_person(request)
    return render(
        request,
        "help/about.html",
        zkdash_version=zkdash.__version__,
        python_version=platform.python_version(),
        store=dashboard.store.where if sees_everything else "",
        warnings=dashboard.config.warnings if sees_everything else (),
        warning_places=dashboard.config.warning_places if person and person.is_admin else (),
        replicas=dashboard.replicas.present if sees_everything else (),
        recorder=dashboard.replicas.active_id,
        own_replica_id=dashboard.replicas.id,
        away=dashboard.store.is_unavailable,
        clock_off_ms=CLOCK_OFF_MS,
    )
