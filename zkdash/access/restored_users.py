"""Which users a restore gives back: those of the backup, without the access that they have lost since. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from zkdash.access.password_links import make_link
from zkdash.config import values
from zkdash.config.access import User
from zkdash.config.people import ROLES, get_role, with_role
from zkdash.store.lineage import Lineage, PersonChange

_ADDITIONS = ("person-add", "setup")
_ENDS_OF_PASSWORDS = ("person-remove", "password-reset", "password-change", "setup")


def limit_users(backed_up: Iterable[User], current: Mapping[str, User], lineage: Lineage) -> list[User]:
    """`current` are those in the same installation's users file; none if it's damaged, or older than the backup."""
    backed_up = list(backed_up)
    # People also edit the file by hand, which isn't audited. But a file that `zkdash setup` has begun anew lacks
    # everybody, without anybody having been removed.
    has_run_setup = any(change.action == "setup" for change in lineage.since_backup)
    shows_removals = bool(current) and (share_a_password(backed_up, current.values()) or not has_run_setup)
    never_had = {change.name for change in lineage.only_in_backup if change.action in _ADDITIONS}

    users = []
    for user in backed_up:
        now = current.get(user.name)
        if now is None and (not shows_removals or user.name.casefold() in never_had):
            now = user
        if now is not None and now.hash == user.hash:  # the file may be an old copy, which the log corrects
            now = _apply_audit_log(now, lineage.since_backup)
        if now is not None:
            users.append(now if _rank(now) <= _rank(user) else with_role(now, get_role(user)))
    return users


def list_unaudited(backed_up: Iterable[User], restored: Iterable[User], lineage: Lineage) -> list[str]:
    """Return who is gone or has another password only because of the users file, which might be damaged."""
    audited = {change.name for change in lineage.since_backup if change.action in _ENDS_OF_PASSWORDS}
    unchanged = {(user.name, user.hash) for user in restored}
    changed = (user.name for user in backed_up if (user.name, user.hash) not in unchanged)
    return [name for name in changed if name.casefold() not in audited]


def share_a_password(users: Iterable[User], others: Iterable[User]) -> bool:
    """Each hash has a random salt, so only copies of one file have the same."""
    return not {user.hash for user in users}.isdisjoint(user.hash for user in others)


def _apply_audit_log(user: User, changes: Sequence[PersonChange]) -> User | None:
    """Return the user after these changes; None if they were removed."""
    for change in (each for each in changes if each.name == user.name.casefold()):
        match change.action:
            case "person-remove":
                return None
            case "setup":
                user = with_role(user, "admin")
            case "person-role" if change.role:
                user = with_role(user, change.role)
            case "person-role":
                user = with_role(replace(user, groups=tuple(values.words(change.groups))), get_role(user))
            case "password-reset" | "password-change":  # the new one is lost, so Users offers a new link
                user = replace(user, hash=make_link("zkdash restore", now=0).hash)
    return user


def _rank(user: User) -> int:
    return ROLES.index(get_role(user))
