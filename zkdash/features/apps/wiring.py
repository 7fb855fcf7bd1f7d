"""Add the feature to zkdash."""

from __future__ import annotations

from zkdash.apps.topics import APPLICATIONS_CHANGED
from zkdash.context import App
from zkdash.features.apps import api, checks, dismissals, pages
from zkdash.web.core import Live, ShareMode, menus
from zkdash.web.core.menus import Menu, MenuItem
from zkdash.web.core.team_view import TeamViewPart
from zkdash.zookeeper.topics import STATE_TOPICS


def setup(app: App) -> None:
    site = app.site
    live_list = Live((APPLICATIONS_CHANGED, *STATE_TOPICS))
    site.add_page("/clusters/{name}/apps", pages.show_applications, live=live_list, share_link=ShareMode.LIVE_PAGE)
    live_page = Live((APPLICATIONS_CHANGED, *STATE_TOPICS), follow=pages.follow_application, check_interval_s=60.0)
    site.add_page("/clusters/{name}/apps/{app}", pages.show_application, live=live_page, share_link=ShareMode.LIVE_PAGE)
    site.add_to_team_views(TeamViewPart.ZNODES, "/clusters/{name}/apps", "/clusters/{name}/apps/{app}")
    for action in dismissals.Action:
        site.add_action(f"/clusters/{{name}}/apps/{{app}}/{action}", dismissals.submit_form)
    site.add_checks(checks.read_checks)
    site.add_page("/clusters/{name}/rule", pages.preview_rule)
    site.add_api(api)

    keywords = "kafka locks elections services"
    menus.add(
        Menu.CLUSTER,
        MenuItem(
            key="apps",
            text="Applications",
            href="/clusters/{name}/apps",
            shortcut="c p",
            search_terms=keywords,
            order=3,
        ),
    )
