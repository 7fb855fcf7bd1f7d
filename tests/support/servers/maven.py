"""Java libraries from Maven Central, for tests with the real software."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import NoReturn

import pytest

FOLDER = Path(__file__).parents[3] / ".tools" / "java"
GOAL = "org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy-dependencies"
POM = """<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>zkdash</groupId><artifactId>tests</artifactId><version>1</version>
  <dependencyManagement><dependencies>{managed}</dependencies></dependencyManagement>
  <dependencies>{dependencies}</dependencies>
</project>
"""
DEPENDENCY = "<dependency><groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version>{}</dependency>"
NO_DEPENDENCIES = "<exclusions><exclusion><groupId>*</groupId><artifactId>*</artifactId></exclusion></exclusions>"


def copy_dependencies(pom: str, to: Path) -> None:
    """Download the dependencies of a pom.xml into a new folder. Raises CalledProcessError."""
    with tempfile.TemporaryDirectory(prefix="zkdash-maven-") as folder:
        (Path(folder) / "pom.xml").write_text(pom)
        lib = Path(folder) / "lib"
        command = ["mvn", "-q", "-B", "-f", f"{folder}/pom.xml", GOAL]
        subprocess.run([*command, "-DincludeScope=runtime", f"-DoutputDirectory={lib}"], check=True)
        to.parent.mkdir(parents=True, exist_ok=True)
        shutil.move(lib, to)


def libraries(name: str, coordinates: Sequence[str], *, parent: str = "") -> Path:
    """Return the folder with the jars of "group:artifact:version" and their dependencies, downloaded if necessary.

    A fourth part is a classifier, such as "standalone", and a fifth the type of an archive that is complete in itself.
    `parent` is the pom.xml with the versions that fit together, for projects that need one. If they can't be
    downloaded, the test is skipped; in CI it fails.
    """
    to = FOLDER / name
    if not to.exists():
        if shutil.which("mvn") is None:
            _give_up("this test runs the real software, which Maven fetches (Debian: apt-get install maven)")
        dependencies = "".join(_dependency(*one.split(":")) for one in coordinates)
        managed = DEPENDENCY.format(*parent.split(":"), "<type>pom</type><scope>import</scope>") if parent else ""
        try:
            copy_dependencies(POM.format(managed=managed, dependencies=dependencies), to)
        except subprocess.CalledProcessError:
            _give_up(f"Maven can't fetch {', '.join(coordinates)}")
    return to


def distribution(name: str, coordinate: str) -> Path:
    """Return the folder with the unpacked tar.gz of "group:artifact:version", whose top folder is called `name`."""
    to = FOLDER / name
    if not to.exists():
        archives = libraries(f"{name}-archive", [f"{coordinate}::tar.gz"])
        (archive,) = archives.glob("*.tar.gz")
        subprocess.run(["tar", "-xf", archive, "-C", archives], check=True)
        (archives / name).rename(to)
        shutil.rmtree(archives)
    return to


def _give_up(reason: str) -> NoReturn:
    if os.environ.get("CI"):
        pytest.fail(reason)
    pytest.skip(reason)


def _dependency(group: str, artifact: str, version: str, classifier: str = "", archive_type: str = "") -> str:
    details = classifier and f"<classifier>{classifier}</classifier>"
    if archive_type:
        details += f"<type>{archive_type}</type>{NO_DEPENDENCIES}"
    return DEPENDENCY.format(group, artifact, version, details)
