"""Znodes: browsing, search, comparison and usage."""

from __future__ import annotations

from zkdash.web.core import CHILDREN, STATE_MESSAGES, Live, Shared, menus
from zkdash.web.core.menus import Menu, MenuItem
from zkdash.web.core.site import Site
from zkdash.web.znodes import compare, page, search, tree, usage
from zkdash.web.znodes.crawls import CRAWLS, Crawls, crawl_updates
from zkdash.web.znodes.page import LISTER
from zkdash.web.znodes.watched import ZNODES, WatchedZnodes
from zkdash.znodes.children import ChildrenLister


def setup(site: Site) -> None:
    site.serve(CRAWLS, Crawls(site.dashboard))
    site.serve(ZNODES, WatchedZnodes(site.dashboard))
    site.serve(LISTER, ChildrenLister(site.app[CHILDREN]))
    for path in ("/clusters/{name}/znodes", "/clusters/{name}/znodes/{path:.*}"):
        site.page(path, page.show, live=Live(follow=page.follow), shared=Shared.LIVE)
    site.resource("/clusters/{name}/tree", tree.show, live=Live(STATE_MESSAGES, follow=tree.follow))
    site.page("/clusters/{name}/usage", usage.index, live=crawl_updates(usage.query_of), shared=Shared.SNAPSHOT)
    site.page("/clusters/{name}/count", usage.count, shared=Shared.SNAPSHOT)
    site.page("/clusters/{name}/holder", page.holder, shared=Shared.CLIENTS)
    site.page("/clusters/{name}/watchers", page.watchers, shared=Shared.CLIENTS)
    site.page("/search", search.index, live=crawl_updates(search.shown), shared=Shared.SNAPSHOT)
    site.page("/compare", compare.index, live=crawl_updates(compare.shown), shared=Shared.SNAPSHOT)
    menus.add(Menu.MAIN, MenuItem("search", "Search", "/search", "g s", "find in names and data of znodes"))
    menus.add(Menu.MAIN, MenuItem("compare", "Compare", "/compare", "g c", "diff two clusters"))
    menus.add(Menu.CLUSTER, MenuItem("znodes", "Znodes", "/clusters/{name}/znodes", "c z", "tree", order=2))
    menus.add(Menu.CLUSTER, MenuItem("usage", "Usage", "/clusters/{name}/usage", "c u", "size count", order=5))
