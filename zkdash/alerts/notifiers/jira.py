"""Open, acknowledge and close alerts at Jira Service Management, and at Opsgenie, whose API it took over."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any, ClassVar
from urllib.parse import parse_qsl, quote, urlsplit

from zkdash.alerts.deliveries import Delivery, DeliveryKind
from zkdash.alerts.notifiers import Message, SendResult
from zkdash.alerts.notifiers.apprise import AppriseSettings, define_apprise_notifier
from zkdash.alerts.notifiers.apprise_library import parse_apprise_url
from zkdash.alerts.notifiers.text import PagerIncident, build_pager_incidents, cut
from zkdash.config import values

_ACTION_BY_KIND = {DeliveryKind.ACKNOWLEDGED: "acknowledge", DeliveryKind.RESOLVED: "close"}
_PRIORITY_BY_SEVERITY = {"critical": 1, "warning": 3, "info": 5}
_PRIORITY_WORDS = ("emergency", "high", "normal", "moderate", "low")
"""For P1 to P5. zkdash reads them itself, because Apprise's numbers for them differ between its versions."""
_NORMAL_PRIORITY = 3
_MAX_MESSAGE_LENGTH = 130
_MAX_TEXT_LENGTH = 15_000
_MAX_TAGS = 20
_MAX_TAG_LENGTH = 50
_JIRA_ALERTS_URL = "https://api.atlassian.com/jsm/ops/integration/v2/alerts"


@dataclass(frozen=True, slots=True)
class JiraSettings(AppriseSettings):
    """Creates an alert for each thread, whose name is its alias. `base_url` is the URL of another Opsgenie."""

    base_url: str = ""
    acknowledges: ClassVar[bool] = True

    def list_service_urls(self) -> list[str]:
        return [self._build_alerts_url(parse_apprise_url(self.url))]

    async def send(self, delivery: Delivery, message: Message, now: int) -> SendResult:
        """Make one attempt."""
        service = parse_apprise_url(self.url)
        url = self._build_alerts_url(service)
        authorization = f"GenieKey {service.apikey}"

        async def create_alert(incident: PagerIncident) -> SendResult:
            return await self.post(url, self._build_alert(service, incident), now, Authorization=authorization)

        async def change_alert(action: str, incident: PagerIncident) -> SendResult:
            action_url = f"{url}/{quote(incident.thread, safe='')}/{action}?identifierType=alias"
            note = {"source": "zkdash", "note": cut(f"{message['data']['title']}\n\n{incident.text}", _MAX_TEXT_LENGTH)}
            return await self.post(action_url, note, now, Authorization=authorization)

        async def send_incident(incident: PagerIncident) -> SendResult:
            if delivery.kind in _ACTION_BY_KIND:
                return await change_alert(_ACTION_BY_KIND[delivery.kind], incident)
            return await create_alert(incident)

        result = await self.send_incidents(
            delivery, build_pager_incidents(delivery, message, _MAX_TEXT_LENGTH), send_incident
        )
        return result if result.error else replace(result, note="queued by the service")

    def _build_alerts_url(self, service: Any) -> str:
        if not self.url.lower().startswith("opsgenie"):
            return _JIRA_ALERTS_URL
        region = "eu." if service.region_name == "eu" else ""
        base_url = self.base_url or f"https://api.{region}opsgenie.com"
        return f"{base_url}/v2/alerts"

    def _build_alert(self, service: Any, incident: PagerIncident) -> dict[str, Any]:
        url_options = dict(parse_qsl(urlsplit(self.url).query))
        priority = _PRIORITY_BY_SEVERITY[incident.severity]
        if "priority" in url_options:
            priority = _parse_priority(url_options["priority"])
        tags = _add_cluster_tags(values.words(url_options.get("tags", "")), incident)
        optional_fields = {"tags": tags, "entity": service.entity or incident.cluster, "responders": service.targets}
        return {
            "message": cut(incident.title, _MAX_MESSAGE_LENGTH),
            "alias": incident.thread,
            "description": incident.text,
            "source": "zkdash",
            "priority": f"P{priority}",
            "details": {**incident.tag_details, **service.details, "severity": incident.severity, "url": incident.url},
            **{name: value for name, value in optional_fields.items() if value},
        }


def _parse_priority(text: str) -> int:
    """Return 2 for "p2", "2" or "high". As in Apprise, a word's first letter is enough, and unknown ones are normal."""
    for priority, word in enumerate(_PRIORITY_WORDS, start=1):
        if text.lower().startswith((f"p{priority}", f"{priority}", word[0])):
            return priority
    return _NORMAL_PRIORITY


def _add_cluster_tags(route_tags: Sequence[str], incident: PagerIncident) -> list[str]:
    """Return the route's tags, and as many of the clusters' as the service accepts, such as team:payments."""
    tags = [f"{key}:{value}" for key, tag_values in incident.values_by_tag.items() for value in tag_values]
    fitting = [tag for tag in tags if len(tag) <= _MAX_TAG_LENGTH and tag not in route_tags]
    return [*route_tags, *fitting[: max(_MAX_TAGS - len(route_tags), 0)]]


KIND = define_apprise_notifier(
    "jira", "Jira Service Management or Opsgenie alerts.", "jira://API_KEY", JiraSettings, "jira://*", "opsgenie://*"
)
