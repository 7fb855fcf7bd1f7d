"""Subjects such as "kafka #3fa9c2d107be", which stand for "kafka /prod/kafka" where not everybody may see that path."""

from __future__ import annotations

import hmac
import secrets
from collections.abc import Callable

from zkdash.common.globs import has_wildcard
from zkdash.common.storable import is_shortened

_MARK = "#"
_HASH_BYTES = 6


class PathAliases:
    """Makes aliases with a secret `key`, so that nobody can guess their paths.

    The platform takes it from the database before any rule fires, so that they last through restarts and failovers.
    """

    def __init__(self) -> None:
        self.key = secrets.token_bytes(16)

    def hide_path(self, subject: str) -> str:
        """Return a subject with an alias in place of its path, if it has one."""
        name, _, path = subject.partition(" ")
        if not path or is_alias(path):
            return subject
        digest = hmac.digest(self.key, subject.encode(errors="replace"), "sha256")
        return f"{name} {_MARK}{digest[:_HASH_BYTES].hex()}"


def is_alias(path: str) -> bool:
    return path.startswith(_MARK)


def redact_subject(subject: str, may_see_subtree: Callable[[str], bool]) -> str:
    """Return the subject of an application or a znode rule, or only its name if that path may not be seen."""
    name, _, path = subject.partition(" ")
    is_one_znode = path.startswith("/") and not has_wildcard(path) and not is_shortened(path)
    return subject if is_alias(path) or may_see_subtree(path if is_one_znode else "/") else name
