"""The menus that features add their pages to."""

from __future__ import annotations

import pytest

from zkdash.web.core import menus
from zkdash.web.core.menus import Menu, MenuItem


def test_a_shortcut_opens_only_one_page(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(menus, "_items_by_menu", {menu: {} for menu in Menu})
    timeline, charts = (
        MenuItem(key="timeline", text="Timeline", href="/timeline", shortcut="g t"),
        MenuItem(key="charts", text="Charts", href="/charts"),
    )
    for _ in range(2):  # a page may be added again
        menus.add(Menu.MAIN, timeline, charts)
    with pytest.raises(ValueError, match="The shortcut g t of /tables already opens /timeline"):
        menus.add(Menu.OTHERS, MenuItem(key="tables", text="Tables", href="/tables", shortcut="g t"))
    assert menus.list_items(*Menu) == (timeline, charts)
