"""python -m tests.releases: add new releases of Apache ZooKeeper to zkdash/features/versions/releases.json.

Maven Central says which releases exist, but not which branches are still supported, nor which vulnerabilities are
known. The command names the pages that do. Change `as_of` in the file once you have compared it with them.
"""

from __future__ import annotations

import json
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from zkdash.features.versions.releases import SHIPPED

GOAL = "org.apache.maven.plugins:maven-dependency-plugin:3.6.1:get"
ARTIFACT = "org.apache.zookeeper:zookeeper:LATEST:pom"
OLDEST_BRANCH = (3, 4)


def updated(table: dict[str, Any], metadata: str) -> dict[str, Any]:
    """Return the table with the newest release of each branch in Maven's metadata. Alphas and betas don't count."""
    releases = re.findall(r"<version>(\d+)\.(\d+)\.(\d+)</version>", metadata)
    if not releases:
        raise ValueError("Maven's metadata contains no releases")
    newest: dict[tuple[int, int], int] = {}
    for major, minor, patch in (tuple(map(int, release)) for release in releases):
        if (major, minor) >= OLDEST_BRANCH:
            newest[major, minor] = max(patch, newest.get((major, minor), 0))
    branches = {}
    for (major, minor), patch in sorted(newest.items(), reverse=True):
        name = f"{major}.{minor}"
        known = table["branches"].get(name, {"latest": "", "ended": None})
        known_patch = int(known["latest"].rpartition(".")[2] or 0)  # Maven's metadata may be older than the table
        branches[name] = known | {"latest": f"{name}.{max(patch, known_patch)}"}
    return table | {"branches": branches}


def maven_metadata() -> str:
    """Return the list of all releases, which Maven's own client fetches from the repositories that it's set up for."""
    with tempfile.TemporaryDirectory(prefix="zkdash-maven-") as folder:
        options = [f"-Dartifact={ARTIFACT}", "-Dtransitive=false", f"-Dmaven.repo.local={folder}"]
        subprocess.run(["mvn", "-q", "-B", GOAL, *options], check=True)
        files = Path(folder, "org/apache/zookeeper/zookeeper").glob("maven-metadata-*.xml")
        return "".join(file.read_text(encoding="utf-8") for file in files)


def main() -> None:
    metadata = maven_metadata()
    before = json.loads(SHIPPED.read_text(encoding="utf-8"))
    after = updated(before, metadata)
    SHIPPED.write_text(json.dumps(after, indent=2) + "\n", encoding="utf-8")
    new = [one["latest"] for name, one in after["branches"].items() if one != before["branches"].get(name)]
    sys.stdout.write(
        f"New releases: {', '.join(new) or 'none'}.\n"
        "Which branches have ended: https://zookeeper.apache.org/releases.html\n"
        "Vulnerabilities: https://zookeeper.apache.org/security.html\n"
    )


if __name__ == "__main__":
    main()
