"""Where Chromium is. `.ci/ensure` looks in the same places."""

from __future__ import annotations

import os
import shutil

CHROMIUM = shutil.which(os.environ.get("CHROMIUM") or "chromium")
HEADLESS_CHROMIUM = shutil.which(os.environ.get("CHROMIUM") or "chromium-headless-shell") or CHROMIUM
"""The headless shell, where it's installed: it's half the work for the machine."""
