"""A pager, a chat, a hook on LOST and Alertmanager: the tests' strict doubles, served on the story's own event loop."""

from __future__ import annotations

import json
from collections.abc import Callable

from aiohttp import web

from tests.simulation.outcome import Alert, Finding, Message, Outcome, Page
from tests.support.fakes.receivers import SECRET, Alertmanager, PagerDuty, Request, Webhook

_CONFIG = """
[alert:pager]
type = asab
on = LOST, CRITICAL, RECOVERED{proof}
[asab:alert:pagerduty]
url = {url}
api_key = key
integration_key = {key}
[alert:chat]
url = {url}/webhook/chat
secret = {secret}
[alert:hook]
url = {url}/webhook/hook
secret = {secret}
on = LOST, RECOVERED
[alert:prometheus]
type = alertmanager
url = {url}
"""


class Receivers:
    def __init__(self, outcome: Outcome, now: Callable[[], float]) -> None:
        self._outcome = outcome
        self._now = now
        self._pager = PagerDuty()
        self._alertmanager = Alertmanager()
        self._doubles = {"/v2/enqueue": self._pager, "/api/v2/alerts": self._alertmanager}
        self._doubles |= {"/webhook/chat": Webhook(), "/webhook/hook": Webhook()}
        self.is_refusing = False
        self.config = ""

    async def open(self, port: int) -> None:
        application = web.Application()
        application.router.add_post("/{path:.*}", self._receive)
        self._runner = web.AppRunner(application, access_log=None)
        await self._runner.setup()
        await web.TCPSite(self._runner, "127.0.0.1", port).start()
        url = f"http://127.0.0.1:{self._runner.addresses[0][1]}"
        proof = ", no-leader" if self._outcome.setup.pager_wants_proof else ""
        self.config = _CONFIG.format(url=url, key="a" * 32, secret=SECRET, proof=proof)

    async def close(self) -> None:
        await self._runner.cleanup()

    def act_at_pager(self, state: str) -> None:
        """Let a person make all open incidents "acknowledged" or "resolved". zkdash never learns of that."""
        for incident in self._pager.incidents:
            if incident["state"] != "resolved":
                incident["state"] = state
        self._note_pages(by_person=True)

    async def _receive(self, request: web.Request) -> web.Response:
        if self.is_refusing:
            return web.Response(status=503)

        body = await request.read()
        double = self._doubles[request.path]
        message_count = len(double.messages)
        status, response, _headers = double.answer(Request("POST", str(request.url), request.headers, body))
        if status >= 400:
            self._outcome.errors.append(Finding("error", self._now(), f"{request.path} responds {status}: {response}"))

        if len(double.messages) > message_count:
            self._note_message(request.path.rpartition("/")[2], json.loads(body))
        self._note_pages()
        for alert in self._alertmanager.incidents[len(self._outcome.alertmanager) :]:
            self._outcome.alertmanager.append(Alert(self._now(), json.loads(alert["key"])))
        return web.json_response(response, status=status) if response else web.Response(status=status)

    def _note_message(self, receiver: str, message: dict) -> None:
        getattr(self._outcome, receiver).append(Message(self._now(), message["type"], message["data"]))
        self._say(f"{receiver}: {message['data']['title']}")

    def _note_pages(self, *, by_person: bool = False) -> None:
        pages = self._outcome.pages
        for incident in self._pager.incidents[len(pages) :]:
            key = incident["key"][1]
            is_reopened = any(page.key == key and page.is_closed_by_person for page in pages)
            pages.append(Page(self._now(), key, incident["title"], incident["text"], is_reopened))
            self._say(f"PAGE {len(pages)}{' (reopened)' if is_reopened else ''}: {incident['title']}")

        for number, (page, incident) in enumerate(zip(pages, self._pager.incidents, strict=True), 1):
            if incident["state"] == "resolved" and page.closed_at > self._now():
                page.closed_at = self._now()
                page.is_closed_by_person = by_person
                self._say(f"page {number} is closed")

    def _say(self, text: str) -> None:
        self._outcome.diary.append((self._now(), f"    {text}"))
