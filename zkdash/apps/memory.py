"""ApplicationMemory: keeps the histories of applications and the dismissals of operators across restarts."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, NamedTuple

import orjson

from zkdash.apps import lifecycle
from zkdash.apps.application import Application, ApplicationStatus, application_types
from zkdash.apps.lifecycle import History, Setting
from zkdash.apps.members import GroupHistory
from zkdash.apps.standing import Dismissal
from zkdash.apps.topics import DISMISSALS_CHANGED
from zkdash.common import StartError
from zkdash.common.bus import Bus, Subscriber
from zkdash.common.clock import now_ms
from zkdash.common.services import Service
from zkdash.common.storable import is_long_key
from zkdash.common.tasks import later
from zkdash.store import Store
from zkdash.store import applications as queries
from zkdash.store.errors import StoreUnavailable
from zkdash.store.rows import Row, from_row, to_row
from zkdash.store.workers import Worker

KEEP_UNSEEN_DAYS = 90
"""How long the database keeps the applications of a cluster that is no longer watched."""
REPLICA_SYNC_INTERVAL_S = 60.0


class ApplicationKey(NamedTuple):
    cluster: str
    type: str
    root: str


class ApplicationMemory(Service):
    """Every replica follows the life cycles in memory, so they go on while the database is away.

    The active replica saves the histories, and the others adopt them. Any replica stores dismissals.
    `on_dismissals_changed` is called with a cluster's name.
    """

    def __init__(self, bus: Bus, store: Store, get_current_name: Callable[[str], str] = str) -> None:
        self.on_dismissals_changed: Callable[[str], None] = lambda _cluster: None
        self._bus = bus
        self._store = store
        self._get_current_name = get_current_name
        self._is_active = False
        self._histories: dict[str, dict[ApplicationKey, History]] = {}
        """By cluster."""
        self._dismissals: dict[ApplicationKey, dict[str, Dismissal]] = {}
        """By the id of their problem, "" for the whole application."""
        self._unsaved_keys: set[ApplicationKey] = set()
        self._ended_dismissals: set[tuple[ApplicationKey, Dismissal]] = set()
        """Those that are still in the database."""
        self._store_turn = asyncio.Lock()
        self._worker = Worker("save the state of applications", self._synchronize, later, min_interval_s=0.1)

    def subscribers(self) -> Iterable[Subscriber]:
        yield DISMISSALS_CHANGED.subscriber(self._bus, self._on_dismissals_changed)

    async def start(self) -> None:
        """Raises StartError."""
        await self._load()
        await super().start()
        self._worker.start()

    async def stop(self) -> None:
        await super().stop()
        await self._worker.stop()

    async def become_active(self, *, was_standby: bool) -> None:
        """Continue where the last active replica stopped, and save from now on. Raises StartError."""
        if was_standby:
            await self._load()
        self._is_active = True
        self._worker.wake()

    def become_standby(self) -> None:
        self._is_active = False

    def follow_renames(self, new_names: Mapping[str, str]) -> None:
        """Move what is known under former names of clusters to their new ones, unless those have their own."""

        def rename(key: ApplicationKey) -> ApplicationKey:
            return key._replace(cluster=new_names.get(key.cluster, key.cluster))

        for cluster in [name for name in self._histories if name in new_names]:
            for key, history in self._histories.pop(cluster).items():
                self._histories.setdefault(new_names[cluster], {}).setdefault(rename(key), history)
        for key in [key for key in self._dismissals if key.cluster in new_names]:
            self._dismissals.setdefault(rename(key), self._dismissals.pop(key))
        self._unsaved_keys = set(map(rename, self._unsaved_keys))
        self._ended_dismissals = {(rename(key), each) for key, each in self._ended_dismissals}

    def _to_current_key(self, key: ApplicationKey) -> ApplicationKey:
        return key._replace(cluster=self._get_current_name(key.cluster))

    # The life cycle

    def list_known(self, cluster: str) -> Iterator[Application]:
        """Yield the applications that a cluster had, except those of plugins that aren't loaded."""
        for key, history in self._histories.get(cluster, {}).items():
            app_type = application_types().get(key.type)
            if app_type is not None:
                forms = app_type.forms  # another version of a plugin may have fewer
                places = tuple(forms[min(index, len(forms) - 1)].at(path) for path, index in history.places.items())
                yield Application(app_type, key.root, places)

    def knows(self, key: ApplicationKey) -> bool:
        return key in self._histories.get(key.cluster, {})

    def advance(self, cluster: str, status: ApplicationStatus, setting: Setting) -> None:
        """Add a reading to an application's history. If it has been removed, the history is deleted."""
        key = ApplicationKey(cluster, *status.application.key)
        histories = self._histories.setdefault(cluster, {})
        dismissals = self._dismissals.get(key, {})
        step = lifecycle.advance(histories.get(key), status, list(dismissals.values()), setting)
        if step.history == histories.get(key) and not step.ended_dismissals:
            return

        if step.history is None:
            histories.pop(key, None)
        else:
            histories[key] = step.history
        for dismissal in step.ended_dismissals:
            del dismissals[dismissal.problem]
            self._ended_dismissals.add((key, dismissal))
        self._unsaved_keys.add(key)
        if self._is_active:
            self._worker.wake()

    def judge(self, cluster: str, status: ApplicationStatus) -> ApplicationStatus | None:
        """Return a status with its standing; None if its application has been removed."""
        key = ApplicationKey(cluster, *status.application.key)
        history = self._histories.get(cluster, {}).get(key)
        return None if history is None else lifecycle.judge(status, history, self._dismissals.get(key, {}).values())

    # Dismissals

    async def dismiss(self, key: ApplicationKey, dismissal: Dismissal) -> None:
        """Retire an application, or forget one of its problems. Raises StoreUnavailable."""
        async with self._store_turn:
            await self._store.write(queries.save_dismissal, key._asdict() | to_row(dismissal))
            self._dismissals.setdefault(key, {})[dismissal.problem] = dismissal
        self._announce_dismissals(key.cluster)

    async def undo_dismissal(self, key: ApplicationKey, problem_id: str) -> None:
        """Monitor a problem again, or with "" the application. Raises StoreUnavailable."""
        async with self._store_turn:
            await self._store.write(queries.delete_dismissal, key._asdict() | {"problem": problem_id})
            self._dismissals.get(key, {}).pop(problem_id, None)
        self._announce_dismissals(key.cluster)

    def _announce_dismissals(self, cluster: str) -> None:
        self.on_dismissals_changed(cluster)
        self._bus.publish(DISMISSALS_CHANGED)

    def _on_dismissals_changed(self, _message: str) -> None:
        self._worker.wake()

    # The database

    async def _load(self) -> None:
        try:
            async with self._store_turn:
                await self._adopt_stored_histories()
                await self._read_dismissals()
        except StoreUnavailable as error:
            raise StartError(f"can't read the state of applications: {error}") from error

    async def _synchronize(self) -> float:
        has_replicas = not self._store.is_sqlite
        async with self._store_turn:
            if self._is_active:
                await self._save()
            elif has_replicas:
                await self._adopt_stored_histories()
            if has_replicas:
                await self._read_dismissals()
        return REPLICA_SYNC_INTERVAL_S if has_replicas else math.inf

    async def _save(self) -> None:
        keys = {key for key in self._unsaved_keys if not is_long_key(key.root)}  # it would fail all the others
        ended = set(self._ended_dismissals)
        if not keys and not ended:
            return

        self._unsaved_keys = set()
        try:
            await self._store.write(
                queries.save_changes,
                histories=[_to_row(key, self._histories[key.cluster][key]) for key in keys if self.knows(key)],
                removed=[key._asdict() for key in keys if not self.knows(key)],
                ended_dismissals=[key._asdict() | {"problem": old.problem, "at": old.at} for key, old in ended],
            )
        except BaseException:
            self._unsaved_keys |= keys
            raise
        self._ended_dismissals -= ended

    async def _adopt_stored_histories(self) -> None:
        # Until a rename is finished, both names may have a row. The newer one counts.
        for row in sorted(await self._store.read(queries.find_histories), key=lambda row: row["saved_at"]):
            key = self._to_current_key(_read_key(row))
            histories = self._histories.setdefault(key.cluster, {})
            stored = _parse_history(row["history"])
            has_seen_more = key in histories and histories[key].was_alive and not stored.was_alive
            if not has_seen_more:
                histories[key] = stored

    async def _read_dismissals(self) -> None:
        rows = await self._store.read(queries.find_dismissals)
        stored = {(self._to_current_key(_read_key(row)), from_row(Dismissal, row)) for row in rows}
        self._ended_dismissals &= stored

        previous = self._dismissals
        self._dismissals = {}
        for key, dismissal in stored - self._ended_dismissals:
            self._dismissals.setdefault(key, {})[dismissal.problem] = dismissal

        keys = previous.keys() | self._dismissals.keys()
        for cluster in {key.cluster for key in keys if previous.get(key, {}) != self._dismissals.get(key, {})}:
            self.on_dismissals_changed(cluster)


def _read_key(row: Row) -> ApplicationKey:
    return ApplicationKey(row["cluster"], row["type"], row["root"])


def _to_row(key: ApplicationKey, history: History) -> Row:
    return key._asdict() | {"history": orjson.dumps(history).decode(), "saved_at": now_ms()}


def _parse_history(text: str) -> History:
    """Parse what `_to_row` has stored. Fields that a later version has added are ignored."""
    values = orjson.loads(text)
    return from_row(
        History,
        values,
        groups=tuple(_parse_group(group) for group in values["groups"]),
        harmless_gaps={rule: tuple(gaps) for rule, gaps in values["harmless_gaps"].items()},
    )


def _parse_group(values: dict[str, Any]) -> GroupHistory:
    return from_row(GroupHistory, values, members=tuple(values["members"]), departed=tuple(values["departed"]))
