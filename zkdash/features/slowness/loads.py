"""Causes of slowness that clients bring about: many requests, many sessions, and large ones. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import NamedTuple

from zkdash.common.spans import MINUTE_MS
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
SLOW_READ_MS = 10
MANY_THROTTLED_REQUESTS_PER_S = 10
MANY_REPLY_BYTES_PER_S = 5e6
MANY_NOTIFICATIONS_PER_S = 500
MIN_NOTIFICATIONS_PER_REQUEST = 0.5
MANY_RECONNECTS_PER_MINUTE = 6
"""A Java client whose request ends its connection reconnects after a second or two."""
NO_NAME = ""
"""In place of a client or a path, if none stands out."""


@dataclass(frozen=True, slots=True)
class RequestRates:
    """A server's requests per second. Those that open and close sessions are neither reads nor writes."""

    reads_per_s: float
    writes_per_s: float
    new_sessions_per_s: float

    @classmethod
    def from_activity(cls, activity: Activity) -> RequestRates:
        # A connection that doesn't resume its session opens a new one.
        new_sessions_per_s = max(0.0, activity.get_rate(CONNECTS_METRIC) - activity.get_rate(RESUMED_SESSIONS_METRIC))
        session_requests_per_s = REQUESTS_PER_SESSION * new_sessions_per_s

        # Servers count opening and closing a session as writes, but as reads if sessions are local.
        are_sessions_local = activity.writes_per_s < new_sessions_per_s / 2
        session_writes_per_s = min(activity.writes_per_s, session_requests_per_s)
        session_reads_per_s = session_requests_per_s if are_sessions_local else 0.0
        return cls(
            reads_per_s=max(0.0, activity.get_rate("cnt_readlatency") - session_reads_per_s),
            writes_per_s=activity.writes_per_s - session_writes_per_s,
            new_sessions_per_s=new_sessions_per_s,
        )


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
    def request_limit_per_s(self) -> float:
        # `expected` is the usual activity, plus that of servers whose clients may have moved here.
        return self.expected.compute_unusual_threshold(REQUESTS_METRIC, at_least=MIN_BUSY_REQUESTS_PER_S)

    @property
    def dominant_client(self) -> str:
        """The client that sends more than half of the requests, or NO_NAME."""
        return _find_name_with_majority(self.current.requests_per_s_by_client, self.requests_per_s)

    @property
    def wait_ms(self) -> float:
        """How long the load makes requests wait. Only reads show that: writes also wait for disks and the network."""
        read_ms = self.current.get_mean("readlatency")
        return read_ms if read_ms >= SLOW_READ_MS else 0.0

    @property
    def notifications_per_s(self) -> float:
        # For each change of a znode, these metrics record how many watches it has triggered.
        return sum(self.current.get_rate(f"sum_{name}") for name in WATCH_METRICS)


def assess_loads(current_by_server: Activities, usual_by_server: Activities) -> Iterator[Slowness]:
    """Yield each kind of load on each server, even if it doesn't reach its limit."""
    # The clients of a server that restarts connect to another one, and stay there.
    loads_that_moved = _find_usual_activity_of_deserted_servers(current_by_server, usual_by_server)
    writes_per_s_by_server = {
        server: RequestRates.from_activity(activity).writes_per_s for server, activity in current_by_server.items()
    }

    for server, activity in current_by_server.items():
        usual_activity = usual_by_server.get(server, Activity())
        load = _ServerLoad(
            server=server,
            current=activity,
            usual=usual_activity,
            expected=_add_rates(usual_activity, loads_that_moved),
            other_servers_writes_per_s=sum(writes_per_s_by_server.values()) - writes_per_s_by_server[server],
        )
        # Each is only a cause if it reaches its limit, which the caller checks.
        for assess in (_assess_throttling, _assess_requests, _assess_replies, _assess_watches):
            yield replace(assess(load), wait_ms=load.wait_ms)


def _find_usual_activity_of_deserted_servers(
    current_by_server: Activities, usual_by_server: Activities
) -> list[Activity]:
    usual_activities = []
    for server, usual_activity in usual_by_server.items():
        current_requests_per_s = current_by_server.get(server, IDLE_ACTIVITY).get_rate(REQUESTS_METRIC)
        have_clients_left = usual_activity.get_rate(REQUESTS_METRIC) > UNUSUAL_LOAD_FACTOR * current_requests_per_s
        if have_clients_left:
            usual_activities.append(usual_activity)
    return usual_activities


def _add_rates(activity: Activity, others: Sequence[Activity]) -> Activity:
    rate_by_counter = {}
    for counter, rate in activity.rate_by_counter.items():
        rate_by_counter[counter] = rate + sum(other.get_rate(counter) for other in others)
    return Activity(rate_by_counter)


def _assess_throttling(load: _ServerLoad) -> Slowness:
    text = f"{load.server} is throttling requests, which delays all its clients"
    throttled_per_s = load.current.get_rate("request_throttle_wait_count")
    ratio_to_limit = throttled_per_s / MANY_THROTTLED_REQUESTS_PER_S
    return Slowness(
        kind="throttling",
        servers=(load.server,),
        text=f"{text}; {CLIENT_SLOT} is sending the most",
        ratio_to_limit=ratio_to_limit,
        client=load.dominant_client,
    )


def _assess_requests(load: _ServerLoad) -> Slowness:
    # Most clients read a znode again when they are notified that it has changed. That is the watches' load.
    requests_without_rereads_per_s = load.requests_per_s - load.notifications_per_s
    ratio_to_limit = requests_without_rereads_per_s / load.request_limit_per_s

    requests = RequestRates.from_activity(load.current)
    session_requests_per_s = REQUESTS_PER_SESSION * requests.new_sessions_per_s
    if session_requests_per_s > max(requests.reads_per_s, requests.writes_per_s):
        return _build_many_sessions_cause(load, requests, ratio_to_limit)
    return _build_many_requests_cause(load, requests, ratio_to_limit)


def _build_many_requests_cause(load: _ServerLoad, requests: RequestRates, ratio_to_limit: float) -> Slowness:
    kind = "writes" if requests.writes_per_s > requests.reads_per_s else "reads"
    is_kind_dominant = max(requests.reads_per_s, requests.writes_per_s) >= DOMINANT_FRACTION * load.requests_per_s
    noun = kind if is_kind_dominant else "requests"

    if load.dominant_client:
        sent_per_s = min(load.current.requests_per_s_by_client[load.dominant_client], load.requests_per_s)
        text = f"{CLIENT_SLOT} is sending {sent_per_s:,.0f} {noun}/s to {load.server}"
    else:
        sent_per_s = load.requests_per_s
        text = f"{load.server} is receiving {sent_per_s:,.0f} {noun}/s"

    return Slowness(
        kind=kind,
        servers=(load.server,),
        text=f"{text} {_describe_baseline(load)}{PATH_SLOT}",
        ratio_to_limit=ratio_to_limit,
        client=load.dominant_client,
        path=_find_dominant_path(load, sent_per_s, are_writes=kind == "writes"),
        path_phrase=", mostly under {path}",
        affects_all_servers=kind == "writes",
    )


def _describe_baseline(load: _ServerLoad) -> str:
    return f"(server baseline: {load.usual.get_rate(REQUESTS_METRIC):,.0f} requests/s)"


def _find_dominant_path(load: _ServerLoad, sent_per_s: float, *, are_writes: bool) -> str:
    """Return the top-level znode that most of these requests must be below, or NO_NAME."""
    load_by_path = load.current.load_by_path
    other_requests_per_s = load.requests_per_s - sent_per_s
    if are_writes:
        other_requests_per_s += load.other_servers_writes_per_s  # each server counts the writes of all servers
        rate_by_path = {path: path_load.writes for path, path_load in load_by_path.items()}
    else:
        rate_by_path = {path: path_load.reads for path, path_load in load_by_path.items()}

    # All other requests may be below the same path, so it needs more than these plus half of the sent ones. That is
    # the majority of this total.
    total_per_s = sent_per_s + 2 * other_requests_per_s
    return _find_name_with_majority(rate_by_path, total=total_per_s)


def _build_many_sessions_cause(load: _ServerLoad, requests: RequestRates, ratio_to_limit: float) -> Slowness:
    text = (
        f"clients are opening {requests.new_sessions_per_s:,.0f} sessions/s on {load.server} {_describe_baseline(load)}"
    )
    return Slowness(
        kind="sessions", servers=(load.server,), text=text, ratio_to_limit=ratio_to_limit, affects_all_servers=True
    )


def _assess_replies(load: _ServerLoad) -> Slowness:
    bytes_per_s = load.current.get_rate("response_bytes")
    text = (
        f"{load.server} is sending {bytes_per_s / 1e6:,.0f} MB/s: "
        f"{CLIENT_SLOT} is reading large znodes or child lists{PATH_SLOT}"
    )
    ratio_to_limit = bytes_per_s / load.expected.compute_unusual_threshold(
        "response_bytes", at_least=MANY_REPLY_BYTES_PER_S
    )

    bytes_by_path = {path: path_load.read_bytes for path, path_load in load.current.load_by_path.items()}
    path = _find_name_with_majority(bytes_by_path, total=bytes_per_s)
    return Slowness(
        kind="replies",
        servers=(load.server,),
        text=text,
        ratio_to_limit=ratio_to_limit,
        client=load.dominant_client,
        path=path,
        path_phrase=DEFAULT_PATH_PHRASE,
    )


def _assess_watches(load: _ServerLoad) -> Slowness:
    notifications_per_s = load.notifications_per_s
    changes_per_s = sum(load.current.get_rate(f"cnt_{name}") for name in WATCH_METRICS)
    text = (
        f"{load.server} is sending {notifications_per_s:,.0f} watch notifications/s, "
        f"{notifications_per_s / max(changes_per_s, 1):,.0f} per change{PATH_SLOT}"
    )

    reads_by_path = {path: path_load.reads for path, path_load in load.current.load_by_path.items()}
    path = _find_name_with_majority(reads_by_path, total=notifications_per_s)
    return Slowness(
        kind="watches",
        servers=(load.server,),
        text=text,
        ratio_to_limit=max(_compare_data_notifications_with_limit(load), _compare_rereads_with_limit(load)),
        path=path,
        path_phrase=DEFAULT_PATH_PHRASE,
    )


def _compare_data_notifications_with_limit(load: _ServerLoad) -> float:
    # The history only has the notifications about changed data, not those about changed children.
    counter = "sum_node_changed_watch_count"
    threshold = load.expected.compute_unusual_threshold(counter, at_least=MANY_NOTIFICATIONS_PER_S)
    return load.current.get_rate(counter) / threshold


def _compare_rereads_with_limit(load: _ServerLoad) -> float:
    """Return at least 1 if there are unusually many requests, and notifications explain half of them."""
    # Most clients read a znode again after each notification, whatever the kind of watch.
    notifications_per_request = load.notifications_per_s / max(load.requests_per_s, 1)
    notifications_ratio_to_limit = notifications_per_request / MIN_NOTIFICATIONS_PER_REQUEST
    requests_ratio_to_limit = load.requests_per_s / load.request_limit_per_s
    return min(notifications_ratio_to_limit, requests_ratio_to_limit)  # both must reach their limits


def _find_name_with_majority(rate_by_name: Mapping[str, float], total: float) -> str:
    """Return the client or path with more than half of the `total`, or NO_NAME."""
    if not rate_by_name:
        return NO_NAME

    top_name = max(rate_by_name, key=lambda name: rate_by_name[name])
    # The rates are measured apart from the total, so they may add up to more.
    half_of_total = max(total, sum(rate_by_name.values())) / 2
    return top_name if rate_by_name[top_name] > half_of_total else NO_NAME


class _PathWrites(NamedTuple):
    path: str
    writes_per_s: float
    bytes_per_s: float


def find_large_writes(current_by_server: Activities, usual_by_server: Activities) -> Iterator[Slowness]:
    """Yield the top-level znode with the most written bytes, if its writes are large."""
    paths_with_large_writes = []
    for activity in current_by_server.values():
        for path, load_per_s in activity.load_by_path.items():
            if _has_large_writes(load_per_s):
                paths_with_large_writes.append(_PathWrites(path, load_per_s.writes, load_per_s.written_bytes))
    if not paths_with_large_writes:
        return

    busiest = max(paths_with_large_writes, key=lambda path_writes: path_writes.bytes_per_s)
    text = (
        f"clients are writing {busiest.bytes_per_s / 1e6:,.1f} MB/s{PATH_SLOT}, "
        f"{busiest.bytes_per_s / busiest.writes_per_s / 1e3:,.0f} kB per write on average"
    )
    # The history doesn't know the usual size of writes, so they only matter to clients if they take longer than usual.
    are_writes_slow = any(
        _has_slow_writes(activity, usual_by_server.get(server, IDLE_ACTIVITY))
        for server, activity in current_by_server.items()
    )
    yield Slowness(
        kind="large-writes",
        servers=tuple(current_by_server),  # every server has to log them
        text=text,
        ratio_to_limit=busiest.bytes_per_s / MANY_WRITTEN_BYTES_PER_S,
        makes_clients_wait=are_writes_slow,
        wait_ms=max(activity.get_mean("updatelatency") for activity in current_by_server.values()),
        path=busiest.path,
        path_phrase=DEFAULT_PATH_PHRASE,
    )


def _has_large_writes(load_per_s: PathLoad) -> bool:
    has_many_bytes = load_per_s.written_bytes >= MANY_WRITTEN_BYTES_PER_S
    is_average_write_large = load_per_s.written_bytes >= LARGE_WRITE_BYTES * load_per_s.writes
    return load_per_s.writes > 0 and has_many_bytes and is_average_write_large


def _has_slow_writes(current: Activity, usual: Activity) -> bool:
    limit_ms = max(SLOW_WRITE_MS, UNUSUAL_DURATION_FACTOR * usual.get_mean("updatelatency"))
    return current.get_mean("updatelatency") > limit_ms


def find_reconnects(samples_by_server: Mapping[str, Sequence[Sample]]) -> Slowness | None:
    """Return the cause if sessions were resumed between every two of these full samples, which are given by server."""
    resumes_per_round_by_server: dict[str, list[float]] = {}
    resumes_per_minute = 0.0
    for server, server_samples in samples_by_server.items():
        resumed_session_totals = [sample.metrics.get(RESUMED_SESSIONS_METRIC, 0.0) for sample in server_samples]
        if resumed_session_totals[-1] > resumed_session_totals[0]:
            resumes_per_round_by_server[server] = [after - before for before, after in pairwise(resumed_session_totals)]
            elapsed_ms = server_samples[-1].at - server_samples[0].at
            resumes_per_minute += (resumed_session_totals[-1] - resumed_session_totals[0]) * MINUTE_MS / elapsed_ms

    # After a restart or an election, all clients reconnect, but only in one round of probes.
    rounds = zip(*resumes_per_round_by_server.values(), strict=True)
    has_resumes_in_each_round = all(sum(resumes_of_servers) > 0 for resumes_of_servers in rounds)
    if resumes_per_minute < MANY_RECONNECTS_PER_MINUTE or not has_resumes_in_each_round:
        return None
    text = f"{CLIENT_SLOT} keeps losing its connection: {resumes_per_minute:,.0f} reconnects/min"
    return Slowness(
        kind="reconnects",
        servers=tuple(resumes_per_round_by_server),
        text=text,
        ratio_to_limit=resumes_per_minute / MANY_RECONNECTS_PER_MINUTE,
    )
