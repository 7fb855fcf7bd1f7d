"""High availability of HDFS and YARN: which name node or resource manager is active.

Source: ActiveStandbyElector, HAZKInfo.proto and yarn_server_resourcemanager_service_protos.proto of Hadoop 3.4.
"""

from __future__ import annotations

from dataclasses import dataclass

from zkdash.apps.application import application_type
from zkdash.apps.model import Membership, Model, Problem, Reading, Rule, Znodes
from zkdash.common.events import Severity
from zkdash.zookeeper import paths

LOCK_ZNODE = "ActiveStandbyElectorLock"
BREADCRUMB_ZNODE = "ActiveBreadCrumb"


@dataclass(frozen=True, slots=True, kw_only=True)
class Hadoop(Model):
    """A pair of HDFS name nodes or YARN resource managers. `address` is only known for name nodes."""

    service: str
    role: str
    active: str
    address: str
    active_since: int | None

    def membership(self) -> Membership:
        return Membership(frozenset(), {f"active {self.role}": self.active})


def _read_model(reading: Reading) -> Hadoop:
    znodes = reading.root
    name = paths.last_name(znodes.root)
    active, address = _read_id_and_address(znodes, LOCK_ZNODE)
    last_active, last_address = _read_id_and_address(znodes, BREADCRUMB_ZNODE)
    role = "name node" if address or last_address else "resource manager"  # only name nodes write their address
    if not active and not last_active and isinstance(reading.before, Hadoop):
        role = reading.before.role  # no znode tells it any more

    problems = []
    if not znodes.has(LOCK_ZNODE):
        text = f"No {role} is active. The last one was {last_active}." if last_active else f"No {role} is active."
        problems.append(Problem(Rule.UNAVAILABLE, text, name, Severity.CRITICAL, znodes.path()))
    elif active and last_active and last_active != active:
        text = f"The last failover wasn't clean: {last_active} may still consider itself active."
        problems.append(Problem(Rule.ATTENTION, text, name, path=znodes.path(BREADCRUMB_ZNODE)))

    state = f"{active} is the active {role}" if active else f"no active {role}"
    stat = znodes.stat(LOCK_ZNODE)

    return Hadoop(
        summary=f"{name}: {state}",
        problems=tuple(problems),
        service=name,
        role=role,
        active=active,
        address=address,
        active_since=None if stat is None else stat.ctime,
    )


def _read_id_and_address(znodes: Znodes, name: str) -> tuple[str, str]:
    """Return the ID of a node, and its address if it's a name node."""
    if not znodes.data(name):
        return "", ""

    node_info = znodes.message(name)
    node_id = node_info.text(field_number=2)
    host = node_info.text(field_number=3)
    port = node_info.number(field_number=4)
    address = f"{host}:{port}" if host else ""
    return node_id, address


APPLICATION = application_type(__file__, _read_model)
