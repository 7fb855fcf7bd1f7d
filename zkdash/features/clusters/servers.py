"""A server as a row in the table of an ensemble."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass

from zkdash.common.words import count, listed
from zkdash.ensemble.samples import Sample, Server, ServerRole
from zkdash.ensemble.verdict import EnsembleStatus, Verdict
from zkdash.web.components.sparkline import Sparkline
from zkdash.web.core.formatting import format_value
from zkdash.web.core.urls import url_for_server
from zkdash.web.core.words import MIN_NOTABLE_LAG, TEXTS
from zkdash.zookeeper.admin import FailureReason

SERVER_DISPLAY_STATES = TEXTS["server_display_states"]
"""The display state (shape and colour) for each state of a server."""
PAGE_WORDS = {"not told": "unknown", "not reachable from zkdash": "not reachable"}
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
    """The content of a server's row. `started` is when the server started serving (UTC ms)."""

    id: str
    url: str
    name: str
    number: int | None
    word: str
    display_state: str
    role: ServerRole
    why: str
    latency: str
    outstanding: str
    connections: str
    znodes: str
    watches: str
    zxid: str
    started: int | None
    version: str
    spark: str
    spark_words: str
    high: frozenset[str]


def element_id(server: str) -> str:
    """Return a unique id for a server's row that needs no escaping."""
    return "server-" + re.sub(r"[^A-Za-z0-9-]", lambda character: f"_{ord(character[0]):x}_", server)


def determine_state(name: str, sample: Sample | None, verdict: Verdict) -> str:
    """Return a server's state, one of SERVER_DISPLAY_STATES."""
    if sample is None:
        return "not checked yet"

    if not sample.ok:  # the other servers' answers may say more
        if name == verdict.leader:
            return "serving"
        if name in verdict.unreachable:
            return "not reachable from zkdash"
        if name in verdict.unknown:
            return "not told"

    if name in verdict.foreign:
        return "other ensemble"
    if sample.role is ServerRole.READ_ONLY:
        return "read-only"
    if name in verdict.out_of_quorum:
        return "out of quorum"
    if sample.ok:
        return "behind" if (verdict.lag or {}).get(name, 0) >= MIN_NOTABLE_LAG else "serving"

    failure = sample.refusal.kind if sample.refusal is not None else FailureReason.SILENT
    return STATE_BY_FAILURE.get(failure, "not told")


def merge_metrics(ensemble: EnsembleStatus, name: str) -> Mapping[str, float]:
    """Return all metrics of a server: those of its last full probe, updated by later probes."""
    latest = ensemble.samples.get(name)
    if latest is None or not latest.ok:
        return {}
    full = ensemble.full_samples.get(name, latest)
    return {**full.metrics, **latest.metrics}


def build_row(ensemble: EnsembleStatus, server: Server, spark: Sparkline, started: int | None) -> ServerRow:
    """Return the table row for a server."""
    sample = ensemble.samples.get(server.name)
    verdict = ensemble.verdict
    state = determine_state(server.name, sample, verdict)
    is_serving = sample is not None and sample.ok

    metrics = merge_metrics(ensemble, server.name)
    latency = metrics.get("avg_latency")
    outstanding = metrics.get("outstanding_requests")
    high_values = set()
    if latency is not None and latency > HIGH_LATENCY_MS:
        high_values.add("latency")
    if outstanding is not None and outstanding > HIGH_OUTSTANDING_REQUESTS:
        high_values.add("outstanding")

    role = sample.role if sample is not None else ServerRole.UNKNOWN
    if role is ServerRole.LOOKING and server.name == verdict.leader:
        role = ServerRole.LEADER

    return ServerRow(
        id=element_id(server.name),
        url=url_for_server(ensemble.cluster, server.name),
        name=server.name,
        number=server.number,
        word=PAGE_WORDS.get(state, state),
        display_state=SERVER_DISPLAY_STATES[state],
        role=role,
        why=_explain_anomalies(server, sample, verdict),
        latency=_format_metric(latency, "ms"),
        outstanding=_format_metric(outstanding),
        connections=_format_metric(metrics.get("num_alive_connections")),
        znodes=_format_metric(metrics.get("znode_count")),
        watches=_format_metric(metrics.get("watch_count")),
        zxid=f"0x{sample.zxid:x}" if is_serving and sample is not None and sample.zxid is not None else "–",
        started=started if is_serving else None,
        version=sample.version if sample is not None else "",
        spark=spark.path,
        spark_words=spark.words,
        high=frozenset(high_values),
    )


def _explain_anomalies(server: Server, sample: Sample | None, verdict: Verdict) -> str:
    """Explain what is unusual about a server, such as its lag or the reason why it isn't serving."""
    remarks = [server.other_ensemble] if server.other_ensemble else []
    if server.balanced:
        remarks.append("several servers answer here in turn, as behind a load balancer")

    if sample is not None and not sample.ok and server.name == verdict.leader:
        remarks.append("takes no clients (leaderServes=no)")
    elif sample is not None and not sample.ok and sample.refusal is not None:
        remarks.append(sample.refusal.reason)

    behind = (verdict.lag or {}).get(server.name, 0)
    if behind >= MIN_NOTABLE_LAG:
        remarks.append(f"{count(behind, 'transaction')} behind the leader")

    if server.peer.value == "observer":
        remarks.append("has no vote")
    if not server.configured:
        remarks.append("listed by the ensemble, not in zkdash's configuration")
    elif server.guessed:
        remarks.append("its client port is a guess")
    return "; ".join(remarks)


def list_refusing_servers(ensemble: EnsembleStatus) -> str:
    """List the serving servers that refuse commands; "" if there are none."""
    serving = [name for name, sample in ensemble.samples.items() if sample.ok]
    return listed(
        server.name for server in ensemble.servers if server.name in serving and ensemble.refusals.get(server.name)
    )


def _format_metric(value: float | None, unit: str = "") -> str:
    return "–" if value is None else format_value(value, unit)
