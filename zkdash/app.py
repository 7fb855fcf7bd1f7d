"""The application: it starts all services in order, and stops them in reverse order."""

from __future__ import annotations

import argparse
import asyncio
import logging
import os
import resource
import socket
import sys
import time
from collections.abc import Awaitable, Callable
from typing import Any

import asab

from zkdash.access.audit import AuditLog
from zkdash.access.service import AccessService
from zkdash.alerts.service import AlertService
from zkdash.apps.rules import ApplicationRules
from zkdash.apps.service import ApplicationService
from zkdash.apps.znode_rules import ZnodeRules
from zkdash.common import StartError, local_shortage
from zkdash.common.clock import ClockWatch, now_ms
from zkdash.common.garbage import GarbageTuner
from zkdash.common.log import NOTICE, RepeatedWarning, color_only_terminals, get_logger
from zkdash.config import Config, SourceWatch, needs_restart
from zkdash.config.asab import hand_over
from zkdash.config.ini import ConfigError
from zkdash.ensemble.history import HistoryService
from zkdash.ensemble.history.state_log import ServerStateLog
from zkdash.ensemble.rolling_restart import LONGEST_MS
from zkdash.ensemble.rule_service import FiringRules, RuleLog, RuleService
from zkdash.ensemble.service import EnsembleService
from zkdash.recorder.service import RecorderService
from zkdash.replicas.relay import Relay
from zkdash.replicas.service import ABSENT_S, ReplicaService
from zkdash.replicas.zones import ZoneRules, state_of
from zkdash.sessions.service import SessionService
from zkdash.store import Store, incidents
from zkdash.store.errors import StoreUnavailable
from zkdash.timeline.service import EventService
from zkdash.web.server import WebServer
from zkdash.zookeeper.addresses import lookups_running
from zkdash.zookeeper.service import ClusterService
from zkdash.zookeeper.states import Severity

L = get_logger(__name__)

SWITCH_S = 0.0005
"""How long a busy thread may block the event loop before Python switches threads. Python's default is 5 ms."""

OPEN_FILES = 65_536
"""The limit of open files to ask for, which is enough for very many clusters and connections."""

WATCHDOG_S = 10
"""How often to check whether the event loop is blocked."""


class ZkDashApplication(asab.Application):  # type: ignore[misc]  # asab has no types
    """The zkdash application. `initialize()` starts the services in order, and `finalize()` stops them in reverse.

    asab would initialize services in reverse order and ignore their exceptions. Here, each step is awaited in order. If
    one fails, the services that have started are stopped, and the error is raised.
    """

    def __init__(self, config: Config, reload: Callable[[], Config], verbose: bool = False) -> None:
        self._reload = reload
        self._reloading: asyncio.Task[None] | None = None
        self._reload_again = False
        self._is_started = False
        """Whether zkdash has started. Until then, a SIGHUP is postponed."""
        self._to_stop: list[Callable[[], object]] = []
        self._recording: list[Callable[[], Awaitable[None]]] = []
        """The stop functions of the services that only run in the recording replica."""
        self._firing: list[tuple[str, str, str, Severity, int]] = []
        self.config = config
        self._started_with = config
        self.reload_trouble = ""
        self._replicas_changed_at = 0.0
        self._asked_to_stop = False
        self._garbage = GarbageTuner()
        self.sources = SourceWatch(lambda: self.config, lambda: self._on_hup(""))
        hand_over(config.asab, verbose=verbose)
        super().__init__(args=[])
        color_only_terminals(self.Logging.ConsoleHandler)
        log_shortages_briefly(self.Loop)

    def parse_arguments(self, args: list[str] | None = None) -> argparse.Namespace:
        """Do nothing: zkdash.cli parses the command line."""
        return argparse.Namespace(daemonize=False, kill=False)

    def _watchdog(self) -> None:
        """End the process if the event loop is blocked for longer than `[general] watchdog_threshold`.

        asab's own watchdog would also end it if the clock is set ahead, or after a pause of the machine.
        """
        last, blocked_s = self.LastOnTick60, 0
        while blocked_s < self.WatchdogThreshold:
            time.sleep(WATCHDOG_S)
            blocked_s = blocked_s + WATCHDOG_S if self.LastOnTick60 == last else 0
            last = self.LastOnTick60
        L.error("The event loop is blocked. zkdash ends.", struct_data={"seconds": blocked_s})
        os._exit(5)

    async def initialize(self) -> None:
        self.PubSub.subscribe("Application.hup!", self._on_hup)
        try:
            await self._start()
        except BaseException:
            await self.finalize()
            raise
        self._is_started = True
        if self._reload_again:
            self._on_hup("")
        self.PubSub.subscribe("Application.housekeeping!", self._on_housekeeping)
        self.PubSub.subscribe("Application.tick/60!", self._on_minute)

    async def _start(self) -> None:
        self._log_warnings()
        self.store = Store(self.config.store.url)
        await self.store.open()
        self._to_stop.append(self.store.close)

        self.audit = AuditLog(self.store)
        self.access = AccessService(self, self.store, self.audit)
        await self._begin(self.access)

        name = f"{socket.gethostname()}:{self.config.web.listen[0][1]}"
        self.replicas = ReplicaService(self.store, name, host=self)
        self._to_stop.append(self.replicas.stop)

        self.events = EventService(
            self,
            self.store,
            now=self.replicas.now,
            ahead_ms=lambda: self.replicas.ahead_ms,
            trouble_elsewhere=lambda: self.replicas.trouble,
        )
        self._to_stop.append(self.events.stop)

        self.clusters = ClusterService(self)
        self.alerts = AlertService(
            self, self.store, self.events, self.config.alerts, may_send=self.replicas.may_send, now=self.replicas.now
        )
        await self.alerts.start(sends=False)
        self._to_stop.append(self.alerts.stop)

        self.clock = ClockWatch(self._on_clock_set)
        await self._begin(self.clock)

        self._to_stop.append(self.clusters.stop)

        self.server_states = ServerStateLog(self, self.store)
        self.history = HistoryService(self, self.store, self.config.store.samples)
        self.recorder = RecorderService(self, self.store, self.events)
        self._to_stop.append(self._stop_recording)
        self._to_stop.append(self.history.stop)

        try:
            restarts = await self.server_states.restarts_since(now_ms() - LONGEST_MS)
        except StoreUnavailable as error:
            raise StartError(f"can't read which servers have restarted: {error}") from error
        self.ensemble = EnsembleService(self, self.clusters, hold=self.alerts.hold, restarts=restarts)
        log = RuleLog(self.events.record, self._rules_firing, lambda: self.ensemble.offline, expect=self.alerts.expect)
        self.rules = RuleService(
            self, log, self.config.rules, latest=self.ensemble.latest, together=self.clusters.together
        )
        await self._begin(self.rules)
        await self._begin(self.ensemble)

        self.apps = ApplicationService(self)
        await self._begin(self.apps)

        self.app_rules = ApplicationRules(self, log)
        await self._begin(self.app_rules)

        self.znode_rules = ZnodeRules(self, log)
        await self._begin(self.znode_rules)

        self.sessions = SessionService(self, self.store, log)
        self.zone_rules = ZoneRules(self, log)
        await self._begin(self.zone_rules)

        await self.replicas.start()
        if not self.replicas.records:  # else lead() has loaded them
            await self._load_rules()

        if not self.store.is_file:
            await self._begin(Relay(self, self.config.store.url, self.replicas, self.events, self.alerts, self.access))

        # The web server must stop before the clusters. Otherwise, pages would show all clusters as LOST at shutdown.
        self.web = WebServer(self, self.config.web)
        await self._begin(self.web)

        self.clusters.apply(self.config.clusters)
        self._garbage.start()
        self._to_stop.append(self._garbage.stop)
        await self._begin(self.sources)
        self._to_stop.append(self.replicas.hand_over)
        for url in self.web.urls:
            sys.stdout.write(f"zkdash: {url}\n")
        sys.stdout.flush()

    async def _begin(self, service: Any) -> None:
        """Start a service, and register it to be stopped by `finalize()`."""
        await service.start()
        self._to_stop.append(service.stop)

    async def lead(self, alongside: bool) -> None:
        """Start recording events and sending alerts. See ReplicaHost."""
        self._replicas_changed_at = time.monotonic()
        missing, _ = await asyncio.gather(self.events.start(alongside=alongside), self._load_rules())
        for rules in self._all_rules():
            rules.forget_resolved(missing)
        await self.alerts.start_sending(alongside=alongside)
        await self.history.stop()
        await self.history.start()
        for service in (self.server_states, self.sessions, self.recorder):
            await service.start()
            self._recording.append(service.stop)
        self._close_others()

    async def _load_rules(self) -> None:
        """Load the firing rules from the event log. Raises StartError."""
        try:
            rows = await self.store.read(incidents.firing_conditions)
        except StoreUnavailable as error:
            raise StartError(f"can't read which rules fire: {error}") from error
        self._firing = [
            (row["cluster"], row["rule"], row["subject"], Severity(row["severity"]), row["since"]) for row in rows
        ]
        for rules in self._all_rules():
            await rules.load()

    def _all_rules(self) -> tuple[FiringRules, ...]:
        return self.rules, self.app_rules, self.znode_rules, self.zone_rules, self.sessions

    def _close_others(self) -> None:
        """Close the incidents of clusters that no replica watches any more."""
        if self.replicas.difference or not self.config.kubernetes.is_known:
            return
        if self.store.is_file or time.monotonic() - self._replicas_changed_at > ABSENT_S:
            self.alerts.watch_only(cluster.name for cluster in self.config.clusters)

    @property
    def offline(self) -> str:
        return self.ensemble.offline

    @property
    def recording_trouble(self) -> str:
        return self.events.trouble

    def state_of(self, cluster: str) -> str:
        return state_of(self.clusters.get(cluster))

    async def tidy(self) -> None:
        await self.events.forget_recorded()

    async def replicas_changed(self) -> None:
        self._replicas_changed_at = time.monotonic()
        self.PubSub.publish("Replicas.changed!")

    async def _on_minute(self, _message: str) -> None:
        if self.replicas.records and not self.store.is_file:
            self._close_others()

    async def follow(self, in_time: bool) -> None:
        """Stop recording events and sending alerts. If `in_time`, also write the waiting events."""
        await self._stop_recording()
        await self.history.stop()
        await self.history.start(records=False)
        if in_time:
            await self.events.stop()
        await self.events.follow()
        await self.alerts.stop_sending()

    async def _stop_recording(self) -> None:
        while self._recording:
            await self._recording.pop()()

    def stop(self, exit_code: int | None = None) -> None:
        self._asked_to_stop = True
        super().stop(exit_code)

    async def main(self) -> None:
        """Wait for a request to stop, then stop all services. asab would take a second longer to do it."""
        if self._asked_to_stop:  # during the start, when asab ignores it
            self._stop_event.set()
        await self._stop_event.wait()
        await self.finalize()

    async def finalize(self) -> None:
        while self._to_stop:
            stop = self._to_stop.pop()
            try:
                await stop()  # type: ignore[misc]  # each of them is a coroutine function
            except Exception:
                L.exception("A service did not stop cleanly.")

    async def _rules_firing(self) -> list[tuple[str, str, str, Severity, int]]:
        """Return (cluster, rule, subject, severity, time when it began to fire) as last read from the log."""
        return self._firing

    def _on_clock_set(self, by_ms: int) -> None:
        L.log(NOTICE, "The clock was set.", struct_data={"seconds": round(by_ms / 1000)})
        self.alerts.clock_was_set()

    async def _on_housekeeping(self, message_type: str) -> None:
        await self.audit.prune(self.config.store.keep_audit_days)

    # SIGHUP, or a changed source of the configuration

    def _on_hup(self, message_type: str) -> None:
        self._reload_again = True
        if self._is_started and (self._reloading is None or self._reloading.done()):
            self._reloading = self.Loop.create_task(self._reload_configs())

    async def _reload_configs(self) -> None:
        """Reload the configuration, and again if another reload is requested in the meantime."""
        while self._reload_again:
            self._reload_again = False
            await self._reload_config()

    async def _reload_config(self) -> None:
        """Read and apply the configuration. Any error is logged and shown on every page."""
        doing = "read"
        try:
            config = await asyncio.to_thread(self._reload)
            self.sources.includes = config.includes
            doing = "applied"
            await self._apply(config)
        except ConfigError as error:
            self.sources.includes = error.includes
            self.reload_trouble = str(error)
            L.error("The configuration was not reloaded.", struct_data={"errors": str(error)})
        except Exception as error:
            # Its text may contain a secret, so it's only shown in the log.
            self.reload_trouble = (
                f"zkdash failed while it {doing} it ({type(error).__name__}): its log has the details."
            )
            L.exception("The configuration was not reloaded, or only in part.")
        else:
            self.reload_trouble = self._needs_restart()
            L.log(NOTICE, "Configuration reloaded.", struct_data={"clusters": len(config.clusters)})
        self.PubSub.publish("Clusters.changed!")

    async def _apply(self, config: Config) -> None:
        self.config = config
        self._log_warnings()
        self.access.reload(config.access)
        self.alerts.reload(config.alerts)
        self.rules.reload(config.rules)
        self.clusters.apply(config.clusters)
        self._replicas_changed_at = time.monotonic()
        if self.replicas.records:
            self._close_others()

    def _log_warnings(self) -> None:
        for warning in self.config.warnings:
            L.warning("The configuration should be corrected.", struct_data={"warning": warning})

    def _needs_restart(self) -> str:
        """Return a sentence that lists the changed sections that need a restart; empty if there are none."""
        sections = [f"[{name}]" for name in needs_restart(self._started_with, self.config)]
        return f"Restart zkdash to apply the changes in {' and '.join(sections)}." if sections else ""


def log_shortages_briefly(loop: asyncio.AbstractEventLoop) -> None:
    """Log errors such as "too many open files" once a minute. asyncio would log hundreds of tracebacks a second."""
    warn = RepeatedWarning(L, "zkdash has run out of a resource.")
    log_error = loop.get_exception_handler() or asyncio.AbstractEventLoop.default_exception_handler

    def log(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        error = context.get("exception")
        if isinstance(error, OSError) and (shortage := local_shortage(error)):
            warn(error=shortage)
        elif isinstance(error, ValueError) and "_start_serving" in repr(context.get("handle")):
            pass  # after a shortage, asyncio tries to accept connections again, even if zkdash has stopped meanwhile
        else:
            log_error(loop, context)

    loop.set_exception_handler(log)


def raise_open_files_limit() -> None:
    """Raise the soft limit of open files, which is often 1,024, to OPEN_FILES or the hard limit."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = OPEN_FILES if hard == resource.RLIM_INFINITY else min(OPEN_FILES, hard)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))


def run(config: Config, reload: Callable[[], Config], *, verbose: bool = False) -> int:
    """Run zkdash until it's stopped, and return the exit code. Raises StartError if it can't start."""
    sys.setswitchinterval(SWITCH_S)
    raise_open_files_limit()
    asyncio.set_event_loop(asyncio.new_event_loop())  # asab asks for the current loop, and there is none yet
    app = ZkDashApplication(config, reload, verbose)
    code = app.run()
    exit_code = code if isinstance(code, int) else 1
    if lookups_running():
        # Python would wait up to a minute for threads that are stuck in a name lookup.
        logging.shutdown()
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(exit_code)
    return exit_code
