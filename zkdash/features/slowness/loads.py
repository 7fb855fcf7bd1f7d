"""Causes of slowness that clients bring about: many requests, many sessions, and large ones. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise

from zkdash.common.spans import MINUTE_MS
from zkdash.common.words import count
from zkdash.ensemble.samples import Sample
from zkdash.features.slowness.activity import (
    CONNECTS_METRIC,
    IDLE_ACTIVITY,
    REQUESTS_METRIC,
    RESUMED_SESSIONS_METRIC,
    UNUSUAL_DURATION_FACTOR,
    UNUSUAL_LOAD_FACTOR,
    WATCH_METRICS,
    Activities,
    Activity,
)
from zkdash.features.slowness.causes import CLIENT_SLOT, DEFAULT_PATH_PHRASE, PATH_SLOT, Slowness
from zkdash.zookeeper.admin import PathLoad

MIN_BUSY_REQUESTS_PER_S = 250
"""Fewer requests per second are no load for any server."""
DOMINANT_FRACTION = 0.8
"""Requests are only called reads or writes if this fraction of them are."""
REQUESTS_PER_SESSION = 2
"""One to open it, and one to close it."""
MANY_WRITTEN_BYTES_PER_S = 1e6
LARGE_WRITE_BYTES = 20_000
"""Writes are large if they have this size on average, and MANY_WRITTEN_BYTES_PER_S per second together."""
SLOW_WRITE_MS = 10
MANY_THROTTLED_REQUESTS_PER_S = 10
MANY_REPLY_BYTES_PER_S = 5e6
MANY_NOTIFICATIONS_PER_S = 500
MIN_NOTIFICATIONS_PER_REQUEST = 0.5
MANY_RECONNECTS_PER_MINUTE = 6
"""A Java client whose request ends its connection reconnects after a second or two."""


@dataclass(frozen=True, slots=True)
class RequestRates:
    """A server's requests per second. Those that open and close sessions are neither reads nor writes."""

    reads: float
    writes: float
    new_sessions: float

    @classmethod
    def from_activity(cls, activity: Activity) -> RequestRates:
        """Servers count opening and closing a session as writes, or as reads if it's a local session."""
        new_sessions = max(0.0, activity.get_rate(CONNECTS_METRIC) - activity.get_rate(RESUMED_SESSIONS_METRIC))
        updates = activity.writes_per_s

        # Opening and closing a session count as updates, but as reads if sessions are local.
        session_requests = REQUESTS_PER_SESSION * new_sessions
        are_sessions_local = updates < new_sessions / 2
        session_updates = min(updates, session_requests)
        session_reads = session_requests if are_sessions_local else 0.0
        reads = max(0.0, activity.get_rate("cnt_readlatency") - session_reads)
        return cls(reads=reads, writes=updates - session_updates, new_sessions=new_sessions)


@dataclass(frozen=True, slots=True)
class _ServerLoad:
    """What a server does now, what it does as `usual`, and what is `expected` with the clients of other servers."""

    server: str
    current: Activity
    usual: Activity
    expected: Activity
    other_servers_writes_per_s: float

    @property
    def requests_per_s(self) -> float:
        return self.current.get_rate(REQUESTS_METRIC)

    @property
    def unusual_threshold_per_s(self) -> float:
        return self.expected.get_unusual_threshold(REQUESTS_METRIC, at_least=MIN_BUSY_REQUESTS_PER_S)

    @property
    def dominant_client(self) -> str:
        """The client that sends more than half of the requests; "" if there is none."""
        return _find_name_with_majority(self.current.rate_by_client, self.requests_per_s)

    @property
    def notifications_per_s(self) -> float:
        return sum(self.current.get_rate(f"sum_{name}") for name in WATCH_METRICS)


def weigh_loads(current: Activities, usual: Activities) -> Iterator[Slowness]:
    """Yield each kind of load on each server. Those with a weight below 1 aren't unusual."""
    # The clients of a server that restarts connect to another one, and stay there.
    usual_of_deserted_servers = []
    for server, usual_activity in usual.items():
        current_requests_per_s = current.get(server, IDLE_ACTIVITY).get_rate(REQUESTS_METRIC)
        is_deserted = usual_activity.get_rate(REQUESTS_METRIC) > UNUSUAL_LOAD_FACTOR * current_requests_per_s
        if is_deserted:
            usual_of_deserted_servers.append(usual_activity)
    writes_by_server = {server: RequestRates.from_activity(activity).writes for server, activity in current.items()}

    for server, activity in current.items():
        usual_activity = usual.get(server, Activity())
        expected = _add_rates(usual_activity, usual_of_deserted_servers)
        load = _ServerLoad(
            server=server,
            current=activity,
            usual=usual_activity,
            expected=expected,
            other_servers_writes_per_s=sum(writes_by_server.values()) - writes_by_server[server],
        )
        yield _weigh_throttling(load)
        yield _weigh_requests(load)
        yield _weigh_replies(load)
        yield _weigh_watches(load)


def _add_rates(activity: Activity, others: Sequence[Activity]) -> Activity:
    rate_by_counter = {}
    for counter, rate in activity.rates.items():
        rate_by_counter[counter] = rate + sum(other.get_rate(counter) for other in others)
    return Activity(rate_by_counter)


def _weigh_throttling(load: _ServerLoad) -> Slowness:
    text = f"{load.server} makes all clients wait, because it takes only a few requests at a time"
    weight = load.current.get_rate("request_throttle_wait_count") / MANY_THROTTLED_REQUESTS_PER_S
    return Slowness(
        cause="throttling",
        servers=(load.server,),
        text=f"{text}; {CLIENT_SLOT} sends the most",
        weight=weight,
        client=load.dominant_client,
    )


def _weigh_requests(load: _ServerLoad) -> Slowness:
    # Most clients read a znode again when they are notified that it has changed. That is the watches' load.
    unprompted_per_s = load.requests_per_s - load.notifications_per_s
    weight = unprompted_per_s / load.unusual_threshold_per_s

    requests = RequestRates.from_activity(load.current)
    session_requests_per_s = REQUESTS_PER_SESSION * requests.new_sessions
    if session_requests_per_s > max(requests.reads, requests.writes):
        return _describe_many_sessions(load, requests, weight)
    return _describe_many_requests(load, requests, weight)


def _describe_many_requests(load: _ServerLoad, requests: RequestRates, weight: float) -> Slowness:
    kind = "writes" if requests.writes > requests.reads else "reads"
    is_kind_dominant = max(requests.reads, requests.writes) >= DOMINANT_FRACTION * load.requests_per_s
    noun = kind if is_kind_dominant else "requests"
    usual_rate = round(load.usual.get_rate(REQUESTS_METRIC))

    if load.dominant_client:
        sent_per_s = min(load.current.rate_by_client[load.dominant_client], load.requests_per_s)
        text = (
            f"{CLIENT_SLOT} sends {sent_per_s:,.0f} {noun} per second{PATH_SLOT} to {load.server}, "
            f"which usually gets {count(usual_rate, 'request')} per second"
        )
        path_phrase = ", most of them below {path},"
    else:
        sent_per_s = load.requests_per_s
        text = f"{load.server} gets {sent_per_s:,.0f} {noun} per second instead of {usual_rate:,}{PATH_SLOT}"
        path_phrase = ", most of them below {path}"

    return Slowness(
        cause=kind,
        servers=(load.server,),
        text=text,
        weight=weight,
        client=load.dominant_client,
        path=_find_dominant_path(load, sent_per_s, are_writes=kind == "writes"),
        below=path_phrase,
        affects_all_servers=kind == "writes",
    )


def _find_dominant_path(load: _ServerLoad, sent_per_s: float, *, are_writes: bool) -> str:
    """Return the top-level znode that most of these requests must be below; "" if there is none."""
    load_by_path = load.current.load_by_path
    others_per_s = load.requests_per_s - sent_per_s
    if are_writes:
        others_per_s += load.other_servers_writes_per_s  # each server counts the writes of all servers
        rate_by_path = {path: path_load.writes for path, path_load in load_by_path.items()}
    else:
        rate_by_path = {path: path_load.reads for path, path_load in load_by_path.items()}

    # All requests of other clients may be below the same path, so it needs these plus half of those that were sent.
    return _find_name_with_majority(rate_by_path, total=sent_per_s + 2 * others_per_s)


def _describe_many_sessions(load: _ServerLoad, requests: RequestRates, weight: float) -> Slowness:
    text = (
        f"clients open {requests.new_sessions:,.0f} sessions per second on {load.server}, "
        f"which usually gets {count(round(load.usual.get_rate(REQUESTS_METRIC)), 'request')} per second"
    )
    return Slowness(cause="sessions", servers=(load.server,), text=text, weight=weight, affects_all_servers=True)


def _weigh_replies(load: _ServerLoad) -> Slowness:
    bytes_per_s = load.current.get_rate("response_bytes")
    text = (
        f"{load.server} sends {bytes_per_s / 1e6:,.0f} MB per second: "
        f"{CLIENT_SLOT} reads large znodes or long lists{PATH_SLOT}"
    )
    weight = bytes_per_s / load.expected.get_unusual_threshold("response_bytes", at_least=MANY_REPLY_BYTES_PER_S)

    bytes_by_path = {path: path_load.read_bytes for path, path_load in load.current.load_by_path.items()}
    path = _find_name_with_majority(bytes_by_path, total=bytes_per_s)
    return Slowness(
        cause="replies",
        servers=(load.server,),
        text=text,
        weight=weight,
        client=load.dominant_client,
        path=path,
        below=DEFAULT_PATH_PHRASE,
    )


def _weigh_watches(load: _ServerLoad) -> Slowness:
    notifications_per_s = load.notifications_per_s
    changes_per_s = sum(load.current.get_rate(f"cnt_{name}") for name in WATCH_METRICS)
    text = (
        f"{load.server} notifies watchers {notifications_per_s:,.0f} times per second, "
        f"{notifications_per_s / max(changes_per_s, 1):,.0f} for each change{PATH_SLOT}"
    )

    reads_by_path = {path: path_load.reads for path, path_load in load.current.load_by_path.items()}
    path = _find_name_with_majority(reads_by_path, total=notifications_per_s)
    return Slowness(
        cause="watches",
        servers=(load.server,),
        text=text,
        weight=max(_weigh_data_watches(load), _weigh_requests_after_notifications(load)),
        path=path,
        below=DEFAULT_PATH_PHRASE,
    )


def _weigh_data_watches(load: _ServerLoad) -> float:
    """Compare the notifications about changed data with the history. It has none about changed children."""
    counter = "sum_node_changed_watch_count"
    threshold = load.expected.get_unusual_threshold(counter, at_least=MANY_NOTIFICATIONS_PER_S)
    return load.current.get_rate(counter) / threshold


def _weigh_requests_after_notifications(load: _ServerLoad) -> float:
    """Return at least 1 if there are unusually many requests, and notifications explain half of them.

    Most clients read a znode again after each notification. This works for every kind of watch.
    """
    notifications_per_request = load.notifications_per_s / max(load.requests_per_s, 1)
    weight_of_notifications = notifications_per_request / MIN_NOTIFICATIONS_PER_REQUEST
    weight_of_requests = load.requests_per_s / load.unusual_threshold_per_s
    return min(weight_of_notifications, weight_of_requests)


def _find_name_with_majority(rate_by_name: Mapping[str, float], total: float) -> str:
    """Return the name with more than half of the `total`, and of all `rate_by_name`; "" if there is none."""
    top_name = max(rate_by_name, key=lambda name: rate_by_name[name], default="")
    half = max(total, sum(rate_by_name.values())) / 2
    return top_name if top_name and rate_by_name[top_name] > half else ""


def find_large_writes(current: Activities, usual: Activities) -> Iterator[Slowness]:
    """Yield the top-level znode with the most written bytes, if its writes are large. Every server has to log them.

    The history doesn't know the usual size of writes, so they only count as felt if writes take longer than usual.
    """
    large_loads = []
    for activity in current.values():
        large_loads += [(path, load) for path, load in activity.load_by_path.items() if _has_large_writes(load)]
    if not large_loads:
        return

    path, load = max(large_loads, key=lambda path_and_load: path_and_load[1].written_bytes)
    text = (
        f"clients write {load.written_bytes / 1e6:,.1f} MB per second{PATH_SLOT}, "
        f"{load.written_bytes / load.writes / 1e3:,.0f} kB in each write on average"
    )
    is_felt = any(_has_slow_writes(activity, usual.get(server, IDLE_ACTIVITY)) for server, activity in current.items())
    weight = load.written_bytes / MANY_WRITTEN_BYTES_PER_S
    yield Slowness(
        cause="large-writes",
        servers=tuple(current),
        text=text,
        weight=weight,
        felt=is_felt,
        path=path,
        below=DEFAULT_PATH_PHRASE,
    )


def _has_large_writes(load: PathLoad) -> bool:
    return load.writes > 0 and load.written_bytes >= max(MANY_WRITTEN_BYTES_PER_S, LARGE_WRITE_BYTES * load.writes)


def _has_slow_writes(current: Activity, usual: Activity) -> bool:
    return current.get_mean("updatelatency") > max(
        SLOW_WRITE_MS, UNUSUAL_DURATION_FACTOR * usual.get_mean("updatelatency")
    )


def find_reconnects(samples_by_server: Mapping[str, Sequence[Sample]]) -> Slowness | None:
    """Return the cause if sessions were resumed between every two of these full samples, which are given by server.

    After a restart or an election, all clients reconnect, but only once.
    """
    resumes_per_round_by_server: dict[str, list[float]] = {}
    resumes_per_minute = 0.0
    for server, server_samples in samples_by_server.items():
        resume_totals = [sample.metrics.get(RESUMED_SESSIONS_METRIC, 0.0) for sample in server_samples]
        if resume_totals[-1] > resume_totals[0]:
            resumes_per_round_by_server[server] = [after - before for before, after in pairwise(resume_totals)]
            elapsed_ms = server_samples[-1].at - server_samples[0].at
            resumes_per_minute += (resume_totals[-1] - resume_totals[0]) * MINUTE_MS / elapsed_ms

    rounds = zip(*resumes_per_round_by_server.values(), strict=True)
    has_resumes_in_each_round = all(sum(resumes_of_servers) > 0 for resumes_of_servers in rounds)
    if resumes_per_minute < MANY_RECONNECTS_PER_MINUTE or not has_resumes_in_each_round:
        return None
    text = (
        f"{CLIENT_SLOT} loses its connection again and again: "
        f"sessions are resumed {resumes_per_minute:,.0f} times per minute"
    )
    return Slowness(
        cause="reconnects",
        servers=tuple(resumes_per_round_by_server),
        text=text,
        weight=resumes_per_minute / MANY_RECONNECTS_PER_MINUTE,
    )
