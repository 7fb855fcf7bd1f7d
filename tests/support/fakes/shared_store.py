"""A SQLite store on which a standby replica can be tested."""

from __future__ import annotations


class SharedStore:
    """Passes for a database that replicas share, so that a service remembers what it has seen."""

    is_sqlite = False

    def __init__(self, store):
        self._store = store

    def __getattr__(self, name):
        return getattr(self._store, name)
