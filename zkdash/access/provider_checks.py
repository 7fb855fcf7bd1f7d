"""Ask the OpenID provider regularly whether each session's user is still there, and in which groups.

A replica can check a session once it has seen its cookie, which is the key to the refresh token. Such a token may only
work once, so replicas take turns through the session's row.
"""

from __future__ import annotations

import asyncio
import time
from dataclasses import dataclass, field
from typing import Protocol

from zkdash.access.oidc import Provider, ProviderDown, Refresh, SessionEnded, SignInRejected, UnusableClaims
from zkdash.access.saver import Saver
from zkdash.access.sealed_tokens import derive_key, open_tokens, seal_tokens
from zkdash.access.sessions import Session, Sessions
from zkdash.common.clock import now_ms
from zkdash.common.log import RepeatedWarning, get_logger
from zkdash.common.tasks import GRACE_S, cancel
from zkdash.store import Store, schema
from zkdash.store.errors import StoreUnavailable
from zkdash.store.people import claim_session
from zkdash.store.queries import update_row

CHECK_INTERVAL_S = 120.0
RETRY_DELAY_S = 30.0
LOOK_INTERVAL_S = 5.0
"""How often to look for sessions that are due."""
MAX_REGULAR_CHECKS_AT_ONCE = 20
OVERDUE_S = 300.0
OVERDUE_PATIENCE_S = 1.0
"""How long requests wait for the first check of a session that nobody could check, such as after a restart."""
CONFIRM_PATIENCE_S = 3.0
"""How long the creation of a token or link waits for the provider."""
CLAIM_MS = 150_000
"""After this time, a replica that began a check is taken to have crashed."""
CLAIM_POLL_INTERVAL_S = 0.1
L = get_logger(__name__)
_warn_of_failed_check = RepeatedWarning(L, "A session can't be checked with the OpenID provider, so it continues.")


class SessionKeeper(Protocol):
    """Has the sessions, and acts on what the provider says about them."""

    sessions: Sessions
    provider: Provider | None

    async def update_user(self, provider: Provider, session: Session, refresh: Refresh) -> None: ...

    async def end_refused(self, session: Session, reason: str) -> None: ...


@dataclass(slots=True)
class _Watch:
    """A session whose key this replica knows. Times are monotonic."""

    session: Session
    key: bytes = field(repr=False)
    task: asyncio.Task[None] | None = None
    not_before: float = 0.0
    holds_requests_until: float = 0.0

    @property
    def is_running(self) -> bool:
        return self.task is not None and not self.task.done()

    def was_checked_within(self, seconds: float) -> bool:
        return now_ms() - (self.session.checked_at or self.session.created_at) < seconds * 1000


class ProviderChecks:
    """Refreshes sessions with the provider, in the background."""

    def __init__(self, access: SessionKeeper, store: Store) -> None:
        self._access = access
        self._store = store
        self._watch_by_id: dict[str, _Watch] = {}
        self._unsaved: dict[str, dict[str, object]] = {}
        """The new column values of sessions, by id."""
        self._saver = Saver("Refreshed sessions", self._write_unsaved)

    def add_new(self, session: Session, cookie: str) -> None:
        """Check a session from now on that has just begun."""
        self._watch_by_id[session.id] = _Watch(session, derive_key(cookie))

    async def resume(self, session: Session, cookie: str) -> None:
        """Check a session from now on that has sent a request. This only waits if it's new here, and overdue."""
        watch = self._watch_by_id.get(session.id)
        if watch is None:
            watch = self._watch_by_id[session.id] = _Watch(session, derive_key(cookie))
            if not watch.was_checked_within(OVERDUE_S):
                watch.holds_requests_until = time.monotonic() + OVERDUE_PATIENCE_S
                self._start(watch, insist_until=watch.holds_requests_until)

        patience_s = watch.holds_requests_until - time.monotonic()
        if watch.task is not None and patience_s > 0:
            await asyncio.wait({watch.task}, timeout=patience_s)

    async def check_now(self, session_id: str) -> None:
        """Check a session, and wait for the result for at most CONFIRM_PATIENCE_S."""
        watch = self._watch_by_id.get(session_id)
        if watch is None:
            return
        deadline = time.monotonic() + CONFIRM_PATIENCE_S
        if watch.task is not None:  # a running check may have asked before the user was disabled
            await asyncio.wait({watch.task}, timeout=CONFIRM_PATIENCE_S)
        await asyncio.wait({self._start(watch, insist_until=deadline)}, timeout=max(0, deadline - time.monotonic()))

    async def run(self) -> None:
        """Check sessions when they are due."""
        while True:
            await asyncio.sleep(LOOK_INTERVAL_S)
            self._forget_ended_sessions()
            watches = sorted(self._watch_by_id.values(), key=lambda watch: watch.not_before)
            running = {watch.task for watch in watches if watch.task is not None and watch.is_running}
            for watch in watches:
                if watch.not_before <= time.monotonic() and not watch.was_checked_within(CHECK_INTERVAL_S):
                    running.add(self._start(watch))
                if len(running) >= MAX_REGULAR_CHECKS_AT_ONCE:
                    _, running = await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)

    async def stop(self) -> None:
        """Give running checks a moment, because their new refresh tokens would be lost."""
        if tasks := [watch.task for watch in self._watch_by_id.values() if watch.task is not None]:
            await asyncio.wait(tasks, timeout=GRACE_S)
            await cancel(*tasks, at_most_s=GRACE_S)
        await self._saver.stop()

    def _forget_ended_sessions(self) -> None:
        session_by_id = {session.id: session for session in self._access.sessions.list_entries()}
        for session_id, watch in list(self._watch_by_id.items()):
            if session_id not in session_by_id and not watch.is_running:
                del self._watch_by_id[session_id]

    def _start(self, watch: _Watch, insist_until: float | None = None) -> asyncio.Task[None]:
        """Start a check, unless one is running. Without `insist_until`, a recent one by another replica is enough."""
        if watch.task is None or watch.task.done():
            watch.task = asyncio.create_task(self._check(watch, insist_until), name="zkdash: session check")
        return watch.task

    async def _check(self, watch: _Watch, insist_until: float | None) -> None:
        provider = self._access.provider
        watch.not_before = time.monotonic() + RETRY_DELAY_S
        try:
            if provider is not None and (refresh := await self._refresh(provider, watch, insist_until)):
                await self._access.update_user(provider, watch.session, refresh)
        except (SessionEnded, UnusableClaims) as error:
            await self._access.end_refused(watch.session, reason=f"{error}")
        except (ProviderDown, SignInRejected, StoreUnavailable) as error:
            _warn_of_failed_check(user=watch.session.who, error=f"{error}")

    async def _refresh(self, provider: Provider, watch: _Watch, insist_until: float | None) -> Refresh | None:
        """Use the session's refresh token, and keep its successor. Returns None without one, or out of turn."""
        session = watch.session
        tokens = open_tokens(session.provider_tokens, provider.config, watch.key)
        if tokens is None or not tokens.refresh_token:
            return None
        if not self._store.is_sqlite:
            latest = await self._take_turn(session, insist_until)
            if latest is None:
                return None
            session.provider_tokens = latest
            tokens = open_tokens(latest, provider.config, watch.key) or tokens

        try:
            refresh = await provider.refresh(tokens)
            session.provider_tokens = seal_tokens(refresh.tokens, provider.config, watch.key)
            session.checked_at = now_ms()
        finally:
            self._unsaved[session.id] = {"provider_tokens": session.provider_tokens, "checked_at": session.checked_at}
            self._saver.save_in_background()
        await self._saver.save()
        return refresh

    async def _take_turn(self, session: Session, insist_until: float | None) -> str | None:
        """Return the session's latest sealed tokens, which only this replica may use until it has saved them again."""
        while True:
            now = now_ms()
            checked_before = now - round(CHECK_INTERVAL_S * 1000) if insist_until is None else None
            if session.id not in self._unsaved:  # otherwise, the store has an outdated token
                latest = await self._store.write(claim_session, session.id, now, now + CLAIM_MS, checked_before)
                if latest is not None:
                    return latest
            if insist_until is None or time.monotonic() >= insist_until:
                return None
            await asyncio.sleep(CLAIM_POLL_INTERVAL_S)

    async def _write_unsaved(self) -> None:
        for session_id, values in list(self._unsaved.items()):
            await self._store.write(update_row, schema.sessions, session_id, claimed_until=None, **values)
            if self._unsaved[session_id] is values:
                del self._unsaved[session_id]
