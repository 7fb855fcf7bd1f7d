"""The notice that discovery in Kubernetes keeps failing."""

from __future__ import annotations

from collections.abc import Callable, Collection

from zkdash.alerts.own_notices import MIN_NOTICE_GAP_MS, NOTICE_DELAY_MS, NoticeKind, OwnNotices, find_open_notices
from zkdash.common.tasks import Later
from zkdash.store.deliveries import DISCOVERY_NOTICE_ID_PREFIX
from zkdash.store.fallback import FallbackStore
from zkdash.store.workers import MAX_WAIT_S, Worker

_NOTICE = NoticeKind(
    id_prefix=DISCOVERY_NOTICE_ID_PREFIX,
    rule="discovery",
    title="Warning: zkdash can't discover clusters in Kubernetes",
    resolved_title="Resolved: Kubernetes discovery is no longer failing",
    resolved_text="Kubernetes discovery is no longer failing.",
    resolved_why="discovery is no longer failing",
)
_TEXT = (
    "Kubernetes discovery keeps failing in at least one namespace, so clusters there may not be monitored.\n"
    "zkdash's overview and log show the error. Check the API server and zkdash's permissions.\n"
    "If a namespace was deleted, remove it from [kubernetes] namespaces."
)
"""It names no namespace, because people who see only some clusters can read it."""


class DiscoveryOutageReporter:
    """Notifies routes once that discovery fails, and again if another namespace follows. Runs in the active replica."""

    def __init__(
        self,
        store: FallbackStore,
        notices: OwnNotices,
        *,
        failing_namespaces: Callable[[], Collection[str]],
        now: Callable[[], int],
        later: Later,
    ) -> None:
        self._store = store
        self._notices = notices
        self._get_failing_namespaces = failing_namespaces
        self._now = now
        self._failing_since: dict[str, int] = {}
        self._notified_namespaces: set[str] = set()
        self._notified_at = -MIN_NOTICE_GAP_MS
        self._may_have_open_notices = False
        self.worker = Worker("report that discovery is failing", self._report, later)

    def start(self) -> None:
        self._failing_since.clear()
        self._notified_namespaces.clear()
        self._may_have_open_notices = True  # of the previous process, or of another replica
        self.worker.start()

    async def _report(self) -> float:
        """Returns the seconds until the next run."""
        now = self._now()
        self._failing_since = {name: self._failing_since.get(name, now) for name in self._get_failing_namespaces()}
        self._notified_namespaces.intersection_update(self._failing_since)
        if self._store.is_in_memory:
            return MAX_WAIT_S  # only the database knows the open notices

        if self._failing_since:
            return await self._notify_when_due(now)
        if self._may_have_open_notices:
            await self._notices.end(_NOTICE, await self._store.read(find_open_notices, _NOTICE))
            self._may_have_open_notices = self._store.is_in_memory  # the database may have failed just now
        return MAX_WAIT_S

    async def _notify_when_due(self, now: int) -> float:
        new_failures = [since for name, since in self._failing_since.items() if name not in self._notified_namespaces]
        if not new_failures:
            return MAX_WAIT_S
        due_at = max(min(new_failures) + NOTICE_DELAY_MS, self._notified_at + MIN_NOTICE_GAP_MS)
        if now < due_at:
            return (due_at - now) / 1000

        self._may_have_open_notices = True
        await self._notices.send(_NOTICE, _TEXT, still_open=await self._store.read(find_open_notices, _NOTICE))
        self._notified_namespaces = set(self._failing_since)
        self._notified_at = now
        return MAX_WAIT_S
