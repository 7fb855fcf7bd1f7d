"""A company's SMS gateway, written after webhook.py of zkdash 1.0.0."""

from __future__ import annotations

import asyncio
import json
import os
import sys
from dataclasses import dataclass, field, replace
from pathlib import Path

from zkdash.alerts.deliveries import Delivery
from zkdash.alerts.notifiers import SIGNATURE, Message, SendResult, headline, shown_url
from zkdash.alerts.notifiers.http import CONNECTION, HEADERS, HttpOptions, is_permanent, read_connection
from zkdash.alerts.notifiers.template_worker import SECONDS
from zkdash.common.tasks import end
from zkdash.config import values
from zkdash.config.alerts import NotifierType
from zkdash.config.options import Option, SectionReader


@dataclass(frozen=True, slots=True)
class SmsSettings:
    url: str = field(repr=False)
    to: tuple[str, ...]
    template: str
    connection: HttpOptions

    def shown(self) -> str:
        return f"SMS through {shown_url(self.url)}"

    async def send(self, delivery: Delivery, message: Message, now: int) -> SendResult:
        first = message["data"]["incidents"][0]
        text = await _render(self.template, {"headline": headline(first), **first})
        if text is None:
            return SendResult(error=f"the text wasn't rendered within {SECONDS} s", permanent=True)

        body = json.dumps({"id": delivery.id, "to": self.to, "text": text}).encode()
        headers = {"Content-Type": "application/json", SIGNATURE: "none", **dict(self.connection.headers)}
        result = await self.connection.send("POST", self.url, headers, body, self.connection.secrets([self.url]), now)
        return replace(result, permanent=is_permanent(result.status or 0))


async def _render(template: str, fields: dict[str, object]) -> str | None:
    process = await asyncio.create_subprocess_exec(
        sys.executable,
        "-P",
        str(Path(__file__).with_name("template_worker.py")),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        env={"PYTHONPATH": os.pathsep.join(sys.path), "PYTHONUTF8": "1"},
        start_new_session=True,
    )
    try:
        answer, _ = await process.communicate(json.dumps({"template": template, "values": fields}).encode())
    finally:
        if process.returncode is None:
            await end(process)
    return json.loads(answer).get("text") if process.returncode == 0 else None


def _read(reader: SectionReader) -> SmsSettings | None:
    reader.require("url", "set the URL of the gateway")
    settings = SmsSettings(reader.read("url"), reader.read("to"), reader.read("text"), read_connection(reader))
    return settings if reader.is_valid else None


KIND = NotifierType(
    "sms",
    "our SMS gateway.",
    (
        Option("url", "", values.http_url, "The URL of the gateway.", secret=True, from_file=True, unset=None),
        Option("to", "", lambda text: tuple(values.words(text)), "Phone numbers."),
        Option("text", "{{ headline }}: {{ reason }}", values.one_line, "A template for the text."),
        *HEADERS,
        *CONNECTION,
    ),
    _read,
)
