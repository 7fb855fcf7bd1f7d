"""A reload that fails, for whatever reason, is logged and shown; the real application without its services."""

from __future__ import annotations

import asyncio
import threading
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest import mock

import pytest

from tests.support.deadlines import patience_s
from tests.support.fakes.bus import Bus
from tests.support.website.signed import by_password, user
from zkdash.access.passwords import Users
from zkdash.app import ZkDashApplication
from zkdash.config import Config
from zkdash.config.kubernetes import Kubernetes
from zkdash.config.store import StoreConfig
from zkdash.config.web import WebConfig
from zkdash.platform import Platform

CONFIG = Config(clusters=(), web=WebConfig(), store=StoreConfig(url="sqlite:///x"))


class Reloading:
    """What a reload uses of the application. `read` returns the configuration on disk, or raises."""

    def __init__(self) -> None:
        self.bus = Bus("Clusters.changed!")
        self.disk: Config | Exception = CONFIG
        self.clusters = mock.Mock(names=list)
        peers = mock.Mock(what_differs="", running_replicas=())
        self.platform: Any = SimpleNamespace(
            bus=self.bus, config=CONFIG, reload_trouble="", clusters=self.clusters,
            access=mock.Mock(), server_rules=mock.Mock(), alerts=mock.Mock(),
            replicas=mock.Mock(is_active=True, is_another_active=False, peers=peers),
            store=mock.Mock(is_file=True),
            renames=mock.Mock(prepare=mock.AsyncMock(), leave_out_waiting=lambda config: config),
        )  # fmt: skip
        for name in ("apply", "start_watching", "_close_incidents_of_unwatched_clusters"):
            setattr(self.platform, name, partial(getattr(Platform, name), self.platform))
        self.app: Any = SimpleNamespace(
            _load_config=self._read, _initial_config=CONFIG, _bus=self.bus, platform=self.platform, sources=mock.Mock()
        )
        self.app._reload_lock = asyncio.Lock()
        self.app._named_file_error = ""
        for name in ("_on_hup", "_reload_while_requested", "_reload_config", "_apply", "_report_reload_trouble"):
            setattr(self.app, name, partial(getattr(ZkDashApplication, name), self.app))
        self.app._reload_and_wait = partial(ZkDashApplication._reload_and_wait, self.app)
        self.app._change_config = partial(ZkDashApplication._change_config, self.app)
        self.app._describe_needed_restart = partial(ZkDashApplication._describe_needed_restart, self.app)

    def _read(self) -> Config:
        if isinstance(self.disk, Exception):
            raise self.disk
        return self.disk

    async def __call__(self, disk: Config | Exception) -> str:
        """Reload what is on disk; returns the trouble that pages show."""
        self.disk = disk
        heard = len(self.bus.heard["Clusters.changed!"])
        await ZkDashApplication._reload_config(self.app)
        assert len(self.bus.heard["Clusters.changed!"]) > heard  # pages are drawn again
        return str(self.platform.reload_trouble)


async def test_an_unexpected_error_is_logged_and_shown_without_its_text(caplog: pytest.LogCaptureFixture) -> None:
    reload = Reloading()
    assert "TypeError" in (said := await reload(TypeError("hunter2")))
    assert "its log has the details" in said
    assert "hunter2" not in said
    assert caplog.records[-1].exc_info
    assert reload.platform.config is CONFIG
    assert await reload(CONFIG) == ""


async def test_reload_reaches_access_alerts_rules_and_clusters() -> None:
    reload = Reloading()
    assert await reload(CONFIG) == ""
    reload.platform.access.reload.assert_called_once_with(CONFIG.access)
    reload.platform.alerts.reload.assert_called_once_with(CONFIG.alerts)
    reload.platform.server_rules.forget_quiet_clusters.assert_called_once_with()
    reload.clusters.apply.assert_called_once_with(CONFIG.clusters)


async def test_error_while_applying_is_shown_until_a_reload_succeeds() -> None:
    reload = Reloading()
    reload.clusters.apply.side_effect = OSError("no more files")
    assert "failed while it applied it" in await reload(CONFIG)
    reload.clusters.apply.side_effect = None
    assert await reload(CONFIG) == ""


async def test_error_while_applying_a_named_file_is_shown_until_one_is_applied() -> None:
    reload = Reloading()
    reload.app._reload_error = ""
    reload.clusters.apply.side_effect = [OSError("no more files"), None]
    await ZkDashApplication._use_named_files(reload.app, {})
    assert "a changed file" in reload.platform.reload_trouble
    await ZkDashApplication._use_named_files(reload.app, {})
    assert reload.platform.reload_trouble == ""


@pytest.mark.gate
async def test_contents_from_before_a_reload_are_not_applied_after_it() -> None:
    reload = Reloading()
    async with reload.app._reload_lock:
        waiting = asyncio.create_task(ZkDashApplication._use_named_files(reload.app, {}), eager_start=True)
        await reload(replace(CONFIG))
    await waiting
    reload.clusters.apply.assert_called_once()


async def test_reload_keeps_the_users_of_a_truncated_file(tmp_path: Path) -> None:
    reload = Reloading()
    access = reload.platform.access
    access.config, access.users = by_password(tmp_path, user("ada")), Users()
    access.users.apply_config(access.config)
    (tmp_path / "users").write_text("")
    await reload(replace(CONFIG, access=access.config.with_users(())))
    assert reload.platform.config.access.users == access.config.users


async def test_a_sighup_during_the_start_is_processed_after_it() -> None:
    app = Reloading().app
    app.Loop, app._reload_task, app._reload_requested, app._is_started = asyncio.get_running_loop(), None, False, False
    reloads: list[bool] = []

    async def start() -> None:
        app._bus.PubSub.publish("Application.hup!")
        await asyncio.sleep(0)

    async def reload_configs() -> None:
        reloads.append(app._is_started)

    app._start, app._reload_while_requested = start, reload_configs
    await ZkDashApplication.initialize(app)
    await app._reload_task
    assert reloads == [True]


async def test_file_changed_during_reload_is_read_again() -> None:
    reload = Reloading()
    app = reload.app
    app.Loop, app._reload_task, app._is_started = asyncio.get_running_loop(), None, True
    has_read, may_return = threading.Event(), threading.Event()

    def read() -> Config:
        config = reload._read()
        has_read.set()
        assert may_return.wait(patience_s())
        return config

    app._load_config = read
    app._on_hup("")
    assert await asyncio.to_thread(has_read.wait, patience_s())
    reload.disk = changed = replace(CONFIG, warnings=("changed",))
    app._on_hup("")
    may_return.set()
    await app._reload_task
    assert reload.platform.config is changed


async def test_options_that_each_request_reads_need_no_restart() -> None:
    web = WebConfig(public_url="https://x.example", editor="https://y.example{path}", hosts=("z",), components=True)
    assert await Reloading()(replace(CONFIG, web=web)) == ""


async def test_options_requiring_a_restart_are_shown_until_then() -> None:
    reload = Reloading()
    changed = replace(CONFIG, web=WebConfig(public_url="https://x.example/zk", base_path="/zk"))
    assert await reload(changed) == "Restart zkdash to apply the changes in [web]."
    assert await reload(changed) == "Restart zkdash to apply the changes in [web]."
    assert reload.platform.needs_restart
    assert await reload(TypeError()) == reload.platform.reload_error
    assert not reload.platform.needs_restart
    assert await reload(CONFIG) == ""


async def test_incidents_of_removed_clusters_are_closed_once_the_clusters_of_kubernetes_are_known() -> None:
    reload = Reloading()
    unknown = Kubernetes()
    unknown.is_known = False
    await reload(replace(CONFIG, kubernetes=unknown))
    reload.platform.alerts.watch_only.assert_not_called()
    await reload(CONFIG)
    reload.platform.alerts.watch_only.assert_called_once()


@pytest.mark.gate
async def test_with_postgresql_incidents_are_closed_only_after_replicas_have_agreed_for_a_while(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    reload = Reloading()
    app, closed = reload.platform, reload.platform.alerts.watch_only
    app.store.is_sqlite = False
    await reload(CONFIG)
    await Platform.on_replicas_changed(app)  # one that knew more clusters may have stopped
    Platform._on_minute(app, "")
    closed.assert_not_called()
    monkeypatch.setattr("zkdash.platform.RESTART_GRACE_S", -1.0)
    app.replicas.peers.what_differs = "configurations"
    Platform._on_minute(app, "")
    closed.assert_not_called()
    app.replicas.peers.what_differs = ""
    Platform._on_minute(app, "")
    closed.assert_called_once()


async def test_warnings_of_a_reloaded_configuration_are_logged(caplog: pytest.LogCaptureFixture) -> None:
    await Reloading()(replace(CONFIG, warnings=("prdo matches no cluster",)))
    assert "The configuration should be corrected." in caplog.messages
