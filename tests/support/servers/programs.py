"""Programs that only some tests need. `.ci/ensure` installs them."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest

FOLDERS = ("/usr/sbin", str(Path(__file__).parents[3] / ".tools/bin"))
"""Where `.ci/ensure` finds programs that aren't on the PATH."""


def program(name: str) -> str:
    """Return the path of a program. If it isn't installed, the test is skipped, and says how to install it."""
    path = shutil.which(name, path=os.pathsep.join((os.environ["PATH"], *FOLDERS)))
    if path is None:
        pytest.skip(f"this test needs {name}: install it, or run .ci/ensure {name}")
    return path
