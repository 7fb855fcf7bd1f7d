"""/components has every macro of templates/components, in each of its states."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest
from jinja2 import nodes

from tests.support.website.site import running_site
from zkdash.common.events import Severity
from zkdash.config.web import WebConfig
from zkdash.ensemble.samples import ServerRole
from zkdash.web.core.assets import find_assets_root
from zkdash.web.core.rendering import environment
from zkdash.web.core.words import DisplayState
from zkdash.znodes.jobs import Phase

TEMPLATES = find_assets_root() / "templates"
SHEETS = sorted(path.relative_to(TEMPLATES).as_posix() for path in (TEMPLATES / "components").glob("*.html"))
STATES = {
    "state state--": [*DisplayState, "unknown"],
    "severity severity--": [*Severity, "over"],
    "role role--": ServerRole,
    "phase phase--": Phase,
    'class="live" data-state="': ["live", "late", "polling", "gone"],
    "banner banner--": ["suspended", "lost"],
}


def tree(template: str) -> nodes.Template:
    return environment().parse((TEMPLATES / template).read_text())


def macros() -> Iterator[tuple[str, str]]:
    """Yield (file, name) of every component macro."""
    for sheet in SHEETS:
        yield from ((sheet, macro.name) for macro in tree(sheet).find_all(nodes.Macro))


def called(template: str) -> set[str]:
    """Return the names of the macros that a template calls."""
    return {call.node.name for call in tree(template).find_all(nodes.Call) if isinstance(call.node, nodes.Name)}


@pytest.fixture
async def gallery(tmp_path: Path) -> AsyncIterator[str]:
    async with running_site(tmp_path, web=WebConfig(components=True)) as site:
        yield await site.text("/components")


@pytest.mark.gate
def test_every_macro_is_shown() -> None:
    shown = called("help/gallery.html")
    assert [(sheet, macro) for sheet, macro in macros() if macro not in shown | called(sheet)] == []


@pytest.mark.gate
async def test_every_state_is_shown(gallery: str) -> None:
    assert "Swimlane" in gallery
    for begins, states in STATES.items():
        assert [state for state in states if f"{begins}{state}" not in gallery] == [], begins
