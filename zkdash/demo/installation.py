"""Find a Java and a ZooKeeper to run. `.ci/ensure` looks in the same places, before zkdash is installed."""

from __future__ import annotations

import os
import shutil
import subprocess
import zipfile
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from zkdash.common import StartError
from zkdash.demo.jars import fetch_jars

DEBIAN_JARS = Path("/usr/share/java")
DEBIAN_JAR_NAMES = ("zookeeper.jar", "slf4j-simple.jar", "servlet-api.jar", "netty-codec.jar", "netty-resolver.jar")
"""The manifest of zookeeper.jar lists its dependencies, except those for logging, AdminServer and TLS."""
HOMEBREW_JAVAS = ("/opt/homebrew/opt/openjdk/bin/java", "/usr/local/opt/openjdk/bin/java")
"""Homebrew doesn't put its Java on the PATH."""
INSTALL_JAVA_BY_PACKAGE_MANAGER = {
    "apt-get": "sudo apt-get install default-jre-headless",
    "dnf": "sudo dnf install java-headless",
    "pacman": "sudo pacman -S jre-openjdk-headless",
    "brew": "brew install openjdk",
}


@dataclass(frozen=True, slots=True)
class Installation:
    """The Java executable and the class path for running ZooKeeper."""

    java: str
    classpath: str


def find_zookeeper() -> Installation:
    """Find ZooKeeper in $ZOOKEEPER_HOME, in Debian's package or on the PATH. If there is none, fetch its jars.

    Raises StartError, which says what to do.
    """
    return Installation(_find_java(), _find_classpath())


@cache
def has_dynamic_configuration(classpath: str) -> bool:
    """Return whether it's ZooKeeper 3.5 or later, whose server.N lines may end with the address for clients."""
    for jar in map(Path, classpath.split(os.pathsep)):
        if jar.name.startswith("zookeeper") and zipfile.is_zipfile(jar):
            with zipfile.ZipFile(jar) as archive:
                if "org/apache/zookeeper/cli/ReconfigCommand.class" in archive.namelist():
                    return True
    return False


def _find_java() -> str:
    for candidate in _list_possible_javas():
        java = shutil.which(candidate)
        if java is not None and _is_working_java(java):
            return java

    for package_manager, command in INSTALL_JAVA_BY_PACKAGE_MANAGER.items():
        if shutil.which(package_manager):
            raise StartError(f"ZooKeeper needs Java. Set JAVA_HOME to one, or run: {command}")
    raise StartError("ZooKeeper needs Java. Install one, or set JAVA_HOME")


def _list_possible_javas() -> Iterator[str]:
    if home := os.environ.get("JAVA_HOME"):
        yield f"{home}/bin/java"
    yield "java"
    yield from HOMEBREW_JAVAS


@cache
def _is_working_java(java: str) -> bool:
    """macOS has a /usr/bin/java even if no Java is installed."""
    try:
        return subprocess.run([java, "-version"], capture_output=True, check=False).returncode == 0
    except OSError:
        return False


def _find_classpath() -> str:
    if home := os.environ.get("ZOOKEEPER_HOME"):
        if classpath := find_classpath_in_release(Path(home)):
            return classpath
        raise StartError(
            f"ZOOKEEPER_HOME={home} has no zookeeper-*.jar: set it to an unpacked binary release, or unset it"
        )

    if (DEBIAN_JARS / "zookeeper.jar").exists():
        return _to_classpath(DEBIAN_JARS / name for name in DEBIAN_JAR_NAMES)

    for script in filter(None, map(shutil.which, ("zkServer.sh", "zkServer"))):  # the second is Homebrew's
        if classpath := find_classpath_in_release(Path(script).resolve().parent.parent):
            return classpath

    return _to_classpath(fetch_jars())


def find_classpath_in_release(home: Path) -> str:
    """Return the class path of an unpacked release; "" if there is none.

    The jars are in lib/, in older releases partly in the top directory, and with Homebrew in libexec/lib/.
    """
    jars = []
    for directory in (home, home / "lib", home / "libexec/lib"):
        jars += sorted(directory.glob("*.jar"))
    if not any(jar.name.startswith("zookeeper-") for jar in jars):
        return ""
    return _to_classpath(jars)


def _to_classpath(jars: Iterable[Path]) -> str:
    return os.pathsep.join(map(str, jars))
