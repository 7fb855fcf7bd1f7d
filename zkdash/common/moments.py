"""The names of past moments, which pages show as if they were clusters.

A moment is called CLUSTER~FOLDER~ZXID, such as prod~backup~0x2a00000c40. No cluster can have such a name. The grants
of CLUSTER apply to the moment. If CLUSTER is empty, only administrators see it. With "loaded" in the place of ZXID,
it's what a server would load from the files, which needn't be an exact moment.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final, Literal

MomentKey = int | Literal["loaded"]
"""A zxid, or LOADED."""
LOADED: Final = "loaded"
SEPARATOR = "~"
_NAME = re.compile(r"(?P<cluster>[^~]*)~(?P<folder>[^~]+)~(?P<key>loaded|0x0|0x[1-9a-f][0-9a-f]{0,15})")


@dataclass(frozen=True, slots=True)
class MomentName:
    """A tree in the files of the section [files:`folder`]."""

    cluster: str
    folder: str
    key: MomentKey

    def __str__(self) -> str:
        return f"{self.cluster}~{self.folder}~{format_moment_key(self.key)}"


def format_moment_key(key: MomentKey) -> str:
    return hex(key) if isinstance(key, int) else key


def parse_moment_key(text: str) -> MomentKey:
    return LOADED if text == LOADED else int(text, 16)


def parse_moment_name(name: str) -> MomentName | None:
    """Return the parts of a moment's name; None for any other text."""
    match = _NAME.fullmatch(name)
    if match is None:
        return None
    return MomentName(match["cluster"], match["folder"], parse_moment_key(match["key"]))


def is_moment(cluster_or_moment_name: str) -> bool:
    """Return whether a name stands for a moment instead of a cluster."""
    return SEPARATOR in cluster_or_moment_name


def is_moment_without_cluster(cluster_or_moment_name: str) -> bool:
    return cluster_or_moment_name.startswith(SEPARATOR)  # CLUSTER is empty in CLUSTER~FOLDER~ZXID


def to_cluster_name(cluster_or_moment_name: str) -> str:
    """Return the cluster that a moment belongs to. A cluster's own name is returned unchanged."""
    cluster, _, _folder_and_zxid = cluster_or_moment_name.partition(SEPARATOR)
    return cluster
