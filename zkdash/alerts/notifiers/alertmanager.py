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
from zkdash.alerts.notifiers import Message, Secrets, SendResult, headline, lines, shown_url
from zkdash.alerts.notifiers.http import HttpOptions, read_connection
from zkdash.common.clock import iso
from zkdash.config import grammar, values
from zkdash.config.alerts import STATE_RULES, NotifierType
from zkdash.config.cleaning import Form
from zkdash.config.options import SectionReader, combined, option, options_of
from zkdash.zookeeper.states import Severity

PATH = "/api/v2/alerts"
FEWEST_REFRESHES = 5
"""The minimum number of refreshes before an alert would expire."""
LONGEST_REFRESH_S = 60.0
_TEST_S = 60.0


def _urls(text: str) -> tuple[str, ...]:
    given = (re.sub(r"/(?:api/v\d/alerts/?)?$", "", values.http_url(word)) for word in values.words(text))
    urls = tuple(dict.fromkeys(given))
    if not urls or any("?" in url for url in urls):
        raise ValueError("write URLs such as http://am1:9093, http://am2:9093, without a ?")
    return urls


def _labels(text: str) -> tuple[tuple[str, str], ...]:
    labels = values.named("\n".join(_split_labels(text)))
    if own := [name for name, _ in labels if name in _OWN_LABELS]:
        raise ValueError(f"the label {own[0]} is set by zkdash itself")
    return tuple((name, re.sub(r"""^(["'])(.*)\1$""", r"\2", value)) for name, value in labels if value)


def _split_labels(text: str) -> Iterator[str]:
    for line in grammar.split_lines(text):
        for item in grammar.split_items(line.text, lambda _before, _separator, part: bool(re.match(r"\w+=", part))):
            if item.is_verbatim:
                yield item.text
            else:
                yield from re.split(r"[,;，；\s]+(?=\w+\s*=)", item.text)


_OWN_LABELS = ("alertname", "cluster", "rule", "server", "severity", "service")


@dataclass(frozen=True, slots=True)
class AlertmanagerSettings:
    """Posts an alert for each incident and cluster to every Alertmanager of a route.

    Alertmanagers of a cluster share silences and what they have sent, but no alerts. It's still enough if one of them
    accepts a message, because the next refresh repeats it to all of them.

    Alertmanager resolves alerts that it no longer receives. Each alert therefore expires `hold_s` from now, and is
    refreshed well before that while its incident is open. `labels` are added to each alert.
    """

    urls: tuple[str, ...] = option("url", "", _urls, secret=True, from_file=True, unset=None)
    """The URL, such as http://alertmanager:9093. List every Alertmanager of a cluster, separated by commas.
    Required."""
    labels: tuple[tuple[str, str], ...] = option("labels", "", _labels, form=Form.PAIRS)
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
        return min(self.hold_s / FEWEST_REFRESHES, LONGEST_REFRESH_S)

    async def send(self, delivery: Delivery, message: Message, now: int) -> SendResult:
        """Post to each Alertmanager once."""
        if delivery.kind is DeliveryKind.TEST:
            return await self._post([test_alert(delivery.id, now, self)], now)
        return await self.refresh(message["data"]["incidents"], now)

    async def refresh(self, incidents: list[Mapping[str, Any]], now: int) -> SendResult:
        """Post the alerts again, with a later expiry time unless they have resolved."""
        return await self._post([alert for incident in incidents for alert in alerts_of(incident, now, self)], now)

    async def _post(self, alerts: list[dict[str, Any]], now: int) -> SendResult:
        headers = {**dict(self.connection.headers), "Content-Type": "application/json"}
        body, secrets = json.dumps(alerts).encode(), self.secrets()
        attempts = (self.connection.send("POST", f"{url}{PATH}", headers, body, secrets, now) for url in self.urls)
        return joined(dict(zip(map(shown_url, self.urls), await asyncio.gather(*attempts), strict=True)))


def _read(reader: SectionReader) -> AlertmanagerSettings | None:
    reader.require("url", "set the URL: url = http://alertmanager:9093")
    settings = AlertmanagerSettings(connection=read_connection(reader), **reader.fields(AlertmanagerSettings))
    return settings if reader.is_valid else None


KIND = NotifierType(
    "alertmanager",
    "Prometheus Alertmanager (API version 2): one alert for each incident, refreshed while it's open.",
    options_of(AlertmanagerSettings),
    _read,
)


def joined(answers: Mapping[str, SendResult]) -> SendResult:
    """Combine the results of all Alertmanagers. It's enough if one accepted the alerts."""
    if len(answers) == 1:
        return next(iter(answers.values()))
    failed = {place: answer for place, answer in answers.items() if answer.error}
    words = "; ".join(f"{place} {answer.error}" for place, answer in failed.items())
    accepted = next((answer for answer in answers.values() if not answer.error), None)
    if accepted is not None:
        note = f"{len(answers) - len(failed)} of {len(answers)} accepted it: {words}" if failed else ""
        return replace(accepted, note=note)
    first = next(iter(failed.values()))
    waits = [answer.retry_after_s for answer in failed.values() if answer.retry_after_s is not None]
    permanent = all(answer.permanent for answer in failed.values())
    return replace(first, error=words, permanent=permanent, retry_after_s=max(waits, default=None))


def alerts_of(incident: Mapping[str, Any], now_ms: int, settings: AlertmanagerSettings) -> Iterator[dict[str, Any]]:
    """Yield an alert for each cluster that an incident affects.

    Labels identify an alert. If the incident has become more severe, its previous alert therefore has to end.
    """
    severities = list(Severity)
    lower = () if incident.get("rule") in STATE_RULES else severities[severities.index(incident["severity"]) + 1 :]
    for cluster in incident.get("clusters") or [incident["cluster"]]:
        own = incident if cluster == incident["cluster"] else {**incident, "cluster": cluster, "label": cluster}
        alert = alert_of(own, now_ms, settings)
        yield alert
        for severity in lower:
            end = max(incident["opened_at"], min(alert["endsAt"], iso(now_ms)))
            yield {**alert, "labels": {**alert["labels"], "severity": severity.value}, "endsAt": end}


def alert_of(incident: Mapping[str, Any], now_ms: int, settings: AlertmanagerSettings) -> dict[str, Any]:
    """Return an incident as Alertmanager's postableAlert. Its labels never change."""
    rule, subject = str(incident.get("rule", "")), str(incident.get("subject") or "")
    labels = {
        **dict(settings.labels),
        "alertname": "ZooKeeper" + "".join(word.capitalize() for word in re.split("[^A-Za-z0-9]+", rule)),
        "cluster": str(incident.get("cluster", "")),
        "rule": rule,
        "severity": str(incident.get("severity", "")),
        "service": "zookeeper",
    }
    if subject:
        labels["server"] = subject
    head, *details = lines(incident)
    description = incident.get("text") or "\n".join(details) or head
    alert = {
        "labels": labels,
        "annotations": {"summary": headline(incident), "description": description},
        "startsAt": incident["opened_at"],
        "endsAt": incident.get("resolved_at") or iso(now_ms + round(settings.hold_s * 1000)),
    }
    if incident.get("url"):
        alert["generatorURL"] = str(incident["url"])
    return alert


def test_alert(delivery_id: str, now_ms: int, settings: AlertmanagerSettings) -> dict[str, Any]:
    """Return a test alert that expires by itself."""
    own = {"alertname": "ZkdashTest", "severity": "info", "service": "zookeeper", "delivery": delivery_id}
    return {
        "labels": {**dict(settings.labels), **own},
        "annotations": {"summary": "Test from zkdash: alerts arrive here."},
        "startsAt": iso(now_ms),
        "endsAt": iso(now_ms + round(_TEST_S * 1000)),
    }
