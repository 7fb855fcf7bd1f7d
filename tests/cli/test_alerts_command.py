"""`zkdash alerts`: test messages, and which notifications past events would have caused."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterator
from http.server import HTTPServer
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.support.builders.config import Configured
from tests.support.builders.observations import lost
from tests.support.fakes.clock import Clock
from tests.support.network.pieces import HandlerInPieces
from tests.support.services.alerting import alerting
from zkdash.cli import program
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, State
from zkdash.store import Store


class _Receiver(HandlerInPieces):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(204 if self.path == "/good" else 410)
        self.end_headers()
        if self.path != "/good":
            self.wfile.write(f"no hook\n\x1b[2J at {self.path}".encode())


@pytest.fixture
def conf(tmp_path: Path) -> Iterator[Path]:
    """Two routes: the receiver of "good" accepts messages, that of "bad" rejects them permanently."""
    server = HTTPServer(("127.0.0.1", 0), _Receiver)
    thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01})
    thread.start()
    url = f"http://127.0.0.1:{server.server_port}"
    path = tmp_path / "zkdash.conf"
    path.write_text(
        f"[store]\nurl = sqlite:///{tmp_path}/log.sqlite\n[zookeeper:prod]\nservers = zk1:2181\n"
        f"[alert:good]\nurl = {url}/good\n[alert:bad]\nurl = {url}/secret-token\n"
    )
    yield path
    server.shutdown()
    thread.join()
    server.server_close()


def test_alerts_test_reports_success_by_its_exit_code(conf: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert program.main(["alerts", "test", "good", "-c", str(conf)]) == 0
    assert capsys.readouterr().out.startswith("good accepted the test (204): sent as JSON\nNext step: ")
    assert program.main(["alerts", "test", "bad", "-c", str(conf)]) == 1
    output = capsys.readouterr().out
    assert output.startswith("bad didn't accept the test: ")
    assert "410" in output
    assert "\nResponse: no hook \\x1b[2J at (hidden)\n" in output
    assert "secret-token" not in output


def test_unknown_alert_is_reported(conf: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert program.main(["alerts", "test", "best", "-c", str(conf)]) == 1
    assert capsys.readouterr().err == "zkdash: alert best not found (configured: good, bad)\n"


@pytest.mark.parametrize("arguments", [["test", "good"], ["replay"]])
def test_forgotten_configuration_file_is_named(
    arguments: list[str], monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.delenv("ASAB_CONFIG", raising=False)
    assert program.main(["alerts", *arguments]) == 1
    assert "-c FILE" in capsys.readouterr().err
    assert program.main(["alerts", "replay", "--since", "soon", "-c", str(conf)]) == 2
    assert "write a duration" in capsys.readouterr().err
    assert program.main(["alerts"]) == 0
    assert "zkdash alerts replay" in capsys.readouterr().out


@pytest.mark.gate
def test_replay_lists_past_notifications_while_zkdash_runs(
    conf: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert program.main(["alerts", "replay", "-c", str(conf)]) == 1
    assert "there is no log yet" in capsys.readouterr().err

    async def replay_a_loss() -> tuple[int, int]:
        store = Store(f"sqlite:///{tmp_path}/log.sqlite")
        await store.open()

        async with alerting(store, Clock(now_ms() - 3_600_000)) as one:
            await one.record(
                Observation("prod", one.clock.at, EventKind.STATE, Cause.SESSION_TIMEOUT, State.SUSPENDED, State.LOST)
            )
            code = await asyncio.to_thread(program.main, ["alerts", "replay", "--route", "good", "-c", str(conf)])
            none = await asyncio.to_thread(program.main, ["alerts", "replay", "--since", "10m", "-c", str(conf)])
        await store.close()
        return code, none

    assert asyncio.run(replay_a_loss()) == (0, 0)
    lines = capsys.readouterr().out.splitlines()
    assert "good  firing: prod lost" in lines[0]
    assert lines[1] == "good: 1 notification from 1 event"
    assert lines[2:] == ["good: 0 notifications from 0 events", "bad: 0 notifications from 0 events"]


@pytest.mark.gate
async def test_replay_has_one_message_for_clusters_on_the_same_servers(
    conf: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    store = Store(f"sqlite:///{tmp_path}/log.sqlite")
    await store.open()
    async with alerting(store, Clock(now_ms() - 3_600_000)) as services:
        await services.record(lost("prod", services.clock.at), lost("jobs", services.clock.at + 100))
    await store.close()

    await asyncio.to_thread(
        program.main, ["alerts", "replay", "--route", "good", "-c", str(conf), "jobs=zk1:2181/jobs"]
    )

    message, summary = capsys.readouterr().out.splitlines()
    assert message.endswith("good  firing: prod lost, jobs lost")
    assert summary == "good: 1 notification from 2 events"

    only_jobs = Configured(tmp_path).file("[alert:good]\nclusters = jobs", "jobs.conf")
    arguments = ["alerts", "replay", "--route", "good", "-c", str(conf), "-c", str(only_jobs), "jobs=zk1:2181/jobs"]
    await asyncio.to_thread(program.main, arguments)
    assert capsys.readouterr().out.splitlines()[0].endswith("good  firing: jobs lost")


@pytest.mark.gate
async def test_replay_selects_by_tags(conf: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    tags = Configured(tmp_path).file(
        "[zookeeper:jobs]\nservers = zk2:2181\ntags = team=a\n[alert:good]\nclusters = team=a", "tags.conf"
    )
    store = Store(f"sqlite:///{tmp_path}/log.sqlite")
    await store.open()
    async with alerting(store, Clock(now_ms() - 3_600_000)) as services:
        await services.record(lost("prod", services.clock.at), lost("jobs", services.clock.at))
    await store.close()

    await asyncio.to_thread(program.main, ["alerts", "replay", "--route", "good", "-c", str(conf), "-c", str(tags)])

    message, _summary = capsys.readouterr().out.splitlines()
    assert message.endswith("good  firing: jobs lost")


@pytest.mark.parametrize(
    ("on", "is_terminal", "exit_code"), [("LOST", True, 130), ("LOST", False, 0), ("LOST, CRITICAL", True, 0)]
)
def test_only_a_hook_at_a_terminal_leaves_time_to_cancel(tmp_path, monkeypatch, capsys, on, is_terminal, exit_code):
    def press_ctrl_c(_seconds):
        raise KeyboardInterrupt

    trace = tmp_path / "has run"
    conf = tmp_path / "zkdash.conf"
    conf.write_text(
        f"[zookeeper:prod]\nservers = zk1:2181\n[alert:restart]\ntype = command\ncommand = touch '{trace}'\non = {on}\n"
    )
    monkeypatch.setattr("sys.stderr.isatty", lambda: is_terminal)
    monkeypatch.setattr("zkdash.cli.alerts.time", SimpleNamespace(sleep=press_ctrl_c))

    assert program.main(["alerts", "test", "restart", "-c", str(conf)]) == exit_code
    assert trace.exists() == (exit_code == 0)
    assert ("touch), and a test really runs it" in capsys.readouterr().err) == (exit_code != 0)
