"""Paths of znodes: validation, parts, and percent-encoding for URLs."""

from __future__ import annotations

import re
from urllib.parse import quote, unquote_to_bytes

from zkdash.common.paths import is_within as is_within
from zkdash.config.values import path_error
from zkdash.zookeeper import InvalidPath

MAX_PATH_BYTES = 16_000
"""The maximum length of a path. Percent-encoding can triple it in URLs."""
_BROKEN_ESCAPE = re.compile(r"%(?![0-9A-Fa-f]{2})")


def from_url(encoded_path: str) -> str:
    """Decode a znode's path from a URL. `encoded_path` is the part after `/znodes`, still percent-encoded.

    Empty segments are skipped ("//a/" becomes "/a"); an empty string becomes "/". Raises InvalidPath.
    """
    if _BROKEN_ESCAPE.search(encoded_path):
        raise InvalidPath("The URL has a % that isn't followed by two hex digits (a % in a name is written %25).")
    names = []
    for segment in encoded_path.split("/"):
        try:
            name = unquote_to_bytes(segment).decode()
        except UnicodeDecodeError:
            raise InvalidPath("The address isn't valid UTF-8.") from None
        if "/" in name:
            raise InvalidPath(
                "The URL has %2F inside a name, but a znode's name can't have a slash. "
                "If %2F is part of the name, write each % as %25, or paste the path into Go to path."
            )
        if name:
            names.append(name)
    return from_text("/" + "/".join(names))


def from_text(text: str) -> str:
    """Normalise a path from a user or API client, so that it starts with a slash and doesn't end with one.

    Raises InvalidPath for paths that ZooKeeper doesn't allow: with "." or ".." as names, the null character, or invalid
    Unicode; and for paths longer than MAX_PATH_BYTES.
    """
    names = [name for name in text.split("/") if name]
    if any(name in (".", "..") for name in names):
        raise InvalidPath('"." and ".." can\'t be names of znodes, and paths here are never relative.')
    if "\0" in text:
        raise InvalidPath("A path can't have the null character.")
    path = "/" + "/".join(names)
    try:
        size_bytes = len(path.encode())
    except UnicodeEncodeError:
        raise InvalidPath("The path isn't valid unicode.") from None
    if size_bytes > MAX_PATH_BYTES:
        raise InvalidPath(f"The path has {size_bytes:,} bytes; at most {MAX_PATH_BYTES:,} are allowed.")
    return path


def to_url(path: str) -> str:
    """Encode a path for use in a URL after `/znodes`. `from_url` decodes it."""
    return quote(path, safe="/")


def join(parent: str, name: str) -> str:
    """Return the path of the child `name` of `parent`."""
    return f"{parent.rstrip('/')}/{name}"


def parent(path: str) -> str | None:
    """Return the parent's path; None for the root."""
    if path == "/":
        return None
    return path.rpartition("/")[0] or "/"


def last_name(path: str) -> str:
    """Return the last component of the path; "/" for the root."""
    return path.rpartition("/")[2] or "/"


def ancestors(path: str) -> tuple[str, ...]:
    """Return all ancestors, from the root down; none for the root itself."""
    names = path.rstrip("/").split("/")
    return tuple("/".join(names[:end]) or "/" for end in range(1, len(names)))


def check(path: str) -> str:
    """Return the path if it's valid for a znode. Otherwise, raise InvalidPath with the reason."""
    if error := path_error(path):
        raise InvalidPath(error)
    return path


def server_path(chroot: str, path: str) -> str:
    """Append `path` to `chroot`. Both start with a slash."""
    if chroot == "/":
        return path
    return chroot if path == "/" else chroot + path
