"""Add the feature to zkdash."""

from __future__ import annotations

import asyncio

from zkdash.context import App
from zkdash.features.znodes import api, compare, crawls_api, pages, search, tree, usage
from zkdash.features.znodes.crawls import CRAWLS, Crawls, build_live_updates
from zkdash.features.znodes.pages import LISTER
from zkdash.features.znodes.watched import ZNODES, WatchedZnodes
from zkdash.web.core import CHILDREN, Live, Shared, menus
from zkdash.web.core.menus import Menu, MenuItem
from zkdash.znodes.children import ChildrenLister
from zkdash.zookeeper.topics import STATE_TOPICS


def setup(app: App) -> None:
    site = app.site
    site.provide(CRAWLS, app.services.add(Crawls(site.dashboard)))
    site.provide(ZNODES, app.services.add(WatchedZnodes(site.dashboard)))
    site.provide(LISTER, app.services.add(ChildrenLister(site.app[CHILDREN])))
    site.provide(api.EXPORTS, asyncio.Semaphore(api.MAX_EXPORTS))

    for path in ("/clusters/{name}/znodes", "/clusters/{name}/znodes/{path:.*}"):
        site.page(path, pages.show_znode, live=Live(follow=pages.follow_znode), shared=Shared.LIVE)
    site.resource("/clusters/{name}/tree", tree.show_branches, live=Live(STATE_TOPICS, follow=tree.follow_branches))
    site.page(
        "/clusters/{name}/usage", usage.show_usage, live=build_live_updates(usage.parse_request), shared=Shared.SNAPSHOT
    )
    site.page("/clusters/{name}/count", usage.show_count, shared=Shared.SNAPSHOT)
    site.page("/clusters/{name}/holder", pages.show_holder, shared=Shared.CLIENTS)
    site.page("/clusters/{name}/watchers", pages.show_watchers, shared=Shared.CLIENTS)
    site.page("/search", search.show_search, live=build_live_updates(search.parse_request), shared=Shared.SNAPSHOT)
    site.page(
        "/compare", compare.show_comparison, live=build_live_updates(compare.parse_request), shared=Shared.SNAPSHOT
    )
    site.api(api)
    site.api(crawls_api)

    _add_menu_items()


def _add_menu_items() -> None:
    search_item = MenuItem(
        key="search",
        text="Search and compare",
        href="/search",
        shortcut="g s",
        also="find in names and data of znodes",
        order=5,
        icon="list-tree",
        first_part="Search",
    )
    compare_item = MenuItem(
        key="compare", text="Compare", href="/compare", shortcut="g c", also="diff two clusters", under="search"
    )
    tree_item = MenuItem(
        key="znodes", text="Znodes", href="/clusters/{name}/znodes", shortcut="c z", also="tree", order=2
    )
    sizes_item = MenuItem(
        key="usage",
        text="Sizes",
        href="/clusters/{name}/usage",
        shortcut="c u",
        also="usage count",
        order=7,
        under="znodes",
    )

    menus.add(Menu.MAIN, search_item)
    menus.add(Menu.OTHERS, compare_item)
    menus.add(Menu.CLUSTER, tree_item)
    menus.add(Menu.CLUSTER, sizes_item)
