"""Pauses the crawls of a zkdash halfway, so that a test can interfere with them."""

from __future__ import annotations

from pathlib import Path

from tests.support.network.faults import Proxy
from tests.support.until import block_until

PING_BYTES = 12


class CrawlGate:
    """While the gate is closed, crawls of a zkdash with this `environment` pause after a given number of znodes.

    `config` turns off the detection of applications, whose reads would also count.
    """

    config = "[zookeeper]\napp = off\n"

    def __init__(self, file: Path) -> None:
        self._file = file
        self.environment = {"ZKDASH_TEST_CRAWLS": str(file)}

    def close(self, after: int = 1000) -> None:
        new = self._file.with_suffix(".new")
        new.write_text(str(after))
        new.replace(self._file)

    def open(self) -> None:
        self._file.unlink(missing_ok=True)

    def break_connection(self, network: Proxy) -> None:
        """Cut the connection of a paused crawl during one of its requests."""
        network.black_hole()
        self.open()
        block_until(lambda: network.swallowed > 10 * PING_BYTES, "the crawl to go on")
        network.cut()
