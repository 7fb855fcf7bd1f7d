"""ApplicationService: finds the applications of each cluster and keeps their data current."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from zkdash.apps.application import (
    Application,
    ApplicationStatus,
    ClusterApplications,
    application_types,
    sort_worst_first,
)
from zkdash.apps.coverage import is_within_any
from zkdash.apps.large_values import LargeValues
from zkdash.apps.lifecycle import Setting
from zkdash.apps.memory import ApplicationKey, ApplicationMemory
from zkdash.apps.model import Rule, Snapshot
from zkdash.apps.parsing import build_status, build_status_without_model, find_last_change
from zkdash.apps.reading import ApplicationReader, ApplicationWatcher
from zkdash.apps.rules import list_incident_subjects, to_incident_subject
from zkdash.apps.search import LastSearch, SearchResult, add_known_applications, find_applications
from zkdash.apps.topics import APPLICATIONS_CHANGED
from zkdash.apps.vanished_subtrees import review_vanished_subtrees
from zkdash.common.bus import Bus, Subscriber
from zkdash.common.clock import now_ms
from zkdash.common.log import get_logger
from zkdash.common.moments import is_moment
from zkdash.common.path_aliases import PathAliases, is_alias
from zkdash.common.services import Service
from zkdash.common.tasks import Work
from zkdash.config import Config
from zkdash.config.clusters import ClusterConfig
from zkdash.config.masking import MaskingConfig
from zkdash.rules.engine import RuleEngine
from zkdash.znodes.reader import ClusterReader
from zkdash.znodes.unrestricted import EVERYTHING
from zkdash.zookeeper import ClusterUnavailable, InvalidPath
from zkdash.zookeeper.bulk_reads import BulkReads
from zkdash.zookeeper.container import fetch_features, watch
from zkdash.zookeeper.facts import ClusterFacts
from zkdash.zookeeper.moments import MomentContainer
from zkdash.zookeeper.service import ClusterService
from zkdash.zookeeper.topics import STATE_CHANGES
from zkdash.zookeeper.watches import Subscription

if TYPE_CHECKING:
    from zkdash.zookeeper.container import ClusterContainer

L = get_logger(__name__)
FIRST_READ_DELAY_S = 5.0
"""How long to wait before looking for applications after a start, a new cluster or a reconnect."""
POLL_INTERVAL_S = 1.0
MEMBER_CHANGE_DELAY_S = 1.0
"""How long to wait after a member has left, joined or taken over, because the rest reacts to it, too."""
PAUSE_FACTOR = 5.0
"""While something is wrong, wait this many times as long as the last read took, and at least FIRST_READ_DELAY_S."""
MIN_PAUSE_FACTOR = 2.0
"""Whatever asks for the next read, it waits this many times as long as the last one took, also if that failed."""
MAX_WATCHES_PER_APPLICATION = 200
INTERVAL_WHILE_VIEWED_S = 10.0
"""How often to look for new applications in a cluster while somebody is viewing one of its applications."""
MAX_CONCURRENT_CLUSTERS = 4
LONG_AGO = -1e9


@dataclass(slots=True)
class _ClusterState:
    """The service's internal state for one cluster. All times are from the monotonic clock."""

    config: ClusterConfig
    masking: MaskingConfig
    next_read_at: float
    is_first: bool = True
    """False if the cluster was read before a reload changed its configuration."""
    applications: ClusterApplications = field(default_factory=ClusterApplications)
    last_read_at: float = LONG_AGO
    read_duration_s: float = 0.0
    pause_ends_at: float = LONG_AGO
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    too_wide_paths: set[str] = field(default_factory=set)
    last_search: LastSearch = field(default_factory=LastSearch)
    large_values: dict[tuple[str, str], LargeValues] = field(default_factory=dict)
    """By application key."""
    member_watches: dict[str, Subscription] = field(default_factory=dict)
    """The watches of the znodes that show which members and leaders are alive, by path."""

    def set_member_watches(self, container: ClusterContainer, member_paths: set[str]) -> None:
        """Watch these znodes, and no others any more."""
        for path in self.member_watches.keys() - member_paths:
            self.member_watches.pop(path).close()
        for path in member_paths - self.member_watches.keys():
            self.member_watches[path] = watch(container, path)

    def take_member_changes(self) -> bool:
        """Empty all watches, and return whether any of them had a change."""
        changes_by_watch = [subscription.take() for subscription in self.member_watches.values()]
        return any(changes_by_watch)


class ApplicationService(Service):
    """Finds and reads applications every minute, or as configured, and soon after a member has left or joined.

    Followed ones are read after each change. Changes are published as APPLICATIONS_CHANGED, with the cluster's name.
    """

    def __init__(
        self,
        bus: Bus,
        config: Callable[[], Config],
        clusters: ClusterService,
        memory: ApplicationMemory,
        rules: RuleEngine,
    ) -> None:
        self.memory = memory
        self.aliases = PathAliases()
        memory.on_dismissals_changed = self._judge_again
        self._rules = rules
        self._bus = bus
        self._config = config
        self._clusters = clusters
        self._states_by_cluster: dict[str, _ClusterState] = {}
        self._watchers: dict[ApplicationKey, ApplicationWatcher] = {}
        self._running_read_by_cluster: dict[str, asyncio.Task[None]] = {}
        self._requested_read_by_cluster: dict[str, asyncio.Task[None]] = {}
        """The reads that pages have asked for. They don't queue behind those of other clusters."""

    def subscribers(self) -> Iterable[Subscriber]:
        for topic in STATE_CHANGES:
            yield topic.subscriber(self._bus, self._on_connection_change)

    def background(self) -> Iterable[Work]:
        return (self._schedule_reads,)

    async def stop(self) -> None:
        reads = [*self._running_read_by_cluster.values(), *self._requested_read_by_cluster.values()]
        self._tasks = [*self._tasks, *reads]  # the base class cancels these
        await super().stop()
        for watcher in self._watchers.values():
            watcher.stop()
        self._watchers.clear()

    # Current data

    def latest(self, cluster: str) -> ClusterApplications:
        """Return the last known applications of a cluster, without sending any requests."""
        container = self._clusters.get(cluster)
        return ClusterApplications() if container is None else self._get_state(container).applications

    async def refresh_if_older(self, cluster: str, max_age_s: float = 0.0) -> ClusterApplications:
        """Find and read a cluster's applications, or return data up to `max_age_s` old. `trouble` has any error."""
        container = self._clusters.get(cluster)
        if container is None:
            return ClusterApplications()

        state = self._get_state(container)
        async with state.lock:
            if time.monotonic() - state.last_read_at > max_age_s:
                await self._refresh_cluster(container, state)
        return state.applications

    def start_refresh_if_older(self, cluster: str, max_age_s: float) -> bool:
        """Like `refresh_if_older`, in the background and after the pause. Returns whether the data is older."""
        state = self._states_by_cluster.get(cluster)
        now = time.monotonic()
        if state is not None and now - state.last_read_at <= max_age_s:
            return False
        if state is not None and now < state.pause_ends_at:
            state.next_read_at = min(state.next_read_at, state.pause_ends_at)
        elif cluster not in self._requested_read_by_cluster:
            read = asyncio.create_task(self._refresh_and_log_errors(cluster, max_age_s))
            read.add_done_callback(lambda _: self._requested_read_by_cluster.pop(cluster))
            self._requested_read_by_cluster[cluster] = read
        return True

    async def _refresh_and_log_errors(self, cluster: str, max_age_s: float = 0.0) -> None:
        try:
            await self.refresh_if_older(cluster, max_age_s)
        except Exception:  # nobody awaits this task, so the error must be logged here
            L.exception("Failed to read applications.", struct_data={"cluster": cluster})

    def _find_status(self, cluster: str, type_name: str, root: str) -> ApplicationStatus | None:
        statuses = self.latest(cluster).statuses
        return next((status for status in statuses if status.application.key == (type_name, root)), None)

    def _get_state(self, container: ClusterContainer) -> _ClusterState:
        """Return a cluster's state, which begins anew when its configuration or the masking rules change."""
        masking = self._config().masking
        state = self._states_by_cluster.get(container.name)
        if state is None or not state.config.is_watched_like(container.config):
            next_read_at = time.monotonic() + FIRST_READ_DELAY_S
            is_first = state is None or (state.is_first and state.applications.at is None)
            state = _ClusterState(container.config, masking, next_read_at=next_read_at, is_first=is_first)
            self._states_by_cluster[container.name] = state
        elif state.masking is not masking and state.masking != masking:
            state = self._forget_readings(container.name, state)
        state.config = container.config  # only its tags may differ, but comparing them each time is slow
        state.masking = masking
        return state

    def _forget_readings(self, cluster: str, state: _ClusterState) -> _ClusterState:
        """They may have values that are masked now. A read that is under way ends in the old state."""
        self._states_by_cluster[cluster] = replace(
            state,
            applications=ClusterApplications(),
            next_read_at=LONG_AGO,
            last_read_at=LONG_AGO,
            pause_ends_at=LONG_AGO,
        )
        for key, watcher in self._watchers.items():
            if key.cluster == cluster:
                watcher.restart()
        return self._states_by_cluster[cluster]

    def _on_connection_change(self, _message: str, cluster: ClusterFacts) -> None:
        """Mark the data as outdated when a cluster disconnects, and read it again after it reconnects."""
        state = self._states_by_cluster.get(cluster.name)
        container = self._clusters.get(cluster.name)
        if state is None or container is None or container is not cluster:
            return  # not read yet, or being removed by a reload

        if container.is_connected():
            state.next_read_at = time.monotonic() + FIRST_READ_DELAY_S
            state.last_read_at = LONG_AGO
        else:
            self._store_and_publish(container, state, state.applications)

    def _store_and_publish(
        self, container: ClusterContainer, state: _ClusterState, applications: ClusterApplications
    ) -> None:
        """Replace the data of a cluster, and publish a message if it has changed."""
        previous = state.applications
        state.applications = applications if container.is_connected() else applications.as_outdated()

        is_past_snapshot = is_moment(container.name)
        if is_past_snapshot:
            return  # what was wrong in the past causes no events or alerts
        if state.applications.without_timestamps() != previous.without_timestamps():
            self._bus.publish(APPLICATIONS_CHANGED, container.name)

    def _judge_again(self, cluster: str) -> None:
        container = self._clusters.get(cluster)
        if container is not None:
            state = self._get_state(container)
            statuses = self._judge(cluster, state.applications.statuses)
            self._store_and_publish(container, state, replace(state.applications, statuses=statuses))

    def _judge(self, cluster: str, statuses: Iterable[ApplicationStatus]) -> tuple[ApplicationStatus, ...]:
        """Return the applications that haven't been removed, with their standing."""
        if not is_moment(cluster):
            statuses = filter(None, (self.memory.judge(cluster, status) for status in statuses))
        return sort_worst_first(list(statuses))

    # Reading

    async def _schedule_reads(self) -> None:
        slots = asyncio.Semaphore(MAX_CONCURRENT_CLUSTERS)
        await asyncio.sleep(POLL_INTERVAL_S)  # so that the first page doesn't have to wait for this import
        await asyncio.to_thread(application_types)

        while True:
            await asyncio.sleep(POLL_INTERVAL_S)
            for container in self._clusters:
                self._start_read_if_due(container, slots)
            for name in [name for name in self._states_by_cluster if self._clusters.get(name) is None]:
                for subscription in self._states_by_cluster.pop(name).member_watches.values():
                    subscription.close()  # the session goes on if the cluster was only renamed

    def _start_read_if_due(self, container: ClusterContainer, slots: asyncio.Semaphore) -> None:
        state = self._get_state(container)
        now = time.monotonic()
        if state.take_member_changes():
            state.next_read_at = min(state.next_read_at, now + MEMBER_CHANGE_DELAY_S)

        interval_s = container.config.applications_every_s
        if not interval_s or not container.is_connected():
            return
        if max(state.next_read_at, state.pause_ends_at) <= now and container.name not in self._running_read_by_cluster:
            read = self._read_and_reschedule(container.name, state, interval_s=interval_s, slots=slots)
            self._running_read_by_cluster[container.name] = asyncio.create_task(read)

    async def _read_and_reschedule(
        self, cluster: str, state: _ClusterState, *, interval_s: float, slots: asyncio.Semaphore
    ) -> None:
        is_viewed = any(key.cluster == cluster for key in self._watchers)
        if is_viewed:
            interval_s = min(interval_s, INTERVAL_WHILE_VIEWED_S)
        state.next_read_at = time.monotonic() + interval_s

        try:
            async with slots:
                await self._refresh_and_log_errors(cluster)
        finally:
            del self._running_read_by_cluster[cluster]
        if not all(status.coverage.has_read_every_part for status in state.applications.statuses):
            self.read_again_soon(cluster)

    def read_again_soon(self, cluster: str) -> None:
        """Read a cluster's applications again in a few seconds, because a rule waits to see whether a problem lasts."""
        state = self._states_by_cluster.get(cluster)
        if state is not None:
            pause_s = max(FIRST_READ_DELAY_S, PAUSE_FACTOR * state.read_duration_s)
            state.next_read_at = min(state.next_read_at, state.last_read_at + pause_s)

    def open_reads(self, container: ClusterContainer) -> BulkReads:
        """Return an object that reads all of a cluster's znodes, with secrets masked."""
        return ClusterReader(container, EVERYTHING, self._config().masking).bulk(beside_crawls=True)

    async def _refresh_cluster(self, container: ClusterContainer, state: _ClusterState) -> None:
        """A read that fails marks the data as outdated. One that is cancelled leaves it as old as it was."""
        started_at = time.monotonic()

        def finish(applications: ClusterApplications) -> None:
            state.last_read_at = time.monotonic()
            state.read_duration_s = state.last_read_at - started_at
            state.pause_ends_at = state.last_read_at + MIN_PAUSE_FACTOR * state.read_duration_s
            self._store_and_publish(container, state, applications)

        try:
            applications = await self._find_and_read_applications(container, state)
        except (ClusterUnavailable, InvalidPath) as error:
            applications = replace(state.applications.as_outdated(), trouble=str(error))
        except Exception:
            trouble = "Failed to read applications. See the zkdash log."
            finish(replace(state.applications.as_outdated(), trouble=trouble))
            raise
        finish(applications)

    async def _find_and_read_applications(
        self, container: ClusterContainer, state: _ClusterState
    ) -> ClusterApplications:
        """Look for the cluster's applications, and read those that no watcher keeps current."""
        if container.config.applications is None:
            return ClusterApplications(trouble="Application monitoring is disabled for this cluster.")

        began_at = now_ms()
        reads = self.open_reads(container)
        types = application_types()
        configured = [(types[name], path) for name, path in container.config.applications if name in types]
        search = await find_applications(
            reads, types.values(), configured, too_wide=state.too_wide_paths, last=state.last_search
        )

        known = {application.key: application for application in self.memory.list_known(container.name)}
        applications = [
            await review_vanished_subtrees(application, known.get(application.key), reads)
            for application in add_known_applications(search, known.values())
        ]
        applications += _list_unknown_subjects(self._list_expected_subjects(container, state), applications)
        state.large_values = {app.key: state.large_values.get(app.key) or LargeValues() for app in applications}
        statuses = [
            await self._read_unless_followed(container, application, reads, state.large_values[application.key])
            for application in applications
        ]
        state.set_member_watches(container, _choose_paths_to_watch(filter(None, statuses)))

        newest_statuses = []
        for application, status in zip(applications, statuses, strict=True):
            # A watcher may have read it meanwhile.
            newest = self._get_followed_status(container.name, application, cluster_answered_at=began_at) or status
            if newest is not None:
                newest_statuses.append(newest)

        self._advance(container, newest_statuses)
        return ClusterApplications(
            statuses=self._judge(container.name, newest_statuses),
            at=now_ms(),
            complete=search.complete,
            denied_paths=_list_foreign_denied_paths(search, newest_statuses),
        )

    def _list_expected_subjects(self, container: ClusterContainer, state: _ClusterState) -> list[str]:
        """Return the configured types, and at first what has alerts: an earlier version may have kept no history."""
        if is_moment(container.name):
            return []
        types = application_types()
        subjects = [name for name, _ in container.config.applications or () if name in types and types[name].together]
        if state.is_first and state.applications.at is None:
            subjects += [subject for _, subject in self._list_firing_rules(container.name)]
        return subjects

    def _list_firing_rules(self, cluster: str) -> list[tuple[str, str]]:
        return [(rule, subject) for rule, subject in self._rules.list_firing(cluster) if rule in list(Rule)]

    def _advance(self, container: ClusterContainer, statuses: Iterable[ApplicationStatus]) -> None:
        """Add readings to the histories of their applications."""
        if is_moment(container.name) or self._clusters.get(container.name) is not container:
            return
        for status in statuses:
            self.memory.advance(container.name, status, self._describe_setting(container, status.application))

    def _describe_setting(self, container: ClusterContainer, application: Application) -> Setting:
        config = container.config
        subjects = list_incident_subjects(application, self.aliases)
        firing_rules = self._list_firing_rules(container.name)
        return Setting(
            chroot=config.path,
            servers=" ".join(sorted(f"{host}:{port}" for host, port in config.servers)),
            is_configured=_is_configured(config, application),
            firing_rules=frozenset(rule for rule, subject in firing_rules if subject in subjects),
        )

    async def _read_unless_followed(
        self, container: ClusterContainer, application: Application, reads: BulkReads, large_values: LargeValues
    ) -> ApplicationStatus | None:
        status = self._get_followed_status(container.name, application)
        if status is not None:
            return status
        turn = self._get_next_turn(ApplicationKey(container.name, *application.key))
        snapshot = await ApplicationReader(application, large_values).read(reads, turn)
        return await self._build_status(container, application, snapshot)

    def _get_next_turn(self, key: ApplicationKey) -> int:
        """Return which part to read next, in case the application has too many znodes."""
        status = self._find_status(*key)
        return 0 if status is None or status.coverage.part_count == 1 else status.coverage.turn + 1

    async def _build_status(
        self, container: ClusterContainer, application: Application, snapshot: Snapshot
    ) -> ApplicationStatus | None:
        """Build an application's status, with what is known about the server and the application's last status."""
        features = await fetch_features(container)
        snapshot = replace(snapshot, pzxid_counts_deletions=features.is_apache)
        if isinstance(container, MomentContainer):
            return await _build_past_status(application, snapshot, container.as_of_ms)

        key = ApplicationKey(container.name, *application.key)
        status = await build_status(application, snapshot, self._find_status(*key))
        is_expected = (
            self.memory.knows(key) or not application.is_recognised or _is_configured(container.config, application)
        )
        return build_status_without_model(application, snapshot) if status is None and is_expected else status

    def _get_followed_status(
        self, cluster: str, application: Application, cluster_answered_at: int = 0
    ) -> ApplicationStatus | None:
        """Return an application's status if it has a watcher. Times are UTC ms."""
        key = ApplicationKey(cluster, *application.key)
        status = self._find_status(*key)
        watcher = self._watchers.get(key)
        if status is None or watcher is None or status.application != application:
            return None

        if watcher.is_current and not status.outdated:
            # No change was reported, so the status was still true when the cluster last answered.
            return replace(status, at=max(status.at, cluster_answered_at))
        return status

    # Following

    async def follow(self, cluster: str, type_name: str, root: str) -> None:
        """Keep an application current from now on, until `unfollow`. Both are called once for each viewer.

        Returns when it has been read, or after a short timeout.
        """
        key = ApplicationKey(cluster, type_name, root)
        if key not in self._watchers:
            self._watchers[key] = ApplicationWatcher(
                cluster,
                clusters=self._clusters,
                open_reads=self.open_reads,
                get_application=lambda: self._find_application(key),
                on_snapshot=lambda snapshot: self._on_watcher_snapshot(key, snapshot),
                get_next_turn=lambda: self._get_next_turn(key),
            )

        watcher = self._watchers[key]
        watcher.viewer_count += 1
        try:
            await watcher.wait_for_first_read()
        except BaseException:
            self.unfollow(*key)
            raise

    def is_followed(self, cluster: str, application: Application) -> bool:
        """Return whether a watcher has read an application, and reads it again after each change."""
        watcher = self._watchers.get(ApplicationKey(cluster, *application.key))
        return watcher is not None and watcher.has_read

    def unfollow(self, cluster: str, type_name: str, root: str) -> None:
        """Remove a viewer of an application."""
        key = ApplicationKey(cluster, type_name, root)
        watcher = self._watchers.get(key)
        if watcher is None:
            return

        watcher.viewer_count -= 1
        if not watcher.viewer_count:
            watcher.stop()
            del self._watchers[key]

    def _find_application(self, key: ApplicationKey) -> Application | None:
        status = self._find_status(*key)
        return None if status is None else status.application

    async def _on_watcher_snapshot(self, key: ApplicationKey, snapshot: Snapshot) -> None:
        container = self._clusters.get(key.cluster)
        application = self._find_application(key)
        if container is None or application is None:
            return

        new_status = await self._build_status(container, application, snapshot)
        state = self._states_by_cluster.get(key.cluster)
        if new_status is None or state is None or self._clusters.get(key.cluster) is not container:
            return  # it's no longer such an application, or a reload has replaced the cluster meanwhile

        self._advance(container, [new_status])
        statuses = [
            new_status if old.application.key == application.key else old for old in state.applications.statuses
        ]
        self._store_and_publish(
            container, state, replace(state.applications, statuses=self._judge(key.cluster, statuses))
        )


async def _build_past_status(application: Application, snapshot: Snapshot, at: int | None) -> ApplicationStatus | None:
    """Build the status at a past moment. It's marked as outdated, so that its durations end then, and not now."""
    if at is None:
        at = find_last_change(snapshot)
    status = await build_status(application, replace(snapshot, at=at))
    return None if status is None else replace(status, outdated=True)


def _is_configured(config: ClusterConfig, application: Application) -> bool:
    paths = [path for name, path in config.applications or () if name == application.type.name]
    return bool(paths) if application.type.is_one_per_cluster else application.root in paths


def _list_unknown_subjects(subjects: Iterable[str], known: Collection[Application]) -> Iterator[Application]:
    """Yield the applications that subjects such as "kafka /prod" or "kafka" name, unless they are known."""
    known_subjects = {to_incident_subject(application) for application in known}
    known_subjects |= {application.type.name for application in known}
    for subject in sorted(set(subjects) - known_subjects):
        type_name, _, root = subject.partition(" ")
        app_type = application_types().get(type_name)
        if app_type is None or is_alias(root):  # an application with an alias has a history, which has its path
            continue
        if app_type.is_one_per_cluster or not root:
            yield Application(app_type, "/", places=(), is_recognised=False)
        else:
            yield Application(app_type, root, places=(app_type.forms[0].at(root),), is_recognised=False)


def _list_foreign_denied_paths(search: SearchResult, statuses: Iterable[ApplicationStatus]) -> tuple[str, ...]:
    """Return where further applications may be hidden."""
    roots = {place.path for status in statuses for place in status.application.places} - {"/"}
    return tuple(sorted(path for path in search.denied_paths if not is_within_any(path, roots)))


def _choose_paths_to_watch(statuses: Iterable[ApplicationStatus]) -> set[str]:
    """Return the znodes that show the members, or an even sample if there are too many."""
    member_paths: set[str] = set()
    for status in statuses:
        sampling_step = len(status.member_paths) // MAX_WATCHES_PER_APPLICATION + 1
        member_paths.update(status.member_paths[::sampling_step])
    return member_paths
