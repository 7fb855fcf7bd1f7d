"""A reader returns only what a person may see, whatever it is asked for. Its real reads are tested with a server."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest
from kazoo.exceptions import NoAuthError, NoNodeError
from kazoo.protocol.states import ZnodeStat

from zkdash.access.permissions import Grant, Permissions, Role, ZnodePermissions
from zkdash.config.clusters import ClusterConfig
from zkdash.config.masking import MaskingConfig
from zkdash.znodes.reader import NAME_ONLY_STAT, ClusterReader, with_masked_size
from zkdash.znodes.unrestricted import EVERYTHING

TREE = {"/": ["apps", "other"], "/apps": ["hidden", "shop"], "/apps/shop": [], "/apps/hidden": [], "/other": []}
SECRET = b'{"password": "hunter2-xyzzy"}'


class Cluster:
    """A cluster whose znodes all have the same data. It records the paths whose stat is read."""

    def __init__(self) -> None:
        self.name = self.label = "prod"
        self.config = ClusterConfig("prod", (("127.0.0.1", 1),))
        self.members = SimpleNamespace(targets=())
        self.max_unasked_children = 100
        self.asked: list[str] = []

    async def stat(self, path: str) -> ZnodeStat | None:
        self.asked.append(path)
        return ZnodeStat(1, 1, 1, 1, 0, 0, 0, 0, len(SECRET), len(TREE[path]), 1) if path in TREE else None

    async def data(self, path: str) -> tuple[bytes, Any]:
        return SECRET, await self.stat(path)

    async def children(self, path: str) -> tuple[list[str], Any]:
        return TREE[path], await self.stat(path)


def reader_for(*paths: str, unmask: bool = False, cluster: Any = None) -> ClusterReader:
    """Return the reader of somebody whose grant names paths, but no clusters."""
    level = Permissions(frozenset({Grant("part", Role.VIEWER, users=("*",), paths=paths, unmask=unmask)}))
    return ClusterReader(cluster or Cluster(), ZnodePermissions(level, "prod", unmask), MaskingConfig())


async def test_hidden_znode_is_missing_after_the_same_request_as_a_missing_one() -> None:
    for path in ("/apps/hidden", "/apps/absent"):
        cluster = Cluster()
        reader = reader_for("/apps/shop", cluster=cluster)
        assert await reader.stat(path) is None
        for read in (reader.data, reader.children, reader.acl):
            with pytest.raises(NoNodeError):
                await read(path)
        assert cluster.asked == [path] * 4


async def test_parents_of_visible_znodes_have_only_a_name_and_visible_children() -> None:
    reader = reader_for("/apps/shop")
    assert await reader.data("/apps") == (None, NAME_ONLY_STAT)
    names, stat = await reader.children("/apps")
    assert (names, stat.numChildren, stat.dataLength) == (["shop"], 1, 0)
    assert (reader.may_list("/apps"), reader.may_see("/apps"), reader.may_see_all("/apps/shop")) == (True, False, True)


async def test_secrets_and_their_length_are_masked_unless_unmasked() -> None:
    value, stat = await reader_for("/").data("/apps/shop")
    assert value is not None
    assert b"hunter2" not in value
    assert stat.dataLength == len(value)
    value, _ = await reader_for("/", unmask=True).data("/apps/shop")
    assert value == SECRET


async def test_servers_are_not_asked_about_clients_for_somebody_who_sees_only_some_znodes() -> None:
    with pytest.raises(NoAuthError):
        await reader_for("/apps/shop").members()
    assert (await reader_for("/").members()).targets == ()


def test_cached_data_is_shared_only_by_people_who_see_the_same() -> None:
    everything: Any = ClusterReader(Cluster(), EVERYTHING, None)  # type: ignore[arg-type]  # all it needs
    keys = {reader_for("/").key, reader_for("/apps").key, reader_for("/", unmask=True).key}
    assert len(keys) == 3
    assert reader_for("/apps").key == reader_for("/apps").key
    assert everything.key == reader_for("/", unmask=True).key


@pytest.mark.parametrize(
    ("stored_size", "masked_size", "shown_size"),
    [(8, 18, 18), (900, 18, 18), (5030, 5000, 5000), (1700, 18, 2048), (255_000, 18, 254_976), (300, 90_000, 1024)],
    ids=["short secret", "long secret", "document with a secret", "private key", "over a limit", "compressed"],
)
def test_size_hides_the_length_of_a_secret_but_not_that_of_large_data(stored_size, masked_size, shown_size):
    stat = NAME_ONLY_STAT._replace(dataLength=stored_size)
    assert with_masked_size(stat, bytes(masked_size)).dataLength == shown_size
