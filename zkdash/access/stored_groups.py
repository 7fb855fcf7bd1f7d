"""Keep the groups in somebody's stored sessions, tokens and share links up to date."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

import orjson

from zkdash.access.saver import Saver
from zkdash.store import Store
from zkdash.store.access import change_groups, has_other_groups


@dataclass(frozen=True, slots=True)
class _Change:
    user: str
    via: str
    groups: tuple[str, ...]

    @property
    def groups_json(self) -> str:
        return orjson.dumps(self.groups).decode()


class StoredGroups:
    """Saves changed groups. They apply at once, even while the store can't be written.

    `normalize` returns the same name for each spelling of a user's name.
    """

    def __init__(self, store: Store, normalize: Callable[[str], str]) -> None:
        self._store = store
        self._normalize = normalize
        self._unsaved: dict[tuple[str, str], _Change] = {}
        self._saver = Saver("User groups", self._write_unsaved)

    def get_latest(self, user: str, via: str, *, stored: tuple[str, ...]) -> tuple[str, ...]:
        """Return the user's groups that aren't saved yet, or else the stored ones."""
        change = self._unsaved.get((user, via))
        return stored if change is None else change.groups

    async def change(self, user: str, via: str, groups: tuple[str, ...]) -> None:
        """Set the groups of the user with this normalized name and sign-in method."""
        self._unsaved[user, via] = _Change(user, via, groups)
        await self._saver.save()

    async def stop(self) -> None:
        """Try to write the waiting changes."""
        await self._saver.stop()

    async def _write_unsaved(self) -> None:
        # Unchanged groups must not wait for the database: by then, another replica may have newer ones.
        for change in list(self._unsaved.values()):
            if not await self._store.read(
                has_other_groups, change.user, change.via, change.groups_json, self._normalize
            ):
                self._mark_as_saved(change)

        for change in list(self._unsaved.values()):
            await self._store.write(change_groups, change.user, change.via, change.groups_json, self._normalize)
            self._mark_as_saved(change)

    def _mark_as_saved(self, change: _Change) -> None:
        if self._unsaved[change.user, change.via] is change:
            del self._unsaved[change.user, change.via]
