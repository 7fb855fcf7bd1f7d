"""A notifier that appends each notification's title to a file: `type = logfile`, `file = /var/log/alerts`."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from pathlib import Path

from zkdash.alerts.deliveries import Delivery
from zkdash.alerts.notifiers import Message, SendResult
from zkdash.config.alerts import NotifierType
from zkdash.config.options import SectionReader, option, options_of


@dataclass(frozen=True, slots=True)
class LogFileSettings:
    file: str = option("file", "", str)
    """The absolute path of the file."""

    def shown(self) -> str:
        """Return the receiver as pages show it, without secrets."""
        return self.file

    async def send(self, delivery: Delivery, message: Message, now: int) -> SendResult:
        """Make one attempt. If the result has an error, zkdash retries later."""
        try:
            await asyncio.to_thread(self._append, message["data"]["title"])  # never block zkdash's event loop
        except OSError as error:
            return SendResult(error=f"can't write {self.file}: {error.strerror}")
        return SendResult()

    def _append(self, line: str) -> None:
        with Path(self.file).open("a", encoding="utf-8") as file:
            file.write(f"{line}\n")


def _read_settings(reader: SectionReader) -> LogFileSettings | None:
    reader.require("file", "set the file to append to")
    settings = LogFileSettings(**reader.fields(LogFileSettings))
    return settings if reader.is_valid else None


KIND = NotifierType(
    name="logfile",
    words="appends a line to a file.",
    options=options_of(LogFileSettings),
    read=_read_settings,
    settings=LogFileSettings,
)
