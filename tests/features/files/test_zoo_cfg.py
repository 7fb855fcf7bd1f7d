"""The servers that `zkdash files snapshot --zoo-cfg` reads."""

from __future__ import annotations

import pytest

from zkdash.features.files.errors import FileError
from zkdash.features.files.writer import read_members

FIRST = "server.1=a:2888:3888;2181\n"
MEMBERS = b"server.1=a:2888:3888:participant;2181\nserver.2=b:2888:3888:observer;0.0.0.0:2181\nversion=0"


@pytest.mark.parametrize(
    "line",
    [
        "server.2=b:2888:3888:observer;0.0.0.0:2181 # rack 2",
        "server.2=b:2888:3888:observer;0.0.0.0:2181#rack 2",
        "  server.2 = b:2888:3888:observer ; 0.0.0.0:2181 ",
        r"server.2=b\:2888\:3888\:observer;0.0.0.0\:2181",
        "server.2: b:2888:3888:observer;0.0.0.0:2181\n#server.3=c:2888:3888",
    ],
)
@pytest.mark.parametrize(("encoding", "line_break"), [("utf-8", "\n"), ("utf-8-sig", "\r\n"), ("utf-16", "\r\n")])
def test_no_server_is_dropped_however_its_line_is_written(tmp_path, line, encoding, line_break):
    (tmp_path / "zoo.cfg").write_text(f"{FIRST}{line}\n", encoding=encoding, newline=line_break)
    assert read_members(tmp_path / "zoo.cfg") == MEMBERS


@pytest.mark.parametrize("value", ["b", "b:2888:3888 rack 2", "b:2888:3888 ; rack 2"])
def test_line_that_cannot_be_read_is_named(tmp_path, value):
    (tmp_path / "zoo.cfg").write_text(f"{FIRST}server.2={value}\n")
    with pytest.raises(FileError, match=r"write server\.2 as HOST:2888:3888"):
        read_members(tmp_path / "zoo.cfg")
