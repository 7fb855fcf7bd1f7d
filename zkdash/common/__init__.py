"""Helpers and errors that all packages can use."""

from __future__ import annotations

import errno
import os

_SHORTAGES = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM})


class StartError(Exception):
    """zkdash or a command can't start. The message says why and what to do, in one line."""


def describe_local_shortage(error: OSError) -> str:
    """Return a message if this machine has run out of a resource, such as open files; "" for any other error."""
    if error.errno not in _SHORTAGES:
        return ""
    return f"zkdash can't open a connection: {os.strerror(error.errno).lower()}"
