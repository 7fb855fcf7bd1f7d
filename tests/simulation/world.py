"""Play a story: what people do to zkdash, and what they read in its API. The same code plays it on real servers."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from itertools import cycle
from typing import Any

import aiohttp

from tests.simulation.outcome import Asked, Outcome, Past, Status, Upkeep
from tests.simulation.receivers import Receivers
from tests.simulation.retrospects import choose_ranges
from tests.simulation.spans import Span
from tests.simulation.stories import PATH_NAMES, Setup, Step, Story

_UPKEEP = ("reload", "retag", "rename", "remove", "restart")
_UPKEEP_TAKES_S = 6
"""Until its effects on the history show."""
_STATUS_INTERVAL_S = 20


@dataclass
class _Path:
    name: str
    chroot: str
    env: str = "prod"
    team: str = ""
    former_names: list[str] = field(default_factory=list)

    def write_section(self, servers: str) -> str:
        tags = f"env={self.env}" + (f", team={self.team}" if self.team else "")
        section = f"[zookeeper:{self.name}]\nservers = {servers}\npath = {self.chroot}\ntags = {tags}\n"
        return section + (f"former_name = {', '.join(self.former_names)}\n" if self.former_names else "")


@dataclass
class _Silence:
    id: int
    clusters: str | int
    """A selector, or the number of a path."""
    is_maintenance: bool
    ends_at: float

    def covers(self, number: int, path: _Path) -> bool:
        return self.clusters in ("*", number, f"env={path.env}")


class World:
    """`create_servers` gets the setup and a function that notes facts. `zkdash` can start, reload and stop."""

    def __init__(self, story: Story, create_servers: Callable, zkdash: Any, *, receivers_port: int = 0) -> None:
        self._story = story
        self.outcome = Outcome(story.setup, began_at=time.time())
        self._servers = create_servers(story.setup, self._note)
        self._neighbours = {
            name: create_servers(Setup(voters=1, words=("srvr",)), partial(self._note_neighbour, name), subnet)
            for subnet, name in enumerate(story.setup.neighbour_names, 1)
        }
        self._zkdash = zkdash
        self._receivers = Receivers(self.outcome, self.now)
        self._receivers_port = receivers_port
        paths = list(map(_Path, PATH_NAMES, ("/", "/b"), strict=False))
        self._paths = dict(enumerate(paths[: story.setup.paths], 1))
        self._silences: list[_Silence] = []
        self._people = asyncio.Lock()
        """People do one thing at a time, so they wait for a restart. Servers wait for nobody."""

    def now(self) -> float:
        return time.time() - self.outcome.began_at

    async def play(self) -> None:
        for servers in (self._servers, *self._neighbours.values()):
            await servers.open()
        await self._receivers.open(self._receivers_port)
        self.outcome.addresses = self._servers.addresses
        self.outcome.began_at = time.time()
        self.outcome.facts.clear()
        self._note_paths()
        self._plan_office_hours()
        await self._zkdash.start(self._write_config())

        async with aiohttp.ClientSession() as self._http, asyncio.TaskGroup() as self._tasks:
            watching = self._tasks.create_task(self._watch_status())
            delay_s = 0.0  # real servers take their time to start, and the rest of the story waits
            for step in self._story.steps:
                await asyncio.sleep(step.at + delay_s - self.now())
                if hasattr(self._servers, step.action):
                    self._say(str(step))
                    delay_s += await getattr(self._servers, step.action)(*step.arguments) or 0
                elif step.action.endswith("_neighbour"):
                    self._say(str(step))
                    await getattr(self._neighbours[step.arguments[0]], step.action.removesuffix("_neighbour"))(1)
                else:
                    self._tasks.create_task(self._act(step))
            async with self._people:
                watching.cancel()
        await self._zkdash.stop()
        await self._receivers.close()
        for servers in (self._servers, *self._neighbours.values()):
            await servers.close()

    async def _act(self, step: Step) -> None:
        async with self._people:
            if step.action in ("restart", "end"):  # the manual says to repair the database first
                await self._repair_disk()
            unwritten = self.outcome.facts["disk full"].widen(after=_UPKEEP_TAKES_S)
            is_compared = step.action in _UPKEEP and self.now() not in unwritten
            before = await self._read_pasts() if is_compared else {}
            self._say(str(step))
            await getattr(self, step.action)(*step.arguments)
            if is_compared:
                await asyncio.sleep(_UPKEEP_TAKES_S)
                for number, after in (await self._read_pasts()).items():
                    self.outcome.upkeeps.append(Upkeep(str(step), before[number], after))

    # What people do

    async def acknowledge(self) -> None:
        for alert in (await self._call("GET", "incidents?limit=200"))["incidents"]:
            if not alert["resolved_at"] and alert["severity"] == "critical":
                await self._call("POST", f"incidents/{alert['id']}/acknowledge", by="Ann")
                self.outcome.acknowledged_at_by_alert.setdefault(alert["id"], self.now())

    async def silence_at_alertmanager(self) -> None:
        self.outcome.alertmanager.silence_firing(self.now())

    async def acknowledge_at_pager(self) -> None:
        self._receivers.act_at_pager("acknowledged")

    async def resolve_at_pager(self) -> None:
        self._receivers.act_at_pager("resolved")

    async def silence(self, seconds: int, clusters: str | int = "*", *, is_maintenance: bool = False) -> None:
        if isinstance(clusters, int) and clusters not in self._paths:
            return
        selector = self._paths[clusters].name if isinstance(clusters, int) else clusters
        fields = {"matchers": {"clusters": [selector]}, "lasts": f"{seconds}s", "maintenance": is_maintenance}
        created = await self._call("POST", "silences", **fields, reason="upgrade", by="Ann")
        self._silences.append(_Silence(created["id"], clusters, is_maintenance, ends_at=self.now() + seconds))
        self._note_paths()
        asyncio.get_running_loop().call_later(seconds + 0.001, self._note_paths)

    async def maintain(self, seconds: int, clusters: str | int = "*") -> None:
        await self.silence(seconds, clusters, is_maintenance=True)

    async def maintain_server(self, seconds: int, number: int) -> None:
        """This mutes no path, and makes no outage a planned one."""
        matchers = {"clusters": [self._paths[1].name], "subjects": [self._servers.addresses[number - 1]]}
        fields = {"matchers": matchers, "lasts": f"{seconds}s", "maintenance": True}
        await self._call("POST", "silences", **fields, reason="upgrade", by="Ann")

    async def end_silences(self) -> None:
        for silence in self._silences:
            if silence.ends_at > self.now() + 1:
                await self._call("DELETE", f"silences/{silence.id}?by=Ann")
                silence.ends_at = self.now()
        self._note_paths()

    async def reload(self) -> None:
        await self._zkdash.reload(self._write_config())
        self._note_paths()

    async def retag(self, number: int) -> None:
        if path := self._paths.get(number):
            path.env = "test" if path.env == "prod" else "prod"
            await self.reload()

    async def set_team(self, number: int, team: str) -> None:
        self._paths[number].team = team
        await self.reload()

    async def mistype_team(self) -> None:
        self._receivers.is_team_mistyped = True
        self._note("team mistyped", True)
        await self.reload()

    async def rename(self, number: int) -> None:
        if path := self._paths.get(number):
            path.former_names.append(path.name)
            path.name = f"x{path.name}"  # which changes the order of the paths
            await self.reload()

    async def configure_names(self, number: int, name: str, *former_names: str) -> None:
        """Unlike `rename`, this can forget the former name, and the next step may follow at once."""
        self._paths[number].name = name
        self._paths[number].former_names = list(former_names)
        await self.reload()

    async def remove(self, number: int) -> None:
        if len(self._paths) > 1:
            del self._paths[number]
            await self.reload()

    async def restart(self, seconds: int) -> None:
        self._note("stopped", True)
        await self._zkdash.stop()
        await asyncio.sleep(seconds)
        await self._zkdash.start(self._write_config())
        self._note("stopped", False)
        self._say("zkdash has started")

    async def refuse(self, seconds: int) -> None:
        """Let all receivers respond with 503 for a while."""
        if not self._receivers.is_refusing:
            self._set_refusing(True)
            asyncio.get_running_loop().call_later(seconds, self._set_refusing, False)

    async def fill_disk(self, seconds: int) -> None:
        self._set_disk_full(True)
        asyncio.get_running_loop().call_later(seconds, self._set_disk_full, False)

    async def fail_discovery(self, seconds: int) -> None:
        self._note("discovery failing", True)
        asyncio.get_running_loop().call_later(seconds, self._note, "discovery failing", False)

    async def mend(self) -> None:
        """End a cut. `write` can't pass the empty argument that does so."""
        await self._servers.cut("")

    async def create_znode(self, path: str) -> None:
        self._servers.tree.put(path)

    async def delete_znode(self, path: str) -> None:
        self._servers.tree.delete(path)

    async def end(self) -> None:
        self.outcome.ended_at = self.now()
        self.outcome.past_by_path = await self._read_pasts()
        for span, (number, path) in zip(choose_ranges(self.outcome, self._story.seed), cycle(self._paths.items())):
            since, until = (f"{datetime.fromtimestamp(self.outcome.began_at + at, UTC):%FT%T.%fZ}" for at in span)
            answer = await self._call("GET", f"clusters/{path.name}/retrospect?from={since}&to={until}")
            self.outcome.retrospects.append(Asked(number, span, answer))

    def _set_refusing(self, is_refusing: bool) -> None:
        self._receivers.is_refusing = is_refusing
        self._note("refusing", is_refusing)

    def _set_disk_full(self, is_full: bool) -> None:
        self._zkdash.set_disk_full(is_full)
        self._note("disk full", is_full)

    async def _repair_disk(self) -> None:
        if self.now() in self.outcome.facts["disk full"].widen(after=_UPKEEP_TAKES_S):
            self._set_disk_full(False)
            await asyncio.sleep(_UPKEEP_TAKES_S)

    def _write_config(self) -> str:
        sections = [path.write_section(",".join(self._servers.addresses)) for path in self._paths.values()]
        neighbours = [f"[zookeeper:{name}]\nservers = {each.addresses[0]}\n" for name, each in self._neighbours.items()]
        routes = self._receivers.write_config({number: path.name for number, path in self._paths.items()})
        return routes + "".join(neighbours + sections) + self._story.setup.config

    # What they read

    async def read(self, path: str) -> None:
        """Keep a response of the API, or the HTML of a page if the path begins with a slash."""
        if path.startswith("/"):
            async with self._http.get(self._zkdash.url + path, raise_for_status=True) as page:
                response = await page.text()
        else:
            response = await self._call("GET", path)
        self.outcome.responses_by_url.setdefault(path, []).append(response)

    async def _watch_status(self) -> None:
        while True:
            await asyncio.sleep(_STATUS_INTERVAL_S)
            async with self._people:
                for number, path in self._paths.items():
                    cluster = await self._call("GET", f"clusters/{path.name}")
                    self.outcome.statuses.append(Status(self.now(), number, cluster["status"]))

    async def _read_pasts(self) -> dict[int, Past]:
        return {number: await self._read_past(path.name) for number, path in self._paths.items()}

    async def _read_past(self, name: str) -> Past:
        outages = await self._call(
            "GET", f"outages?cluster={name}&kind=downtime,disconnect,own-fault,planned&limit=200"
        )
        for record in outages["outages"]:
            record["span"] = self._to_span(record["started_at"], record["ended_at"])
        (uptime,) = (await self._call("GET", f"uptime?cluster={name}"))["clusters"]
        uptime["span"] = self._to_span(uptime["since"], uptime["until"])
        return Past(
            at=self.now(),
            records=sorted(outages["outages"], key=lambda record: record["span"]),
            alerts=(await self._call("GET", f"incidents?cluster={name}&limit=200"))["incidents"],
            expiry_count=len((await self._call("GET", f"clusters/{name}/losses"))["losses"]),
            uptime=uptime,
        )

    def _to_span(self, start: str, end: str | None) -> Span:
        return Span(self.outcome.to_story_time(start), self.outcome.to_story_time(end))

    async def _call(self, method: str, path: str, **body: object) -> Any:
        async with self._http.request(method, f"{self._zkdash.url}/api/v1/{path}", json=body or None) as response:
            assert response.status < 400, f"{method} {path}: {response.status} {await response.text()}"
            return await response.json(content_type=None)

    # The truth

    def _note_paths(self) -> None:
        active = [silence for silence in self._silences if silence.ends_at > self.now()]
        for number in range(1, self._story.setup.paths + 1):
            path = self._paths.get(number)
            covering = [silence for silence in active if path and silence.covers(number, path)]
            self._note(f"watched {number}", path is not None)
            self._note(f"muted {number}", bool(covering))
            self._note(f"planned {number}", any(silence.is_maintenance for silence in covering))
        self._note("neighbours muted", any(silence.clusters == "*" for silence in active))

    def _plan_office_hours(self) -> None:
        for minute, is_open in zip(self._story.setup.office_minutes, (True, False), strict=False):
            delay_s = 60 * minute - time.time() % 3600
            asyncio.get_running_loop().call_later(delay_s, self._note, "office hours", is_open)

    def _note_neighbour(self, name: str, fact: str, is_true: bool) -> None:
        self._note(f"{name} {fact}", is_true)

    def _note(self, fact: str, is_true: bool) -> None:
        self.outcome.facts.note(fact, is_true, self.now())

    def _say(self, text: str) -> None:
        self.outcome.diary.append((self.now(), text))
