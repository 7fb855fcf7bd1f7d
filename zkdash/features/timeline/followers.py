"""The problems of applications that follow an outage of ZooKeeper, as far as a reader may see them."""

from collections.abc import Iterable

from zkdash.status.outage_parts import join_parts
from zkdash.status.outages import Outage
from zkdash.store.outages import MEASURED_KINDS, OutageFilter
from zkdash.web.core.visibility import Visible

MAX_FOLLOWERS = 50


def select_followers(visible: Visible, outage: Outage) -> OutageFilter:
    ids = outage.ids if visible.policy.application_causes else ()
    return OutageFilter((outage.cluster,), kinds=MEASURED_KINDS, follows_ids=ids)


def join_followers(records: Iterable[Outage]) -> list[Outage]:
    """Return each problem once, in the order in which they began."""
    return sorted(join_parts(records), key=lambda problem: (problem.started_at, problem.id))


async def read_followers(visible: Visible, outage: Outage) -> list[Outage]:
    """Raises StoreUnavailable."""
    if not outage.is_of_zookeeper:
        return []
    return join_followers(await visible.outages.find(select_followers(visible, outage), MAX_FOLLOWERS))
