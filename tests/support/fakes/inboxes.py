"""Receivers without a network, which keep what a person would see there."""

from __future__ import annotations

from dataclasses import dataclass, field

from zkdash.alerts.notifiers import SendResult, thread_of
from zkdash.config.alerts import AlertConfig


@dataclass(eq=False)
class Inbox:
    """A pager keeps an alert for each thread, and for each test. Any other receiver keeps one for each incident id."""

    name: str = "inbox"
    acknowledges: bool = False
    status: int = 200
    retry_after_s: float | None = None
    request_count: int = 0
    ids: list[str] = field(default_factory=list)
    messages: list[dict] = field(default_factory=list)
    open_alerts: dict[object, set[str]] = field(default_factory=dict)
    """The clusters of each."""
    pages: list[str] = field(default_factory=list)
    """The headline with which each alert opened. Whatever is added to an open alert wakes nobody."""
    ringing: set[object] = field(default_factory=set)
    """The open alerts that nobody has acknowledged, here or in zkdash."""

    @property
    def url(self):
        return f"http://{self.name}.invalid/"

    @property
    def titles(self):
        return [message["data"]["title"] for message in self.messages]

    @property
    def open_clusters(self):
        return set().union(*self.open_alerts.values())

    def shown(self):
        return self.name

    def route(self, name="ops", **options):
        return AlertConfig(name, "webhook", settings=self, **options)

    def acknowledge_all(self):
        """Acknowledge on the receiver's own side, which zkdash never learns."""
        self.ringing.clear()

    async def send(self, delivery, message, now):
        self.request_count += 1
        if self.status != 200:
            return SendResult(self.status, "refused", self.retry_after_s, permanent=self.status == 404)

        self.ids.append(delivery.id)
        self.messages.append(message)
        kind = message["data"]["kind"]
        if kind in ("test", "notice") and self.acknowledges:
            self.open_alerts[delivery.id] = set()
        for incident in message["data"]["incidents"]:
            key = thread_of(incident) if self.acknowledges else incident["id"]
            if kind == "resolved":
                self.open_alerts.pop(key, None)
                self.ringing.discard(key)
            elif kind == "acknowledged":
                self.ringing.discard(key)
            else:
                if key not in self.open_alerts:
                    self.pages.append(incident["headline"])
                    self.ringing.add(key)
                self.open_alerts.setdefault(key, set()).update(incident["clusters"])
        return SendResult(200)


def pager(name="pager"):
    return Inbox(name, acknowledges=True)
