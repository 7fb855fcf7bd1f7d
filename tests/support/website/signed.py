"""Sites that people sign in to."""

from __future__ import annotations

import ipaddress
from functools import cache
from pathlib import Path
from typing import Any

from argon2 import PasswordHasher

from tests.support.website.site import Site
from zkdash.config.access import AccessConfig, GrantConfig, User, read_users, write_users

PASSWORD = "correct horse"
OURS = {"Sec-Fetch-Site": "same-origin"}
GRANTS = (
    GrantConfig("all", role="viewer", users=("*",)),
    GrantConfig("ops", role="operator", groups=("ops",)),
    GrantConfig("root", role="admin", users=("root",)),
)
LOOPBACK = (ipaddress.ip_network("127.0.0.1"),)


@cache
def quick_hash(password: str) -> str:
    """Return a hash that is fast to compute."""
    return PasswordHasher(time_cost=1, memory_cost=8, parallelism=1).hash(password)


def user(name: str, *groups: str, password: str = PASSWORD) -> User:
    return User(name, quick_hash(password), groups)


def by_password(folder: Path, *users: User, **more: Any) -> AccessConfig:
    """Return an [access] section with a users file."""
    path = folder / "users"
    write_users(path, users)
    return AccessConfig("basic", GRANTS, users_file=path, users=read_users(path), **more)


def ada_is_admin(folder: Path) -> str:
    """Write a users file, and return the configuration with which ada can sign in as an admin."""
    write_users(folder / "users", [user("ada")])
    return f"""\
[access]
sign_in = basic
users_file = {folder}/users
[grant:admins]
users = ada
role = admin
"""


async def sign_in(site: Site, name: str, password: str = PASSWORD, after: str = "", **headers: str) -> Any:
    """Submit the sign-in form, and return the response. The client keeps the cookie."""
    form = {"user": name, "password": password, "next": after}
    return await site.client.post("/sign-in", data=form, headers=OURS | headers, allow_redirects=False)


async def actions(site: Site) -> list[tuple[str, str, str]]:
    """Return the audit log, oldest first: (action, who, what)."""
    from zkdash.store.access import AuditFilter as Asked

    return [(one.action, one.who, one.what) for one in reversed(await site.platform.audit.entries(Asked(), 100))]
