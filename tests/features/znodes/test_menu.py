"""A znode's menu, its dialogs, and the tabs above Search and Compare."""

from __future__ import annotations

import re
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
from kazoo.protocol.states import ZnodeStat

from tests.support.website.site import running_site
from zkdash.znodes.reader import ClusterReader

WITHOUT_TREE = {"HX-Request": "true", "HX-Target": "div#node"}
STAT = ZnodeStat(1, 1, 1, 1, 0, 0, 0, 0, 1, 0, 1)


async def test_menu_has_six_entries_and_the_export_mentions_masking_if_it_applies(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with running_site(tmp_path, "prod") as site:
        monkeypatch.setattr(site["prod"], "data", AsyncMock(return_value=(b"", STAT)))
        masked = await site.text("/clusters/prod/znodes/a", headers=WITHOUT_TREE)
        monkeypatch.setattr(ClusterReader, "masks", lambda *_: False)
        unmasked = await site.text("/clusters/prod/znodes/a", headers=WITHOUT_TREE)

    menu = re.findall(r'<div class="node-menu" .*?</header>', masked, re.DOTALL)[0]
    assert re.findall(r">\s*([^<>\s][^<>]*)<", menu) == [
        "Copy path",
        "Search subtree",
        "Subtree sizes",
        "Create an alert rule…",
        "Export…",
        "zkCli commands…",
    ]
    assert ["Secrets are masked" in html for html in (masked, unmasked)] == [True, False]
    assert "Export anyway" not in masked


async def test_point_in_time_is_no_tab_until_files_are_configured(tmp_path: Path) -> None:
    async with running_site(tmp_path, "prod") as site:
        has_tab = [">Point in time</a>" in await site.text(path) for path in ("/search", "/compare", "/files")]

    assert has_tab == [False, False, True]
