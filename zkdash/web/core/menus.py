"""The menus: each feature adds its pages to them in `setup(app)`."""

from __future__ import annotations

import enum
from dataclasses import dataclass
from urllib.parse import quote

from zkdash.access.permissions import Person
from zkdash.web.core.urls import at


class Menu(enum.Enum):
    """Where a page is listed: in the menu at the top, on each cluster's pages, or only in "Go to" and in the footer."""

    MAIN = "main"
    CLUSTER = "cluster"
    OTHERS = "others"
    SIGNED_IN = "signed in"
    ADMINS = "admins"


@dataclass(frozen=True, slots=True)
class MenuItem:
    """A page in a menu. `href` has no base_path, and may contain {name} for a cluster's name.

    `key` is the name by which a template marks it as the current page. `shortcut` is "" for none, and `also` has more
    search terms. Items with a lower `order` come first.
    """

    key: str
    text: str
    href: str
    shortcut: str = ""
    also: str = ""
    order: int = 0


_items: dict[Menu, dict[str, MenuItem]] = {menu: {} for menu in Menu}


def add(menu: Menu, *pages: MenuItem) -> None:
    """List pages in a menu. Raises ValueError if another page has the same shortcut."""
    href_of = {item.shortcut: item.href for item in items(*Menu) if item.shortcut}
    for page in pages:
        if page.shortcut and href_of.setdefault(page.shortcut, page.href) != page.href:
            raise ValueError(f"The shortcut {page.shortcut} of {page.href} already opens {href_of[page.shortcut]}")
    _items[menu].update((page.key, page) for page in pages)


def items(*menus: Menu) -> tuple[MenuItem, ...]:
    """Return the pages in these menus."""
    return tuple(item for menu in menus for item in sorted(_items[menu].values(), key=lambda item: item.order))


def main() -> tuple[MenuItem, ...]:
    """Return the pages in the menu at the top."""
    return items(Menu.MAIN)


def others(person: Person | None) -> tuple[MenuItem, ...]:
    """Return the pages outside the main menu that this user may open."""
    if person is None or person.via in ("none", "token", "share"):
        return items(Menu.OTHERS)
    return items(Menu.OTHERS, Menu.SIGNED_IN, *([Menu.ADMINS] if person.is_admin else []))


def of_cluster(name: str) -> tuple[MenuItem, ...]:
    """Return the pages of a cluster, most used first, because phones show four and put the others in a menu.

    Their URLs include base_path.
    """
    return tuple(
        MenuItem(item.key, item.text, at(item.href.replace("{name}", quote(name, safe=""))), item.shortcut, item.also)
        for item in items(Menu.CLUSTER)
    )
