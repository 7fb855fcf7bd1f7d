"""One-time links with which people choose their password.

A link takes the place of the password's hash in the users file, so whatever replaces that hash ends it. It looks like
an Argon2 hash that no password matches: the salt is the link's end and its maker, and the digest is its secret's.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import re
from collections.abc import Callable
from typing import NamedTuple

from zkdash.access.sessions import new_secret
from zkdash.config.access import User
from zkdash.config.people import get_role

LIFETIME_S = 3 * 86_400
_SALT = re.compile(r"link until (?P<end_s>\d+) by (?P<admin>.+)")
_LONG_AGO = 1
FindUser = Callable[[str], User | None]


class PasswordLink(NamedTuple):
    secret: str
    hash: str
    ends_at: int


def make_link(admin: str, now: int) -> PasswordLink:
    secret, end_s = new_secret(), now // 1000 + LIFETIME_S
    salt = _encode(f"link until {end_s} by {admin}".encode())
    return PasswordLink(secret, f"$argon2id$v=19$m=65536,t=3,p=4${salt}${_digest(secret)}", end_s * 1000)


def find_link_end(user: User, find_user: FindUser) -> int | None:
    """Return when a user's link ends (UTC ms); None if they have a password.

    Its maker knows its secret, so it has ended if they are no longer an admin.
    """
    try:
        link = _SALT.fullmatch(base64.b64decode(user.hash.split("$")[-2] + "==").decode())
    except ValueError:
        return None
    if link is None:
        return None
    maker = find_user(link["admin"])
    return int(link["end_s"]) * 1000 if maker and get_role(maker) == "admin" else _LONG_AGO


def is_valid_link(user: User, secret: str, find_user: FindUser, now: int) -> bool:
    has_ended = (find_link_end(user, find_user) or 0) <= now
    return not has_ended and hmac.compare_digest(user.hash.rpartition("$")[2], _digest(secret))


def _digest(secret: str) -> str:
    return _encode(hashlib.sha256(secret.encode(errors="replace")).digest())


def _encode(data: bytes) -> str:
    return base64.b64encode(data).decode().rstrip("=")
