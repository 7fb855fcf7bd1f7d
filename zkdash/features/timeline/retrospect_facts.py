"""The stored facts that show whether ZooKeeper had trouble in a time range. Times are UTC ms."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from zkdash.features.sessions.coverage import SessionVisibility
from zkdash.features.sessions.verdict import LossKind
from zkdash.features.timeline.latency import Latency
from zkdash.features.timeline.leadership import Leadership
from zkdash.status.outages import Outage
from zkdash.status.uptime import Period, subtract_periods
from zkdash.web.core.urls import with_query

KINDS_CAUSED_BY_ZOOKEEPER = (LossKind.SERVER, LossKind.ELECTION, LossKind.ENSEMBLE, LossKind.LIMIT)


@dataclass(frozen=True, slots=True)
class SimilarRecords:
    """Records that differ only in their times and sentences. A failure that maintenance has split counts once."""

    longest: Outage
    count: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Expiries:
    count_by_kind: Mapping[LossKind, int]
    visibility: SessionVisibility
    is_for_team: bool = False
    """Then it only counts the sessions that ZooKeeper has lost, and those that had znodes of the team."""
    evidence: str = ""


@dataclass(frozen=True, slots=True)
class SlownessAlert:
    id: int
    title: str
    began_at: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Facts:
    cluster: str
    window: Period
    """The range, without what lies in the future. It may be empty."""
    now: int
    monitored: Sequence[Period]
    has_long_gap: bool = False
    """Whether a gap is long enough to hide trouble, even if only its edge is in the window."""
    may_lack_records: bool = False
    records: Sequence[SimilarRecords] = ()
    """Those of ZooKeeper itself that overlap the window."""
    just_before: Sequence[Outage] = ()
    down_servers: Sequence[str] = ()
    silent_servers: Sequence[str] = ()
    without_majority: Sequence[Period] = ()
    """As in `DownPeriod`."""
    leadership: Leadership
    expiries: Expiries
    latency: Latency | None = None
    slowness_alerts: Sequence[SlownessAlert] = ()
    range_parameters: Mapping[str, object]
    """They select the same range on another page."""

    @property
    def gaps(self) -> list[Period]:
        return subtract_periods([self.window], self.monitored)

    def link_to_timeline(self, view: str) -> str:
        return with_query("/timeline", {"view": view, "cluster": self.cluster, **self.range_parameters})

    def link_to_charts(self) -> str:
        return with_query(f"/clusters/{self.cluster}/charts", self.range_parameters)
