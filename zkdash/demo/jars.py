"""Fetch Apache ZooKeeper's jars from Maven Central into the user's cache, for machines that have no ZooKeeper."""

from __future__ import annotations

import hashlib
import os
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

from zkdash.common import StartError
from zkdash.common.files import read_toml
from zkdash.common.words import count

DOWNLOAD_TIMEOUT_S = 60
"""How long the repository may send nothing."""
OTHER_WAY = "or set ZOOKEEPER_HOME to an unpacked binary release of Apache ZooKeeper"


@dataclass(frozen=True, slots=True)
class Jar:
    group: str
    artifact: str
    version: str
    sha256: str

    @property
    def file_name(self) -> str:
        return f"{self.artifact}-{self.version}.jar"

    def matches(self, file: Path) -> bool:
        return file.is_file() and hashlib.sha256(file.read_bytes()).hexdigest() == self.sha256


def list_pinned_jars() -> list[Jar]:
    jars = []
    for coordinates, sha256 in read_toml(__file__, "jars.toml").items():
        group, artifact, version = coordinates.split(":")
        jars.append(Jar(group=group, artifact=artifact, version=version, sha256=sha256))
    return jars


def fetch_jars() -> list[Path]:
    """Return the pinned jars in the cache, after downloading those that are missing or damaged. Raises StartError."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache").absolute() / "zkdash/jars"
    jars = list_pinned_jars()
    try:
        cache.mkdir(parents=True, exist_ok=True)
        missing = [jar for jar in jars if not jar.matches(cache / jar.file_name)]
        if missing:
            sys.stderr.write(f"zkdash: no ZooKeeper is installed: fetching {count(len(missing), 'jar')} into {cache}\n")
        for jar in missing:
            _download(jar, cache)
    except OSError as error:
        raise StartError(f"can't use {cache}: {error.strerror}. Set XDG_CACHE_HOME to another directory") from None
    return [cache / jar.file_name for jar in jars]


def _download(jar: Jar, cache: Path) -> None:
    """Add a jar to the cache once it's complete and checked, so that other processes never see a part of it."""
    from jgo.maven import MavenContext  # slow to import

    sys.stderr.write(f"  {jar.file_name}\n")
    with tempfile.TemporaryDirectory(dir=cache) as directory:
        maven = MavenContext(repo_cache=Path(directory), timeout=DOWNLOAD_TIMEOUT_S)
        try:
            file = maven.project(jar.group, jar.artifact).at_version(jar.version).artifact().resolve()
        except (OSError, RuntimeError) as error:
            raise StartError(
                f"can't fetch {jar.file_name} from Maven Central ({_describe_failure(error)}). "
                f"Check the network and HTTPS_PROXY, {OTHER_WAY}"
            ) from None

        if not jar.matches(file):
            raise StartError(f"{jar.file_name} from Maven Central has the wrong checksum. Try again, {OTHER_WAY}")
        file.replace(cache / jar.file_name)


def _describe_failure(error: BaseException) -> str:
    """Return the first cause. The HTTP client wraps it in several long messages."""
    if isinstance(error, RuntimeError):
        return "the repository didn't return it"
    while error.__context__ is not None:
        error = error.__context__
    return getattr(error, "strerror", None) or str(error)
