"""A write that is killed leaves its draft only until the next write or start."""

import subprocess
import sys

import pytest

from tests.support.website.site import running_site
from zkdash.common.files import write_file

pytestmark = pytest.mark.slow
KILLED = """
import os, pathlib, sys
from zkdash.common.files import write_file
os.fsync = lambda _: os.kill(os.getpid(), 9)
write_file(pathlib.Path(sys.argv[1]), "s3cret")
"""


@pytest.fixture
def file(tmp_path):
    (tmp_path / ".zkdash.users.original").write_text("")
    subprocess.run([sys.executable, "-c", KILLED, tmp_path / "zkdash.users"], check=False)
    assert len(list(tmp_path.glob(".zkdash.users*"))) == 2
    return tmp_path / "zkdash.users"


def test_next_write_removes_the_draft_and_nothing_else(file):
    write_file(file, "")
    assert [each.name for each in file.parent.glob(".zkdash.users*")] == [".zkdash.users.original"]


async def test_start_removes_the_draft(file):
    async with running_site(file.parent):
        assert [each.name for each in file.parent.glob(".zkdash.users*")] == [".zkdash.users.original"]
