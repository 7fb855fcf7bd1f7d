"""Apache Flink with high availability: its leaders, and its jobs with their checkpoints.

Source: ZooKeeperLeaderElectionDriver and DefaultCompletedCheckpointStore of Flink 1.20.
"""

from __future__ import annotations

from dataclasses import dataclass

from zkdash.apps.application import application_type
from zkdash.apps.model import MemberGroup, Membership, Model, Problem, Reading, Rule, Znodes, parse_integer
from zkdash.common.events import Severity
from zkdash.common.words import count
from zkdash.zookeeper import paths

JAVA_STREAM_PREFIX = b"\xac\xed\x00\x05\x77"
"""A Java stream that begins with a short block of data."""


@dataclass(frozen=True, slots=True)
class FlinkJob:
    """A job. `checkpoint` is the number of its newest stored checkpoint, None if there is none."""

    id: str
    leader: str
    checkpoint: int | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Flink(Model):
    """A Flink cluster. `standby` is the number of standby job managers, `candidates` that of all."""

    dispatcher: str
    resource_manager: str
    rest: str
    standby: int
    jobs: tuple[FlinkJob, ...]
    candidates: int = 0

    def membership(self) -> Membership:
        return Membership(frozenset(), {"leader": self.rest})

    def member_groups(self) -> list[MemberGroup]:
        return [MemberGroup("JobManager", ("",) * self.candidates)]


def _read_model(reading: Reading) -> Flink:
    znodes = reading.root
    candidate_count = len(znodes.names("leader/latch"))
    dispatcher = _read_leader_address(znodes, "dispatcher")
    jobs = tuple(
        FlinkJob(id, _read_leader_address(znodes, f"job-{id}"), _find_newest_checkpoint(znodes, id))
        for id in znodes.names("jobgraphs")
    )

    has_leader = bool(candidate_count or dispatcher)
    problems = []
    if not has_leader:
        text = "No JobManager leader" + (f"; {count(len(jobs), 'job')} should be running." if jobs else ".")
        problems.append(Problem(Rule.UNAVAILABLE, text, "job manager", Severity.CRITICAL, znodes.path("leader")))

    standby_count = max(0, candidate_count - 1)
    if not has_leader:
        state = "no leader"
    elif not standby_count:
        state = "no standby"
    else:
        state = count(standby_count, "standby")

    return Flink(
        summary=f"{paths.last_name(znodes.root)}: {count(len(jobs), 'job')}, {state}",
        problems=tuple(problems),
        dispatcher=dispatcher,
        resource_manager=_read_leader_address(znodes, "resource_manager"),
        rest=_read_leader_address(znodes, "rest_server"),
        standby=standby_count,
        jobs=jobs,
        candidates=candidate_count,
    )


def _read_leader_address(znodes: Znodes, component: str) -> str:
    """Return the address of a component's leader, which is the first string in a Java stream."""
    path = f"leader/{component}/connection_info"
    data = znodes.data(path)
    if not data:
        return ""

    # After the prefix come the size of the block (1 byte), the size of the address (2 bytes), and the address.
    address_start = len(JAVA_STREAM_PREFIX) + 3
    address_end = address_start + int.from_bytes(data[address_start - 2 : address_start], "big")
    if not data.startswith(JAVA_STREAM_PREFIX) or len(data) < address_end:
        znodes.note(path, "not a Flink leader address")
        return ""
    return data[address_start:address_end].decode(errors="replace")


def _find_newest_checkpoint(znodes: Znodes, job: str) -> int | None:
    numbers = (parse_integer(name.lstrip("0") or "0") for name in znodes.names(f"jobs/{job}/checkpoints"))
    return max((number for number in numbers if number is not None), default=None)


APPLICATION = application_type(__file__, _read_model)
