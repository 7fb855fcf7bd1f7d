"""The top of a server's page: its state, since when, what it was before, and what to check. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from zkdash.alerts.causes import get_cause_name
from zkdash.alerts.incidents import SERVER_DOWN, Incident
from zkdash.common.words import capitalise
from zkdash.ensemble.failures import FirstStep, choose_first_step
from zkdash.ensemble.names import name_servers, name_servers_briefly
from zkdash.ensemble.samples import Sample, Server
from zkdash.ensemble.server_states import ServerStateChange, to_server_state
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.features.clusters.servers import ServerRow, explain_anomalies
from zkdash.rules.rule import CauseGroup
from zkdash.web.components.cluster_status import ServerMark, list_server_marks

_FAILED_GROUPS = ("down", "silent", "tls_failed", "closing", "looking", "out_of_quorum")
_NOT_SERVING_CAUSES = "It may be starting, loading its data or looking for a leader."


class Start(NamedTuple):
    """When a state began (UTC ms). If it `is_first_observation`, it may have begun before zkdash was watching."""

    at: int
    is_first_observation: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class LastKnown:
    """A server as it last served. `until` is UTC ms. None and "" mean unknown."""

    role: str
    duration_ms: int | None
    until: int | None
    version: str
    zxid: int | None


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerSummary:
    """`mark` is the server's chip on a failure card. `word` follows its name, and `evidence` precedes its start."""

    mark: ServerMark
    word: str
    evidence: str
    remarks: str
    start: Start | None
    last_known: LastKnown | None

    @property
    def is_serving(self) -> bool:
        return self.mark.look in ("leader", "connected")


def summarize_server(
    ensemble: EnsembleStatus, server: Server, row: ServerRow, changes: Sequence[ServerStateChange]
) -> ServerSummary:
    """`changes` are the server's own, newest first, back to the last one in which it served."""
    verdict = ensemble.verdict
    mark = _find_mark(ensemble, server.name, row)
    word, evidence, remarks = mark.state, "", row.remarks
    if mark.look in ("leader", "connected"):
        word = row.role
    elif server.name in verdict.down:
        word, evidence, remarks = "down", capitalise(mark.state), explain_anomalies(server, None, verdict)
    elif server.name in verdict.closing:
        remarks = explain_anomalies(server, None, verdict)  # the reason would only repeat the state
    elif server.name in verdict.drop_tls_failed(verdict.unreachable):
        word, evidence = "unreachable", "Status unknown"
    elif server.name not in ensemble.samples:
        word = row.state_text

    remarks = f"{remarks}." if remarks else ""
    if server.name in verdict.looking:
        remarks = f"{remarks} {_NOT_SERVING_CAUSES}".lstrip()

    sample = ensemble.samples.get(server.name)
    last_sample = ensemble.last_serving_samples.get(server.name)
    if last_sample is not None and changes and not changes[0].now.serves and changes[0].at < last_sample.at:
        changes = ()  # they end with an earlier failure, because the newer ones aren't stored yet

    summary = ServerSummary(mark=mark, word=word, evidence=evidence, remarks=remarks, start=None, last_known=None)
    if sample is None:
        return summary
    if summary.is_serving:
        start = Start(row.serving_since) if row.serving_since else _find_start(sample, changes)
        return replace(summary, start=start if sample.ok else None)
    if sample.ok:  # only the other servers show what is wrong with it, so its own changes don't say since when
        return summary
    return replace(summary, start=_find_start(sample, changes), last_known=_find_last_known(last_sample, changes))


def _find_mark(ensemble: EnsembleStatus, server: str, row: ServerRow) -> ServerMark:
    name = name_servers_briefly(ensemble)[server]
    mark_of_non_member = ServerMark(row.display_state, "", name, row.state_text)
    return next((mark for mark in list_server_marks(ensemble) if mark.brief_name == name), mark_of_non_member)


def _find_start(sample: Sample, changes: Sequence[ServerStateChange]) -> Start | None:
    if not changes or changes[0].now is not to_server_state(sample):
        return None  # its change isn't stored yet
    change = changes[0]
    if change.kept_serving or change.kept_running:
        return None  # only zkdash's view of it has changed then
    return Start(change.began_at, is_first_observation=change.was is None)


def _find_last_known(sample: Sample | None, changes: Sequence[ServerStateChange]) -> LastKnown | None:
    """The sample is lost when zkdash restarts. The changes are stored, but have no zxid."""
    began = changes[-1] if changes[1:] and changes[-1].now.serves else None
    ended_at = changes[-2].began_at if began is not None and changes[-2].was is not None else None
    duration_ms = None
    if began is not None and ended_at is not None and began.was is not None and not began.kept_serving:
        duration_ms = ended_at - began.began_at

    if sample is not None:
        return LastKnown(
            role=sample.role,
            duration_ms=sample.uptime_ms or duration_ms,
            until=ended_at or sample.at,
            version=sample.version,
            zxid=sample.zxid,
        )
    if began is None:
        return None
    return LastKnown(role=began.now, duration_ms=duration_ms, until=ended_at, version=began.version, zxid=None)


def choose_server_step(ensemble: EnsembleStatus, server: Server) -> FirstStep | None:
    """Return what to check for this server, whatever is wrong with the others; None if nothing is known to be wrong."""
    verdict = ensemble.verdict
    name = name_servers(ensemble)[server.name]
    own_groups = {group: (server.name,) if server.name in getattr(verdict, group) else () for group in _FAILED_GROUPS}
    is_waiting = bool(own_groups["looking"] or own_groups["out_of_quorum"])
    if server.name in verdict.drop_tls_failed(verdict.unreachable):
        advice = f"Check that ZooKeeper is running on {name}, and that zkdash's host can reach it."
    elif any(own_groups.values()):
        advice = f"Check the log on {name}, and the network between the servers."
    else:
        return None

    if verdict.quorum or not is_waiting:  # otherwise it can't serve until the others are back
        ensemble = replace(ensemble, verdict=replace(verdict, **own_groups))  # type: ignore[arg-type]  # all are Names
    return choose_first_step(ensemble, advice, (server.host, server.port))


def choose_server_alert(alerts: Iterable[Incident], server: str) -> Incident | None:
    """Return the alert about a failed server or, until it has one, that about the whole ensemble."""
    about_outage = [alert for alert in alerts if get_cause_name(alert.rule) == CauseGroup.OUTAGE]
    own = [alert for alert in about_outage if alert.rule == SERVER_DOWN and alert.subject == server]
    return next(iter(own or [alert for alert in about_outage if not alert.subject]), None)
