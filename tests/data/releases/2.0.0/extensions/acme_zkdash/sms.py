"""A company's SMS gateway, written after the plugin guide of zkdash 2.0.0."""

from __future__ import annotations

import json
from dataclasses import dataclass, replace

from zkdash.alerts.deliveries import Delivery
from zkdash.alerts.notifiers import Message, SendResult, shown_url, tags_of, thread_of
from zkdash.alerts.notifiers.http import HttpOptions, read_connection
from zkdash.alerts.notifiers.text import cut
from zkdash.alerts.notifiers.webhook import TemplateTrouble, checked_template, render
from zkdash.config import values
from zkdash.config.alerts import NotifierType
from zkdash.config.cleaning import Form
from zkdash.config.options import SectionReader, combined, option, options_of


@dataclass(frozen=True, slots=True)
class SmsSettings:
    url: str = option("url", "", values.http_url, secret=True, from_file=True, unset=None)
    """The URL of the gateway."""
    to: tuple[str, ...] = option("to", "", lambda text: tuple(values.words(text)), form=Form.LIST)
    """Phone numbers."""
    template: str = option("text", "{{ data.incidents[0].reason }}", checked_template, form=Form.TEXT)
    """A template for the text."""
    connection: HttpOptions = combined(*options_of(HttpOptions), default=HttpOptions())

    def shown(self) -> str:
        return f"SMS through {shown_url(self.url)}"

    async def send(self, delivery: Delivery, message: Message, now: int) -> SendResult:
        try:
            text = cut(await render(self.template, message), 160)
        except TemplateTrouble as trouble:
            return SendResult(error=str(trouble), permanent=True)

        incident = message["data"]["incidents"][0]
        tags = tags_of(message["data"]) | tags_of(incident) | tags_of(incident, incident["cluster"])
        sms = {"id": delivery.id, "thread": thread_of(incident), "to": self.to, "text": text, "team": tags.get("team")}
        marks = {"test": delivery.is_requested_test, "late": message.get("already_resolved", False)}
        body = json.dumps(sms | marks | {"maybe_duplicate": delivery.may_have_run}).encode()
        headers = {"Content-Type": "application/json", **dict(self.connection.headers)}
        result = await self.connection.send("POST", self.url, headers, body, self.connection.secrets([self.url]), now)
        if "unknown number" in result.response_body:
            return replace(result, error="the gateway doesn't know one of the numbers", permanent=True)
        if result.may_have_run:
            return replace(result, note="the gateway may have sent the SMS")
        return result


def _read(reader: SectionReader) -> SmsSettings | None:
    reader.require("url", "set the URL of the gateway")
    settings = SmsSettings(connection=read_connection(reader), **reader.fields(SmsSettings))
    return settings if reader.is_valid else None


KIND = NotifierType("sms", "our SMS gateway.", options_of(SmsSettings), _read, settings=SmsSettings)
