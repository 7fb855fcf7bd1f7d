"""Bind the names of an OpenID provider's users to its subjects, which never change or pass to somebody else."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress

from zkdash.access.saver import Saver
from zkdash.store import Store
from zkdash.store.errors import StoreUnavailable
from zkdash.store.people import Subject, bind_name, find_names

READ_PATIENCE_S = 3.0
"""How long a sign-in waits for the names that other replicas have bound."""


class People:
    """Who has which name. Sessions, tokens, links and saved views name their owner, and move when a name does.

    `on_move` is called after that, with the name if it has been taken from somebody else.
    """

    def __init__(
        self, store: Store, normalize: Callable[[str], str], on_move: Callable[[str | None], Awaitable[None]]
    ) -> None:
        self._store = store
        self._normalize = normalize
        self._on_move = on_move
        self._stored_names: dict[Subject, str] = {}
        self._unsaved_names: dict[Subject, str] = {}
        self._write_lock = asyncio.Lock()
        self._saver = Saver("New users", self._write_unsaved)

    async def refresh(self) -> None:
        """Load all names. Raises StoreUnavailable."""
        self._stored_names = await self._store.read(find_names)

    async def bind(self, issuer: str, subject: str, name: str) -> None:
        """Give a name to a person. The first to sign in with it keeps what earlier versions have stored under it.

        Raises StoreUnavailable only if the person had another name, or the name was somebody else's.
        """
        if not self._store.is_sqlite and not self._store.is_unavailable:
            with suppress(StoreUnavailable, TimeoutError):
                async with asyncio.timeout(READ_PATIENCE_S):
                    await self.refresh()

        person = Subject(issuer.rstrip("/"), subject)
        names = self._stored_names | self._unsaved_names
        holders = {holder for holder, held in names.items() if self._normalize(held) == self._normalize(name)}
        if holders == {person}:
            return
        if not holders and person not in names:
            self._unsaved_names[person] = name
            await self._saver.save()
            return

        await self._write_unsaved()
        async with self._write_lock:
            await self._store.write(bind_name, person, name, self._normalize)
            await self._on_move(None if person in holders else self._normalize(name))
            await self.refresh()

    async def _write_unsaved(self) -> None:
        async with self._write_lock:
            for person, name in list(self._unsaved_names.items()):
                await self._store.write(bind_name, person, name, self._normalize)
                self._stored_names[person] = name
                del self._unsaved_names[person]

    async def stop(self) -> None:
        """Try to write the names that are only in memory."""
        await self._saver.stop()
