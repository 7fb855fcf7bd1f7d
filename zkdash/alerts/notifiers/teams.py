"""Post Adaptive Cards to Microsoft Teams, through a workflow that starts with a webhook."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Any

from zkdash.alerts.deliveries import Delivery
from zkdash.alerts.notifiers import Message, SendResult
from zkdash.alerts.notifiers.apprise import AppriseSettings, define_apprise_notifier
from zkdash.alerts.notifiers.apprise_library import parse_apprise_url
from zkdash.alerts.notifiers.http import CONNECTION, HttpOptions
from zkdash.alerts.notifiers.text import cut, escape_markdown, extract_paragraphs, fit_paragraphs
from zkdash.config.options import SectionReader

_MAX_TITLE_LENGTH = 500
_MAX_CARD_LENGTH = 27_000
"""Teams accepts 28 KB."""


@dataclass(frozen=True, slots=True)
class TeamsSettings(AppriseSettings):
    """Sends a card to a workflow's URL, as Teams shows it, or as Apprise writes it (workflows://…)."""

    def list_service_urls(self) -> list[str]:
        return [build_workflow_url(self.url)]

    async def send(self, delivery: Delivery, message: Message, now: int) -> SendResult:
        """Make one attempt. The workflow only says that it has started."""
        data = message["data"]
        text = fit_paragraphs(
            extract_paragraphs(data), _MAX_CARD_LENGTH, lambda text: len(json.dumps(_build_card(data, text)))
        )
        result = await self.post(build_workflow_url(self.url), _build_card(data, text), now)
        note = "workflow started; check its run history to confirm that the message was posted"
        return result if result.error else replace(result, note=note)


def build_workflow_url(url: str) -> str:
    """Return the URL that starts a workflow, given that URL or Apprise's form of it."""
    if url.startswith("https:"):
        return url

    service = parse_apprise_url(url)
    path_prefix = ""
    if service.power_automate:
        path_prefix = "/powerautomate/automations/direct"
        if routing_id := getattr(service, "routing_id", None):  # older versions of Apprise don't have it
            path_prefix += f"/cu/{routing_id}"
    path = f"{path_prefix}/workflows/{service.workflow}/triggers/manual/paths/invoke"
    query = f"api-version={service.api_version}&sp=%2Ftriggers%2Fmanual%2Frun&sv=1.0&sig={service.signature}"
    return f"https://{service.host}:{service.port or 443}{path}?{query}"


def _build_card(data: dict[str, Any], text: str) -> dict[str, Any]:
    """Return a message with an Adaptive Card. Each line has a block, because Teams joins the lines of a block."""
    title = _build_text_block(
        escape_markdown(cut(data["title"], _MAX_TITLE_LENGTH)), spacing="None", weight="Bolder", size="Medium"
    )
    content = {
        "type": "AdaptiveCard",
        "version": "1.4",
        "body": [title, *_build_text_blocks(text)],
        "msteams": {"width": "full"},
    }
    content_type = "application/vnd.microsoft.card.adaptive"
    return {"type": "message", "attachments": [{"contentType": content_type, "contentUrl": None, "content": content}]}


def _build_text_blocks(text: str) -> Iterator[dict[str, Any]]:
    for paragraph in text.split("\n\n"):
        first_line, *other_lines = paragraph.split("\n")
        yield _build_text_block(_line_to_markdown(first_line), spacing="Medium")
        for line in other_lines:
            yield _build_text_block(_line_to_markdown(line), spacing="None")


def _line_to_markdown(line: str) -> str:
    if line.startswith(("http://", "https://")):
        return f"[Open in zkdash]({line})"
    return escape_markdown(line)


def _build_text_block(text: str, spacing: str, **style: str) -> dict[str, Any]:
    return {"type": "TextBlock", "text": text, "wrap": True, "spacing": spacing, **style}


def _read_settings(reader: SectionReader) -> Any:
    settings: Any = _BASE_KIND.read(reader)
    if settings is None or not reader.has(_PROXY.key):
        return settings
    proxy = SectionReader(reader.document, reader.section, (_PROXY,)).read(_PROXY.key)
    return replace(settings, connection=HttpOptions(proxy=proxy))


(_PROXY,) = (option for option in CONNECTION if option.key == "proxy")
_BASE_KIND = define_apprise_notifier(
    "teams", "Microsoft Teams.", "https://HOST.logic.azure.com/workflows/…", TeamsSettings, "workflow*://*"
)
KIND = replace(_BASE_KIND, options=(*_BASE_KIND.options, _PROXY), read=_read_settings)
