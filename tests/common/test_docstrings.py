"""Texts that zkdash takes from docstrings are the same if Python drops docstrings."""

from __future__ import annotations

import subprocess
import sys

import pytest

HELP = "from zkdash.cli import run; run.parser().print_help()"
FIELDS = """
from zkdash.features.alerts import api
from zkdash.web.api import SCHEMAS
print(SCHEMAS[api.NotificationJson.register_schema()])
"""


@pytest.mark.long
@pytest.mark.parametrize("code", [HELP, FIELDS])
def test_texts_are_the_same_without_docstrings(code: str) -> None:
    usual, without = (
        subprocess.run([sys.executable, *options, "-c", code], capture_output=True, text=True, check=True).stdout
        for options in ([], ["-OO"])
    )
    assert "incident" in usual or "timeline" in usual
    assert without == usual
