"""Real ZooKeeper servers and ensembles on free loopback ports.

All calls block.
"""

from __future__ import annotations

import contextlib
import re
import shutil
import signal
import socket
import subprocess
import tempfile
from collections.abc import Sequence
from datetime import datetime
from pathlib import Path
from typing import Self

from zkdash.common import StartError
from zkdash.common.system import suspend_child
from zkdash.demo import LOOPBACK, free_port, is_port_free, spawn, stop_process, wait_until
from zkdash.demo.installation import find_zookeeper, has_dynamic_configuration

MAIN_CLASS = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
MAX_START_ATTEMPTS = 5
TICK_MS = 500
STOCK_WHITELIST = "srvr"
"""ZooKeeper's default for 4lw.commands.whitelist."""
ANSWER_TIMEOUT_S = 30.0
"""How long a running server may take to answer a four-letter word on a very busy machine."""
START_TIMEOUT_S = 300.0
"""How long a server may take to start on a very busy machine. If it exits instead, that's noticed immediately."""
JVM_OPTIONS = (
    "-XX:+IgnoreUnrecognizedVMOptions",  # Java 8 lacks one of them
    "-Xmx128m",
    "-Xss512k",
    "-XX:+UseSerialGC",
    "-XX:TieredStopAtLevel=1",
    "-XX:CompileThresholdScaling=3",  # compile less, because the server often runs only for seconds
    "-XX:-UsePerfData",  # else the JVM leaves a file in /tmp/hsperfdata_USER
    "-Djava.awt.headless=true",
    "-Djava.net.preferIPv4Stack=true",
)
SKIP_VERIFICATION = ("-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote")
"""Java starts sooner if it doesn't verify ZooKeeper's bytecode."""


class PortTaken(StartError):
    """Another program has taken a port that was chosen for a server."""


class _Servers:
    """Servers in one folder. At the end of a `with` block, they are killed and the folder is removed."""

    folder: Path
    servers: list[ZooKeeperServer]

    def start(self, deadline_s: float = START_TIMEOUT_S) -> Self:
        """Start the servers that aren't running yet, and wait until each of them serves clients.

        If another program has taken a port, the first start chooses new ports. Later starts raise PortTaken.
        """
        is_restart = any(server.has_served for server in self.servers)
        for _ in range(MAX_START_ATTEMPTS):
            try:
                self.launch_missing()
                self.wait_ready(deadline_s)
            except PortTaken:
                self.kill()
                if is_restart:
                    raise
                for server in self.servers:
                    server.choose_ports()
            else:
                return self
        raise StartError(f"no free port found for ZooKeeper; its log is in {self.folder}")

    def launch_missing(self) -> None:
        """Start the processes that aren't running, and return immediately. Raises PortTaken."""
        for server in self.servers:
            if not server.running:
                server.launch()

    def wait_ready(self, deadline_s: float = START_TIMEOUT_S) -> None:
        """Wait until every server serves clients."""
        for server in self.servers:
            server.wait_ready(deadline_s)

    def kill(self) -> None:
        """Kill all servers with SIGKILL."""
        for server in self.servers:
            server.kill()

    def close(self) -> None:
        """Kill all servers and remove their folder."""
        self.kill()
        shutil.rmtree(self.folder, ignore_errors=True)

    def __enter__(self) -> Self:
        try:
            return self.start()
        except BaseException:
            self.close()
            raise

    def __exit__(self, *_: object) -> None:
        self.close()


class ZooKeeperServer(_Servers):
    """One ZooKeeper server: a Java process with a folder and ports that stay the same when it's restarted.

    Without a `folder`, a temporary one is created. `close()` removes the folder in any case. `members` are the servers
    of its ensemble. `whitelist` lists the four-letter words that it answers.
    """

    def __init__(self, folder: Path | None = None, *, whitelist: str = "*") -> None:
        self.whitelist = whitelist
        self.folder = folder or Path(tempfile.mkdtemp(prefix="zkdash-zookeeper-"))
        self.folder.mkdir(parents=True, exist_ok=True)

        self.number = 0
        self.members: Sequence[ZooKeeperServer] = ()

        self.process: subprocess.Popen[bytes] | None = None
        self.installation = find_zookeeper()
        self.servers = [self]
        self.has_served = False
        self.choose_ports()
        self._log_start_offset = 0

    def choose_ports(self) -> None:
        """Choose free ports."""
        self.client_port = free_port()
        self.quorum_port = free_port()
        self.election_port = free_port()
        self.admin_port = free_port()

    @property
    def address(self) -> str:
        """The address for clients: 127.0.0.1:PORT."""
        return f"{LOOPBACK}:{self.client_port}"

    hosts = address

    @property
    def admin_url(self) -> str:
        """The URL of its AdminServer's commands."""
        return f"http://{LOOPBACK}:{self.admin_port}/commands"

    @property
    def data_folder(self) -> Path:
        """The directory of its snapshots and transaction log."""
        return self.folder / "data"

    @property
    def log_file(self) -> Path:
        """The file with the server's standard output and error."""
        return self.folder / "server.log"

    @property
    def running(self) -> bool:
        """Whether the process exists, even if it's frozen."""
        return self.process is not None and self.process.poll() is None

    def launch(self) -> None:
        """Start the process and return immediately. Raises PortTaken."""
        if self.running:
            raise RuntimeError(f"{self.address} is already running")
        ports = (self.client_port, self.quorum_port, self.election_port, self.admin_port)
        if not all(is_port_free(port) for port in ports):
            raise PortTaken(self.address)

        zoo_cfg = self._write_configuration()
        command = [*self.build_java_command(), "-cp", self.installation.classpath, MAIN_CLASS, str(zoo_cfg)]

        with self.log_file.open("ab") as log:
            # The server only logs milliseconds since its start, because formatting times would slow the start by 10%.
            log.write(f"{datetime.now():%H:%M:%S.%f} start\n".encode())
            self._log_start_offset = log.tell()
            self.process = spawn(command, folder=self.folder, output=log)

    def _write_configuration(self) -> Path:
        """Write myid and zoo.cfg, and return the latter."""
        self.data_folder.mkdir(exist_ok=True)
        if self.number:
            (self.data_folder / "myid").write_text(f"{self.number}\n")

        zoo_cfg = self.folder / "zoo.cfg"
        zoo_cfg.write_text("".join(f"{key}={value}\n" for key, value in self.settings().items()))
        return zoo_cfg

    def settings(self) -> dict[str, str]:
        """Return the content of its zoo.cfg."""
        ensemble = {}
        for member in self.members:
            line = f"{LOOPBACK}:{member.quorum_port}:{member.election_port}"
            if has_dynamic_configuration(self.installation.classpath):
                line += f";{member.address}"  # without AdminServer, only this tells zkdash which server has which ID
            ensemble[f"server.{member.number}"] = line

        return {
            "tickTime": str(TICK_MS),
            "initLimit": "40",
            "syncLimit": "10",  # 5 s, because a busy machine may pause a server for 3 s
            "maxSessionTimeout": "40000",
            "maxClientCnxns": "0",
            "dataDir": str(self.data_folder),
            "clientPort": str(self.client_port),
            "clientPortAddress": LOOPBACK,
            "4lw.commands.whitelist": self.whitelist,
            "admin.enableServer": "false",  # it would take a third of the CPU time of a start
            "admin.serverAddress": LOOPBACK,
            "admin.serverPort": str(self.admin_port),
            **ensemble,
        }

    def build_java_command(self) -> list[str]:
        """Return the command that runs Java, with its options."""
        properties = (
            f"java.io.tmpdir={self.folder}",
            "org.slf4j.simpleLogger.showDateTime=true",
            "zookeeper.forceSync=no",
            "zookeeper.preAllocSize=64",
        )
        definitions = [f"-D{assignment}" for assignment in properties]
        return [self.installation.java, *JVM_OPTIONS, *SKIP_VERIFICATION, *definitions]

    def wait_ready(self, deadline_s: float = START_TIMEOUT_S) -> None:
        """Wait until the server serves clients, which needs a quorum in an ensemble.

        Raises PortTaken or StartError if the process ends instead, and TimeoutError after `deadline_s`.
        """
        wait_until(self._is_serving, deadline_s, f"ZooKeeper at {self.address} to serve (log: {self.log_file})")
        self.has_served = True

    def _is_serving(self) -> bool:
        if self.running:
            # A server that is still starting may never answer a connection, so the first try is short.
            answer = self.send_four_letter_word("srvr", 0.2) or self.send_four_letter_word("srvr", 2.0)
            return "Mode: " in answer or "not in the whitelist" in answer

        log = self.log_file.read_bytes()[self._log_start_offset :].decode(errors="replace")
        if "Address already in use" in log:
            raise PortTaken(self.address)
        raise StartError(f"ZooKeeper at {self.address} did not start: {_find_exit_reason(log)} (log: {self.log_file})")

    def send_four_letter_word(self, word: str, timeout_s: float = ANSWER_TIMEOUT_S) -> str:
        """Return the response to a four-letter word; "" if there is none."""
        answer = b""
        with (
            contextlib.suppress(OSError),
            socket.create_connection((LOOPBACK, self.client_port), timeout_s) as connection,
        ):
            connection.sendall(word.encode())
            while chunk := connection.recv(65536):
                answer += chunk
        return answer.decode(errors="replace")

    def kill(self) -> None:
        """Kill the server with SIGKILL."""
        self._stop_with_signal(signal.SIGKILL)

    def stop(self) -> None:
        """Shut the server down normally."""
        self._stop_with_signal(signal.SIGTERM)

    def _stop_with_signal(self, stop_signal: signal.Signals) -> None:
        if self.process is not None:
            stop_process(self.process, sign=stop_signal)
            self.process = None

    def freeze(self) -> None:
        """Suspend the process. Its connections stay open, but it doesn't respond."""
        if self.process is not None and self.running:
            suspend_child(self.process.pid)

    def thaw(self) -> None:
        """Resume a frozen process."""
        if self.process is not None:
            self.process.send_signal(signal.SIGCONT)


def _find_exit_reason(log: str) -> str:
    """Return the line of a server's log that best explains why it ended."""
    lines = [line.strip() for line in log.splitlines() if line.strip()]
    causes = [line for line in lines if re.match(r"(Caused by: |Error|[\w.$]+(Exception|Error)\b)", line)]
    return (causes or lines or ["no output"])[-1]


class Ensemble(_Servers):
    """Several servers that form a ZooKeeper ensemble."""

    def __init__(self, size: int = 3, folder: Path | None = None) -> None:
        self.folder = folder or Path(tempfile.mkdtemp(prefix="zkdash-zookeeper-"))
        self.servers = [ZooKeeperServer(self.folder / f"server-{number}") for number in range(1, size + 1)]
        for number, server in enumerate(self.servers, 1):
            server.number = number
            server.members = self.servers

    @property
    def hosts(self) -> str:
        """The addresses of all servers for clients: 127.0.0.1:PORT,127.0.0.1:PORT,…"""
        return ",".join(server.address for server in self.servers)
