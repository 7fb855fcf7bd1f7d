"""The real services about applications on a tree in memory, with a clock that the test sets."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock, patch

from kazoo.exceptions import NoAuthError

from tests.support.fakes.bus import Bus
from tests.support.servers.replay import Captured, Replayed
from tests.support.services.stores import sqlite_store
from zkdash.apps.application import ApplicationStatus
from zkdash.apps.lifecycle import dismiss_problem
from zkdash.apps.memory import ApplicationKey, ApplicationMemory
from zkdash.apps.rule_service import ApplicationRules
from zkdash.apps.service import ApplicationService
from zkdash.apps.standing import Dismissal
from zkdash.common.events import Cause, EventKind, Observation
from zkdash.common.sentences import Sentence
from zkdash.config.clusters import ClusterConfig
from zkdash.config.rules import RulesConfig, default_rule_settings
from zkdash.rules.engine import FiringRule, RuleEngine, RuleLog
from zkdash.rules.firing import MAX_UNKNOWN_MS
from zkdash.store import Store
from zkdash.zookeeper import HugeList


class _Server(Replayed):
    def __init__(self, znodes: dict[str, Captured], denied: str, huge: str) -> None:
        super().__init__(tuple(znodes.values()))
        self._denied = denied
        self._huge = huge

    def _deny(self, paths, answers):
        is_denied = [bool(self._denied and re.search(self._denied, path)) and path in self.znodes for path in paths]
        return [NoAuthError() if denied else answer for denied, answer in zip(is_denied, answers, strict=True)]

    async def children(self, of):
        answers = self._deny(of, await super().children(of))
        return [HugeList(360_000) if path == self._huge else answer for path, answer in zip(of, answers, strict=True)]

    async def data(self, of, *limits):
        return self._deny(of, await super().data(of, *limits))


class ApplicationDesk:
    """Watches the cluster "prod" with the default rules.

    zkdash may not read the paths that match `denied`, and the path `huge` has too many children to list.
    """

    def __init__(self, store: Store) -> None:
        self.store = store
        self.now = 2 * 10**12
        self.znodes: dict[str, Captured] = {}
        self.denied = ""
        self.huge = ""
        self.may_name_paths = True
        self.log: list[Observation] = []
        self.container = Mock(config=ClusterConfig("prod", (("zk1", 2181),)), is_connected=lambda: True)
        self.container.name = "prod"

    async def start(self, *, is_active: bool = True) -> None:
        config = SimpleNamespace(
            rules=RulesConfig(default_rule_settings(), {}),
            masking=None,
            access=SimpleNamespace(limits_paths=lambda _cluster, _subtree: not self.may_name_paths),
        )
        self.bus = bus = Bus()
        clusters = Mock(get=lambda _name: self.container)
        engine = RuleEngine(bus, lambda: config, clusters, RuleLog(self.log.append, now=lambda: self.now))
        self.memory = ApplicationMemory(bus, self.store)
        self.apps = ApplicationService(bus, lambda: config, clusters, self.memory, engine)
        self.apps.aliases.key = b"of the database"
        self.apps.open_reads = lambda _container: _Server(self.znodes, self.denied, self.huge)
        self.rules = ApplicationRules(bus, clusters, self.apps, engine)
        self.rules.background = tuple
        engine.load(
            FiringRule("prod", one.rule, one.subject, one.severity, one.at, one.reason_phrases, one.paths)
            for one in self._list_firing()
        )

        await self.memory.start()
        await self.rules.start()
        if is_active:
            await self.memory.become_active(was_standby=False)

    async def restart(self) -> None:
        await self.memory.stop()
        await self.start()

    def configure(self, **options) -> None:
        self.container.config = replace(self.container.config, **options)

    def plant(self, znodes: tuple[Captured, ...], below: str = "") -> None:
        self.znodes |= {below + znode.path: replace(znode, path=below + znode.path) for znode in znodes}
        if below:
            self.put(below)

    def put(self, path: str, value: bytes = b"", *, is_ephemeral: bool = False) -> None:
        parent = path.rpartition("/")[0]
        if parent and parent not in self.znodes:
            self.put(parent)
        self.znodes[path] = Captured(path, value, owner=int(is_ephemeral), mtime=self.now, cversion=1)

    def delete(self, pattern: str) -> None:
        self.znodes = {path: znode for path, znode in self.znodes.items() if not re.search(pattern, path)}

    def kill_all(self, below: str = "") -> None:
        self.znodes = {path: one for path, one in self.znodes.items() if not (one.owner and path.startswith(below))}

    async def watch(self, duration_ms: int = 0, *, readings: int = 6) -> None:
        """Read and evaluate now, and so many more times until the duration has passed."""
        for step_ms in [1000, *[duration_ms // readings] * (readings if duration_ms else 0)]:
            await self._read_after(step_ms)
            if step_ms > MAX_UNKNOWN_MS and self.rules._has_pending_rule("prod"):
                for _ in range(3):  # zkdash reads often while a rule waits for its delay
                    await self._read_after(50_000)

    async def _read_after(self, delay_ms: int) -> None:
        self.now += delay_ms
        await self.apps.refresh_if_older("prod", -1)
        self.rules._check_cluster(self.container)

    @property
    def statuses(self) -> tuple[ApplicationStatus, ...]:
        return self.apps.latest("prod").statuses

    @property
    def status(self) -> ApplicationStatus:
        (status,) = self.statuses
        return status

    @property
    def problems(self) -> list[str]:
        return [problem.text for status in self.statuses for problem in status.problems]

    async def retire(self, root: str = "") -> None:
        (status,) = [status for status in self.statuses if root in ("", status.application.root)]
        await self.memory.dismiss(ApplicationKey("prod", *status.application.key), Dismissal(at=self.now, by="ada"))

    async def forget(self, subject: str) -> None:
        for problem in [problem for problem in self.status.problems if problem.subject == subject]:
            dismissal = dismiss_problem(self.status, problem.id, by="ada", now=self.now)
            await self.memory.dismiss(ApplicationKey("prod", *self.status.application.key), dismissal)

    def _list_firing(self) -> list[Observation]:
        last_events = {(one.rule, one.subject): one for one in self.log if one.kind is EventKind.RULE}
        return [event for event in last_events.values() if event.cause is Cause.FIRING]

    @property
    def firing(self) -> set[str]:
        return {event.rule for event in self._list_firing()}

    def history_of(self, rule: str) -> list[str]:
        """Return how a rule has fired and ended: its severity, "recovered" or "unwatched"."""
        steps = []
        for event in (event for event in self.log if event.rule == rule):
            ending = "unwatched" if Sentence.from_json(event.reason_phrases).is_unwatched else "recovered"
            steps.append(str(event.severity) if event.cause is Cause.FIRING else ending)
        return steps

    @property
    def timeline(self) -> str:
        return "\n".join(event.reason for event in self.log if event.kind is EventKind.APPLICATION)


@asynccontextmanager
async def application_desk(
    folder: Path, store_url: str = "", *, is_active: bool = True
) -> AsyncIterator[ApplicationDesk]:
    store = Store(store_url or sqlite_store(folder))
    await store.open()
    desk = ApplicationDesk(store)
    with (
        patch("zkdash.apps.reading.now_ms", lambda: desk.now),
        patch("zkdash.apps.service.fetch_features", AsyncMock(return_value=Mock(is_apache=True))),
        patch("zkdash.apps.service.watch", Mock()),
    ):
        await desk.start(is_active=is_active)
        try:
            yield desk
        finally:
            await desk.memory.stop()
            await store.close()
