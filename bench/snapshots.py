"""Opening a snapshot of a million znodes, with its checksums, its digest and the index.

Each way runs in a new process. *CPU* is that of the whole process, *reading* leaves out Python's start, and *memory* is
the peak without mapped files. The snapshot has 170 MiB. `SnapshotRecursiveSummary` is that of ZooKeeper 3.9.5, with
2 GiB of heap. Ten million znodes are measured once, and their times are for each million. The goal for a
million is 60 MiB.
"""

from __future__ import annotations

import json
import mmap
import re
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from zlib import adler32

from bench.results import Figures, Measured, alternate
from zkdash.features.files.archive import Archive
from zkdash.features.files.folders import find_server_files
from zkdash.features.files.snapshots import DIGEST, DIGEST_VERSION, END_MARK, HEADER, OPEN_ACL_NUMBER, STORED_STAT
from zkdash.features.files.znodes import INT, LONG, OPEN_ACL, Znode, encode_buffer, hash_znode, to_stored_path

MILLION = 1_000_000
CHILDREN_PER_FOLDER = 999
ZXID = 0x100000001
TIME_MS = 1_800_000_000_000
TOOL_VERSION = "3.9.5"
UNITS = {"CPU": "s", "reading": "s", "memory": "MiB"}


def list_paths(znode_count: int) -> Iterator[list[str]]:
    """Yield the paths of a tree depth first, one folder at a time."""
    yield ["/", "/zookeeper", "/zookeeper/quota", "/tables"]
    for number in range(znode_count // (CHILDREN_PER_FOLDER + 1)):
        folder = f"/tables/table-{number}"
        yield [folder, *(f"{folder}/part-{child:06}" for child in range(CHILDREN_PER_FOLDER))]


def write_snapshot(folder: Path, znode_count: int) -> Path:
    data = b'{"host":"node-12.example.com","port":9092,"id":"0123456789abcdef0123456789"}'
    stat = (ZXID, ZXID, TIME_MS, TIME_MS, 0, 0, 0, 0, ZXID)
    znode = Znode(data, OPEN_ACL, *stat)
    encoded_znode = encode_buffer(data) + STORED_STAT.pack(OPEN_ACL_NUMBER, *stat)
    checksum = adler32(b"")
    digest = 0

    def write(piece: bytes) -> None:
        nonlocal checksum
        checksum = adler32(piece, checksum)
        file.write(piece)

    folder.mkdir()
    path = folder / f"snapshot.{ZXID:x}"
    with path.open("wb") as file:
        write(HEADER + INT.pack(0) + INT.pack(0))  # no sessions, no ACLs
        for paths in list_paths(znode_count):
            write(b"".join(encode_buffer(to_stored_path(path)) + encoded_znode for path in paths))
            digest += sum(hash_znode(path, znode, "utf-8") for path in paths)
        for part in (END_MARK, DIGEST.pack(ZXID, DIGEST_VERSION, digest)):
            write(part)
            write(LONG.pack(checksum) + END_MARK)
    return path


def open_moment(snapshot: Path) -> object:
    moment = Archive(find_server_files(snapshot.parent)).last_moment()
    assert moment.is_confirmed
    assert moment.tree.get("/tables/table-7/part-000007")
    return moment


def skip_through(snapshot: Path) -> object:
    """Go from length to length, which any reader in Python has to do."""
    with snapshot.open("rb") as file:
        content = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)
    read_int = INT.unpack_from
    stat_bytes = STORED_STAT.size

    offset = len(HEADER) + 2 * INT.size
    while (path_bytes := read_int(content, offset)[0]) != 1:  # only the end mark is so short
        offset += 4 + path_bytes
        offset += 4 + read_int(content, offset)[0] + stat_bytes
    return content


def report_own_figures(way: str, snapshot: Path) -> None:
    began = time.process_time()
    opened = {"open": open_moment, "skip": skip_through}[way](snapshot)
    reading_s = time.process_time() - began

    kib = dict(re.findall(r"(\w+):\s+(\d+) kB", Path("/proc/self/status").read_text()))
    mapped_kib = int(kib["RssFile"]) + int(kib["RssShmem"])
    print(json.dumps({"reading": reading_s, "memory": (int(kib["VmHWM"]) - mapped_kib) / 1024}))
    del opened  # only now, so that its file was still mapped


def run_timed(command: list[str]) -> tuple[float, str]:
    """Return a command's CPU time in s, and its output."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime, output


def measure_python(way: str, snapshot: Path, millions: int = 1) -> Figures:
    cpu_s, output = run_timed([sys.executable, "-m", "bench.snapshots", way, str(snapshot)])
    figures = json.loads(output)
    return {"CPU": cpu_s / millions, "reading": figures["reading"] / millions, "memory": figures["memory"]}


def measure_tool(home: Path, snapshot: Path) -> Figures:
    tool = "org.apache.zookeeper.server.SnapshotRecursiveSummary"
    cpu_s, _ = run_timed(["java", "-Xmx2g", "-cp", f"{home}/lib/*", tool, str(snapshot), "/", "1"])
    return {"CPU": cpu_s}


def measure(runs: int) -> Measured:
    from tests.matrix import fetch  # not in the measured processes

    with tempfile.TemporaryDirectory(prefix="zkdash-bench-") as folder:
        snapshot = write_snapshot(Path(folder, "million"), MILLION)
        ways = {
            "zkdash": partial(measure_python, "open", snapshot),
            "skipping through the file": partial(measure_python, "skip", snapshot),
            "SnapshotRecursiveSummary": partial(measure_tool, fetch(TOOL_VERSION), snapshot),
        }
        measured = alternate(ways, runs, warm_up=False)

        large_snapshot = write_snapshot(Path(folder, "ten-million"), 10 * MILLION)
        return measured | {"zkdash, ten million": [measure_python("open", large_snapshot, millions=10)]}


if __name__ == "__main__":
    report_own_figures(sys.argv[1], Path(sys.argv[2]))
