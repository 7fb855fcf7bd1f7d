"""Notices that a source of clusters keeps failing: Kubernetes, or the file with what was saved in the browser."""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import NamedTuple

from zkdash.alerts.own_notices import MIN_NOTICE_GAP_MS, NOTICE_DELAY_MS, NoticeKind, OwnNotices, find_open_notices
from zkdash.common.tasks import Later
from zkdash.store.deliveries import DISCOVERY_NOTICE_ID_PREFIX, SAVED_NOTICE_ID_PREFIX
from zkdash.store.fallback import FallbackStore
from zkdash.store.workers import MAX_WAIT_S, Worker


class Notice(NamedTuple):
    """Its text names no namespace and no cluster, because people who see only some clusters can read it."""

    kind: NoticeKind
    text: str


DISCOVERY_NOTICE = Notice(
    NoticeKind(
        id_prefix=DISCOVERY_NOTICE_ID_PREFIX,
        rule="discovery",
        title="Warning: zkdash can't discover clusters in Kubernetes",
        resolved_title="Resolved: Kubernetes discovery is no longer failing",
        resolved_text="Kubernetes discovery is no longer failing.",
        resolved_why="discovery is no longer failing",
    ),
    "Kubernetes discovery keeps failing in at least one namespace, so clusters there may not be monitored.\n"
    "zkdash's overview and log show the error. Check the API server and zkdash's permissions.\n"
    "If a namespace was deleted, remove it from [kubernetes] namespaces.",
)
SAVED_NOTICE = Notice(
    NoticeKind(
        id_prefix=SAVED_NOTICE_ID_PREFIX,
        rule="saved",
        title="Warning: zkdash can't use all saved clusters and receivers",
        resolved_title="Resolved: zkdash can use all saved clusters and receivers",
        resolved_text="The file with the clusters and receivers that were saved in the browser is valid again.",
        resolved_why="the saved file is valid again",
    ),
    "The file with the clusters and receivers that were saved in the browser has an error, so some clusters may not "
    "be monitored, and some receivers not notified.\n"
    "zkdash's overview and log show the error. Correct the file or restore it, and reload the configuration.",
)


class SourceOutageReporter:
    """Notifies routes once that a source fails, and again if another part of it follows. Runs in the active replica."""

    def __init__(
        self,
        store: FallbackStore,
        notices: OwnNotices,
        notice: Notice,
        *,
        failing_parts: Callable[[], Collection[str]],
        now: Callable[[], int],
        later: Later,
    ) -> None:
        self._store = store
        self._notices = notices
        self._kind, self._text = notice
        self._get_failing_parts = failing_parts
        self._now = now
        self._failing_since: dict[str, int] = {}
        self._notified_parts: set[str] = set()
        self._notified_at = -MIN_NOTICE_GAP_MS
        self._may_have_open_notices = False
        self.worker = Worker(f"send the notice {self._kind.rule}", self._report, later)

    def start(self) -> None:
        self._failing_since.clear()
        self._notified_parts.clear()
        self._may_have_open_notices = True  # of the previous process, or of another replica
        self.worker.start()

    async def _report(self) -> float:
        """Returns the seconds until the next run."""
        now = self._now()
        self._failing_since = {name: self._failing_since.get(name, now) for name in self._get_failing_parts()}
        self._notified_parts.intersection_update(self._failing_since)
        if self._store.is_in_memory:
            return MAX_WAIT_S  # only the database knows the open notices

        if self._failing_since:
            return await self._notify_when_due(now)
        if self._may_have_open_notices:
            await self._notices.end(self._kind, await self._store.read(find_open_notices, self._kind))
            self._may_have_open_notices = self._store.is_in_memory  # the database may have failed just now
        return MAX_WAIT_S

    async def _notify_when_due(self, now: int) -> float:
        new_failures = [since for name, since in self._failing_since.items() if name not in self._notified_parts]
        if not new_failures:
            return MAX_WAIT_S
        due_at = max(min(new_failures) + NOTICE_DELAY_MS, self._notified_at + MIN_NOTICE_GAP_MS)
        if now < due_at:
            return (due_at - now) / 1000

        self._may_have_open_notices = True
        await self._notices.send(
            self._kind, self._text, still_open=await self._store.read(find_open_notices, self._kind)
        )
        self._notified_parts = set(self._failing_since)
        self._notified_at = now
        return MAX_WAIT_S
