"""Named points where a test can kill zkdash, to prove that a crash there loses nothing.

The environment variable ZKDASH_CRASH_AT enables one: NAME, or NAME@FILE to enable it once that file exists. Without the
variable, a crash point costs almost nothing.
"""

from __future__ import annotations

import os
import signal
from pathlib import Path

ARMED, _, FILE = os.environ.get("ZKDASH_CRASH_AT", "").partition("@")


def crash_if_enabled(name: str) -> None:
    """Kill the process with SIGKILL if the crash point `name` is enabled."""
    if not ARMED or name != ARMED:
        return
    is_waiting_for_file = FILE and not Path(FILE).exists()
    if not is_waiting_for_file:
        os.kill(os.getpid(), signal.SIGKILL)
