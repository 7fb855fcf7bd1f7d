"""The menus: each feature adds its pages to them in `setup(app)`."""

from __future__ import annotations

import enum
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from urllib.parse import parse_qsl, quote

from zkdash.access.permissions import Permissions, Person
from zkdash.config.clusters import ClusterConfig
from zkdash.config.web import StatusConfig
from zkdash.web.core.urls import may_open, url_for, with_query

MAINTENANCE = "maintenance"
"""The `parent_key` of pages in a cluster's menu "Maintenance"."""


class Menu(enum.Enum):
    """Where a page is listed: in the rail, on each cluster's pages, or only in "Go to"."""

    MAIN = "main"
    CLUSTER = "cluster"
    OTHERS = "others"
    SIGNED_IN = "signed in"
    ADMINS = "admins"


@dataclass(frozen=True, slots=True)
class MenuItem:
    """A page in a menu. `href` has no base_path, and may contain {name} for a cluster's name.

    `key` is the name by which a template marks it as the current page. `shortcut` is "" for none, and "Go to" also
    finds it by its `search_terms`. Items with a lower `order` come first.
    """

    key: str
    text: str
    href: str
    shortcut: str = ""
    search_terms: str = ""
    order: int = 0
    icon: str = "file"
    """Its icon in the rail, or in a cluster's menu "Maintenance"."""
    hint: str = ""
    """The sentence below it in that menu."""
    parent_key: str = ""
    """The key of the tab or the entry of the rail that it belongs to, if it isn't one itself."""
    text_as_first_tab: str = ""
    """If the pages under it are shown as a row of tabs, what it's called as the first of them."""
    is_for_operators: bool = False
    """Whether viewers can't use it, so that their menus leave it out."""
    is_for_configuring: bool = False
    """Whether only those who may add clusters can use it."""
    is_only_shortcut: bool = False
    """Whether "Go to" leaves it out, because another entry leads to it."""
    shows_clients: bool = False
    """Whether it's left out for people who may not see the cluster's clients."""


@dataclass(frozen=True, slots=True)
class ClusterMenu:
    """What the bar of a cluster's page links to."""

    tabs: Sequence[MenuItem]
    current_tab: str
    parts: Sequence[MenuItem]
    """The pages of the current tab, if it shows them in a row."""
    maintenance: Sequence[MenuItem]
    others: Sequence[MenuItem]
    """All pages that aren't tabs, for their shortcuts."""


_items_by_menu: dict[Menu, dict[str, MenuItem]] = {menu: {} for menu in Menu}


def add(menu: Menu, *pages: MenuItem) -> None:
    """List pages in a menu. Raises ValueError if another page has the same shortcut."""
    listed = [item for items in _items_by_menu.values() for item in items.values()]
    href_by_shortcut = {item.shortcut: item.href for item in listed if item.shortcut}
    for page in pages:
        if page.shortcut and href_by_shortcut.setdefault(page.shortcut, page.href) != page.href:
            raise ValueError(
                f"The shortcut {page.shortcut} of {page.href} already opens {href_by_shortcut[page.shortcut]}"
            )
    _items_by_menu[menu].update((page.key, page) for page in pages)


def list_items(*menus: Menu) -> tuple[MenuItem, ...]:
    """Return the pages in these menus. In a team view, these are only its own."""
    pages: list[MenuItem] = []
    for menu in menus:
        pages += sorted(_items_by_menu[menu].values(), key=lambda item: item.order)
    return tuple(page for page in pages if may_open(url_for(page.href)))


def list_main_pages() -> tuple[MenuItem, ...]:
    """Return the entries of the rail."""
    return list_items(Menu.MAIN)


def list_other_pages(person: Person | None, *, may_configure: bool = False) -> tuple[MenuItem, ...]:
    """Return the pages outside the rail that this user may open."""
    if person is None or person.via in ("none", "token", "share"):
        items = list_items(Menu.OTHERS)
    elif person.is_admin:
        items = list_items(Menu.OTHERS, Menu.SIGNED_IN, Menu.ADMINS)
    else:
        items = list_items(Menu.OTHERS, Menu.SIGNED_IN)

    is_operator = person is not None and person.permissions.operates_some
    items = tuple(item for item in items if may_configure or not item.is_for_configuring)
    return tuple(item for item in items if is_operator or not item.is_for_operators)


def list_status_pages(
    person: Person | None, pages: Sequence[StatusConfig], clusters: Sequence[ClusterConfig]
) -> tuple[MenuItem, ...]:
    """Return the status pages that have something for this user. Readers of share links are offered none."""
    if person is None or person.via == "share":
        return ()
    return tuple(
        MenuItem(key=f"status-{page.name}", text=page.title, href=f"/status/{page.name}")
        for page in pages
        if page.public or _shows_visible_cluster(page, person.permissions, clusters)
    )


def _shows_visible_cluster(page: StatusConfig, permissions: Permissions, clusters: Sequence[ClusterConfig]) -> bool:
    if permissions.sees_every_cluster:
        return True  # also while it's empty, so that they notice
    return any(page.shows(cluster.identity) and permissions.sees_cluster(cluster.name) for cluster in clusters)


def find_rail_entry(page: str) -> str:
    """Return the key of the rail's entry that a page belongs to."""
    return _find_parent_key(page, list_items(Menu.OTHERS))


def list_rail_parts(page: str) -> list[MenuItem]:
    """Return the pages that share an entry of the rail with this one. Their URLs include base_path."""
    parts = _list_sub_tabs(find_rail_entry(page), list_items(Menu.MAIN, Menu.OTHERS))
    return [replace(part, href=url_for(part.href)) for part in parts]


def list_cluster_pages(name: str, *, with_clients: bool = True) -> tuple[MenuItem, ...]:
    """Return the pages of a cluster. Their URLs include base_path."""
    items = [item for item in list_items(Menu.CLUSTER) if with_clients or not item.shows_clients]
    return tuple(replace(item, href=url_for_cluster_page(item, name)) for item in items)


def url_for_cluster_page(item: MenuItem, name: str) -> str:
    return url_for(item.href.replace("{name}", quote(name, safe="")))


def build_cluster_menu(
    name: str, page: str, *, with_clients: bool = True, query_by_page: Mapping[str, Mapping[str, object]] | None = None
) -> ClusterMenu:
    """Return the menu of a cluster on the page with this key. `query_by_page` adds parameters to links, by key."""
    pages = list_cluster_pages(name, with_clients=with_clients)
    if query_by_page:
        pages = tuple(_add_query(item, query_by_page.get(item.key, {})) for item in pages)
    current_tab = _find_parent_key(page, pages)
    return ClusterMenu(
        tabs=[item for item in pages if not item.parent_key],
        current_tab=current_tab,
        parts=_list_sub_tabs(current_tab, pages),
        maintenance=[item for item in pages if item.parent_key == MAINTENANCE],
        others=[item for item in pages if item.parent_key],
    )


def _add_query(item: MenuItem, query: Mapping[str, object]) -> MenuItem:
    path, _, own_query = item.href.partition("?")
    return replace(item, href=with_query(path, {**dict(parse_qsl(own_query)), **query})) if query else item


def _find_parent_key(key: str, pages: Sequence[MenuItem]) -> str:
    return next((item.parent_key for item in pages if item.key == key and item.parent_key), key)


def _list_sub_tabs(key: str, pages: Sequence[MenuItem]) -> list[MenuItem]:
    """Return a page and those under it, without shortcuts; none if it doesn't show them in a row."""
    parent = next((item for item in pages if item.key == key), None)
    if parent is None or not parent.text_as_first_tab:
        return []

    first_tab = replace(parent, text=parent.text_as_first_tab)
    other_tabs = [item for item in pages if item.parent_key == key]
    return [replace(tab, shortcut="") for tab in (first_tab, *other_tabs)]
