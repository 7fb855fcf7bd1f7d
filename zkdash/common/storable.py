"""Make texts fit for the database, also those too long for an index, such as the paths of some znodes. Pure."""

from __future__ import annotations

import hashlib
import re

SAFE_KEY_BYTES = 2_000
"""PostgreSQL refuses an index entry that has more than about 2,700 bytes after compression."""
_HASH_CHARS = 16
_KEPT_BYTES = SAFE_KEY_BYTES - len("…".encode()) - _HASH_CHARS
_ENDS_WITH_HASH = re.compile(rf"…[0-9a-f]{{{_HASH_CHARS}}}\Z")


def to_storable_text(text: str) -> str:
    """Replace characters that PostgreSQL or UTF-8 can't store: NUL and lone surrogates."""
    return text.encode("utf-8", "replace").decode().replace("\0", "\ufffd")


def is_long_key(text: str) -> bool:
    """Return whether an index may refuse a text."""
    return len(text.encode(errors="replace")) > SAFE_KEY_BYTES


def fit_key(text: str) -> str:
    """Return a text as it is, or shortened if an index may refuse it."""
    return shorten_key(text.encode(errors="replace")) if is_long_key(text) else text


def shorten_key(key: bytes, kept_bytes: int = _KEPT_BYTES) -> str:
    """Return the beginning of a text and its hash, so that different keys stay different."""
    storable = to_storable_text(key.decode(errors="surrogateescape"))
    beginning = storable.encode()[:kept_bytes].decode(errors="ignore")
    return f"{beginning}…{hashlib.sha256(key).hexdigest()[:_HASH_CHARS]}"


def is_shortened(text: str) -> bool:
    return _ENDS_WITH_HASH.search(text) is not None
