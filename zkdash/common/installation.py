"""How zkdash is installed, as far as it can tell, so that advice has commands that work."""

from __future__ import annotations

import shlex
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

SERVICE_CONFIG_FOLDER = Path("/etc/zkdash")
_IMAGE_CONFIG = "/etc/zkdash/zkdash.conf"


@dataclass(frozen=True, slots=True)
class Installation:
    """`files` are those of -c, and `store_url` that of --store."""

    environ: Mapping[str, str]
    files: Sequence[Path]
    store_url: str | None = None

    @property
    def is_image(self) -> bool:
        """Whether the environment is the one that the Dockerfile sets."""
        return self.environ.get("ASAB_CONFIG") == _IMAGE_CONFIG and "PUBLIC_URL" in self.environ

    @property
    def is_service(self) -> bool:
        return not self.is_image and any(file.absolute().parent == SERVICE_CONFIG_FOLDER for file in self.files)

    def format_command(self, *arguments: str) -> str:
        """Return how to run a command of zkdash on the same configuration and database."""
        words = ["zkdash", *arguments]
        if self.is_image:
            words = ["docker", "exec", "-it", "CONTAINER", *words]
        elif self.is_service:  # root's PATH doesn't have it
            words = ["sudo", str(Path(sys.executable).with_name("zkdash")), *arguments]

        if not self.is_image or [str(file) for file in self.files] != [_IMAGE_CONFIG]:
            for file in self.files:
                words += ["-c", str(file.absolute())]
        if self.store_url:
            words += ["--store", self.store_url]
        return shlex.join(words)
