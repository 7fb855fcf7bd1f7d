"""Add the feature to zkdash."""

from __future__ import annotations

from zkdash.apps.topics import APPLICATIONS_CHANGED
from zkdash.context import App
from zkdash.features.recorder import api, pages, restore_page
from zkdash.features.recorder.service import RecorderService
from zkdash.features.recorder.topics import ZNODES_RECORDED
from zkdash.web.components.slots import CLUSTER_WARNINGS, Section
from zkdash.web.core import Live, ShareMode, menus
from zkdash.web.core.menus import Menu, MenuItem

LIVE = Live((ZNODES_RECORDED, APPLICATIONS_CHANGED))


def setup(app: App) -> None:
    service = RecorderService(app.bus, app.config, app.store, app.clusters, app.events)
    app.services.add(service, only_in_active_replica=True)

    site = app.site
    site.provide(pages.RECORDER, service)
    section = Section(id="recording", title="Change recording", render=pages.render_recording_problems)
    site.add_section(CLUSTER_WARNINGS, section)
    site.add_page("/clusters/{name}/changes", pages.show_changes, live=LIVE, share_link=ShareMode.LIVE_PAGE)
    site.add_page("/clusters/{name}/restore", restore_page.show_restore, share_link=ShareMode.SNAPSHOT)
    site.add_parameters_without_names("operation")
    site.add_api(api)

    changes_item = MenuItem(
        key="changes",
        text="Changes",
        href="/clusters/{name}/changes",
        shortcut="c h",
        search_terms="history recorder who changed deleted",
        order=7,
        parent_key="timeline",
    )
    menus.add(Menu.CLUSTER, changes_item)
