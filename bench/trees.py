"""Create a tree of many znodes quickly, with large transactions, several of them at a time."""

from __future__ import annotations

import random
from collections import deque

from kazoo.client import KazooClient

PER_TRANSACTION = 500
ON_THE_WAY = 8


def make_tree(hosts: str, root: str, znodes: int, fanout: int = 1000, *, flat: bool = False) -> None:
    """Create `root` with folders of `fanout` znodes each, or with all of them directly below it if `flat`.

    Most have 20 to 120 bytes.
    """
    random.seed(1)
    client = KazooClient(hosts, timeout=60)
    client.start()
    folders = max(1, znodes // (fanout + 1))
    names = [root] if flat else [f"{root}/folder-{number:05}" for number in range(folders)]
    client.ensure_path(root)
    paths = [] if flat else [(name, b"") for name in names]
    fanout = znodes if flat else fanout
    paths += [
        (f"{name}/item-{number:06}", bytes(random.randrange(20, 120)))
        for name in names
        for number in range(min(fanout, znodes))
    ]
    waiting = deque()
    for begin in range(0, len(paths), PER_TRANSACTION):
        transaction = client.transaction()
        for path, value in paths[begin : begin + PER_TRANSACTION]:
            transaction.create(path, value)
        waiting.append(transaction.commit_async())
        if len(waiting) >= ON_THE_WAY:
            waiting.popleft().get()
    for answer in waiting:
        answer.get()
    client.stop()
    client.close()


def read_with_kazoo(client: KazooClient, root: str, *, with_data: bool) -> None:
    """Read a tree of `make_tree` as a script would: a request for each znode, and those of a folder at once."""
    read = client.get_async if with_data else client.get_children_async
    for folder in client.get_children(root):
        for answer in [read(f"{root}/{folder}/{name}") for name in client.get_children(f"{root}/{folder}")]:
            answer.get()


def make_roots(hosts: str, count: int, znodes_in_each: int = 0) -> None:
    """Create /all/c0, /all/c1 and so on: chroots for `count` clusters on one server.

    They share a parent, because a server has five metrics for each child of its root.
    """
    client = KazooClient(hosts)
    client.start()
    client.ensure_path("/all")
    for answer in [client.create_async(f"/all/c{number}") for number in range(count)]:
        answer.get()
    for number in range(count if znodes_in_each else 0):
        transaction = client.transaction()
        for item in range(znodes_in_each):
            transaction.create(f"/all/c{number}/item-{item}", b"some data")
        transaction.commit()
    client.stop()
    client.close()


def clusters_on(address: str, count: int, options: str = "", *, with_tags: bool = False) -> str:
    """Return the configuration of `count` clusters in these chroots."""
    sections = []
    for number in range(count):
        tags = f"tags = {tags_of(number)}\n" if with_tags else ""
        sections.append(f"[zookeeper:c{number}]\npath = /all/c{number}\nservers = {address}\n{tags}{options}")
    return "".join(sections)


def tags_of(number: int) -> str:
    """Return the tags of a cluster in a fleet with three environments, two regions and ten teams."""
    return f"env={('prod', 'staging', 'dev')[number % 3]}, region={('eu', 'us')[number % 2]}, team=t{number % 10}"
