"""Marks for tests of what macOS lacks."""

from __future__ import annotations

import socket
import sys

import pytest


def has_loopback_aliases():
    with socket.socket() as listener:
        try:
            listener.bind(("127.0.0.2", 0))
        except OSError:
            return False
        return True


ONLY_ON_LINUX = pytest.mark.skipif(sys.platform != "linux", reason="see docs/guides/install.md#on-macos")
NEEDS_LOOPBACK_ALIASES = pytest.mark.skipif(
    not has_loopback_aliases(), reason="this machine has only 127.0.0.1, not 127.0.0.2 and the others"
)
