"""Post messages to a channel of Discord."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from zkdash.alerts.deliveries import Delivery
from zkdash.alerts.notifiers import Message, SendResult, has_recurred, is_unwatched
from zkdash.alerts.notifiers.apprise import AppriseSettings, define_apprise_notifier
from zkdash.alerts.notifiers.apprise_library import parse_apprise_url
from zkdash.alerts.notifiers.mentions import defuse_mentions, parse_discord_mention
from zkdash.alerts.notifiers.text import cut, escape_markdown, extract_paragraphs, fit_paragraphs

_URLS = ("https://discord.com/api/webhooks/*", "discord://*")
_WEBHOOKS_URL = "https://discord.com/api/webhooks"
_MAX_TITLE_LENGTH = 1000
_MAX_CONTENT_LENGTH = 2000
_MAX_TEXT_LENGTH = 4096
_COLOUR_BY_KIND_OR_SEVERITY = {"critical": 0xC62828, "warning": 0xEF8E00, "info": 0x1565C0, "resolved": 0x2E7D32}
_UNWATCHED_COLOUR = 0x757575


@dataclass(frozen=True, slots=True)
class DiscordSettings(AppriseSettings):
    """Posts the title as a message and the text below it. It only notifies those in `ping` or `mention`."""

    def list_service_urls(self) -> list[str]:
        return [_WEBHOOKS_URL]

    def find_mention_parser(self) -> Callable[[str], str]:
        return parse_discord_mention

    async def send(self, delivery: Delivery, message: Message, now: int) -> SendResult:
        """Make one attempt."""
        service = parse_apprise_url(self.url)
        # Without wait, Discord doesn't say whether it could save the message.
        query = "wait=true" + (f"&thread_id={service.thread_id}" if service.thread_id else "")
        url = f"{_WEBHOOKS_URL}/{service.webhook_id}/{service.webhook_token}?{query}"
        return await self.post(url, build_content(service, delivery, message), now)


def build_content(service: Any, delivery: Delivery, message: Message) -> dict[str, Any]:
    """Return the message as Discord expects it. `service` has the details of the URL."""
    data = message["data"]
    severity = next((incident["severity"] for incident in data["incidents"]), "info")
    text = fit_paragraphs(extract_paragraphs(data), _MAX_TEXT_LENGTH, lambda text: len(escape_markdown(text)))
    colour = _COLOUR_BY_KIND_OR_SEVERITY.get(delivery.kind.value, _COLOUR_BY_KIND_OR_SEVERITY[severity])
    if has_recurred(message):
        colour = _COLOUR_BY_KIND_OR_SEVERITY[severity]
    if is_unwatched(message):
        colour = _UNWATCHED_COLOUR

    names = [*service.ping, *data.get("mentions", ())]
    ping_payload = service.ping_payload(*(f"@{name.lstrip('<@').rstrip('>')}" for name in names))
    allowed_mentions = ping_payload.get("allow_mentions", {})
    title = defuse_mentions(data["title"]) if allowed_mentions else data["title"]  # allowing @here allows @everyone
    room = _MAX_CONTENT_LENGTH - len(ping_payload.get("content", "")) - 1
    title = escape_markdown(cut(cut(title, _MAX_TITLE_LENGTH), room, lambda text: len(escape_markdown(text))))

    url_options = {
        "username": service.user,
        "avatar_url": service.avatar_url,
        "flags": service.flags,
        "tts": service.tts,
    }
    return {
        "content": " ".join(part for part in (ping_payload.get("content"), title) if part),
        "embeds": [{"description": escape_markdown(text), "color": colour}],
        "allowed_mentions": allowed_mentions | {"parse": ["everyone"] if allowed_mentions.get("parse") else []},
        **{name: value for name, value in url_options.items() if value},
    }


KIND = define_apprise_notifier(
    "discord", "a Discord channel.", "https://discord.com/api/webhooks/ID/TOKEN", DiscordSettings, *_URLS
)
