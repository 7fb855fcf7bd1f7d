"""The tests' strict doubles of receivers, and an empty Kubernetes, served on the story's own event loop."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Callable
from datetime import datetime

from aiohttp import web

from tests.simulation.alertmanager import Post
from tests.simulation.outcome import Finding, Message, Outcome, Page
from tests.simulation.routes import ESCALATE_AFTER_S, TEAM_ROUTE, Route, list_routes
from tests.simulation.stories import MISTYPED_PATH
from tests.support.fakes.receivers import SECRET, Alertmanager, Discord, Opsgenie, PagerDuty, Receiver, Request, Webhook

_CONFIG = """
[alert:pager]
type = asab
providers = pagerduty
on = LOST, CRITICAL, RECOVERED{proof}
[asab:alert:pagerduty]
url = {url}
api_key = key
integration_key = {key}
[alert:prometheus]
type = alertmanager
url = {alertmanagers}
"""
_SAME_MESSAGE = '{"type": {{ type|tojson }}, "timestamp": {{ timestamp|tojson }}, "data": {{ data|tojson }}}'
"""A template makes a webhook a chat."""
_OFFICE_CONFIG = """
[alert:office]
type = asab
providers = opsgenie
active = Mon {hour}:{minutes[0]:02}-{hour}:{minutes[1]:02} UTC
[asab:alert:opsgenie]
url = {url}
api_key = key
"""
_DISCORD_OPTIONS = f"url = https://discord.com/api/webhooks/{'1' * 18}/{'a' * 68}\nmention = @here\n"
_SLOW_RESPONSE_S = 8


class Receivers:
    def __init__(self, outcome: Outcome, now: Callable[[], float]) -> None:
        self._outcome = outcome
        self._now = now
        self._pager = PagerDuty()
        self._office_pager = Opsgenie()
        self._discord = Discord()
        self._doubles = {
            "/v2/alerts": self._office_pager,
            "/discord": self._discord,
            "/v2/enqueue": self._pager,
            "/api/v2/alerts": Alertmanager(),
            "/slow/api/v2/alerts": Alertmanager(),
        }
        self._doubles |= {f"/webhook/{route.name}": Webhook() for route in list_routes(outcome.setup)}
        self.is_refusing = False
        self.is_team_mistyped = False

    async def open(self, port: int) -> None:
        application = web.Application()
        application.router.add_post("/{path:.*}", self._receive)
        application.router.add_get("/{path:.*}", self._list_services)
        self._runner = web.AppRunner(application, access_log=None)
        await self._runner.setup()
        await web.TCPSite(self._runner, "127.0.0.1", port).start()

    def write_config(self, name_by_path: dict[int, str]) -> str:
        setup = self._outcome.setup
        url = f"http://127.0.0.1:{self._runner.addresses[0][1]}"
        proof = ", no-leader" if setup.pager_wants_proof else ""
        alertmanagers = f"{url}, {url}/slow" if setup.has_slow_alertmanager else url
        config = _CONFIG.format(url=url, key="a" * 32, proof=proof, alertmanagers=alertmanagers)
        if setup.has_discovery:
            config += f"[kubernetes]\nurl = {url}\ntoken_file =\nca =\nlabels = app=zookeeper\nnamespaces = prod\n"
        if setup.office_minutes:
            hour = time.strftime("%H", time.gmtime(self._outcome.began_at))  # stories begin on the hour
            config += _OFFICE_CONFIG.format(url=url, hour=hour, minutes=setup.office_minutes)

        for route in list_routes(setup):
            section = f"[alert:{route.name}]\n{self._write_receiver_options(route, url)}on = {route.on}\n"
            if route.znodes:
                is_mistyped = self.is_team_mistyped and route.name == TEAM_ROUTE
                section += f"paths = {MISTYPED_PATH if is_mistyped else route.znodes}\n"
            if route.leaves_to_teams:
                section += "leave_to_teams = yes\n"
            if route.path is None:
                config += section
            elif name := name_by_path.get(route.path):
                config += f"{section}clusters = {name}\nescalate_after = {ESCALATE_AFTER_S}s\nescalate_to = boss\n"
        return config

    def _write_receiver_options(self, route: Route, url: str) -> str:
        match route.type:
            case "command":
                return f"type = command\ncommand = true\ntimeout = {self._outcome.setup.script_timeout_s}s\n"
            case "discord":
                return _DISCORD_OPTIONS
        template = f"template = {_SAME_MESSAGE}\n" if route.has_template else ""
        return f"url = {url}/webhook/{route.name}\nsecret = {SECRET}\n{template}"

    async def close(self) -> None:
        await self._runner.cleanup()

    def act_at_pager(self, state: str) -> None:
        """Let a person make all open incidents "acknowledged" or "resolved". zkdash never learns of that."""
        for incident in self._pager.incidents:
            if incident["state"] != "resolved":
                incident["state"] = state
        self._note_pages(self._pager, self._outcome.pages, "page", by_person=True)

    async def _list_services(self, _request: web.Request) -> web.Response:
        is_failing = self._now() in self._outcome.facts["discovery failing"]
        return web.json_response({"items": []}, status=503 if is_failing else 200)

    async def _receive(self, request: web.Request) -> web.Response:
        if self.is_refusing:
            return web.Response(status=503)

        body = await request.read()
        double = next(each for path, each in self._doubles.items() if f"{request.path}/".startswith(f"{path}/"))
        message_count = len(double.messages)
        status, response, headers = double.answer(Request("POST", str(request.url), request.headers, body))
        if status == 429 and double is self._discord:  # it takes five posts in two seconds
            return web.json_response(response, status=status, headers=headers)
        if status >= 400:
            self._outcome.errors.append(Finding("error", self._now(), f"{request.path} responds {status}: {response}"))

        if len(double.messages) > message_count:
            self._note_message(request, json.loads(body), shown=double.messages[-1])
        self._note_pages(self._pager, self._outcome.pages, "page")
        self._note_pages(self._office_pager, self._outcome.office_pages, "office page")
        if request.path == "/api/v2/alerts":
            self._note_alerts(json.loads(body))
        elif request.path.startswith("/slow"):
            await asyncio.sleep(_SLOW_RESPONSE_S)
            self._outcome.second_alertmanager.posts += map(self._read_alert, json.loads(body))
        return web.json_response(response, status=status) if response else web.Response(status=status)

    def _read_alert(self, alert: dict) -> Post:
        began_at = time.time() - self._now()
        start, end = (datetime.fromisoformat(alert[name]).timestamp() - began_at for name in ("startsAt", "endsAt"))
        return Post(self._now(), alert["labels"], starts_at=start, ends_at=end)

    def _note_alerts(self, alerts: list[dict]) -> None:
        posts = self._outcome.alertmanager.posts
        for post in map(self._read_alert, alerts):
            was_firing = next((each.ends_at > post.at for each in reversed(posts) if each.labels == post.labels), False)
            if was_firing != (post.ends_at > post.at):
                names = (post.labels.get(name, "") for name in ("alertname", "cluster", "server", "zkdash_recurrence"))
                self._say(f"Alertmanager: {'end of ' if was_firing else ''}{' '.join(filter(None, names))}")
            posts.append(post)

    def _note_message(self, request: web.Request, body: dict, shown: dict) -> None:
        route = "discord" if request.path.startswith("/discord") else request.path.rpartition("/")[2]
        title = body["data"]["title"]
        is_late = "zkdash-already-resolved" in request.headers or title.startswith("Already resolved")
        message = Message(self._now(), body["type"], body["data"], is_late, mentions_people=bool(shown["mentions"]))
        self._outcome.messages[route].append(message)
        self._say(f"{route}{' (late)' if is_late else ''}: {'@here ' if message.mentions_people else ''}{title}")

    def _note_pages(self, pager: Receiver, pages: list[Page], noun: str, *, by_person: bool = False) -> None:
        for incident in pager.incidents[len(pages) :]:
            key = incident["key"][1] if pager is self._pager else incident["key"]
            is_reopened = any(page.key == key and page.is_closed_by_person for page in pages)
            pages.append(Page(self._now(), key, incident["title"], incident["text"], is_reopened))
            self._say(f"{noun.upper()} {len(pages)}{' (reopened)' if is_reopened else ''}: {incident['title']}")

        for number, (page, incident) in enumerate(zip(pages, pager.incidents, strict=True), 1):
            if incident["state"] == "resolved" and page.closed_at > self._now():
                page.closed_at = self._now()
                page.is_closed_by_person = by_person
                self._say(f"{noun} {number} is closed")

    def _say(self, text: str) -> None:
        self._outcome.diary.append((self._now(), f"    {text}"))
