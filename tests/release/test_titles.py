"""Notifications keep the titles that they had in the last release. changes.toml excuses no difference."""

from __future__ import annotations

import json
import lzma
import re

import pytest

from tests.release.record import RELEASES, ROOT, versions
from tests.release.titles import list_titles

pytestmark = pytest.mark.slow

WRITTEN_BY_SERVICES = (
    '"Already resolved: {',
    '"Warning: zkdash can\'t record events"',
    '"Resolved: zkdash is recording events again"',
    "\"Weekly report: {count(len(lines), 'risk')}\"",
)
"""Only a running service sends these titles, so they are pinned as they stand in the source."""


def name_subject_first(title):
    """The last release called the cluster no longer monitored, although only the alert's subject was."""
    title = re.sub(r"(No longer monitored: )(a \(alert znode) for ", r"\1a znode in \2 ", title)
    return re.sub(r"(No longer monitored: )(.* \(alert \S+) for (\S+)\)", r"\1\3 in \2)", title)


@pytest.mark.gate
def test_notifications_keep_their_titles() -> None:
    released = json.loads(lzma.decompress((RELEASES / versions()[-1] / "titles.json.xz").read_bytes()))
    current = list_titles()

    assert {situation: current.get(situation) for situation in released} == {
        situation: name_subject_first(title) for situation, title in released.items()
    }


def test_late_messages_and_announcements_keep_their_titles() -> None:
    source = "".join(file.read_text() for file in (ROOT / "zkdash").rglob("*.py"))

    assert [title for title in WRITTEN_BY_SERVICES if title not in source] == []
