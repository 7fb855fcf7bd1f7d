"""Send alerts to the services in asab's own sections, Opsgenie and PagerDuty."""

from __future__ import annotations

from dataclasses import dataclass
from typing import ClassVar
from urllib.parse import quote

from zkdash.alerts.deliveries import Delivery
from zkdash.alerts.notifiers import Message, SendResult
from zkdash.alerts.notifiers.apprise_library import parse_apprise_url
from zkdash.alerts.notifiers.jira import JiraSettings
from zkdash.alerts.notifiers.pagerduty import PagerDutySettings
from zkdash.config import values
from zkdash.config.alerts import NotifierType
from zkdash.config.asab import ALERT_PROVIDERS
from zkdash.config.options import Option, SectionReader

PROVIDERS = ("opsgenie", "pagerduty")
_SECTION_PREFIX = "asab:alert:"
_REQUIRED_OPTIONS_BY_PROVIDER = {"opsgenie": ("api_key",), "pagerduty": ("integration_key",)}
type Section = tuple[str, tuple[tuple[str, str], ...]]
"""A provider's name, and the options of its section."""


@dataclass(frozen=True, slots=True)
class AsabSettings:
    """Sends to the same services as asab's AlertService, by zkdash's notifiers, which retry and resolve.

    `sections` configure the services.
    """

    sections: tuple[Section, ...]
    acknowledges: ClassVar[bool] = True

    def __repr__(self) -> str:
        return f"AsabSettings({self.shown()})"

    def shown(self) -> str:
        return f"asab's {' and '.join(provider for provider, _ in self.sections)}"

    def list_first_hops(self) -> list[str]:
        receivers = [_create_receiver(provider, dict(options)) for provider, options in self.sections]
        return [url for receiver in receivers for url in receiver.list_first_hops()]

    async def send(self, delivery: Delivery, message: Message, now: int) -> SendResult:
        """Make one attempt at each service. Returns the first error, if there is one."""
        results = [
            await _create_receiver(provider, dict(options)).send(delivery, message, now)
            for provider, options in self.sections
        ]
        return next((result for result in results if result.error), results[0])


def _create_receiver(provider: str, options: dict[str, str]) -> JiraSettings | PagerDutySettings:
    if provider == "pagerduty":
        key = quote(options["integration_key"], safe="")
        return PagerDutySettings(
            f"pagerduty://{key}@asab", base_url=options.get("url") or "https://events.pagerduty.com"
        )
    url = f"opsgenie://{quote(options['api_key'], safe='')}?tags={quote(options.get('tags', ''))}"
    return JiraSettings(url, base_url=options.get("url") or "https://api.eu.opsgenie.com")


def _read_settings(reader: SectionReader) -> AsabSettings | None:
    document = reader.document
    configured_providers = [provider for provider in PROVIDERS if f"{_SECTION_PREFIX}{provider}" in document.values]
    if not configured_providers:
        section_names = " or ".join(f"[{_SECTION_PREFIX}{provider}]" for provider in PROVIDERS)
        reader.error("type", f"there is no {section_names} to send through")
        return None

    requested_providers = reader.read("providers") or configured_providers
    sections = []
    for provider in requested_providers:
        if provider not in configured_providers:
            reader.error(
                "providers", f"there is no [{_SECTION_PREFIX}{provider}]: use {' or '.join(configured_providers)}"
            )
            break
        section = f"{_SECTION_PREFIX}{provider}"
        provider_reader = SectionReader(document, section, ALERT_PROVIDERS[section])
        provider_reader.read("url")
        for key in _REQUIRED_OPTIONS_BY_PROVIDER[provider]:
            provider_reader.require(key, "required to send notifications")

        options = tuple((key, value) for key, value in document.section(section).items() if value is not None)
        sections.append((provider, options))
    if not reader.is_valid:
        return None

    for provider, options in sections:  # loading Apprise takes a second, for which the first page mustn't wait
        parse_apprise_url(_create_receiver(provider, dict(options)).url)
    return AsabSettings(tuple(sections))


KIND = NotifierType(
    "asab",
    "the services in asab's sections [asab:alert:opsgenie] and [asab:alert:pagerduty].",
    (
        Option(
            "providers",
            "",
            lambda text: list(dict.fromkeys(values.words(text.lower()))),
            "The providers to use: opsgenie, pagerduty. Empty: all that are configured.",
        ),
    ),
    _read_settings,
)
