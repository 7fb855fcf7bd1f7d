"""A notifier and an application that somebody wrote for the last release work with this one.

They are in tests/data/releases/VERSION/extensions.
"""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.release.record import RELEASES, ROOT, versions
from tests.support.fakes.webhook import HookSink
from tests.support.website.html import Page

pytestmark = pytest.mark.long

ROUTE = """\
[alert:phone]
type = sms
url = {url}
to = +420111, +420222
headers = X-Team: shop
timeout = 1m
"""


def test_own_notifier_sends_and_own_application_is_shown(tmp_path: Path) -> None:
    shutil.copytree(RELEASES / versions()[-1] / "extensions", tmp_path, dirs_exist_ok=True)

    with HookSink().serving() as gateway:
        (tmp_path / "zkdash.conf").write_text(ROUTE.format(url=gateway.url))
        command = [sys.executable, "-m", "tests.release.use_extensions", str(tmp_path)]
        process = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert process.returncode == 0, process.stderr

    (sms,) = gateway.taken
    assert sms.headers["x-team"] == "shop"
    assert sms.json()["to"] == ["+420111", "+420222"]
    assert "nothing heard for 10 s" in sms.json()["text"]

    page = Page(process.stdout).text
    assert "1 till" in page
    assert "The shop has no manager." in page
    assert "north" in page
    assert "7001" in page
