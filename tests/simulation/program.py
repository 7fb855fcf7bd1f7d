"""Run the whole of zkdash and a story on one event loop. The clock and the network must have been replaced before."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import logging
import random
import secrets
import traceback
import uuid
from pathlib import Path

import asab
from asab.abc.singleton import Singleton

import zkdash.alerts.service
import zkdash.app
import zkdash.store
import zkdash.web.server
from tests.simulation.outcome import Finding, Outcome
from tests.simulation.scripts import Scripts
from tests.simulation.servers import ScriptedEnsemble
from tests.simulation.stories import Story, write
from tests.simulation.world import World
from tests.support.fakes.broken_store import failing_commits
from tests.support.services.stores import compile_statements_once
from zkdash.alerts.notifiers import command, discord, webhook
from zkdash.app import ZkDashApplication
from zkdash.cli import run as run_command
from zkdash.common.bus import Bus
from zkdash.store.sqlite_connection import SqliteConnection

_PORT = 2180
_RECEIVERS_PORT = 9000
_WARM_UP = write("maintain 5", "kill 1 2", 25, "acknowledge", "start 1 2", 10, has_kafka=True)
"""It imports and compiles most of what stories need."""
_empty_store = b""


def prepare(folder: Path) -> None:
    """Do once what each story would do again, and take away zkdash's threads."""
    global _empty_store
    _run_sqlite_in_place()
    compile_statements_once()
    _send_discord_to_the_receivers()
    webhook.run_limited_async = lambda function, *arguments: asyncio.sleep(0, function(*arguments))
    command._EXIT_POLL_INTERVAL_S = 0.2  # a script that hangs for minutes would cost seconds of CPU
    ZkDashApplication._watchdog = lambda _self: None
    asyncio.run = lambda coroutine: coroutine.close()  # discovery's first query, which the next poll repeats
    zkdash.web.server.load_templates = lambda: asyncio.sleep(0)  # stories only use the API

    logging.Logger.callHandlers = lambda _logger, _record: None

    with contextlib.closing(asyncio.new_event_loop()) as loop:
        store = zkdash.store.Store(f"sqlite:///{folder}/empty.sqlite")
        loop.run_until_complete(store.open())
        loop.run_until_complete(store.close())
    _empty_store = (folder / "empty.sqlite").read_bytes()

    outcome = play(_WARM_UP, folder)
    assert not outcome.errors, outcome.tell(outcome.errors)
    gc.collect()
    gc.freeze()


def _run_sqlite_in_place() -> None:
    async def execute(_connection, function, *arguments, **options):
        await asyncio.sleep(0)
        return function(*arguments, **options)

    async def connect(connection):
        connection._connection = connection._connection or connection._connector()
        connection._connection.execute("PRAGMA synchronous = OFF")
        return connection

    SqliteConnection._execute = execute
    SqliteConnection.__await__ = lambda connection: connect(connection).__await__()
    SqliteConnection.stop = lambda _connection: None
    zkdash.store._join_threads = lambda *_arguments: None


def _send_discord_to_the_receivers() -> None:
    """Each post also gets the message that it was made from, so that the judge knows which alerts it's about."""
    build_content = discord.build_content

    def build_content_with_message(service, delivery, message):
        return build_content(service, delivery, message) | message

    discord.build_content = build_content_with_message
    discord._WEBHOOKS_URL = f"http://127.0.0.1:{_RECEIVERS_PORT}/discord"


def play(story: Story, folder: Path) -> Outcome:
    """Only once after `prepare`, in a child process: zkdash keeps caches, which would make stories differ."""
    _make_random_numbers_repeat(story.seed)
    (folder / "zkdash.sqlite").write_bytes(_empty_store)
    dash = _ZkDashOnThisLoop(folder)
    with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner, (folder / "output").open("w") as output:
        asyncio.set_event_loop(runner.get_loop())
        world = World(story, ScriptedEnsemble, dash, receivers_port=_RECEIVERS_PORT)
        Scripts(world.outcome, world.now).install()
        logging.Logger.callHandlers = lambda _logger, record: _note_traceback(world, record)
        try:
            with contextlib.redirect_stdout(output):
                runner.run(world.play())
        except Exception:
            world.outcome.errors.append(Finding("error", world.now(), traceback.format_exc()))
    Singleton.delete(ZkDashApplication)
    return world.outcome


def _make_random_numbers_repeat(seed: int) -> None:
    random.setstate(random.Random(seed).getstate())
    random.seed = lambda *_arguments: None  # asab would seed it again, from the system
    ids = random.Random(seed)
    uuid.uuid4 = lambda: uuid.UUID(int=ids.getrandbits(128), version=4)
    secrets.token_bytes = lambda count=32: ids.randbytes(count)
    # With the shared generator, one more message would shift every later probe.
    zkdash.alerts.service.AlertService.__init__.__kwdefaults__["chance"] = random.Random(seed).random


def _note_traceback(world: World, record: logging.LogRecord) -> None:
    if record.exc_info or (record.name.startswith(("asyncio", "asab")) and record.levelno >= logging.ERROR):
        world.outcome.errors.append(Finding("error", world.now(), logging.Formatter().format(record)))


class _ZkDashOnThisLoop:
    url = f"http://127.0.0.1:{_PORT}"

    def __init__(self, folder: Path) -> None:
        self._file = folder / "zkdash.conf"
        self._head = f"[web]\nlisten = 127.0.0.1:{_PORT}\n[store]\nurl = sqlite:///{folder}/zkdash.sqlite\n"
        self._head += "[zookeeper]\nadmin = off\n"
        self._app: ZkDashApplication | None = None
        self._full_disk = contextlib.ExitStack()

    async def start(self, config: str) -> None:
        self._file.write_text(self._head + config)
        options = run_command.parser().parse_args(["-c", str(self._file)])
        read_config = run_command.make_config_reader(options, {"STATE_DIRECTORY": str(self._file.parent)})
        if self._app is None:
            self._app = ZkDashApplication(read_config(), read_config)
            self._app.Loop.create_task(self._app._run_time_governor())
        else:
            self._forget_last_run(self._app)
            self._app._initial_config = read_config()
        await self._app.initialize()

    def _forget_last_run(self, app: ZkDashApplication) -> None:
        services = app.Services.items()
        app.Services = {name: service for name, service in services if not service.__module__.startswith("zkdash")}
        app.PubSub = asab.PubSub(app)
        app._bus = Bus(app.PubSub)

    async def reload(self, config: str) -> None:
        self._file.write_text(self._head + config)
        assert await self._app._reload_and_wait(), self._app._reload_error

    async def stop(self) -> None:
        await self._app.finalize()

    def set_disk_full(self, is_full: bool) -> None:
        self._full_disk.close()
        if is_full:
            self._full_disk.enter_context(failing_commits(self._app.platform.store))
