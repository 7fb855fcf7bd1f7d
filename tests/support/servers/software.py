"""Run real Java software from Maven's jars, and check what zkdash shows about it."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, TypeVar

from tests.support.deadlines import patience_s
from tests.support.fakes.webhook import HookSink
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.maven import libraries
from tests.support.website.html import Page
from zkdash.demo import spawn, stop_process, wait_until
from zkdash.demo.installation import find_zookeeper
from zkdash.demo.servers import JVM_OPTIONS

LOGGING = "org.slf4j:slf4j-simple:1.7.36"
COMPILER = "org.eclipse.jdt:ecj:3.33.0"
"""A compiler from Maven, because some machines have only a Java runtime."""
T = TypeVar("T")


def java(classes: Sequence[Path | str], *arguments: str, heap: str = "256m") -> list[str]:
    """Return the command for a Java program. `classes` are folders with jars or with classes."""
    path = os.pathsep.join(f"{one}{os.sep}*{os.pathsep}{one}" for one in classes)
    return [find_zookeeper().java, *JVM_OPTIONS, f"-Xmx{heap}", "-cp", path, *arguments]


def compile_java(source: Path, jars: Path, to: Path) -> Path:
    """Compile a class into a folder, and return that."""
    command = java([libraries("ecj-3.33.0", (COMPILER,))], "org.eclipse.jdt.internal.compiler.batch.Main", "-17")
    classpath = os.pathsep.join(map(str, jars.glob("*.jar")))
    subprocess.run([*command, "-cp", classpath, "-d", str(to), str(source)], check=True, capture_output=True)
    return to


class Programs:
    """Programs that a test starts, and that are stopped at its end. Each has a log."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.running: dict[str, subprocess.Popen[bytes]] = {}

    def start(self, name: str, command: Sequence[str], environment: Mapping[str, str] | None = None) -> None:
        """Start a program. `name` identifies it in the other methods."""
        with (self.folder / f"{name}.log").open("wb") as log:
            self.running[name] = spawn(
                command, folder=self.folder, output=log, environment={**os.environ, **(environment or {})}
            )

    def kill(self, name: str) -> None:
        """Kill a program, as a crash would."""
        process = self.running.pop(name)
        process.kill()
        process.wait()

    def stop(self, name: str) -> None:
        """Ask a program to end, and wait until it has."""
        stop_process(self.running.pop(name), deadline_s=patience_s())

    def wait(self, condition: Callable[[], T | None], what: str) -> T:
        """Return the first true value of `condition`, which is called again if it can't connect yet.

        Raises AssertionError with the ends of the logs.
        """

        def ask() -> T | None:
            if ended := [name for name, process in self.running.items() if process.poll() is not None]:
                raise TimeoutError(f"{', '.join(ended)} ended before {what}")
            try:
                return condition()
            except OSError, ValueError:
                return None

        try:
            return wait_until(ask, 4 * patience_s(), what)
        except TimeoutError as error:
            logs = (f"{path.name}:\n{path.read_text(errors='replace')[-1500:]}" for path in self.folder.glob("*.log"))
            raise AssertionError("\n".join((str(error), *logs))) from None

    def close(self) -> None:
        """Stop all programs that are still running."""
        for name in [*self.running]:
            self.stop(name)


def summary(dash: ZkDashProcess, app: str, cluster: str = "prod") -> str:
    """Return zkdash's summary of the only application of this type; "" if there is none."""
    found = dash.api(f"/clusters/{cluster}/apps")["applications"]
    return next((one["summary"] for one in found if one["app"] == app), "")


def wait_summary(dash: ZkDashProcess, app: str, expected: str, cluster: str = "prod") -> None:
    """Wait until zkdash shows this summary for an application."""
    try:
        dash.wait_for(lambda: summary(dash, app, cluster) == expected, 30, f"{app}: {expected}")
    except AssertionError as error:
        raise AssertionError(f"{app} is: {summary(dash, app, cluster)}") from error


def details(dash: ZkDashProcess, app: str) -> dict[str, Any]:
    """Return an application's details from the API. Checks that all data was understood and that its page matches."""
    shown: dict[str, Any] = dash.api(f"/clusters/prod/apps/{app}")
    assert shown["not_understood"] == []
    text = " ".join(Page(dash.get(f"/clusters/prod/apps/{app}").text).text.split())
    assert shown["summary"] in text
    assert all(problem["text"] in text for problem in shown["problems"])
    return {**shown["details"], "problems": [problem["text"] for problem in shown["problems"]]}


def is_one_message(dash: ZkDashProcess, sink: HookSink) -> bool:
    """Return whether a dead member of an application opened three incidents, but caused one message.

    Each of them is in the message, or follows from one that is.
    """
    incidents = dash.api("/incidents?open=1")["incidents"]
    every = [dash.api(f"/incidents/{incident['id']}") for incident in incidents]
    reasons = {incident["notifications"][0]["why"] for incident in every}  # why it hasn't been sent; "" if it has
    rules = {incident["rule"] for incident in every}
    return (
        rules == {"app-unavailable", "app-member-missing", "app-behind"}
        and reasons <= {"", "a more severe alert with the same cause is firing"}
        and len(sink.hits) == 1
    )


KAFKA = ("org.apache.kafka:kafka_2.13:3.9.1", "org.apache.kafka:kafka-tools:3.9.1", LOGGING)
PROPERTIES = """\
broker.id={id}
listeners=PLAINTEXT://{address}
log.dirs={folder}/logs-{id}
zookeeper.connect={zookeeper}/kafka
zookeeper.session.timeout.ms=4000
log.cleaner.dedupe.buffer.size=2097152
"""
