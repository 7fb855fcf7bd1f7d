"""One-time links with which people choose their password.

A link takes the place of the password's hash in the users file, so whatever replaces that hash ends it. It looks like
an Argon2 hash that no password matches: the salt is the link's end and its maker, and the digest is its secret's.
"""

from __future__ import annotations

import base64
import enum
import hashlib
import hmac
import re
from collections.abc import Callable, Iterable
from typing import NamedTuple

from zkdash.access.sessions import new_secret
from zkdash.config.access import User
from zkdash.config.people import get_role

LIFETIME_S = 3 * 86_400
_SALT = re.compile(r"link until (?P<end_s>\d+) by (?P<admin>.+)")
FindUser = Callable[[str], User | None]


class PasswordLink(NamedTuple):
    secret: str
    hash: str
    ends_at: int


class StoredLink(NamedTuple):
    maker: str
    ends_at: int


class LinkState(enum.StrEnum):
    VALID = enum.auto()
    EXPIRED = enum.auto()
    REVOKED = enum.auto()
    """Its maker, who knows its secret, is no longer an admin."""
    UNKNOWN = enum.auto()
    """It was used or replaced, or has never existed."""


def make_link(admin: str, now: int) -> PasswordLink:
    secret, end_s = new_secret(), now // 1000 + LIFETIME_S
    salt = _encode(f"link until {end_s} by {admin}".encode())
    return PasswordLink(secret, f"$argon2id$v=19$m=65536,t=3,p=4${salt}${_digest(secret)}", end_s * 1000)


def read_link(user: User) -> StoredLink | None:
    """Return a user's link; None if they have a password."""
    try:
        link = _SALT.fullmatch(base64.b64decode(user.hash.split("$")[-2] + "==").decode())
    except ValueError:
        return None
    return StoredLink(link["admin"], int(link["end_s"]) * 1000) if link else None


def find_link_state(link: StoredLink, find_user: FindUser, now: int) -> LinkState:
    if link.ends_at <= now:
        return LinkState.EXPIRED
    maker = find_user(link.maker)
    return LinkState.VALID if maker and get_role(maker) == "admin" else LinkState.REVOKED


def check_link(user: User | None, secret: str, find_user: FindUser, now: int) -> LinkState:
    """Only the right secret reveals anything about a link, or that its user exists."""
    if user is None or not hmac.compare_digest(user.hash.rpartition("$")[2], _digest(secret)):
        return LinkState.UNKNOWN
    link = read_link(user)
    return find_link_state(link, find_user, now) if link else LinkState.UNKNOWN


def count_links_of(maker: User, users: Iterable[User], normalize: Callable[[str], str], now: int) -> int:
    """Return how many links stop working if this user loses the admin role."""
    if get_role(maker) != "admin":
        return 0
    links = filter(None, map(read_link, users))
    return sum(link.ends_at > now and normalize(link.maker) == normalize(maker.name) for link in links)


def _digest(secret: str) -> str:
    return _encode(hashlib.sha256(secret.encode(errors="replace")).digest())


def _encode(data: bytes) -> str:
    return base64.b64encode(data).decode().rstrip("=")
