"""Where Chromium or Chrome is. `.ci/ensure` looks for the same programs."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

NAMES = (Path(__file__).parents[3] / ".ci/chromiums").read_text().splitlines()


def find_browser(names):
    if own := os.environ.get("CHROMIUM"):
        return shutil.which(own)
    return next(filter(None, map(shutil.which, names)), None)


CHROMIUM = find_browser(NAMES)
HEADLESS_CHROMIUM = find_browser(["chromium-headless-shell", *NAMES])
"""The headless shell, where it's installed: it's half the work for the machine."""
