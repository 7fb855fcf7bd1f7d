"""Exports of real servers, by the API and on the command line."""

from __future__ import annotations

import http.client
import io
import json
import os
import zipfile
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest
from kazoo.security import make_digest_acl

from tests.support.deadlines import patience_s
from tests.support.network.faults import Proxy
from tests.support.processes.forked import run_zkdash
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.timeouts import LONG_SESSION_S
from tests.support.servers.trees import Tree, wide
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.demo import free_port


def fill(tree: Tree) -> None:
    tree.client.add_auth("digest", "ada:right")
    tree.make("/a/<b>", b"<script>")
    tree.make("/a/binary", bytes(range(256)))
    tree.make("/a/none", None)
    tree.make("/a/big", b"x" * 1_000_000)
    tree.make("".join(f"/d{level}" for level in range(100)), b"deep")
    tree.make("/secret/inside", b"s")
    tree.client.set_acls(f"{tree.root}/secret", [make_digest_acl("ada", "right", all=True)])


@pytest.mark.main_way
def test_command_line_export_masks_secrets_by_default(tree: Tree) -> None:
    tree.make("/app", b"host=h\npassword=sesame\n")
    masked = run_zkdash("export", f"prod:{tree.root}", f"prod={tree.server.address}")
    whole = run_zkdash("export", f"prod:{tree.root}", f"prod={tree.server.address}", "--unmask")
    assert (masked.returncode, whole.returncode) == (0, 0)
    assert ("sesame" in masked.stdout, "host=h" in masked.stdout) == (False, True)
    assert "password=sesame" in whole.stdout
    assert "isn't a backup: zkdash masked 1 secret value. To include the values, use --unmask." in masked.stderr
    assert json.loads(masked.stdout)["masking"]["secrets"] == 1
    assert "backup" not in whole.stdout + whole.stderr


def test_api_and_command_line_produce_the_same_export(shared_dash: ZkDashProcess, tree: Tree, tmp_path: Path) -> None:
    fill(tree)
    answer = shared_dash.get(f"/api/v1/clusters/prod/export?path={tree.root}")
    assert answer.headers["content-disposition"] == f'attachment; filename="prod_{tree.root[1:]}.json"'
    target = tmp_path / "export.json"
    done = run_zkdash("export", f"prod:{tree.root}", f"prod={tree.server.address}", "-o", str(target))
    assert (done.returncode, done.stdout) == (0, "")
    assert "1 skipped (no read permission)" in done.stderr
    assert target.read_bytes() == answer.body
    znodes = {node["path"].removeprefix(tree.root): node for node in answer.json()["znodes"]}
    assert len(znodes) == 1 + 5 + 100 + 1
    assert znodes["/a/<b>"]["data"] == "<script>"
    assert znodes["/a/none"]["data"] is None
    assert "/secret/inside" not in znodes
    assert list(tmp_path.iterdir()) == [target]


def test_export_writes_into_a_device_or_pipe_without_replacing_it(tree: Tree, tmp_path: Path) -> None:
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    reader = os.open(pipe, os.O_RDONLY | os.O_NONBLOCK)
    try:
        done = run_zkdash("export", f"prod:{tree.root}", f"prod={tree.server.address}", "-o", str(pipe))
        assert (done.returncode, json.loads(os.read(reader, 65536))["cluster"]) == (0, "prod")
    finally:
        os.close(reader)
    assert pipe.is_fifo()


def test_api_exports_a_zip(shared_dash: ZkDashProcess, tree: Tree) -> None:
    fill(tree)
    answer = shared_dash.get(f"/api/v1/clusters/prod/export?path={tree.root}&format=zip")
    archive = zipfile.ZipFile(io.BytesIO(answer.body))
    assert archive.testzip() is None
    assert archive.read(f"{tree.root[1:]}/a/binary") == bytes(range(256))


def test_command_line_export_reports_errors_in_one_line(zookeeper: ZooKeeperServer) -> None:
    cluster = f"prod={zookeeper.address}"
    for arguments, says in [
        (("nope", cluster), "cluster nope not found (configured: prod)"),
        (("prod:/nope", cluster), "/nope doesn't exist"),
        (("prod:/a/../b", cluster), "can't be names of znodes"),
        (("prod", cluster, "-o", "/nowhere/x"), "can't write /nowhere/x"),
    ]:
        done = run_zkdash("export", *arguments)
        assert done.returncode == 1
        assert done.stdout == ""
        assert done.stderr.startswith("zkdash: ")
        assert says in done.stderr
        assert done.stderr.count("\n") == 1


def test_export_reports_an_unreachable_cluster(tmp_path: Path) -> None:
    done = run_zkdash("export", "prod", f"prod=127.0.0.1:{free_port()}", "-o", str(tmp_path / "x"))
    assert (done.returncode, list(tmp_path.iterdir())) == (1, [])
    assert "prod can't be read" in done.stderr


def test_crawl_stops_when_the_client_disconnects(tree: Tree, link: Proxy, zkdash: Callable[..., ZkDashProcess]) -> None:
    count, value = 10_000, b"v" * 1900
    wide(tree, count, value)
    dash = zkdash(f"prod={link.address}", config=f"[zookeeper]\nsession_timeout = {LONG_SESSION_S}s\n").start()
    dash.wait_state("prod", "CONNECTED")

    with closing(http.client.HTTPConnection("127.0.0.1", dash.port, timeout=patience_s())) as client:
        client.request("GET", f"/api/v1/clusters/prod/export?path={tree.root}")
        with client.getresponse() as answer:
            answer.read(100_000)  # the crawl pauses until its client reads on
            assert dash.api("/clusters/prod/znodes")["path"] == "/"  # other requests don't have to wait

    dash.wait_for(lambda: at_rest(tree.server), 10, "the crawl to end")
    assert link.forwarded < count * len(value)


def packets(server: ZooKeeperServer) -> int:
    """Return how many packets a server has received."""
    answer = server.send_four_letter_word("srvr", patience_s())
    return next(int(line.split()[1]) for line in answer.splitlines() if line.startswith("Received"))


def at_rest(server: ZooKeeperServer) -> int | None:
    first = packets(server)
    return first if packets(server) - first <= 2 else None
