"""What the form for a cluster says about its connection. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from zkdash.common.events import TLS_DIAGNOSES, Diagnosis
from zkdash.common.words import as_sentence, listed
from zkdash.config.clusters import ClusterConfig
from zkdash.ensemble.address_trial import AddressTest
from zkdash.ensemble.connection_advice import advise_on_connecting, advise_on_refused_znode
from zkdash.ensemble.failures import FirstStep
from zkdash.ensemble.samples import ServerRole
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
    """`summary` is a sentence about the servers, or about why zkdash couldn't connect. `fold` may help with `step`.

    `marks` say what responded at each address that was read, and `strays` are those that don't lead to this ensemble.
    """

    is_connected: bool
    summary: str
    has_server_trouble: bool = False
    marks: Sequence[ServerMark] = ()
    strays: Sequence[str] = ()
    path: str = ""
    can_read: bool = False
    read_problem: str = ""
    step: FirstStep | None = None
    fold: str = ""
    lacks_commands: bool = False

    @property
    def has_failed(self) -> bool:
        return not self.is_connected or bool(self.read_problem or self.strays)


def describe_test(cluster: ClusterConfig, test: ConnectionTest) -> ConnectionResult:
    marks = [_to_mark(address) for address in test.addresses]
    if test.status is None:
        step = advise_on_connecting(cluster, test.diagnosis, IN_THE_FORM)
        fold = _FOLD_BY_DIAGNOSIS.get(test.diagnosis, "")
        summary = f"{as_sentence(test.reason)}."
        return ConnectionResult(
            is_connected=False, summary=summary, marks=marks, path=cluster.path, step=step, fold=fold
        )

    result = replace(
        describe_servers(test.status),
        marks=[*marks, *_list_further_members(test.status)],
        strays=[address.address for address in test.addresses if address.is_stray],
        path=cluster.path,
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
        return ConnectionResult(
            is_connected=True,
            summary=f"{as_sentence(verdict.sentence)}.",
            has_server_trouble=True,
            strays=verdict.outsiders,
        )

    summary = "The server is serving" if verdict.servers == 1 else f"All {verdict.servers} servers are serving"
    if versions := sorted({sample.version for sample in status.samples.values() if sample.version}):
        summary += f", with version {listed(versions)}"
    return ConnectionResult(is_connected=True, summary=f"{summary}.", strays=verdict.outsiders)


def _to_mark(test: AddressTest) -> ServerMark:
    look = "lost" if not test.is_serving else "suspended" if test.is_stray else "connected"
    if look == "connected" and test.response == ServerRole.LEADER:
        look = "leader"
    return ServerMark(look, f"{test.address}: {test.response}", test.address, test.response)


def _list_further_members(status: EnsembleStatus) -> list[ServerMark]:
    """Return the servers that only the ensemble has named."""
    marks = list_server_marks(status)
    members = [server for server in status.servers if server.name not in status.verdict.foreign]
    return [
        replace(mark, brief_name=server.name, state=f"{mark.state}, listed by the ensemble")
        for server, mark in zip(members, marks, strict=False)
        if not server.configured
    ]


def connects_alike(one: ClusterConfig, other: ClusterConfig) -> bool:
    """Return whether a test of one says as much about the other."""
    return all(getattr(one, name) == getattr(other, name) for name in ("servers", "path", "tls", "auth", "sasl"))
