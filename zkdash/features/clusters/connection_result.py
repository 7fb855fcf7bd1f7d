"""What the form for a cluster says about its connection. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from zkdash.common.events import TLS_DIAGNOSES, Diagnosis
from zkdash.common.words import as_sentence, listed
from zkdash.config.clusters import ClusterConfig
from zkdash.ensemble.connection_advice import advise_on_connecting, advise_on_refused_znode
from zkdash.ensemble.failures import FirstStep
from zkdash.ensemble.trial import ConnectionTest
from zkdash.ensemble.verdict import EnsembleStatus, Health
from zkdash.web.components.cluster_status import ServerMark, list_server_marks

IN_THE_FORM = "below"
_FOLD_BY_DIAGNOSIS: dict[Diagnosis | None, str] = {
    **dict.fromkeys((*TLS_DIAGNOSES, Diagnosis.CLOSES_CONNECTIONS), "tls"),
    Diagnosis.ACCESS_DENIED: "credentials",
}


@dataclass(frozen=True, slots=True)
class ConnectionResult:
    """`summary` is a sentence about the servers, or about why zkdash couldn't connect. `fold` may help with `step`."""

    is_connected: bool
    summary: str
    has_server_trouble: bool = False
    marks: Sequence[ServerMark] = ()
    can_read: bool = False
    read_problem: str = ""
    step: FirstStep | None = None
    fold: str = ""
    lacks_commands: bool = False

    @property
    def has_failed(self) -> bool:
        return not self.is_connected or bool(self.read_problem)


def describe_test(cluster: ClusterConfig, test: ConnectionTest) -> ConnectionResult:
    if test.status is None:
        step = advise_on_connecting(cluster, test.diagnosis, IN_THE_FORM)
        fold = _FOLD_BY_DIAGNOSIS.get(test.diagnosis, "")
        return ConnectionResult(is_connected=False, summary=f"{as_sentence(test.reason)}.", step=step, fold=fold)

    result = replace(
        describe_servers(test.status),
        marks=_list_marks_with_roles(test.status),
        can_read=not test.reason,
        read_problem=test.reason,
        lacks_commands=test.lacks_commands,
    )
    if test.diagnosis is Diagnosis.ACCESS_DENIED:
        step = FirstStep(advise_on_refused_znode(cluster, IN_THE_FORM), help_path=test.help_path)
        return replace(result, step=step, fold="credentials")
    return result


def describe_servers(status: EnsembleStatus) -> ConnectionResult:
    """Return the result for a cluster that zkdash is connected to."""
    verdict = status.verdict
    if verdict.health is not Health.HEALTHY or verdict.serving != verdict.servers:
        return ConnectionResult(is_connected=True, summary=f"{as_sentence(verdict.sentence)}.", has_server_trouble=True)

    summary = "The server is serving" if verdict.servers == 1 else f"All {verdict.servers} servers are serving"
    if versions := sorted({sample.version for sample in status.samples.values() if sample.version}):
        summary += f", with version {listed(versions)}"
    return ConnectionResult(is_connected=True, summary=f"{summary}.")


def _list_marks_with_roles(status: EnsembleStatus) -> list[ServerMark]:
    """Say "follower" for "serving" if that is true of all of them."""
    verdict = status.verdict
    marks = list_server_marks(status)
    if verdict.observers or verdict.standalone or verdict.balanced:
        return marks if len(marks) > 1 else []
    return [replace(mark, state="follower") if mark.look == "connected" else mark for mark in marks]


def connects_alike(one: ClusterConfig, other: ClusterConfig) -> bool:
    """Return whether a test of one says as much about the other."""
    return all(getattr(one, name) == getattr(other, name) for name in ("servers", "path", "tls", "auth", "sasl"))
