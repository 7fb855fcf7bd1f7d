"""A fake AccessService, for tests of what a role may do."""

from __future__ import annotations

from aiohttp import web

from zkdash.access.passwords import Passwords, Users
from zkdash.access.permissions import Grant, Permissions, Person, Role
from zkdash.config.access import AccessConfig


class FakeAccess:
    """A fake AccessService that identifies everybody as the person set by the test."""

    config = AccessConfig()
    crowded = ""
    missing_groups = None
    person: Person | None = None

    def __init__(self) -> None:
        self.users, self.passwords = Users(), Passwords()

    async def identify(self, _request: web.Request) -> Person | None:
        return self.person

    async def confirm_with_provider(self, person: Person) -> Person:
        return person

    def current_groups(self, _user: str, groups: tuple[str, ...], _via: str) -> tuple[str, ...]:
        return groups

    def is_still_valid(self, _person: Person) -> bool:
        return True

    def may_add_clusters(self, person: Person) -> bool:
        return person.is_admin

    def explain_why_not_save(self, _person: Person, _request: object) -> str:
        return "Saving in the browser is off."

    def normalize(self, name: str) -> str:
        return name


def someone(role: Role, *clusters: str) -> Person:
    return Person(Permissions(frozenset({Grant("one", role, users=("*",), clusters=clusters or ("*",))})), "ada")
