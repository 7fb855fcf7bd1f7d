"""Exports contain the same in every format, and are reproducible byte by byte."""

from __future__ import annotations

import io
import json
import zipfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest
import yaml
from kazoo.exceptions import NoAuthError, NoNodeError
from kazoo.protocol.states import ZnodeStat
from kazoo.security import ACL, make_acl, make_digest_acl

from tests.support.website.site import running_site
from zkdash.common.events import State
from zkdash.features.znodes.api import EXPORTS, MAX_EXPORTS
from zkdash.znodes.export import ExportFormat, ExportOptions, export
from zkdash.znodes.mark import MARK_BYTES
from zkdash.znodes.masking import MaskedValue
from zkdash.znodes.walk import MAX_BATCH_BYTES, MAX_BYTES_AHEAD, MAX_LISTED_SKIPPED, TreeWalk
from zkdash.zookeeper import ClusterUnavailable

VALUES: dict[str, bytes | None] = {
    "/": b"",
    "/a": b"two\nlines\n",
    "/a/<script>": b"\xff\x00",
    "/a/..b": b"x",
    "/a/end.": b"'\"\t\x01",
    "/a-b": None,
    "/ü": "☃".encode(),
}


class Fake:
    """A tree in memory. zkdash has no permission to read `locked`."""

    cluster = "prod"

    def __init__(self, values: dict[str, bytes | None], locked: tuple[str, ...] = (), size: int = 2) -> None:
        self.values = values
        self.locked = locked
        self.size = size
        self.breaks: tuple[int, ...] = ()
        self.asked: list[int] = []

    def _names(self, path: str) -> list[str]:
        prefix = path.rstrip("/") + "/"
        return list({one[len(prefix) :].split("/")[0] for one in self.values if one.startswith(prefix) and one != path})

    def _each(self, of: Sequence[str], answer: Any) -> list[Any]:
        self.asked.append(len(of))
        if len(self.asked) in self.breaks:
            raise ClusterUnavailable("prod", State.SUSPENDED, 0, "the connection was lost")
        return [
            NoAuthError() if path in self.locked else answer(path) if path in self.values else NoNodeError()
            for path in of
        ]

    async def first_children(self, of: Sequence[str], _stats: object) -> list[Any]:
        return self._each(of, self._names)

    async def first_data(self, of: Sequence[str]) -> list[Any]:
        return self._each(of, lambda path: (self.values[path], stat(len(self._names(path)))))

    async def wait_until_connected(self, wait_s: float) -> bool:
        return wait_s > 0

    async def first_data_and_acls(self, of: Sequence[str]) -> tuple[list[Any], list[list[ACL]]]:
        acls = [make_acl("world", "anyone", read=True), make_digest_acl("ada", "x", all=True)]
        data = await self.first_data(of)
        return data, [acls for _ in data]


def stat(children: int) -> ZnodeStat:
    return ZnodeStat(**(dict.fromkeys(ZnodeStat._fields, 0) | {"numChildren": children, "mtime": 1_700_000_000_000}))


async def file_of(wanted: ExportOptions, reads: Fake | None = None) -> bytes:
    return b"".join([piece async for piece in export(reads or Fake(VALUES), wanted)])


@pytest.mark.parametrize("size", [1, 2, 3, 100])
@pytest.mark.parametrize("data", [True, False])
async def test_walk_has_the_same_order_for_any_batch_size(size: int, data: bool) -> None:
    walk = TreeWalk(Fake(VALUES, size=size), "/", data=data)
    paths = [node.path async for batch in walk.read_batches() for node in batch]
    assert paths == ["/", "/a", "/a/..b", "/a/<script>", "/a/end.", "/a-b", "/ü"]


@pytest.mark.parametrize("after", list(VALUES))
async def test_walk_can_continue_after_any_path(after: str) -> None:
    whole = [node.path async for batch in TreeWalk(Fake(VALUES), "/", data=True).read_batches() for node in batch]
    rest = [
        node.path
        async for batch in TreeWalk(Fake(VALUES), "/", data=True, after=after).read_batches()
        for node in batch
    ]
    assert rest == whole[whole.index(after) + 1 :]


@pytest.mark.slow
async def test_a_walk_of_a_wide_and_deep_tree_reads_ahead_and_holds_little() -> None:
    values: dict[str, bytes | None] = {"/": b""}
    for one in range(300):
        values |= {f"/n{one:03}": b"", f"/n{one:03}/k": b"", f"/n{one:03}/k/m": b""}
    reads = Fake(values, size=50)
    paths = [node.path async for batch in TreeWalk(reads, "/", data=True).read_batches() for node in batch]
    assert paths == sorted(values)
    assert len(reads.asked) < 80


async def test_json_and_yaml_exports_are_equal() -> None:
    as_json = json.loads(await file_of(ExportOptions("prod", "/")))
    assert yaml.safe_load(await file_of(ExportOptions("prod", "/", ExportFormat.YAML))) == as_json
    nodes = {node["path"]: node for node in as_json["znodes"]}
    assert list(nodes) == ["/", "/a", "/a/..b", "/a/<script>", "/a/end.", "/a-b", "/ü"]
    assert (nodes["/a/<script>"]["data"], nodes["/a/<script>"]["encoding"]) == ("/wA=", "base64")
    assert (nodes["/a-b"]["data"], nodes["/ü"]["data"]) == (None, "☃")
    assert nodes["/a"]["acl"][1] == {
        "scheme": "digest",
        "id": "ada:(hidden)",
        "may": ["read", "write", "create children", "delete children", "administer"],
    }
    assert as_json["missing"] == {"denied": 0, "too_large": 0, "gone": 0}


async def test_a_zip_has_a_file_for_each_value_under_a_name_that_every_system_can_have() -> None:
    archive = zipfile.ZipFile(io.BytesIO(await file_of(ExportOptions("prod", "/", ExportFormat.ZIP))))
    assert archive.testzip() is None
    assert archive.namelist() == ["a/%data", "a/..b", "a/%3Cscript%3E", "a/end%2E", "%C3%BC", "znodes.jsonl"]
    assert archive.read("a/%3Cscript%3E") == b"\xff\x00"
    lines = [json.loads(line) for line in archive.read("znodes.jsonl").splitlines()]
    assert [line.get("path") for line in lines[:-1]] == ["/", "/a", "/a/..b", "/a/<script>", "/a/end.", "/a-b", "/ü"]
    assert lines[1]["file"] == "a/%data"


async def test_zip_unpacks_whole_whatever_the_znodes_are_called(tmp_path: Path) -> None:
    provider = "/providers/dubbo%3A%2F%2F10.0.0.1%3A20880%2FStock%3F" + "methods%3Dget%26" * 30
    deep = ["/deep" + f"/{'d' * 200}" * depth for depth in range(25)]
    long_names = [provider + "1", provider + "2", provider + "2/child", "/" + "名" * 40, "/" + "x" * 255, *deep]
    alike = ["/Job", "/job", "/Lock", "/lock", "/lock/1", "/Queue", "/Queue/1", "/queue", "/znodes.jsonl"]
    values = {path: path.encode() for path in ["/", "/providers", "/aux", "/v;1", *long_names, *alike]}

    content = await file_of(ExportOptions("prod", "/", ExportFormat.ZIP), Fake(values))
    archive = zipfile.ZipFile(io.BytesIO(content))
    for name in archive.namelist():  # as on a system that ignores case
        file = tmp_path / name.lower()
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(archive.read(name))

    *records, _footer = map(json.loads, (tmp_path / "znodes.jsonl").read_text().splitlines())
    files = {record["path"]: record["file"] for record in records}
    assert {path: (tmp_path / name.lower()).read_bytes() for path, name in files.items()} == values
    assert files[provider + "1"].startswith("providers/dubbo%253A%252F%252F10.0.0.1")
    assert [files[path] for path in ("/" + "x" * 255, "/aux", "/v;1")] == ["x" * 255, "%61ux", "v%3B1"]


@pytest.mark.slow
@pytest.mark.parametrize("kind", list(ExportFormat))
@pytest.mark.parametrize("at", [3, 4, 5, 6])
async def test_short_outage_does_not_affect_the_export(kind: ExportFormat, at: int) -> None:
    broken = Fake(VALUES, size=2)
    broken.breaks = (at, at + 1, at + 4)
    pieces = export(broken, ExportOptions("prod", "/", kind), wait_s=1.0)
    assert b"".join([piece async for piece in pieces]) == await file_of(ExportOptions("prod", "/", kind))


async def test_export_ends_if_it_does_not_wait_for_a_lost_cluster() -> None:
    broken = Fake(VALUES, size=2)
    broken.breaks = (4,)
    with pytest.raises(ClusterUnavailable):
        await file_of(ExportOptions("prod", "/"), broken)


@pytest.mark.parametrize("kind", list(ExportFormat))
async def test_exports_are_reproducible(kind: ExportFormat) -> None:
    assert await file_of(ExportOptions("prod", "/", kind)) == await file_of(
        ExportOptions("prod", "/", kind), Fake(VALUES, size=100)
    )


async def test_unreadable_znodes_are_listed_and_counted() -> None:
    export_of = json.loads(
        await file_of(ExportOptions("prod", "/", stat=False, acl=False), Fake(VALUES, locked=("/a",)))
    )
    assert export_of["znodes"][1] == {"path": "/a", "trouble": "no read permission"}
    assert export_of["missing"]["denied"] == 1
    assert len(export_of["znodes"]) == 4


async def test_walk_names_the_first_znodes_that_it_skips() -> None:
    locked = tuple(f"/n{number:02}" for number in range(MAX_LISTED_SKIPPED + 2))
    walk = TreeWalk(Fake(VALUES | dict.fromkeys(locked), locked), "/", data=True)
    async for _batch in walk.read_batches():
        pass
    assert (walk.denied, walk.first_skipped) == (len(locked), dict.fromkeys(locked[:-2], "no read permission"))


def read_footer(kind: ExportFormat, content: bytes) -> dict[str, Any]:
    if kind is ExportFormat.ZIP:
        return json.loads(zipfile.ZipFile(io.BytesIO(content)).read("znodes.jsonl").splitlines()[-1])
    return json.loads(content) if kind is ExportFormat.JSON else yaml.safe_load(content)


@pytest.mark.parametrize("kind", list(ExportFormat))
async def test_export_counts_masked_values_and_says_that_it_is_no_backup(kind: ExportFormat) -> None:
    secrets = {"/a": MaskedValue(MARK_BYTES, ["a"]), "/ü": MaskedValue(MARK_BYTES * 2, ["password", "token"])}
    content = await file_of(ExportOptions("prod", "/", kind, acl=False), Fake(VALUES | secrets))

    warning = "This export isn't a backup: zkdash masked 3 secret values."
    assert read_footer(kind, content)["masking"] == {"secrets": 3, "acl_hashes": 0, "warning": warning}
    assert read_footer(kind, content)["missing"] == {"denied": 0, "too_large": 0, "gone": 0}
    if kind is ExportFormat.ZIP:
        assert zipfile.ZipFile(io.BytesIO(content)).comment == warning.encode()


async def test_export_counts_the_password_hashes_that_it_leaves_out() -> None:
    masking = json.loads(await file_of(ExportOptions("prod", "/a")))["masking"]
    assert masking["warning"] == "This export isn't a backup: zkdash masked 4 ACL password hashes."


@pytest.mark.parametrize("kind", list(ExportFormat))
async def test_export_without_secrets_has_no_warning(kind: ExportFormat) -> None:
    content = await file_of(ExportOptions("prod", "/", kind, acl=False), Fake(VALUES | {"/a": MARK_BYTES}))
    assert "masking" not in read_footer(kind, content)
    assert b"backup" not in content


def test_file_name_of_an_export_is_plain_ascii() -> None:
    assert ExportOptions('p"\r\n', "/ä/../x", ExportFormat.ZIP).file_name == "p______.._x.zip"


@pytest.mark.gate
async def test_large_znodes_are_read_ahead_by_bytes() -> None:
    """While the first, deep subtree is read, only about AHEAD_BYTES of its siblings' data are read ahead."""
    way = {"/a" + "/k" * depth: b"" for depth in range(60)}
    values: dict[str, bytes | None] = (
        {"/": b""} | way | {f"/large{number:03}": b"x" * 1_000_000 for number in range(200)}
    )
    reads = Fake(values, size=8)
    held = most_held = 0
    read = reads.first_data

    async def counted(of: Sequence[str]) -> list[Any]:
        nonlocal held, most_held
        answers = await read(of)
        held += sum(len(answer[0] or b"") for answer in answers)
        most_held = max(held, most_held)
        return answers

    reads.first_data = counted  # type: ignore[method-assign]  # to count its calls
    paths = []
    async for batch in TreeWalk(reads, "/", data=True).read_batches():
        size = sum(len(node.value or b"") for node in batch)
        assert size <= MAX_BATCH_BYTES + 1_000_000
        held -= size
        paths += [node.path for node in batch]
    assert paths == sorted(values)
    assert most_held <= MAX_BYTES_AHEAD + 8 * 1_000_000


@pytest.mark.parametrize("size", [10, 1_000_000], ids=["small siblings", "large siblings"])
async def test_children_are_read_together_although_many_siblings_were_read_ahead(size: int) -> None:
    children = {f"/a/{number:03}": b"" for number in range(300)}
    values = {"/": b"", "/a": b""} | children | {f"/b{number}": b"x" * size for number in range(8)}
    reads = Fake(values, size=1000)

    paths = [node.path async for batch in TreeWalk(reads, "/", data=True).read_batches() for node in batch]

    assert paths == sorted(values)
    assert len(reads.asked) < 10


async def test_number_of_simultaneous_exports_is_limited(tmp_path: Path) -> None:
    async with running_site(tmp_path, "prod") as site:
        running = site.client.app[EXPORTS]  # type: ignore[union-attr]  # it is running
        for _ in range(MAX_EXPORTS):
            await running.acquire()
        async with site.client.get("/api/v1/clusters/prod/export") as answer:
            assert (answer.status, answer.headers["Retry-After"]) == (503, "5")
            assert "10 exports are already running. Try again when one finishes." in await answer.text()
