"""An archive of the classes that a ZooKeeper server loads: with it, starting one takes much less CPU time.

`make test` creates it once with `python -m tests.support.servers.class_archive`, because tests start hundreds of
servers. Java ignores an archive that doesn't match its version or the server's jars.
"""

from __future__ import annotations

import sys
import tempfile
from pathlib import Path

from kazoo.client import KazooClient

from tests.support.deadlines import patience_s
from tests.support.servers.zookeeper import Ensemble
from zkdash.common import StartError
from zkdash.demo import servers

ARCHIVE = Path(__file__).parents[3] / ".tools/zookeeper.jsa"


def use() -> None:
    """Let all servers that this process starts from now on load their classes from the archive, if it exists."""
    if ARCHIVE.exists():
        servers.JVM_OPTIONS = (*servers.JVM_OPTIONS, f"-XX:SharedArchiveFile={ARCHIVE}", "-Xlog:cds*=error")


def make() -> None:
    """Create the archive, unless it's newer than this file. A server writes it on exit."""
    if ARCHIVE.exists() and ARCHIVE.stat().st_mtime > Path(__file__).stat().st_mtime:
        return
    ARCHIVE.parent.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory() as folder:
        new = ARCHIVE.with_suffix(".new")
        try:
            run_ensemble(Path(folder), f"-XX:ArchiveClassesAtExit={new}")
            new.replace(ARCHIVE)
        except (StartError, OSError) as error:
            sys.stderr.write(f"zkdash: the tests do without an archive of classes: {error}\n")


def run_ensemble(folder: Path, java_option: str) -> None:
    """Use an ensemble as tests do, and then stop the one server that has this option."""
    ensemble = Ensemble(3, folder)
    server = ensemble.servers[-1]
    server.java_options = (java_option,)
    with ensemble:
        client = KazooClient(server.address)
        client.start(patience_s())
        client.create("/znode")
        client.get("/znode")
        client.stop()
        client.close()

        for word in ("mntr", "conf", "cons", "dump"):
            server.send_four_letter_word(word)
        server.stop()


if __name__ == "__main__":
    make()
