"""Difficult trees: a huge znode, and one that is deleted while it's searched."""

from __future__ import annotations

import threading
from http.client import HTTPException
from urllib.parse import urlencode

from kazoo.client import KazooClient

from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.trees import delete_tree

HUGE_BYTES = 900_000
CHILDREN = 5_000
SEARCHED = 3_000
PER_TRANSACTION = 500


def plant(client: KazooClient, root: str, children: int) -> None:
    """Create `root` with this number of children."""
    delete_tree(client, root)
    client.create(root)
    for begin in range(0, children, PER_TRANSACTION):
        together = client.transaction()
        for number in range(begin, min(begin + PER_TRANSACTION, children)):
            together.create(f"{root}/child-{number:06}", b"a needle")
        together.commit()


def look_at_a_huge_one(client: KazooClient, dash: ZkDashProcess) -> None:
    """Create a huge znode, request its page, data and children, and delete it. zkdash may be down at that time."""
    # For each child that comes or goes, the server computes a digest of the parent's data, which keeps it busy.
    plant(client, "/huge", CHILDREN)
    client.set("/huge", b"\xff\x00{" * (HUGE_BYTES // 3))
    for path in (
        "/clusters/calm/znodes/huge",
        "/clusters/calm/znodes/huge?tab=data",
        "/clusters/calm/znodes/huge?raw=1",
    ):
        _get(dash, path)
    client.set("/huge", b"")
    delete_tree(client, "/huge")


def delete_while_searched(client: KazooClient, dash: ZkDashProcess) -> None:
    """Delete a tree during a search."""
    plant(client, "/searched", SEARCHED)
    query = urlencode({"cluster": "calm", "data": "needle"})
    searching = threading.Thread(target=_get, args=(dash, f"/api/v1/search?{query}"))
    searching.start()
    delete_tree(client, "/searched")
    searching.join(60)


def _get(dash: ZkDashProcess, path: str) -> None:
    try:
        answer = dash.get(path)
    except OSError, HTTPException, ValueError:
        return  # zkdash isn't running, or was killed during its answer
    assert answer.status in (200, 404, 503), f"{path}: {answer.status} {answer.text[:500]}"
