"""A server whose disk is nearly full. sample_growth.py makes up how it got there."""

from __future__ import annotations

from pathlib import Path

FILLING_CLUSTER = "inventory"
DISK_LIMIT_MIB = 500
"""The threshold of the rule disk-use."""
USED_BYTES = 380 << 20


def fill_disk(data_folder: Path) -> None:
    """Let a server report the size in which the made-up growth ends. The file is sparse, and ZooKeeper ignores it."""
    with (data_folder / "version-2" / "sample-history").open("wb") as file:
        file.truncate(USED_BYTES)
