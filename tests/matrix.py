"""python -m tests.matrix [VERSION ...]: the protocol and state tests against other versions of ZooKeeper.

Maven brings the jars of each version, with what they need, from Maven Central into .tools/zookeeper/VERSION/lib;
the tests then run with ZOOKEEPER_HOME set to it. A version that is already there is not fetched again.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from xml.etree import ElementTree

import pytest

from tests.support.servers.maven import copy_dependencies

WORKERS = 3
"""Most of these tests wait."""

VERSION = re.compile(r"\d+\.\d+\.\d+")
VERSIONS = ("3.4.14", "3.5.10", "3.6.4", "3.7.2", "3.8.4", "3.9.3", "3.10.0")
TOP = Path(__file__).parents[1]
FOLDER = TOP / ".tools" / "zookeeper"
TESTS = (
    "tests/integration/test_quiet_probes.py",
    "tests/zookeeper/test_connection.py",
    "tests/zookeeper/test_states.py",
    "tests/zookeeper/test_multiread.py",
    "tests/integration/test_multiread_servers.py",
    "tests/integration/test_crawl.py",
    "tests/integration/test_closed_znodes.py",
    "tests/integration/test_watches.py",
    "tests/integration/test_outages.py",
    "tests/integration/test_holders.py",
    "tests/integration/test_recorder.py",
    "tests/integration/test_listening.py",
    "tests/integration/test_version_mix.py",
    "tests/features/files/test_archive.py",
    "tests/features/files/test_check.py",
    "tests/features/files/test_ensemble.py",
    "tests/features/files/test_recovery.py",
    "tests/features/files/test_snapshot_command.py",
)
"""The tests that communicate with servers."""

# ZooKeeper's own logging is replaced by slf4j-simple, which says what happened on standard error; metrics and snappy
# are "provided" in ZooKeeper's build, yet the server needs them; so are Jetty and Jackson, which AdminServer needs.
# Since 3.10, Netty is optional, though TLS needs it.
POM = """<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>zkdash</groupId><artifactId>matrix</artifactId><version>1</version>
  <dependencies>
    <dependency>
      <groupId>org.apache.zookeeper</groupId><artifactId>zookeeper</artifactId><version>{version}</version>
      <exclusions>
        <exclusion><groupId>org.slf4j</groupId><artifactId>slf4j-log4j12</artifactId></exclusion>
        <exclusion><groupId>org.slf4j</groupId><artifactId>slf4j-reload4j</artifactId></exclusion>
        <exclusion><groupId>ch.qos.logback</groupId><artifactId>logback-classic</artifactId></exclusion>
        <exclusion><groupId>ch.qos.logback</groupId><artifactId>logback-core</artifactId></exclusion>
      </exclusions>
    </dependency>
    <dependency>
      <groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>{slf4j}</version>
    </dependency>
    <dependency>
      <groupId>io.dropwizard.metrics</groupId><artifactId>metrics-core</artifactId><version>4.1.12.1</version>
    </dependency>
    <dependency>
      <groupId>org.xerial.snappy</groupId><artifactId>snappy-java</artifactId><version>1.1.10.5</version>
    </dependency>
    <dependency>
      <groupId>{jetty_group}</groupId><artifactId>{jetty_servlet}</artifactId><version>{jetty}</version>
    </dependency>
    <dependency>
      <groupId>com.fasterxml.jackson.core</groupId><artifactId>jackson-databind</artifactId><version>{jackson}</version>
    </dependency>
    {netty}
  </dependencies>
</project>
"""

PROVIDED = {
    "jackson": "2.15.2",
    "jetty_group": "org.eclipse.jetty",
    "jetty_servlet": "jetty-servlet",
    "jetty": "9.4.56.v20240826",
    "netty": "",
}
PROVIDED_FROM_3_10 = {
    "jackson": "2.22.3",
    "jetty_group": "org.eclipse.jetty.ee10",
    "jetty_servlet": "jetty-ee10-servlet",
    "jetty": "12.1.12",
    "netty": """<dependency>
      <groupId>io.netty</groupId><artifactId>netty-handler</artifactId><version>4.1.138.Final</version>
    </dependency>""",
}


def pom_of(version: str) -> str:
    """Return a pom.xml with a version of ZooKeeper, and the libraries with which it was built."""
    numbers = tuple(map(int, version.split(".")))
    provided = PROVIDED_FROM_3_10 if numbers >= (3, 10) else PROVIDED
    slf4j = "2.0.13" if numbers >= (3, 9, 4) else "1.7.36"  # with the wrong one, a server logs nothing
    return POM.format(version=version, slf4j=slf4j, **provided)


def fetch(version: str) -> Path:
    """Return the folder with a version's jars in lib/, which Maven downloads if necessary."""
    home = FOLDER / version
    if all(any(home.glob(f"lib/{library}*.jar")) for library in ("jetty-server", "netty")):
        return home
    shutil.rmtree(home, ignore_errors=True)  # an older list of jars
    copy_dependencies(pom_of(version), home / "lib")
    return home


def test(version: str, home: Path, options: list[str]) -> int | None:
    """Return how many tests pass with this version; None if any fails. Those that measure time run last and alone."""
    environment = {**os.environ, "ZOOKEEPER_HOME": str(home)}
    sys.stdout.write(f"\nZooKeeper {version}\n")
    sys.stdout.flush()
    command = [sys.executable, "-m", "pytest", "-q", *options, *TESTS]
    together = ["-m", "not realtime", "-n", str(WORKERS), "--dist", "loadfile", "--no-loadscope-reorder"]
    counts = [count_passed([*command, *some], environment) for some in (together, ["-m", "realtime"])]
    return None if None in counts else sum(filter(None, counts))


def count_passed(command: list[str], environment: dict[str, str]) -> int | None:
    """Run pytest, and return how many tests pass; None if any fails. It also exits with 0 if it skips all of them."""
    with tempfile.TemporaryDirectory(prefix="zkdash-matrix-") as folder:
        report = Path(folder) / "report.xml"
        code = subprocess.run([*command, f"--junit-xml={report}"], cwd=TOP, env=environment).returncode
        if code not in (pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED):
            return None
        cases = ElementTree.parse(report).iter("testcase")  # noqa: S314 - pytest has just written it
        return sum(case.find("skipped") is None for case in cases)


def main(arguments: list[str]) -> int:
    if shutil.which("mvn") is None:
        sys.stderr.write("zkdash: the matrix needs Maven (Debian: apt-get install maven)\n")
        return 1
    asked = [one for one in arguments if VERSION.fullmatch(one)]
    versions, options = asked or list(VERSIONS), [one for one in arguments if one not in asked]
    homes = {version: fetch(version) for version in versions}  # one of the tests mixes two versions
    passed = {version: test(version, home, options) for version, home in homes.items()}
    for version, count in passed.items():
        result = {None: "FAILED", 0: "FAILED, because no test ran"}.get(count, f"{count} passed")
        sys.stdout.write(f"ZooKeeper {version}: {result}\n")
    return int(not all(passed.values()))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
