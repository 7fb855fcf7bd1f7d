"""Send alerts to Prometheus Alertmanager, API version 2."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from zkdash.alerts.deliveries import Delivery, DeliveryKind
from zkdash.alerts.notifiers import (
    Message,
    Secrets,
    SendResult,
    headline,
    list_details,
    recurrence_of,
    shown_url,
    tags_of,
)
from zkdash.alerts.notifiers.http import HttpOptions, read_connection
from zkdash.alerts.notifiers.next_steps import add_next_step, split_next_step
from zkdash.common.clock import format_iso_time
from zkdash.common.events import Severity
from zkdash.common.tags import to_label_name
from zkdash.config import grammar, values
from zkdash.config.alerts import STATE_RULES, NotifierType
from zkdash.config.cleaning import Form
from zkdash.config.options import SectionReader, combined, option, options_of

_ALERTS_PATH = "/api/v2/alerts"
_MIN_REFRESHES_BEFORE_EXPIRY = 5
"""The minimum number of refreshes before an alert would expire."""
_MAX_REFRESH_INTERVAL_S = 60.0
_TEST_ALERT_LIFETIME_S = 60.0
_API_PATH_AT_END = re.compile(r"/(?:api/v\d/alerts/?)?$")
_SEPARATOR_BEFORE_LABEL = re.compile(r"[,;，；\s]+(?=\w+\s*=)")


def _parse_urls(text: str) -> tuple[str, ...]:
    urls = [values.http_url(word) for word in values.words(text)]
    base_urls = [_API_PATH_AT_END.sub("", url) for url in urls]
    if not base_urls or any("?" in url for url in base_urls):
        raise ValueError("expected URLs without a query string, such as http://am1:9093, http://am2:9093")
    return tuple(dict.fromkeys(base_urls))


def _parse_labels(text: str) -> tuple[tuple[str, str], ...]:
    labels = values.named("\n".join(_split_labels(text)))
    for name, _value in labels:
        if name in _RESERVED_LABELS:
            raise ValueError(f"the label {name} is set by zkdash itself")
    return tuple((name, _strip_quotes(value)) for name, value in labels if value)


def _strip_quotes(text: str) -> str:
    return re.sub(r"""^(["'])(.*)\1$""", r"\2", text)


def _split_labels(text: str) -> Iterator[str]:
    def begins_label(_before: object, _separator: object, text_after: str) -> bool:
        return re.match(r"\w+=", text_after) is not None

    for line in grammar.split_lines(text):
        for item in grammar.split_items(line.text, begins_label):
            yield from _split_run_together_labels(item)


def _split_run_together_labels(item: grammar.Item) -> list[str]:
    """Split what the grammar of lists leaves as one item, such as "team=ops env = prod"."""
    if item.is_verbatim:  # it was in backticks, so its separators belong to the value
        return [item.text]
    return _SEPARATOR_BEFORE_LABEL.split(item.text)


_RESERVED_LABELS = ("alertname", "cluster", "rule", "server", "severity", "service")
_RECURRENCE_LABEL = "zkdash_recurrence"


@dataclass(frozen=True, slots=True)
class AlertmanagerSettings:
    """Posts an alert for each incident and cluster to every Alertmanager of a route.

    Alertmanagers of a cluster share silences and what they have sent, but no alerts. It's still enough if one of them
    accepts a message, because the next refresh repeats it to all of them.

    Alertmanager resolves alerts that it no longer receives. Each alert therefore expires `hold_s` from now, and is
    refreshed well before that while its incident is open. `labels` are added to each alert.
    """

    urls: tuple[str, ...] = option("url", "", _parse_urls, secret=True, from_file=True, unset=None)
    """The URL, such as http://alertmanager:9093. List every Alertmanager of a cluster, separated by commas.
    Required."""
    labels: tuple[tuple[str, str], ...] = option("labels", "", _parse_labels, form=Form.PAIRS)
    """Labels for each alert: name=value, separated by commas or on lines of their own."""
    hold_s: float = option("hold", "10m", partial(values.seconds, low=10, high=86_400))
    """How long an alert stays active without a refresh, 10s to 24h. zkdash refreshes open incidents five times in this
    period, and at least once a minute."""
    connection: HttpOptions = combined(*options_of(HttpOptions), default=HttpOptions())

    def shown(self) -> str:
        return ", ".join(map(shown_url, self.urls))

    def secrets(self) -> Secrets:
        return self.connection.secrets(self.urls)

    @property
    def refresh_s(self) -> float:
        """How often open alerts are refreshed, in seconds."""
        return min(self.hold_s / _MIN_REFRESHES_BEFORE_EXPIRY, _MAX_REFRESH_INTERVAL_S)

    def list_first_hops(self) -> list[str]:
        return [self.connection.find_first_hop(url) for url in self.urls]

    async def send(self, delivery: Delivery, message: Message, now: int) -> SendResult:
        """Post to each Alertmanager once."""
        if delivery.is_about_database:
            return await self._post_to_all([_build_own_alert("ZkdashCannotRecord", message, now, self)], now)
        if delivery.is_about_discovery:
            return await self._post_to_all([_build_own_alert("ZkdashCannotDiscover", message, now, self)], now)
        if delivery.is_about_saved_file:
            return await self._post_to_all([_build_own_alert("ZkdashCannotUseSavedFile", message, now, self)], now)
        if delivery.kind is DeliveryKind.TEST:
            return await self._post_to_all([_build_test_alert(delivery, message, now, self)], now)

        # The next incident about the same problem has the same labels, and must not end with the earlier one.
        incidents = [incident for incident in message["data"]["incidents"] if not incident.get("recurred")]
        if not incidents:
            return SendResult(note="not sent: the same alert is firing again")
        return await self.refresh(incidents, now)

    async def refresh(self, incidents: list[Mapping[str, Any]], now: int) -> SendResult:
        """Post the alerts again, with a later expiry time unless they have resolved."""
        alerts: list[dict[str, Any]] = []
        for incident in incidents:
            alerts += build_alerts(incident, now, self)
        return await self._post_to_all(alerts, now)

    async def _post_to_all(self, alerts: list[dict[str, Any]], now: int) -> SendResult:
        headers = {**dict(self.connection.headers), "Content-Type": "application/json"}
        body = json.dumps(alerts).encode()
        secrets = self.secrets()

        requests = (
            self.connection.send("POST", f"{url}{_ALERTS_PATH}", headers, body, secrets, now) for url in self.urls
        )
        results = await asyncio.gather(*requests)
        return _combine_results({shown_url(url): result for url, result in zip(self.urls, results, strict=True)})


def _read_settings(reader: SectionReader) -> AlertmanagerSettings | None:
    reader.require("url", "set the URL: url = http://alertmanager:9093")
    settings = AlertmanagerSettings(connection=read_connection(reader), **reader.fields(AlertmanagerSettings))
    return settings if reader.is_valid else None


KIND = NotifierType(
    "alertmanager",
    "Prometheus Alertmanager (API v2). Each alert is forwarded, and refreshed while it's firing.",
    options_of(AlertmanagerSettings),
    _read_settings,
)


def _combine_results(results_by_url: Mapping[str, SendResult]) -> SendResult:
    """Combine the results of all Alertmanagers. It's enough if one accepted the alerts."""
    results = list(results_by_url.values())
    if len(results) == 1:
        return results[0]

    failures = [split_next_step(f"{url} {result.error}") for url, result in results_by_url.items() if result.error]
    errors = "; ".join(error for error, _ in failures)
    first_step = next((step for _, step in failures if step), None)
    accepted = [result for result in results if not result.error]
    if accepted:
        note = f"{len(accepted)} of {len(results)} accepted it: {errors}" if errors else ""
        return replace(accepted[0], note=note)

    requested_delays_s = [result.retry_after_s for result in results if result.retry_after_s is not None]
    return replace(
        results[0],
        error=add_next_step(errors, first_step),
        permanent=all(result.permanent for result in results),
        retry_after_s=max(requested_delays_s, default=None),
    )


def build_alerts(incident: Mapping[str, Any], now_ms: int, settings: AlertmanagerSettings) -> Iterator[dict[str, Any]]:
    """Yield an alert for each cluster that an incident affects."""
    for cluster in incident.get("clusters") or [incident["cluster"]]:
        own = incident if cluster == incident["cluster"] else {**incident, "cluster": cluster, "label": cluster}
        alert = build_alert(own, now_ms, settings)
        yield alert

        if "replaces_recurrence" in incident:
            replaced = build_alert({**own, "recurrence": incident["replaces_recurrence"]}, now_ms, settings)
            yield {**replaced, "endsAt": max(format_iso_time(now_ms), replaced["startsAt"])}

        can_become_more_severe = incident.get("rule") not in STATE_RULES
        if can_become_more_severe:
            yield from _resolve_less_severe_alerts(alert, now_ms)


def _resolve_less_severe_alerts(alert: Mapping[str, Any], now_ms: int) -> Iterator[dict[str, Any]]:
    """Yield an ended copy of the alert for each lower severity.

    Labels identify an alert, and the severity is a label. So a worse incident would leave its old alert open.
    """
    ended_at = min(alert["endsAt"], format_iso_time(now_ms))
    ended_at = max(ended_at, alert["startsAt"])  # it can't end before it starts

    worst_first = list(Severity)
    lower_severities = worst_first[worst_first.index(alert["labels"]["severity"]) + 1 :]
    for severity in lower_severities:
        yield {**alert, "labels": {**alert["labels"], "severity": severity.value}, "endsAt": ended_at}


def build_alert(incident: Mapping[str, Any], now_ms: int, settings: AlertmanagerSettings) -> dict[str, Any]:
    """Return an incident as Alertmanager's postableAlert. Its labels never change."""
    rule = str(incident.get("rule", ""))
    subject = str(incident.get("subject") or "")
    cluster = str(incident.get("cluster", ""))
    labels = {
        **_build_tag_and_route_labels(tags_of(incident, cluster), settings),
        "alertname": "ZooKeeper" + "".join(word.capitalize() for word in re.split("[^A-Za-z0-9]+", rule)),
        "cluster": cluster,
        "rule": rule,
        "severity": str(incident.get("severity", "")),
        "service": "zookeeper",
    }
    if subject:
        labels["server"] = subject
    if recurrence := recurrence_of(incident):
        labels[_RECURRENCE_LABEL] = recurrence

    description = incident.get("text") or "\n".join(list_details(incident))
    alert = {
        "labels": labels,
        "annotations": {"summary": _write_summary(incident), "description": description},
        "startsAt": incident["opened_at"],
        "endsAt": incident.get("resolved_at") or format_iso_time(now_ms + round(settings.hold_s * 1000)),
    }
    if incident.get("url"):
        alert["generatorURL"] = str(incident["url"])
    return alert


def _write_summary(incident: Mapping[str, Any]) -> str:
    if incident.get("unwatched"):
        return f"No longer monitored: {headline(incident)}"
    sentence = str(incident.get("headline") or "")
    if not sentence:
        return headline(incident)
    is_one_of_several = len(incident.get("clusters") or ()) > 1  # each path of an ensemble has an alert of its own
    return f"{incident['cluster']}: {sentence}" if is_one_of_several else sentence


def _build_tag_and_route_labels(tags: Mapping[str, str], settings: AlertmanagerSettings) -> dict[str, str]:
    """Return the route's labels, and one for each tag. If zkdash or the route has a tag's name, it's tag_NAME."""
    route_labels = dict(settings.labels)
    taken_names = {*_RESERVED_LABELS, _RECURRENCE_LABEL, *route_labels}
    value_by_name = {to_label_name(key): value for key, value in tags.items()}
    prefixed = {f"tag_{name}": value for name, value in value_by_name.items() if name in taken_names}
    plain = {name: value for name, value in value_by_name.items() if name not in taken_names}
    return prefixed | plain | route_labels


def _build_test_alert(
    delivery: Delivery, message: Message, now_ms: int, settings: AlertmanagerSettings
) -> dict[str, Any]:
    """Return a test alert that expires by itself."""
    own_labels = {"alertname": "ZkdashTest", "severity": "info", "service": "zookeeper", "delivery": delivery.id}
    annotations = {"summary": "Test notification from zkdash"}
    if delivery.is_requested_test:
        annotations["description"] = message["data"]["text"]
    return {
        "labels": _build_tag_and_route_labels(tags_of(message["data"]), settings) | own_labels,
        "annotations": annotations,
        "startsAt": format_iso_time(now_ms),
        "endsAt": format_iso_time(now_ms + round(_TEST_ALERT_LIFETIME_S * 1000)),
    }


def _build_own_alert(name: str, message: Message, now_ms: int, settings: AlertmanagerSettings) -> dict[str, Any]:
    """Return an alert about zkdash itself. It's sent once, and expires by itself."""
    own_labels = {"alertname": name, "severity": "warning", "service": "zookeeper"}
    return {
        "labels": {**dict(settings.labels), **own_labels},
        "annotations": {"summary": message["data"]["title"], "description": message["data"]["text"]},
        "startsAt": format_iso_time(now_ms),
        "endsAt": format_iso_time(now_ms + round(settings.hold_s * 1000)),
    }
