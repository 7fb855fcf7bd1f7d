"""Visitors with chosen permissions, for a site that runs within the test's process."""

from __future__ import annotations

from typing import Any

from zkdash.access.permissions import (
    OPERATOR_OF_ALL,
    Grant,
    Permissions,
    Person,
    Role,
)
from zkdash.access.service import AccessService


class Door:
    """An AccessService that identifies everybody as the person that the test sets."""

    def __init__(self, real: AccessService) -> None:
        self.real = real

    def __getattr__(self, name: str) -> Any:
        return getattr(self.real, name)

    person = Person(OPERATOR_OF_ALL)

    async def identify(self, _request: Any) -> Person | None:
        return self.person

    def is_still_valid(self, _person: Person) -> bool:
        return True


def may(*grants: Grant) -> Person:
    """Return somebody with these grants."""
    return Person(Permissions(frozenset(grants)), "ada", via="basic")


def grant(role: Role | None = Role.VIEWER, *paths: str, unmask: bool = False) -> Grant:
    """Return a grant for all clusters. Without a role, it denies the paths."""
    return Grant("one", role, users=("*",), paths=paths or ("/",), unmask=unmask)


def person(role: Role | None, clusters: tuple[str, ...] = ("*",), paths: tuple[str, ...] = ("/",)) -> Person:
    return Person(Permissions(frozenset({Grant("one", role, users=("*",), clusters=clusters, paths=paths)})), "ada")
