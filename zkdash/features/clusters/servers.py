"""A server as a row in the table of an ensemble."""

from __future__ import annotations

import re
from dataclasses import dataclass

from zkdash.common.words import count
from zkdash.ensemble.samples import Sample, Server, ServerRole
from zkdash.ensemble.verdict import EnsembleStatus, Verdict
from zkdash.web.components.numbers import get_current_latency
from zkdash.web.components.sparkline import Sparkline
from zkdash.web.core.formatting import format_value
from zkdash.web.core.urls import url_for_server
from zkdash.web.core.words import MIN_NOTABLE_LAG, TEXTS
from zkdash.zookeeper.admin import FailureReason

SERVER_DISPLAY_STATES = TEXTS["server_display_states"]
"""The display state (shape and colour) for each state of a server."""
UNKNOWN_STATE = "not told"
"""The state of a server that doesn't say enough."""
PAGE_TEXT_BY_STATE = {
    UNKNOWN_STATE: "unknown",
    "not reachable from zkdash": "unreachable",
    "silent": "not responding",
    "closes connections": "closing connections",
    "behind": "lagging",
}
"""Words for states on pages, where they differ from the API."""
STATE_BY_FAILURE = {
    FailureReason.NEVER_REACHED: "not reachable from zkdash",
    FailureReason.UNREACHABLE: "down",
    FailureReason.SILENT: "silent",
    FailureReason.HUNG_UP: "closes connections",
    FailureReason.NOT_SERVING: "not serving",
}
HIGH_LATENCY_MS = 100
HIGH_OUTSTANDING_REQUESTS = 20


@dataclass(frozen=True, slots=True)
class ServerRow:
    """The content of a server's row. `serving_since` is UTC ms."""

    id: str
    url: str
    name: str
    number: int | None
    state_text: str
    display_state: str
    role: ServerRole
    remarks: str
    latency: str
    outstanding: str
    connections: str
    znodes: str
    watches: str
    zxid: str
    serving_since: int | None
    version: str
    sparkline_path: str
    sparkline_label: str
    high_columns: frozenset[str]


def to_element_id(server: str) -> str:
    """Return a unique id for a server's row that needs no escaping."""
    # Other characters are replaced by their code, not dropped, so that different servers get different ids.
    escaped_name = re.sub(r"[^A-Za-z0-9-]", lambda match: f"_{ord(match[0]):x}_", server)
    return f"server-{escaped_name}"


def determine_server_state(server_name: str, sample: Sample | None, verdict: Verdict) -> str:
    """Return a server's state, one of SERVER_DISPLAY_STATES."""
    if sample is None:
        return "not checked yet"

    if not sample.ok:  # the other servers' answers may say more
        if server_name == verdict.leader:
            return "serving"
        if server_name in verdict.tls_failed:
            return UNKNOWN_STATE
        if server_name in verdict.missing:
            return "silent"
        if server_name in verdict.unreachable:
            return "not reachable from zkdash"
        if server_name in verdict.unknown:
            return UNKNOWN_STATE

    if server_name in verdict.foreign:
        return "other ensemble"
    if sample.role is ServerRole.READ_ONLY:
        return "read-only"
    if server_name in verdict.out_of_quorum:
        return "out of quorum"
    if sample.ok:
        return "behind" if _count_transactions_behind(server_name, verdict) >= MIN_NOTABLE_LAG else "serving"

    failure = sample.refusal.kind if sample.refusal is not None else FailureReason.SILENT
    return STATE_BY_FAILURE.get(failure, UNKNOWN_STATE)


def build_row(ensemble: EnsembleStatus, server: Server, sparkline: Sparkline, serving_since: int | None) -> ServerRow:
    """Return the table row for a server."""
    sample = ensemble.merge_samples(server.name)
    verdict = ensemble.verdict
    state = determine_server_state(server.name, sample, verdict)
    is_serving = sample is not None and sample.ok

    metrics = sample.metrics if sample is not None else {}
    latency_ms = get_current_latency(metrics)
    outstanding_requests = metrics.get("outstanding_requests")
    zxid = sample.zxid if sample is not None and is_serving else None

    role = sample.role if sample is not None else ServerRole.UNKNOWN
    if role is ServerRole.LOOKING and server.name == verdict.leader:
        role = ServerRole.LEADER  # a leader that takes no clients answers like a server without a quorum

    return ServerRow(
        id=to_element_id(server.name),
        url=url_for_server(ensemble.cluster, server.name),
        name=server.name,
        number=server.number,
        state_text="TLS error" if server.name in verdict.tls_failed else PAGE_TEXT_BY_STATE.get(state, state),
        display_state=SERVER_DISPLAY_STATES[state],
        role=role,
        remarks=explain_anomalies(server, sample, verdict),
        latency=_format_metric(latency_ms, "ms"),
        outstanding=_format_metric(outstanding_requests),
        connections=_format_metric(metrics.get("num_alive_connections")),
        znodes=_format_metric(metrics.get("znode_count")),
        watches=_format_metric(metrics.get("watch_count")),
        zxid="–" if zxid is None else f"0x{zxid:x}",
        serving_since=serving_since if is_serving else None,
        version=sample.version if sample is not None else "",
        sparkline_path=sparkline.path,
        sparkline_label=sparkline.words,
        high_columns=_find_high_columns(latency_ms, outstanding_requests),
    )


def _find_high_columns(latency_ms: float | None, outstanding_requests: float | None) -> frozenset[str]:
    """Return the columns whose values are high enough to be highlighted."""
    columns = set()
    if latency_ms is not None and latency_ms > HIGH_LATENCY_MS:
        columns.add("latency")
    if outstanding_requests is not None and outstanding_requests > HIGH_OUTSTANDING_REQUESTS:
        columns.add("outstanding")
    return frozenset(columns)


def _count_transactions_behind(server_name: str, verdict: Verdict) -> int:
    lag_by_server = verdict.lag or {}
    return lag_by_server.get(server_name, 0)


def explain_anomalies(server: Server, sample: Sample | None, verdict: Verdict) -> str:
    """Explain what is unusual about a server, such as its lag or the reason why it isn't serving."""
    remarks = [server.other_ensemble] if server.other_ensemble else []
    if server.balanced:
        remarks.append("several servers respond at this address, which suggests a load balancer")

    if sample is not None and not sample.ok:
        if server.name == verdict.leader:  # the others follow it, although it says that it isn't serving
            remarks.append("accepts no clients (leaderServes=no)")
        elif sample.refusal is not None and sample.refusal.kind is not FailureReason.NOT_SERVING:  # the state says that
            remarks.append(sample.refusal.reason)

    lag = _count_transactions_behind(server.name, verdict)
    if lag >= MIN_NOTABLE_LAG:
        remarks.append(f"{count(lag, 'transaction')} behind the leader")

    if server.peer.value == "observer":
        remarks.append("non-voting")
    if not server.configured:
        remarks.append("listed by the ensemble, not in zkdash's configuration")
    elif server.guessed:
        remarks.append("client port inferred")
    return "; ".join(remarks)


def _format_metric(value: float | None, unit: str = "") -> str:
    return "–" if value is None else format_value(value, unit)
