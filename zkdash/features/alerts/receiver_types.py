"""What kind of receiver a route has, as pages name it."""

from __future__ import annotations

from zkdash.alerts.notifiers.apprise import AppriseSettings
from zkdash.alerts.notifiers.apprise_library import name_service_of_url
from zkdash.alerts.notifiers.robots import find_robot
from zkdash.config.alerts import AlertConfig

_NAME_BY_TYPE = {"pagerduty": "PagerDuty", "googlechat": "Google Chat", "asab": "ASAB", "command": "Script"}
_TYPES_OF_SEVERAL_SERVICES = ("apprise", "jira")


def name_receiver_type(route: AlertConfig) -> str:
    """Return a name such as Slack, Email or Webhook."""
    if route.type in _TYPES_OF_SEVERAL_SERVICES and isinstance(route.settings, AppriseSettings):
        robot = find_robot(route.settings.url)
        if name := robot.name if robot else name_service_of_url(route.settings.apprise_url):
            return name
    return _NAME_BY_TYPE.get(route.type) or route.type.capitalize()
