"""Znodes on a real server: very many, forbidden ones, and their removal after a test."""

from __future__ import annotations

import contextlib
import uuid
from collections.abc import Iterator

from kazoo.client import KazooClient
from kazoo.exceptions import NoNodeError
from kazoo.security import make_digest_acl

from tests.support.deadlines import patience_s
from tests.support.servers.zookeeper import ZooKeeperServer

AT_ONCE = 500


class Tree:
    """A subtree of the shared server, for one test or for the tests of a file."""

    def __init__(self, server: ZooKeeperServer, client: KazooClient, root: str) -> None:
        self.server = server
        self.client = client
        self.root = root

    @property
    def address(self) -> str:
        """Return the address for the command line: HOST:PORT/PATH."""
        return f"{self.server.address}{self.root}"

    def make(self, path: str, value: bytes | None = b"", **options: object) -> str:
        """Create a znode with its parents. Returns `path`."""
        self.client.create(f"{self.root}{path}", value, makepath=True, **options)
        return path


@contextlib.contextmanager
def new_tree(server: ZooKeeperServer, client: KazooClient) -> Iterator[Tree]:
    """Yield an empty subtree, and delete it afterwards."""
    root = f"/test-{uuid.uuid4().hex[:12]}"
    client.create(root, b"")
    yield Tree(server, client, root)
    delete_tree(client, root)


def delete_tree(client: KazooClient, path: str) -> None:
    """Delete `path` and everything below it, many leaves at a time. Znodes that are already deleted are ignored."""
    with contextlib.suppress(NoNodeError):
        names = client.get_children(path)
        for start in range(0, len(names), AT_ONCE):
            some = [f"{path}/{name}" for name in names[start : start + AT_ONCE]]
            together = client.transaction()
            for child in some:
                together.delete(child)
            if any(isinstance(result, Exception) for result in together.commit()):
                for child in some:
                    delete_tree(client, child)
        client.delete(path)


def wide(tree: Tree, number: int, value: bytes = b"") -> None:
    """Very many children."""
    requests = []
    for start in range(0, number, 500):
        request = tree.client.transaction()
        for index in range(start, min(start + 500, number)):
            request.create(f"{tree.root}/doc-{index:06}", value)
        requests.append(request.commit_async())
    for request in requests:
        request.get(timeout=patience_s())


@contextlib.contextmanager
def secret_in(tree: Tree) -> Iterator[str]:
    """Create a znode in `tree` that only another user can read, and yield its path."""
    tree.make("/secret", b"", acl=[make_digest_acl("somebody", "else", all=True)])
    try:
        yield "/secret"
    finally:
        tree.client.delete(f"{tree.root}/secret")  # otherwise the tree couldn't be removed
