"""Add the feature to zkdash."""

from __future__ import annotations

import asyncio

from cachetools import TTLCache

from zkdash.context import App
from zkdash.features.znodes import api, compare, crawls_api, pages, search, tree, usage
from zkdash.features.znodes.crawls import CRAWLS, Crawls, build_live_updates
from zkdash.features.znodes.pages import CHILDREN_LISTER
from zkdash.features.znodes.watched import WATCHED_ZNODES, WatchedZnodes
from zkdash.web.core import CHILDREN, Live, ShareMode, menus
from zkdash.web.core.menus import Menu, MenuItem
from zkdash.web.core.team_view import TeamViewPart
from zkdash.znodes.children import ChildrenLister
from zkdash.zookeeper.topics import STATE_TOPICS


def setup(app: App) -> None:
    site = app.site
    site.provide(CRAWLS, app.services.add(Crawls(site.dashboard)))
    site.provide(WATCHED_ZNODES, app.services.add(WatchedZnodes(site.dashboard)))
    site.provide(CHILDREN_LISTER, app.services.add(ChildrenLister(site.app[CHILDREN])))
    site.provide(api.EXPORTS, asyncio.Semaphore(api.MAX_EXPORTS))
    site.provide(api.ENDED_EXPORTS, TTLCache(api.MAX_ENDED_EXPORTS, api.ENDED_EXPORT_TTL_S))

    for path in ("/clusters/{name}/znodes", "/clusters/{name}/znodes/{path:.*}"):
        site.add_page(path, pages.show_znode, live=Live(follow=pages.follow_znode), share_link=ShareMode.LIVE_PAGE)
    site.add_resource("/clusters/{name}/tree", tree.show_branches, live=Live(STATE_TOPICS, follow=tree.follow_branches))
    site.add_page(
        "/clusters/{name}/usage",
        usage.show_usage,
        live=build_live_updates(usage.parse_request),
        share_link=ShareMode.SNAPSHOT,
    )
    site.add_page("/clusters/{name}/count", usage.show_count, share_link=ShareMode.SNAPSHOT)
    site.add_resource("/clusters/{name}/export", api.download_export)
    site.add_page("/clusters/{name}/holder", pages.show_holder, share_link=ShareMode.SNAPSHOT_WITH_CLIENTS)
    site.add_page("/clusters/{name}/watchers", pages.show_watchers, share_link=ShareMode.SNAPSHOT_WITH_CLIENTS)
    site.add_page(
        "/search", search.show_search, live=build_live_updates(search.parse_request), share_link=ShareMode.SNAPSHOT
    )
    site.add_page(
        "/compare",
        compare.show_comparison,
        live=build_live_updates(compare.parse_request),
        share_link=ShareMode.SNAPSHOT,
    )
    site.add_to_team_views(
        TeamViewPart.ZNODES, "/clusters/{name}/znodes", "/clusters/{name}/znodes/{path}", "/clusters/{name}/tree"
    )
    site.add_parameters_without_names(
        "acl", "charset", "ephemerals", "line", "list", "offset", "raw", "skip", "tab", "tree", "wrap"
    )
    site.add_parameters_without_names(
        "age", "case", "data_as", "hit", "larger", "match", "name_as", "newer", "older", "run", "smaller"
    )
    site.add_api(api)
    site.add_api(crawls_api)

    _add_menu_items()


def _add_menu_items() -> None:
    search_item = MenuItem(
        key="search",
        text="Search and compare",
        href="/search",
        shortcut="g s",
        search_terms="find in names and data of znodes",
        order=5,
        icon="list-tree",
        text_as_first_tab="Search",
    )
    compare_item = MenuItem(
        key="compare",
        text="Compare",
        href="/compare",
        shortcut="g c",
        search_terms="diff two clusters",
        parent_key="search",
    )
    tree_item = MenuItem(
        key="znodes", text="Znodes", href="/clusters/{name}/znodes", shortcut="c z", search_terms="tree", order=2
    )
    sizes_item = MenuItem(
        key="usage",
        text="Sizes",
        href="/clusters/{name}/usage",
        shortcut="c u",
        search_terms="usage count",
        order=7,
        parent_key="znodes",
    )

    menus.add(Menu.MAIN, search_item)
    menus.add(Menu.OTHERS, compare_item)
    menus.add(Menu.CLUSTER, tree_item)
    menus.add(Menu.CLUSTER, sizes_item)
