"""One-time links with which people choose their password.

A link takes the place of the password's hash in the users file, so whatever replaces that hash ends it. It looks like
an Argon2 hash that no password matches: the salt is the link's end, and the digest is that of its secret.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
from typing import NamedTuple

from zkdash.access.sessions import new_secret
from zkdash.config.access import User

LIFETIME_S = 3 * 86_400
_MARK = b"link until "


class PasswordLink(NamedTuple):
    secret: str
    hash: str
    ends_at: int


def make_link(now: int) -> PasswordLink:
    secret, end_s = new_secret(), now // 1000 + LIFETIME_S
    salt = _encode(_MARK + b"%d" % end_s)
    return PasswordLink(secret, f"$argon2id$v=19$m=65536,t=3,p=4${salt}${_digest(secret)}", end_s * 1000)


def find_link_end(user: User) -> int | None:
    """Return when a user's link ends (UTC ms); None if they have a password."""
    try:
        salt = base64.b64decode(user.hash.split("$")[-2] + "==")
        return int(salt.removeprefix(_MARK)) * 1000 if salt.startswith(_MARK) else None
    except ValueError:
        return None


def is_valid_link(user: User, secret: str, now: int) -> bool:
    return now < (find_link_end(user) or 0) and hmac.compare_digest(user.hash.rpartition("$")[2], _digest(secret))


def _digest(secret: str) -> str:
    return _encode(hashlib.sha256(secret.encode(errors="replace")).digest())


def _encode(data: bytes) -> str:
    return base64.b64encode(data).decode().rstrip("=")
