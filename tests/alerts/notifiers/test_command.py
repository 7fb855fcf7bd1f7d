"""The command notifier, which runs a program for each message."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import json
import os
import shlex
import signal
import sys
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import AsyncMock

import psutil
import pytest

from tests.support.builders.messages import NOW, delivery, message
from tests.support.deadlines import brief_s, patience_s
from tests.support.processes.forked import REPO
from tests.support.until import until
from zkdash.alerts.notifiers import SendResult
from zkdash.alerts.notifiers.command import CommandSettings
from zkdash.common.output_pipe import OutputPipe
from zkdash.common.tasks import cancel
from zkdash.demo import wait_until


async def run(script: str, timeout_s: float = 0.0, payload: str = "{}", **environment: str) -> SendResult:
    words = ("/bin/sh", "-c", script)
    settings = CommandSettings(words, tuple(environment.items()), timeout_s or patience_s())
    return await settings.send(delivery(payload), message(), NOW)


async def test_program_gets_the_message_and_accepts_it_with_exit_code_0(tmp_path: Path) -> None:
    payload = json.dumps(message())
    answer = await run(f"cat > {shlex.quote(str(tmp_path / 'got'))}; echo thanks", payload=payload)
    assert (answer.status, answer.error, answer.response) == (0, "", "thanks\n")
    assert (tmp_path / "got").read_text() == payload


@pytest.mark.parametrize(("code", "permanent"), [(1, False), (75, False), (64, True), (78, True)])
async def test_nonzero_exit_code_means_not_delivered(code: int, permanent: bool) -> None:
    answer = await run(f"echo broken >&2; exit {code}")
    assert answer.error == f"exited with code {code}"
    assert (answer.status, answer.permanent, answer.response) == (code, permanent, "broken\n")
    assert (answer.may_have_run, answer.was_killed) == (code != 75, False)


async def test_line_endings_of_ssh_are_not_shown_as_escapes() -> None:
    assert (await run(r"printf 'Permission denied\r\n' >&2")).response == "Permission denied\n"


async def test_signal_that_killed_the_program_is_reported() -> None:
    answer = await run("kill -KILL $$")
    assert (answer.error, answer.may_have_run, answer.was_killed) == ("killed by signal SIGKILL", True, True)


@pytest.mark.parametrize(("fields", "output"), [({}, "unset\n"), ({"already_resolved": True}, "1\n")])
async def test_only_a_late_message_is_marked(fields, output):
    settings = CommandSettings(("/bin/sh", "-c", "echo ${ZKDASH_ALREADY_RESOLVED-unset}"), timeout_s=patience_s())
    assert (await settings.send(delivery("{}"), {**message(), **fields}, NOW)).response == output


async def test_program_does_not_inherit_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SECRET_OF_ZKDASH", "sesame")
    answer = await run("env | cut -d= -f1 | sort; pwd", TOKEN="sesame-token")
    names = [name for name in answer.response.split() if name not in {"_", "PWD", "OLDPWD", "SHLVL"}]
    assert names == ["LANG", "PATH", "TOKEN", "ZKDASH_DELIVERY", "ZKDASH_KIND", "ZKDASH_ROUTE", "/"]


@pytest.mark.slow
async def test_program_that_exceeds_the_timeout_is_killed_with_its_children(tmp_path: Path) -> None:
    file, deadline_s = tmp_path / "child", brief_s()
    file.touch()
    while not (child := file.read_text().strip()):  # on a busy machine, it may be killed before it has a child
        answer = await run(f"sleep 1000 & echo $! > {file}; trap '' TERM; sleep 1000", timeout_s=deadline_s)
        assert answer.error == f"timed out after {deadline_s:g} s and was killed"
        deadline_s *= 2
    await until(lambda: is_gone(child), what="the program's child to end")


def is_gone(pid: str) -> bool:
    """Return whether a process has ended, even if its new parent hasn't reaped it yet."""
    try:
        return psutil.Process(int(pid)).status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


class Child:
    """A background process that keeps all pipes. On request, it writes more than a pipe holds, and ends."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        (folder / "pid").touch()
        work = "until [ -e go ]; do sleep 0.05; done; head -c 3000000 /dev/zero && echo late >&2 && touch survived"
        self.script = f"cd {shlex.quote(str(folder))}; exec 3<&0; ({work}) <&3 & echo $! > pid"

    def read_pid(self) -> str:
        return (self._folder / "pid").read_text().strip()

    async def check_survives_writing(self) -> None:
        (self._folder / "go").touch()
        await until(lambda: is_gone(self.read_pid()), what="the child to end")
        assert (self._folder / "survived").exists()


@pytest.fixture
def child(tmp_path: Path) -> Iterator[Child]:
    child = Child(tmp_path)
    yield child
    if (pid := child.read_pid()) and not is_gone(pid):
        with contextlib.suppress(ProcessLookupError):
            os.kill(int(pid), signal.SIGKILL)


@pytest.mark.parametrize("code", [0, 1])
async def test_background_processes_keep_running_and_do_not_delay_the_result(child: Child, code: int) -> None:
    answer = await run(f"{child.script}; echo done; exit {code}")
    assert (answer.status, answer.response) == (code, "done\n")
    await child.check_survives_writing()


@pytest.mark.gate
async def test_background_process_with_unread_input_costs_no_open_files(child: Child) -> None:
    open_files = psutil.Process().num_fds()
    assert (await run(child.script, payload="y" * 1_000_000)).status == 0
    await until(lambda: psutil.Process().num_fds() <= open_files, what="the pipes to be closed")
    await child.check_survives_writing()


@pytest.mark.long
async def test_background_process_can_write_after_zkdash_was_killed_with_its_group(child: Child) -> None:
    code = (
        "import asyncio, os, sys; from tests.alerts.notifiers.test_command import run; "
        "asyncio.run(run(sys.argv[1])); os.killpg(os.getpid(), 9)"
    )
    sender = await asyncio.create_subprocess_exec(
        sys.executable, "-c", code, child.script, cwd=REPO, start_new_session=True
    )
    assert await sender.wait() == -signal.SIGKILL
    await child.check_survives_writing()


async def test_cancellation_kills_a_running_program_with_its_children(child: Child) -> None:
    sending = asyncio.create_task(run(f"cat; {child.script}; wait"))
    await until(child.read_pid, what="the child to start")
    await cancel(sending)
    await until(lambda: is_gone(child.read_pid()), what="the child to end")


async def test_cancellation_after_the_exit_kills_nothing(child: Child, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(OutputPipe, "wait_for_end", AsyncMock(side_effect=asyncio.CancelledError))
    with pytest.raises(asyncio.CancelledError):
        await run(child.script)
    await child.check_survives_writing()


@pytest.mark.gate
async def test_output_of_a_program_is_limited() -> None:
    answer = await run("head -c 30000000 /dev/zero | tr '\\0' x", payload="y" * 1_000_000)
    assert (answer.status, answer.error) == (0, "")
    assert len(answer.response.encode()) <= 2048
    assert len(answer.request.encode()) <= 2048


async def test_secrets_are_removed_from_the_output() -> None:
    answer = await run("echo token=$TOKEN", payload='{"x": "sesame-token"}', TOKEN="sesame-token")
    assert "sesame" not in repr(answer)
    assert answer.response == "token=(hidden)\n"


async def test_missing_program_is_reported() -> None:
    settings = CommandSettings(("/nowhere/page", "sesame"))
    answer = await settings.send(delivery("{}"), message(), NOW)
    assert (answer.error, answer.permanent) == ("/nowhere/page can't be run: no such file or directory", True)
    assert "sesame" not in repr(settings)


async def test_program_that_ends_before_its_input_arrives_leaves_no_error_in_the_log(caplog, monkeypatch):
    create_process = asyncio.create_subprocess_exec

    async def create_ended_process(*words, **options):
        process = await create_process(*words, **options)
        wait_until(lambda: is_gone(process.pid), patience_s(), "its end")  # it blocks, so that asyncio doesn't notice
        return process

    monkeypatch.setattr(asyncio, "create_subprocess_exec", create_ended_process)
    answers = [await run("sleep 0.05") for _ in range(2)]  # during the second, asyncio lets go of the first
    gc.collect()
    assert ([answer.error for answer in answers], caplog.text) == (["", ""], "")
