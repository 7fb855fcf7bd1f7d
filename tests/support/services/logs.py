"""What zkdash has logged within the test's process."""

from __future__ import annotations

from typing import Any

import pytest


def logged(caplog: pytest.LogCaptureFixture, text: str) -> list[dict[str, Any]]:
    """Return the structured data of the log lines whose message contains a text."""
    return [vars(record)["_struct_data"] for record in caplog.records if text in record.getMessage()]
