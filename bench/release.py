"""The release with which some benchmarks compare today's code."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

from bench.results import ROOT

RELEASE = "77b7a0d8"


def check_out_release(folder: Path, commit: str = RELEASE) -> Path:
    """Unpack a commit from Git into a directory. It gets today's third-party assets, which aren't in Git."""
    archive = folder / f"{commit}.tar"
    subprocess.run(["git", "archive", "--output", archive, commit], cwd=ROOT, check=True)
    checkout = folder / commit
    shutil.unpack_archive(archive, checkout, filter="data")
    shutil.copytree(ROOT / "static/vendor", checkout / "static/vendor")
    return checkout
