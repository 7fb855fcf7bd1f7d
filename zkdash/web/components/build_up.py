"""What had built up before a failure, for templates/components/build_up.html and the postmortem."""

from dataclasses import dataclass

from zkdash.common.clock import format_duration
from zkdash.history.build_up import Growth
from zkdash.status.outages import Outage
from zkdash.status.story import FaultLocation
from zkdash.web.components.numbers import DATA, ZNODES
from zkdash.web.components.sparkline import to_svg_path
from zkdash.web.core.formatting import format_value
from zkdash.web.core.visibility import Visible

_NAME_AND_UNIT_BY_METRIC = {ZNODES: ("znode count", ""), DATA: ("data size", "B")}
_FAULTS_OF_SERVERS = (FaultLocation.SERVER, FaultLocation.ENSEMBLE, FaultLocation.ELECTION)


@dataclass(frozen=True, slots=True)
class GrowthChart:
    sentence: str
    path: str


@dataclass(frozen=True, slots=True)
class BuildUp:
    charts: tuple[GrowthChart, ...]

    advice = (
        "ZooKeeper keeps all znodes in its heap. To find out whether that ran out, "
        "look for OutOfMemoryError in the server's log."
    )


async def read_build_up(visible: Visible, cluster: str, failed_at: int) -> BuildUp | None:
    """Return None if nothing had grown unusually, and for links, which get no advice. Raises StoreUnavailable."""
    if not visible.policy.advice:
        return None
    growths = await visible.unfiltered.history.find_build_up(cluster, failed_at)
    return BuildUp(tuple(_to_chart(growth, failed_at) for growth in growths)) if growths else None


async def read_build_up_of_outage(visible: Visible, outage: Outage) -> BuildUp | None:
    """Like `read_build_up`, if a server may have failed by itself."""
    has_lost_server = outage.is_disconnect and outage.fault in _FAULTS_OF_SERVERS and not outage.is_planned
    if not outage.is_downtime and not has_lost_server:
        return None
    return await read_build_up(visible, outage.cluster, outage.started_at)


def _to_chart(growth: Growth, failed_at: int) -> GrowthChart:
    name, unit = _NAME_AND_UNIT_BY_METRIC[growth.metric]
    before, after = format_value(growth.before, unit), format_value(growth.after, unit)
    duration = format_duration(failed_at - growth.since)
    return GrowthChart(
        f"The {name} grew from {before} to {after} in the {duration} before the failure.", to_svg_path(growth.values)
    )
