"""Change the users file. After `zkdash setup`, a role is a group there, so that it ends with its user."""

from __future__ import annotations

import fcntl
import os
import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path

from zkdash.common import StartError
from zkdash.config import values
from zkdash.config.access import GRANT_PREFIX, GROUP_BY_ROLE, AccessConfig, GrantConfig, User, read_users, write_users
from zkdash.config.grammar import remove_doubtful_comments
from zkdash.config.sign_in_file import Sections

ROLES = ("viewer", *GROUP_BY_ROLE)
PLAIN_NAME = re.compile(r"\w[\w.@+-]{0,99}")
"""The usernames that a grant reads as they are written."""
ADMINS = f"{GRANT_PREFIX}setup-admins"
_ROLE_GRANTS = {GrantConfig(f"setup-{role}s", groups=(group,), role=role) for role, group in GROUP_BY_ROLE.items()}
SETUP_GRANTS = {*_ROLE_GRANTS, GrantConfig("setup-everybody", users=("*",))}


def has_role_grants(access: AccessConfig) -> bool:
    return access.sign_in == "basic" and _ROLE_GRANTS.issubset(access.grants)


def has_only_role_grants(access: AccessConfig) -> bool:
    """With any other grant, a new person could escape a denial, and a reset could take over somebody who may unmask."""
    return access.sign_in == "basic" and set(access.grants) == SETUP_GRANTS


def find_problem_of_name(name: str) -> str:
    """Return why a new user can't have this name; "" if they can. The users file may have other names, which stay."""
    if PLAIN_NAME.fullmatch(name):
        return ""
    return "a username must have 1 to 100 letters, digits and . _ - + @, and begin with a letter or a digit"


def find_problem_of_new_user(name: str, existing: Iterable[str], how_to_reset: str) -> str:
    """Return why a user of this name can't be added; "" if they can."""
    if spellings := find_names_ignoring_case(existing, name):
        return f"user {name if name in spellings else spellings[0]} already exists; {how_to_reset}"
    return find_problem_of_name(name)


def find_names_ignoring_case(names: Iterable[str], name: str) -> list[str]:
    return [other for other in names if other.casefold() == name.casefold()]


def get_role(user: User) -> str:
    return next((role for role in reversed(ROLES) if GROUP_BY_ROLE.get(role) in user.groups), "viewer")


def with_role(user: User, role: str) -> User:
    groups = [group for group in user.groups if group not in GROUP_BY_ROLE.values()]
    if role in GROUP_BY_ROLE:
        groups.append(GROUP_BY_ROLE[role])
    return replace(user, groups=tuple(groups))


def list_named_admins(sections: Mapping[str, Mapping[str, str | None]]) -> list[str]:
    """Return the names in the admins' grant of a sign-in file; none if somebody has put more than names there."""
    users = sections.get(ADMINS, {}).get("users") or ""
    names = values.words(remove_doubtful_comments(users))
    return names if all(map(PLAIN_NAME.fullmatch, names)) else []


def use_role_grants(sections: Sections) -> None:
    """Give the roles to their groups, instead of to `list_named_admins`. Other options of these grants stay."""
    if list_named_admins(sections):
        del sections[ADMINS]["users"]
    for role, group in GROUP_BY_ROLE.items():
        grant = sections.setdefault(f"{GRANT_PREFIX}setup-{role}s", {"groups": group, "role": role})
        groups = grant.get("groups", "")
        if group not in values.words(remove_doubtful_comments(groups)):
            grant["groups"] = f"{group}, {groups}" if groups else group  # a comment may follow the others


def load_users(path: Path) -> dict[str, User]:
    """Return the users by name; none if there is no file yet. Raises StartError."""
    if not path.exists():
        return {}
    try:
        return {user.name: user for user in read_users(path)}
    except ValueError as error:
        raise StartError(f"{path}: {error}") from None


@contextmanager
def changing_users(path: Path) -> Iterator[dict[str, User]]:
    """Read, change and write the users, in turns with other processes. Never prompt in between.

    Raises OSError and StartError. This blocks.
    """
    folder = os.open(path.resolve().parent, os.O_RDONLY)  # a lock on the file would end when that is replaced
    try:
        with suppress(OSError):  # NFS can't lock a directory
            fcntl.flock(folder, fcntl.LOCK_EX)
        users = load_users(path)
        yield users
        write_users(path, users.values())
    finally:
        os.close(folder)
