"""The link on a znode's page to the tool in which people can change it."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import AsyncMock

import pytest
from kazoo.protocol.states import ZnodeStat

from tests.support.website.site import running_site
from zkdash.config.web import WebConfig

WITHOUT_TREE = {"HX-Request": "true", "HX-Target": "div#node"}
STAT = ZnodeStat(1, 1, 1, 1, 0, 0, 0, 0, 1, 0, 1)


@pytest.mark.parametrize(
    ("editor", "link"),
    [("https://editor.example.com/{cluster}{path}", "https://editor.example.com/prod/a%20b/%C3%BC"), ("", None)],
)
async def test_znode_can_be_opened_in_the_configured_editor(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, editor: str, link: str | None
) -> None:
    async with running_site(tmp_path, "prod", web=WebConfig(editor=editor)) as site:
        monkeypatch.setattr(site["prod"], "data", AsyncMock(return_value=(b"x", STAT)))
        text = await site.text("/clusters/prod/znodes/a%20b/%C3%BC", headers=WITHOUT_TREE)
        assert ("Open in editor" in text) == (link is not None)
        assert link is None or f'href="{link}"' in text
