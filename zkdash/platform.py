"""All services of one zkdash. They are built, started, handed over and stopped here, in an order that matters."""

from __future__ import annotations

import asyncio
import socket
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from importlib import import_module

from aiohttp import web

from zkdash.access.audit import AuditLog
from zkdash.access.service import AccessService
from zkdash.access.sign_in_setup import finish_setup
from zkdash.alerts.causes import get_cause_name
from zkdash.alerts.heartbeat import Heartbeat
from zkdash.alerts.incidents import NEW_ADDRESSES_REASON
from zkdash.alerts.service import AlertService
from zkdash.alerts.tracker import Condition
from zkdash.apps.memory import KEEP_UNSEEN_DAYS, ApplicationMemory
from zkdash.apps.rule_service import ApplicationRules
from zkdash.apps.service import ApplicationService
from zkdash.apps.znode_rules import ZnodeRules
from zkdash.common import StartError
from zkdash.common.bus import HOUSEKEEPING, MINUTE, Bus
from zkdash.common.clock import ClockWatch, now_ms
from zkdash.common.files import remove_drafts
from zkdash.common.log import NOTICE, get_logger
from zkdash.common.services import RunningServices, Services
from zkdash.config import Config
from zkdash.config.clusters import ClusterConfig
from zkdash.config.edits import ConfigEdits
from zkdash.config.sign_in_file import find_setup_files
from zkdash.config.topics import CONFIG_NOTICES_CHANGED
from zkdash.context import App
from zkdash.ensemble.comebacks import recall_presence
from zkdash.ensemble.failures import ProvenOutage
from zkdash.ensemble.names import map_to_brief_names
from zkdash.ensemble.offline import OwnProblem
from zkdash.ensemble.service import EnsembleService
from zkdash.features import FEATURES
from zkdash.history import HistoryService
from zkdash.history.state_log import RECENT_RESTARTS_MS, ServerStateLog
from zkdash.renames.kubernetes import restore_discovered_names
from zkdash.renames.service import RenameService
from zkdash.replicas.peers import RESTART_GRACE_S
from zkdash.replicas.relay import Relay
from zkdash.replicas.rule_service import ZoneRules
from zkdash.replicas.service import ReplicaService
from zkdash.replicas.topics import REPLICAS_CHANGED
from zkdash.replicas.zones import get_local_cluster_state
from zkdash.rules.engine import FiringRule, RuleEngine, RuleLog
from zkdash.rules.firing import RuleKey
from zkdash.rules.rule import CauseGroup
from zkdash.rules.service import ServerRules
from zkdash.status.application_causes import ReadExpiries, read_no_expiries
from zkdash.status.blindness import BlindPeriods
from zkdash.status.outage_log import OutageLog
from zkdash.status.recorder import OutageRecorder
from zkdash.status.service import StatusService
from zkdash.store import Store, access, applications, events, incidents, outages, server_history
from zkdash.store.backup import database_file
from zkdash.store.errors import StoreUnavailable
from zkdash.store.lock import lock_database, note_listen_argument
from zkdash.store.queries import find_row
from zkdash.store.retention import Retention
from zkdash.store.rows import from_row, to_row
from zkdash.store.schema import feed_identity
from zkdash.timeline.events import Event
from zkdash.timeline.renames import RenameNotice, RetiredHistory
from zkdash.timeline.service import EventService
from zkdash.timeline.topics import EVENT_RECORDED
from zkdash.web.app import create_site
from zkdash.zookeeper.service import ClusterService

L = get_logger(__name__)

PREDECESSOR_TIMEOUT_S = 5.0
"""How long a start waits for another zkdash on its SQLite database, which may have just been told to stop."""


class Platform:
    """The services that all features build on, with the features. It's the website's `Dashboard` and a `ReplicaHost`.

    Nothing runs until `start()`. Tests pass their own `clusters` and `ensemble_type`, which need no network.
    """

    def __init__(
        self,
        bus: Bus,
        config: Config,
        clusters: ClusterService,
        *,
        ensemble_type: type[EnsembleService] = EnsembleService,
        features: Iterable[str] = FEATURES,
    ) -> None:
        self.bus = bus
        self.config = config
        self.clusters = clusters
        self.reload_trouble = ""
        self.reload_error = ""
        self.needs_restart = False
        self.config_edits = ConfigEdits(self._get_config, lambda: bus.publish(CONFIG_NOTICES_CHANGED))
        self.reload: Callable[[], Awaitable[bool]] | None = None
        self.change_config: Callable[[Callable[[Config], Awaitable[Config]]], Awaitable[None]] | None = None
        self._replicas_changed_at = 0.0
        self._has_started_watching = False
        self._running_services = RunningServices()
        self._running_features = RunningServices()
        self._running_while_active = RunningServices()

        self.ensemble = ensemble_type(bus, self._get_config, clusters, self._hold_alerts)
        self.status = StatusService(bus, self)
        self._build_storage()
        self._build_outages()
        self.renames = RenameService(bus, self)
        self._build_rules()
        self.heartbeat = Heartbeat(
            bus,
            self._get_config,
            is_watching=self._is_watching,
            is_sending=lambda: self.alerts.is_sending,
            has_undelivered_alert=self.alerts.current.has_undelivered_critical_alert,
        )
        self._add_features(features)
        HOUSEKEEPING.subscribe(bus, self._forget_removed_clusters)
        EVENT_RECORDED.subscribe(bus, self._end_rules_about_former_servers)

    def _get_config(self) -> Config:
        return self.config

    def _is_watched(self, name: str) -> bool:
        """Return whether a cluster is watched, or will be as soon as zkdash has started."""
        if self.clusters.get(name) is not None or any(cluster.name == name for cluster in self.config.clusters):
            return True
        return any(name in cluster.former_names for cluster in self.renames.waiting)

    def _is_watching(self) -> bool:
        """Return whether any cluster is watched, and zkdash trusts what it sees enough to alert on it."""
        return bool(self.clusters.names()) and not self.alerts.hold_reason

    def _count_own_sessions(self, cluster: str, at: int) -> int:
        """Count the sessions that all replicas kept open on a cluster's servers at a time (UTC ms)."""
        replica_count = sum(cluster in replica.watched_clusters for replica in self.replicas.peers.running_replicas)
        paths_then = self.events.cluster_log.list_neighbours(cluster, at, at)
        removed_path_count = len(paths_then) - len(self.clusters.on_same_ensemble(cluster))
        return (self.clusters.count_sessions_on_ensemble(cluster) + removed_path_count) * max(replica_count, 1)

    def _build_storage(self) -> None:
        """Build the store, and the services that write to it."""
        self.store = Store(self.config.store.url)
        self.audit = AuditLog(self.store)
        self.access = AccessService(self.bus, self._get_config, self.store, self.audit)

        _, web_port = self.config.web.listen[0]
        self.replicas = ReplicaService(self.store, name=f"{socket.gethostname()}:{web_port}", host=self)
        self.events = EventService(
            self.bus,
            self.store,
            now=self.replicas.event_clock.read_ms,
            clock_offset_ms=lambda: self.replicas.event_clock.offset_ms,
            active_replica_error=lambda: self.replicas.active_replica_error,
            lease_error=lambda: self.replicas.lease_error,
        )
        self.alerts: AlertService = AlertService(
            self.bus,
            self.store,
            self.events,
            self.config.alerts,
            config=self._get_config,
            clusters=self.clusters,
            ensemble=self.ensemble,
            zones=self.replicas.zones,
            replicas_differ=lambda: self.replicas.peers.config_differed_recently,
            may_send=lambda: self.replicas.may_send(from_memory=self.events.live_store.is_in_memory),
            is_watched=self._is_watched,
            describe_status=self.status.describe_for_message,
            describe_recovery=lambda alert: self.outage_recorder.describe_recovery(alert),
            on_rule_handed_over=self._continue_rule,
            now=self.replicas.event_clock.read_ms,
        )
        self.server_states = ServerStateLog(self.bus, self.store, self.clusters, self.ensemble)
        self.history = HistoryService(
            self.bus, self.store, self.config.store.samples, count_own_sessions=self._count_own_sessions
        )

        self.retention = Retention(self.bus, self.store, self._get_config, now=self.replicas.event_clock.read_ms)
        self.retention.add(events.prune, events.prune_runs, days=lambda config: config.store.keep_events_days)
        self.retention.add(server_history.prune_state_changes, days=lambda config: config.store.keep_events_days)
        self.retention.add(
            access.prune_audit_entries, access.prune_shares, days=lambda config: config.store.keep_audit_days
        )

    def _build_outages(self) -> None:
        now = self.replicas.event_clock.read_ms
        self.blind_periods = BlindPeriods(self.store, now)
        self.read_expiries: ReadExpiries = read_no_expiries
        self.outage_recorder: OutageRecorder = OutageRecorder(
            self.bus,
            self,
            is_active=lambda: self.replicas.is_active,
            is_watched=lambda name: self._is_watched(name) or self.config.may_have_cluster(name),
            now=now,
        )
        self.outages = OutageLog(self, self.outage_recorder, now)
        self.retention.add(outages.prune, days=lambda config: config.store.keep_events_days)

    def _build_rules(self) -> None:
        log = RuleLog(
            self.events.record,
            offline=lambda: self.ensemble.offline,
            set_pending=self.alerts.current.set_pending_rules,
            name_servers=lambda cluster: map_to_brief_names(self.ensemble.latest(cluster)),
        )
        self.rules = RuleEngine(self.bus, self._get_config, self.clusters, log)
        self.server_rules = ServerRules(self.bus, self.clusters, self.ensemble, self.rules)
        self.app_memory = ApplicationMemory(self.bus, self.store, self.renames.get_current_name)
        self.retention.add(applications.prune, days=lambda _config: KEEP_UNSEEN_DAYS)
        self.apps = ApplicationService(self.bus, self._get_config, self.clusters, self.app_memory, self.rules)
        self.app_rules = ApplicationRules(self.bus, self.clusters, self.apps, self.rules)
        self.znode_rules = ZnodeRules(self.bus, self.clusters, self.apps, self.rules)
        self.zone_rules = ZoneRules(self.bus, self._get_config, self.clusters, self.replicas.zones, self.rules)

    def _add_features(self, features: Iterable[str]) -> None:
        self.services = Services()
        self.site = create_site(self, self.services)
        self.app = App(
            config=self._get_config,
            bus=self.bus,
            store=self.store,
            clusters=self.clusters,
            ensemble=self.ensemble,
            history=self.history,
            server_states=self.server_states,
            events=self.events,
            outages=self.outages,
            alerts=self.alerts,
            status=self.status,
            rules=self.rules,
            server_rules=self.server_rules,
            services=self.services,
            retention=self.retention,
            site=self.site,
        )

        for feature in features:
            setup: Callable[[App], None] = import_module(f"zkdash.features.{feature}.wiring").setup
            setup(self.app)

        self.site.finish()
        self.site.app.on_shutdown.append(self._on_site_shutdown)

    # Start and stop

    async def start(self) -> None:
        """Start all services, but don't watch clusters yet. Raises StartError; call `stop` then, too."""
        running = self._running_services
        if self.store.is_sqlite:
            await self._lock_database()
            await asyncio.to_thread(self._remove_drafts)
        await self.store.open()
        running.on_stop(self.store.close)
        await finish_setup(self.store, self.config)
        if self.config.kubernetes.is_enabled:
            await self._restore_discovered_names()
        await running.start(self.access, self.retention)

        # These only begin to write when this replica becomes active.
        running.on_stop(self.replicas.stop)
        running.on_stop(self.events.stop)
        await self.alerts.start(sends=False)
        running.on_stop(self.alerts.stop)
        await running.start(ClockWatch(self._on_clock_set))

        # Events and alerts stop after the clusters, so that the end of watching is recorded.
        running.on_stop(self.clusters.stop)
        running.on_stop(self._running_while_active.stop)
        running.on_stop(self.history.stop)

        await running.start(self.renames)
        await self._recall_servers()
        await running.start(self.rules, self.server_rules, self.ensemble)
        await running.start(self.app_memory, self.apps, self.app_rules, self.znode_rules, self.zone_rules, self.status)
        await self._join_replicas()
        await running.start(self.outage_recorder, self.heartbeat)

        running.on_stop(self._running_features.stop)
        await self._running_features.start(*self.services.in_every_replica)

    async def _lock_database(self) -> None:
        """A second zkdash would close the first one's alerts, or record and send everything again."""
        database = database_file(self.config.store.url)
        lock = lock_database(database, wait_s=PREDECESSOR_TIMEOUT_S)
        held = ExitStack()
        await asyncio.to_thread(held.enter_context, lock)
        self._running_services.on_stop(lambda: asyncio.to_thread(held.close))
        await asyncio.to_thread(note_listen_argument, database, self.config.listen_argument)

    def _remove_drafts(self) -> None:
        files = find_setup_files(self.config.store.url, {})
        for file in files.in_use if files else ():
            remove_drafts(file)

    async def _restore_discovered_names(self) -> None:
        self.config = await restore_discovered_names(self.config, self.store)
        self.access.reload(self.config.access)
        self.alerts.reload(self.config.alerts)

    async def _recall_servers(self) -> None:
        """Tell the probes what earlier runs have found out."""
        try:
            changes_by_cluster = await self.server_states.changes_since(now_ms() - RECENT_RESTARTS_MS)
            servers = await self.server_states.find_servers_that_served()
            ongoing = await self.outages.find_ongoing()
            self.status.earlier_failures = await self.server_states.find_failures(servers)
        except StoreUnavailable as error:
            raise StartError(f"can't read which servers have restarted: {error}") from error
        current_name = self.renames.get_current_name
        self.ensemble.earlier_restarts = {
            current_name(name): {change.server: change.at for change in changes if change.restarted}
            for name, changes in changes_by_cluster.items()
        }
        self.ensemble.earlier_presence = {
            current_name(name): recall_presence(changes, now_ms()) for name, changes in changes_by_cluster.items()
        }
        self.ensemble.earlier_servers = {current_name(name): names for name, names in servers.items()}
        self.ensemble.earlier_outages = {
            current_name(outage.cluster): ProvenOutage(outage.name) for outage in ongoing if outage.is_proven
        }

    async def _join_replicas(self) -> None:
        """Become the active replica, or stand by if another one is."""
        await self.replicas.start()
        if not self.replicas.is_active:  # else they were loaded when it became active
            await self._load_rules()
        if not self.store.is_sqlite:
            relay = Relay(self.bus, self.store, self.replicas, self.events, self.alerts, self.access)
            await self._running_services.start(relay)
            MINUTE.subscribe(self.bus, self._on_minute)

    async def stop(self) -> None:
        await self._running_services.stop()

    async def _on_site_shutdown(self, _app: web.Application) -> None:
        """Stop the features as soon as the web server stops, because it waits for their websockets to close."""
        await self._running_features.stop()

    def start_watching(self) -> None:
        self._has_started_watching = True
        self.clusters.apply(self.config.clusters)

    def set_clusters(self, clusters: tuple[ClusterConfig, ...]) -> None:
        """Use the running configuration with these clusters, as far as their names are free."""
        config = replace(self.config, clusters=clusters)
        if self._has_started_watching:
            self.apply(replace(config, access=config.access.with_users(self.access.users.all)))
        else:
            self.config = self.renames.leave_out_waiting(config)
            self.renames.apply(self.config)

    def apply(self, config: Config) -> None:
        """Use a configuration that was loaded again."""
        config = self.renames.leave_out_waiting(config)
        removed_clusters = set(self.clusters.names()) - {cluster.name for cluster in config.clusters}
        self.config = config
        self.access.reload(config.access)
        self.alerts.reload(config.alerts)
        self.server_rules.forget_quiet_clusters()
        self.renames.apply(config)
        self.start_watching()

        self._replicas_changed_at = time.monotonic()
        is_only_replica = len(self.replicas.peers.running_replicas) <= 1
        self._close_incidents_of_unwatched_clusters(at_once=is_only_replica and bool(removed_clusters))

    def _hold_alerts(self, problem: OwnProblem | None) -> None:
        if not self.replicas.is_another_active:
            self.blind_periods.set_problem(problem)
        self.alerts.set_hold(problem)

    def _on_clock_set(self, by_ms: int) -> None:
        L.log(NOTICE, "The system clock changed.", struct_data={"seconds": round(by_ms / 1000)})
        self.alerts.clock_was_set()

    # As a ReplicaHost

    async def become_active(self, was_standby: bool) -> None:
        """Start recording events and sending alerts."""
        self._replicas_changed_at = time.monotonic()
        await self.events.live_store.save_or_abandon()
        await self.renames.become_active()
        await self.app_memory.become_active(was_standby=was_standby)
        await self._load_rules()  # before recording starts, or a rule that resolves meanwhile would be loaded as firing
        unlogged_observations = await self.events.start_recording(was_standby=was_standby)
        self.rules.forget_resolved(unlogged_observations)

        self._close_incidents_of_unwatched_clusters()  # first, or their reminders would be sent
        await self.alerts.start_sending(alongside=was_standby)

        await self.history.stop()
        await self.history.start()
        await self._running_while_active.start(self.server_states, *self.services.in_active_replica)

    async def become_standby(self, flush_pending: bool) -> None:
        """Stop recording events and sending alerts. If `flush_pending`, also write the waiting events."""
        self.app_memory.become_standby()
        await self._running_while_active.stop()
        await self.history.stop()
        await self.history.start(records=False)

        if flush_pending:
            await self.events.stop()
        await self.events.become_standby()
        self.renames.become_standby()
        await self.alerts.stop_sending()

    async def _load_rules(self) -> None:
        """Load the firing rules from the event log. Raises StartError."""
        try:
            rows = await self.store.read(incidents.find_active_conditions)
            identity = await self.store.read(find_row, feed_identity)
        except StoreUnavailable as error:
            raise StartError(f"can't read the firing alerts: {error}") from error

        if identity is not None:
            self.apps.aliases.key = identity["namespace"].encode()  # random for each database, and never shown
        self.rules.load(from_row(FiringRule, row) for row in rows)
        self.server_rules.forget_quiet_clusters()

    def _continue_rule(self, condition: Condition) -> None:
        self.rules.inherit(from_row(FiringRule, to_row(condition)), condition.reason)
        self.server_rules.forget_quiet_clusters()

    def _close_incidents_of_unwatched_clusters(self, *, at_once: bool = False) -> None:
        """Close the incidents of clusters that no replica watches any more."""
        if self.replicas.peers.what_differs or not self.config.kubernetes.is_known:
            return

        replicas_are_stable = time.monotonic() - self._replicas_changed_at > RESTART_GRACE_S
        if self.store.is_sqlite or replicas_are_stable or at_once:
            self.alerts.watch_only(cluster.name for cluster in self.config.clusters)

    def _end_rules_about_former_servers(self, _message: str, event: Event) -> None:
        """The health of other servers is no recovery. What is also true of those fires anew."""

        def explain(key: RuleKey) -> str:
            rule, _subject = key
            return NEW_ADDRESSES_REASON if get_cause_name(rule) == CauseGroup.OUTAGE else ""

        if event.has_new_addresses:
            self.server_rules.tracker.end_unwatched(event.cluster, explain)

    def _forget_removed_clusters(self, _message: str) -> None:
        """This waits for the night, because a cluster's last events are only saved after its removal."""
        names = set(self.clusters.names())
        self.history.keep_clusters(names)
        if not self.events.trouble:
            self.events.live_store.clusters &= names

    def _on_minute(self, _message: str) -> None:
        if self.replicas.is_active:
            self._close_incidents_of_unwatched_clusters()

    @property
    def suggested_former_names(self) -> Mapping[str, tuple[str, ...]]:
        return self.renames.advisor.suggestions

    @property
    def rename_notices(self) -> Sequence[RenameNotice]:
        return self.renames.advisor.notices

    @property
    def retired_histories(self) -> Sequence[RetiredHistory]:
        return self.renames.advisor.retired_histories

    @property
    def waiting_clusters(self) -> Sequence[str]:
        return [cluster.name for cluster in self.renames.waiting]

    @property
    def offline_reason(self) -> str:
        return self.ensemble.offline

    @property
    def recording_error(self) -> str:
        return self.events.trouble

    def get_cluster_state(self, cluster: str) -> str:
        return get_local_cluster_state(self.clusters.get(cluster))

    async def has_savable_memory(self) -> bool:
        return await self.events.live_store.has_savable_memory()

    async def forget_stored_observations(self) -> None:
        await self.events.forget_stored_observations()

    async def on_replicas_changed(self) -> None:
        if self.replicas.is_another_active:
            self.blind_periods.discard()
            await self.events.live_store.abandon()
        self._replicas_changed_at = time.monotonic()
        self.alerts.recheck()
        self.bus.publish(REPLICAS_CHANGED)
