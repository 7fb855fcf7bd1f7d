"""Files that a real server has written, what a client read from that server, and ways to damage them."""

from __future__ import annotations

import contextlib
import fcntl
import os
import pickle
import random
import shutil
import struct
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from kazoo.client import KazooClient
from kazoo.protocol.serialization import Create
from kazoo.security import ACL, OPEN_ACL_UNSAFE, make_acl, make_digest_acl

from tests.support.deadlines import patience_s
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.until import block_until
from zkdash.features.files.errors import DamagedFile
from zkdash.features.files.folders import find_server_files
from zkdash.features.files.logs import Record, scan_log
from zkdash.features.files.snapshots import read_snapshot
from zkdash.features.files.tree import Tree

USER = ("keeper", "password-of-the-keeper")
PRIVATE_ACL = make_digest_acl(*USER, all=True)
DELETED_PATH = "/tables/table-5"
SESSION_TIMEOUT_S = 600
COUNTERS = [f"/tables/table-{number}" for number in range(4)]
"""Transactions change these together, so that a fuzzy snapshot differs from every real moment."""
HIDDEN_TRANSACTIONS = 100
"""So many follow the damage "zeroed-page"."""
MIN_TRANSACTIONS_IN_LAST_LOG = 155
MAX_RECORDINGS = 10
PLANTED_ACLS = 3
"""Servers may fail to start from a snapshot during which an ACL was first used (ZOOKEEPER-4846). So these exist from
the beginning, and others are only used for files from which no server has to start.
"""


class SeenZnode(NamedTuple):
    data: bytes | None
    acl: list[tuple[int, str, str]]
    stat: tuple[int, ...]


@dataclass(frozen=True)
class ClientView:
    """Every znode except /zookeeper and those below it, as a client read them after the transaction `zxid`."""

    zxid: int
    znodes: dict[str, SeenZnode]


@dataclass(frozen=True)
class Recording:
    """A server's dataDir after kill -9, with two epochs. Its last transaction only opens a session.

    `moments` are "with-ephemerals", "before-deletion", "after-deletion" and "last".
    """

    folder: Path
    version: tuple[int, ...]
    moments: dict[str, ClientView]
    last_zxid: int
    deleted_path: str
    deleting_session: int

    def copy_to(self, folder: Path) -> Path:
        """Copy the files to `folder`/version-2, and return `folder`."""
        shutil.copytree(self.folder / "version-2", folder / "version-2")
        return folder


@pytest.fixture(scope="session")
def recording(tmp_path_factory: pytest.TempPathFactory) -> Recording:
    """Files that all processes of a run share. Never change them."""
    shared_folder = tmp_path_factory.getbasetemp()
    if "PYTEST_XDIST_WORKER" in os.environ:
        shared_folder = shared_folder.parent

    with (shared_folder / "recording.pickle").open("a+b") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        file.seek(0)
        if saved := file.read():
            return pickle.loads(saved)  # noqa: S301 - written below

        for _ in range(MAX_RECORDINGS):
            made = record_files(Path(tempfile.mkdtemp(prefix="recording-", dir=shared_folder)))
            if _has_timely_snapshots(made):
                pickle.dump(made, file)
                return made
    raise AssertionError("the server never finished its snapshots in time")


def _has_timely_snapshots(recording: Recording) -> bool:
    """Return whether the snapshots are where `damage` expects them. On a busy machine, servers delay or skip some."""
    files = find_server_files(recording.folder)
    try:
        snapshots = [read_snapshot(file) for file in files.snapshots]
    except DamagedFile:
        return False  # the server was killed while it wrote one

    return (
        len(snapshots) >= 4
        and snapshots[-3].zxid < files.logs[-2].zxid <= snapshots[-1].zxid
        and snapshots[-1].zxid > recording.moments["before-deletion"].zxid
        and snapshots[-1].last_seen_zxid < recording.last_zxid - HIDDEN_TRANSACTIONS
    )


def make_server(folder: Path, **properties: str) -> ZooKeeperServer:
    """Return a server that isn't started yet. It's an ensemble of one, so that it has epochs (not in 3.4)."""
    server = ZooKeeperServer(
        folder,
        config={"standaloneEnabled": "false", "maxSessionTimeout": f"{SESSION_TIMEOUT_S * 1000}"},
        properties={"zookeeper.extendedTypesEnabled": "true", "file.encoding": "UTF-8", **properties},
    )
    server.number = 1
    server.members = [server]
    return server


def make_server_from(folder: Path, files: Path) -> ZooKeeperServer:
    """Return a server that isn't started yet, with a copy of a version-2. It never deletes containers."""
    server = make_server(folder, **{"znode.container.checkIntervalMs": "100000000"})
    shutil.copytree(files, server.data_folder / "version-2")
    return server


def read_version(server: ZooKeeperServer) -> tuple[int, ...]:
    version = server.send_four_letter_word("srvr").split()[2].partition("-")[0].rstrip(",")
    return tuple(int(number) for number in version.split("."))


@contextlib.contextmanager
def connect(hosts: str) -> Iterator[KazooClient]:
    """Yield a client that may read and write everything in a recording.

    ZooKeeper 3.8.0 sometimes holds a response back until the next request (ZOOKEEPER-4537). The session's timeout
    decides how soon the client's ping or next connection ends that.
    """
    client = KazooClient(
        hosts,
        timeout=patience_s(),
        auth_data=[("digest", ":".join(USER))],
        connection_retry={"max_tries": -1, "max_delay": 0.2},
    )
    client.start(2 * patience_s())
    try:
        yield client
    finally:
        client.stop()
        client.close()


def record_files(folder: Path, acl_count: int = PLANTED_ACLS, **properties: str) -> Recording:
    """Let a real server write files with every kind of transaction into `folder`/version-2."""
    dice = random.Random(2)
    moments = {}
    # Containers are only deleted in the first epoch, so that nothing changes by itself later.
    properties |= {"zookeeper.snapCount": "400", "znode.container.checkIntervalMs": "100"}

    with make_server(folder / "server", **properties) as server:
        version = read_version(server)
        with connect(server.address) as client:
            _plant_tree(client)
            if version >= (3, 5):
                _create_containers_and_ttls(client)
            _write_at_random(client, dice, version, PLANTED_ACLS)
            moments["with-ephemerals"] = read_everything(client)

        server.kill()
        server.properties["znode.container.checkIntervalMs"] = "100000000"
        server.start()
        with connect(server.address) as client:
            _write_at_random(client, dice, version, acl_count)
            moments["before-deletion"] = read_everything(client)
            with connect(server.address) as culprit:
                culprit.delete(DELETED_PATH, recursive=True)
                deleting_session = culprit.client_id[0]
            moments["after-deletion"] = read_everything(client)
            _write_at_random(client, dice, version, acl_count)

        with connect(server.address) as client:
            _fill_last_log(client, server)
            moments["last"] = read_everything(client)
            with connect(server.address) as last_client:
                last_client.exists("/")
                last_zxid = last_client.last_zxid
                server.kill()
        shutil.copytree(server.data_folder / "version-2", folder / "version-2")

    return Recording(
        folder=folder,
        version=version,
        moments=moments,
        last_zxid=last_zxid,
        deleted_path=DELETED_PATH,
        deleting_session=deleting_session,
    )


def _plant_tree(client: KazooClient) -> None:
    transaction = client.transaction()
    for path in ("/tables", "/jobs", "/queue", "/members", "/größe-配置", "/private", "/special"):
        transaction.create(path)
    transaction.create("/private/key", b"only for the keeper", acl=[PRIVATE_ACL])
    for number in range(PLANTED_ACLS):
        transaction.create(f"/private/acl-{number}", acl=_make_acl(number))
    for table in range(8):
        transaction.create(f"/tables/table-{table}")
        for part in range(20):
            transaction.create(f"/tables/table-{table}/part-{part}", b'{"host": "node-%d.example.com"}' % part)
    transaction.commit()


def _make_acl(number: int) -> list[ACL]:
    return [PRIVATE_ACL, make_acl("ip", f"10.0.0.{number}", read=True)]


class _CreateContainer(Create):
    type = 19


class _CreateWithTtl(Create):
    type = 21

    def serialize(self) -> bytes:
        return super().serialize() + struct.pack(">q", 10**9)


def _create_containers_and_ttls(client: KazooClient) -> None:
    """Create the znodes that kazoo has no methods for, and let the server delete one container."""
    for request in (
        _CreateContainer("/special/container", b"stays", OPEN_ACL_UNSAFE, 4),
        _CreateContainer("/special/emptied", b"", OPEN_ACL_UNSAFE, 4),
        _CreateWithTtl("/special/ttl", b"stays", OPEN_ACL_UNSAFE, 5),
    ):
        result = client.handler.async_result()
        client._call(request, result)
        result.get()

    client.create("/special/container/child")
    client.delete(client.create("/special/emptied/child"))
    block_until(lambda: not client.exists("/special/emptied"), "the empty container to be deleted")


def _write_at_random(client: KazooClient, dice: random.Random, version: tuple[int, ...], acl_count: int) -> None:
    """Send 600 requests without waiting, so that the server writes its snapshots meanwhile. Many of them fail."""
    results = []
    for number in range(300):
        transaction = client.transaction()
        for path in COUNTERS:
            transaction.set_data(path, b"%d" % number)
        results.append(transaction.commit_async())
        results.append(_send_random_write(client, dice, version, acl_count))
    for result in results:
        result.wait(patience_s())


def _send_random_write(client: KazooClient, dice: random.Random, version: tuple[int, ...], acl_count: int) -> Any:
    job = f"/jobs/job-{dice.randrange(4)}"
    value = dice.randbytes(dice.randrange(40))
    new_acl = _make_acl(dice.randrange(acl_count))

    failing = client.transaction()
    failing.create("/never")
    failing.delete("/missing")
    checked = client.transaction()
    checked.check("/jobs", 0)
    checked.create("/jobs/brief")
    checked.delete("/jobs/brief")

    writes = [
        lambda: client.create_async(job, value, acl=new_acl),
        lambda: client.create_async(f"{job}/step", None, include_data=version >= (3, 5)),
        lambda: client.delete_async(f"{job}/step"),
        lambda: client.delete_async(job),
        lambda: client.set_async(job, dice.choice([None, value])),
        lambda: client.set_acls_async(job, new_acl),
        lambda: client.create_async("/queue/item-", value, sequence=True),
        lambda: client.delete_async(f"/queue/item-{dice.randrange(40):010}"),
        lambda: client.create_async(f"/members/{dice.randrange(7)}", value, ephemeral=True),
        lambda: client.set_async(dice.choice(["/", "/größe-配置"]), value),
        failing.commit_async,
        checked.commit_async,
    ]
    return dice.choice(writes)()


def _fill_last_log(client: KazooClient, server: ZooKeeperServer) -> None:
    """Write until the last log is long enough to be damaged in its middle, and too short for another snapshot."""
    while True:
        last_log = find_server_files(server.data_folder).logs[-1]
        if MIN_TRANSACTIONS_IN_LAST_LOG <= len(find_record_offsets(last_log.path)) < 190:
            return
        results = [client.create_async("/queue/late-", b"x", sequence=True) for _ in range(10)]
        for result in results:
            result.get()


def read_everything(client: KazooClient) -> ClientView:
    """Read all znodes. Nobody may write meanwhile."""
    znodes = {}
    paths = ["/"]
    while paths:
        reads = [(client.get_async(path), client.get_acls_async(path)) for path in paths]
        children = []
        for path, (data_read, acl_read) in zip(paths, reads, strict=True):
            data, stat = data_read.get()
            acl = [(entry.perms, entry.id.scheme, entry.id.id) for entry in acl_read.get()[0]]
            znodes[path] = SeenZnode(data, acl, tuple(stat))
            if stat.numChildren:
                children += [f"{path.rstrip('/')}/{name}" for name in client.get_children(path)]
        paths = [path for path in children if path != "/zookeeper"]
    return ClientView(client.last_zxid, znodes)


def to_seen_znodes(tree: Tree) -> dict[str, SeenZnode]:
    """Return what `read_everything` would read from a server with this tree."""
    znodes = {}
    for path in tree.walk():
        if not f"{path}/".startswith("/zookeeper/"):
            znode = tree.get(path)
            znodes[path] = SeenZnode(znode.data, [tuple(entry) for entry in znode.acl], tuple(tree.stat(path)))
    return znodes


# Damage


def find_record_offsets(log: Path) -> list[int]:
    return [item.offset for item in scan_log(log.read_bytes()) if isinstance(item, Record)]


def overwrite(file: Path, offset: int, content: bytes) -> None:
    with file.open("r+b") as opened:
        opened.seek(offset)
        opened.write(content)


def flip_bit(file: Path, offset: int) -> None:
    overwrite(file, offset, bytes([file.read_bytes()[offset] ^ 0x10]))


def damage(folder: Path, name: str, last_zxid: int) -> None:
    """Do to a copy of a recording what full disks, power cuts, bad disks, lost volumes and people do."""
    files = find_server_files(folder)
    snapshots = [file.path for file in files.snapshots]
    logs = [file.path for file in files.logs]
    offsets = find_record_offsets(logs[-1])
    deleted_files = []

    match name:
        case "intact":
            pass
        case "torn-end":
            overwrite(logs[-1], offsets[-1] + 20, bytes(4096))
        case "cut-log":
            os.truncate(logs[-1], offsets[-20] + 20)
        case "log-cut-between-records":
            os.truncate(logs[-1], offsets[-20])
        case "renamed-empty-log":
            (files.folder / f"log.{last_zxid + 1:x}.broken").touch()
        case "renamed-log":
            logs[-1].rename(f"{logs[-1]}.bak")
        case "empty-log":
            (files.folder / f"log.{last_zxid + 1:x}").touch()
        case "zeroed-log":
            (files.folder / f"log.{last_zxid + 1:x}").write_bytes(bytes(65536))
        case "flipped-log":
            flip_bit(logs[-1], offsets[-20] + 36)
        case "zeroed-page":
            overwrite(logs[-1], offsets[-HIDDEN_TRANSACTIONS], bytes(4096))
        case "cut-snapshot":
            os.truncate(snapshots[-1], snapshots[-1].stat().st_size // 2)
        case "flipped-snapshot":
            flip_bit(snapshots[-1], snapshots[-1].read_bytes().index(b"example.com"))
        case "no-snapshots":
            deleted_files = snapshots
        case "no-logs":
            deleted_files = logs
        case "missing-log":
            deleted_files = [*snapshots[-2:], logs[-2]]
        case "old-epoch":
            (files.folder / "currentEpoch").write_text("0")
        case "old-accepted-epoch":
            (files.folder / "acceptedEpoch").write_text("0")
        case "wrong-length":
            overwrite(logs[-1], offsets[-20] + 8, b"\x7f")
        case "all-snapshots-flipped":
            for snapshot in snapshots:
                flip_bit(snapshot, snapshot.read_bytes().index(b"/zookeeper/quota") + 30)
        case "empty-epoch":
            (files.folder / "currentEpoch").write_text("")
        case _:
            raise ValueError(name)

    for file in deleted_files:
        file.unlink()
