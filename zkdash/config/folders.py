"""[files:NAME]: folders with a ZooKeeper server's own files, whose past moments people can open."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from zkdash.common.moments import MomentKey
from zkdash.config import values
from zkdash.config.ini import Document
from zkdash.config.options import SectionReader, option, options_of, path

PREFIX = "files:"


@dataclass(frozen=True, slots=True)
class FolderConfig:
    """The snapshots and transaction logs of one server."""

    name: str
    folder: Path | None = option("folder", "", path)
    """A server's dataDir or a copy of it, relative to this file. zkdash only reads it. See docs/guides/files.md."""
    log_folder: Path | None = option("log_folder", "", path)
    """The server's dataLogDir, if its transaction logs aren't in folder."""
    cluster: str = option("cluster", "", values.name, unset="")
    """The name of the cluster that wrote the files. Its path, credentials, grants and denials apply to them. Empty:
    only administrators see them."""
    ignores_acls: bool = option("ignore_acls", "no", values.yes_no)
    """Also show znodes whose ACLs wouldn't let zkdash read them in the cluster: yes or no."""
    is_from_command_line: bool = False
    """Whether `zkdash files open` has named it. Whoever runs that can read the files anyway."""
    start_key: MomentKey | None = None
    """The moment that `zkdash files open --at` has asked for."""


def read_folder_configs(document: Document, clusters: Sequence[str]) -> tuple[FolderConfig, ...]:
    """Read all [files:NAME] sections. `clusters` are the names of the configured clusters."""
    sections = [section for section in document.values if section.startswith(PREFIX)]
    return tuple(_read_folder_config(document, section, clusters) for section in sections)


def _read_folder_config(document: Document, section: str, clusters: Sequence[str]) -> FolderConfig:
    reader = SectionReader(document, section, options_of(FolderConfig))
    reader.require("folder", "set the server's dataDir, which contains version-2")
    config = FolderConfig(reader.name(PREFIX), **reader.fields(FolderConfig))

    if config.cluster and config.cluster not in clusters:
        document.warning(section, "cluster", "no cluster has this name, so only administrators see these files")
    return config
