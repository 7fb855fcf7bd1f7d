"""Add the feature to zkdash."""

from __future__ import annotations

import asyncio

from zkdash.access.permissions import RequiredRole
from zkdash.alerts.topics import ALERTS_CHANGED, DELIVERY_CHANGED, HEARTBEAT_CHANGED, INCIDENT_CHANGED, SILENCE_CHANGED
from zkdash.context import App
from zkdash.ensemble.topics import VERDICT_CHANGED
from zkdash.features.alerts import (
    api,
    deliveries,
    history,
    incident_lists,
    incidents,
    maintenance,
    receiver_editor,
    receivers,
    routes,
    rule_editor,
    rule_page,
    silences,
    znode_rule_editor,
)
from zkdash.features.alerts.receiver_tests import UNSAVED_TESTS, UnsavedTests
from zkdash.features.alerts.routes import PREVIEW_LOCK
from zkdash.features.timeline.outage_page.pages import OUTAGE_UPDATES
from zkdash.status.topics import STATUS_CHANGED
from zkdash.timeline.topics import EVENT_RECORDED
from zkdash.web.core import Live, ShareMode, menus
from zkdash.web.core.menus import Menu, MenuItem
from zkdash.web.core.team_view import TeamViewPart
from zkdash.zookeeper.topics import CLUSTERS_CHANGED, STATE_TOPICS

_ALERT_TOPICS = INCIDENT_CHANGED, DELIVERY_CHANGED, SILENCE_CHANGED, ALERTS_CHANGED, EVENT_RECORDED, HEARTBEAT_CHANGED
_LIVE_UPDATES = Live((*_ALERT_TOPICS, VERDICT_CHANGED, STATUS_CHANGED, CLUSTERS_CHANGED, *STATE_TOPICS))


def setup(app: App) -> None:
    site = app.site
    site.provide(PREVIEW_LOCK, asyncio.Lock())
    site.provide(UNSAVED_TESTS, UnsavedTests())

    site.add_page("/alerts", incident_lists.show_overview, live=_LIVE_UPDATES, share_link=ShareMode.LIVE_PAGE)
    site.add_page("/alerts/history", history.show_history, share_link=ShareMode.LIVE_PAGE)
    site.add_page(
        "/alerts/incidents/{id}", incidents.show_incident, live=OUTAGE_UPDATES, share_link=ShareMode.LIVE_PAGE
    )
    site.add_to_team_views(TeamViewPart.STATUS, "/alerts/incidents/{id}")
    site.add_action("/alerts/incidents/{id}/acknowledge", incidents.acknowledge)
    site.add_action("/alerts/incidents/{id}/unacknowledge", incidents.unacknowledge)
    site.add_action("/alerts/incidents/{id}/note", incidents.publish_note)

    site.add_page("/alerts/rules", rule_page.list_rules, live=_LIVE_UPDATES)
    site.add_page("/alerts/rules/{rule}", rule_editor.show_form, RequiredRole.OPERATOR)
    site.add_action("/alerts/rules/{rule}", rule_editor.submit_form)
    site.add_page("/alerts/znode-rule", znode_rule_editor.show_form, RequiredRole.OPERATOR)
    site.add_action("/alerts/znode-rule", znode_rule_editor.submit_form)
    site.add_action("/alerts/saved-rules/remove", znode_rule_editor.remove_section)
    site.add_action("/alerts/heartbeat", receivers.submit_heartbeat)

    site.add_page("/alerts/receivers", receivers.list_receivers, live=Live((*_ALERT_TOPICS, CLUSTERS_CHANGED)))
    site.add_page("/alerts/receivers/new", receiver_editor.show_form, RequiredRole.OPERATOR)
    site.add_action("/alerts/receivers/new", receiver_editor.submit_form)
    site.add_page("/alerts/routes/{route}/edit", receiver_editor.show_form, RequiredRole.OPERATOR)
    site.add_action("/alerts/routes/{route}/edit", receiver_editor.submit_form)
    site.add_page("/alerts/deliveries", deliveries.list_deliveries, live=Live((DELIVERY_CHANGED,)))
    site.add_page("/alerts/deliveries/{id}", deliveries.show_delivery, live=_LIVE_UPDATES)
    site.add_action("/alerts/deliveries/{id}/resend", deliveries.resend)

    site.add_page("/alerts/silences", silences.list_silences, live=_LIVE_UPDATES)
    site.add_action("/alerts/silences", silences.create_silence)
    site.add_page("/alerts/silences/new", silences.show_form)
    site.add_resource("/alerts/silences/preview", silences.show_preview)
    site.add_page("/alerts/silences/{id}", maintenance.show_silence_or_form, live=_LIVE_UPDATES)
    site.add_action("/alerts/silences/{id}/extend", silences.extend_silence)
    site.add_action("/alerts/silences/{id}/end", silences.end_silence)

    site.add_action("/alerts/maintenance", maintenance.create_maintenance)
    site.add_page("/alerts/maintenance/new", maintenance.show_new, RequiredRole.OPERATOR)
    site.add_resource("/alerts/maintenance/preview", maintenance.show_preview, RequiredRole.OPERATOR)
    site.add_page("/alerts/maintenance/{id}", maintenance.show_edit, RequiredRole.OPERATOR)
    site.add_action("/alerts/maintenance/{id}", maintenance.edit_maintenance)
    site.add_resource("/alerts/maintenance/{id}/preview", maintenance.show_preview, RequiredRole.OPERATOR)

    site.add_page("/alerts/routes/{route}", routes.show_route, live=_LIVE_UPDATES)
    site.add_action("/alerts/routes/{route}/test", routes.send_test)
    site.add_parameters_without_names("severity")
    site.add_api(api)

    menus.add(
        Menu.MAIN,
        MenuItem(
            key="alerts",
            text="Alerts",
            href="/alerts",
            shortcut="g a",
            search_terms="active problems incidents",
            order=2,
            icon="bell",
        ),
    )
    menus.add(
        Menu.OTHERS,
        MenuItem(
            key="history",
            text="Alert history",
            href="/alerts/history",
            shortcut="g h",
            search_terms="resolved incidents",
        ),
    )
    menus.add(
        Menu.OTHERS,
        MenuItem(key="silences", text="Silences", href="/alerts/silences", shortcut="g i", search_terms="maintenance"),
    )
    menus.add(
        Menu.OTHERS,
        MenuItem(
            key="silence-new",
            text="New silence",
            href="/alerts/silences/new",
            shortcut="g n",
            search_terms="mute",
            is_for_operators=True,
        ),
        MenuItem(
            key="maintenance-new",
            text="Plan maintenance",
            href="/alerts/maintenance/new",
            search_terms="downtime window schedule",
            is_for_operators=True,
        ),
    )
    menus.add(
        Menu.OTHERS,
        MenuItem(
            key="deliveries",
            text="Delivery log",
            href="/alerts/deliveries",
            shortcut="g d",
            search_terms="deliveries notifications messages",
        ),
    )
    menus.add(
        Menu.OTHERS, MenuItem(key="alert-rules", text="Alert rules", href="/alerts/rules", search_terms="thresholds")
    )
    menus.add(
        Menu.OTHERS, MenuItem(key="receivers", text="Receivers", href="/alerts/receivers", search_terms="routes test")
    )
