"""Decide which outage of ZooKeeper an application's problem follows, and whether that caused it. Pure.

Timing alone is never a cause: only an expired session of the application is. Times are UTC ms.
"""

from collections.abc import Awaitable, Callable, Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from zkdash.apps.application import ClusterApplications, Subtree, application_types
from zkdash.apps.rules import list_incident_subjects
from zkdash.common.path_aliases import PathAliases
from zkdash.common.paths import is_within
from zkdash.common.spans import MINUTE_MS
from zkdash.common.team_paths import find_common_ancestor, from_stored_paths
from zkdash.status.outages import Outage
from zkdash.status.story import FaultLocation
from zkdash.zookeeper import paths

FOLLOWS_WITHIN_MS = 2 * MINUTE_MS
MAX_SESSION_TIMEOUT_MS = 5 * MINUTE_MS
"""Sessions with a longer timeout aren't looked for."""
EXPIRY_TOLERANCE_MS = 10_000
"""How much later than it happened zkdash may date an expiry."""
MAX_PROBLEM_DELAY_MS = MINUTE_MS
"""How long after an expiry the problem that it causes may begin."""
MAX_LOOKBACK_MS = MAX_SESSION_TIMEOUT_MS + EXPIRY_TOLERANCE_MS + MAX_PROBLEM_DELAY_MS
"""An outage that ended longer than this before a problem has nothing to do with it."""


class Expiry(NamedTuple):
    """A session that expired. `paths` are some of its ephemeral znodes, and `timeout_ms` is 0 if it's unknown."""

    at: int
    timeout_ms: int
    paths: Sequence[str]
    is_clients_fault: bool


type ReadExpiries = Callable[[str, int, int], Awaitable[Sequence[Expiry]]]
"""Returns at least the sessions of a cluster that expired between two times. Raises StoreUnavailable."""


async def read_no_expiries(_cluster: str, _since: int, _until: int) -> Sequence[Expiry]:
    return ()


@dataclass(frozen=True, slots=True)
class OwnZnodes:
    """The znodes of an application that are within one of the `roots`."""

    place_by_path: Mapping[str, Subtree]
    roots: Sequence[str] = ("/",)

    def __contains__(self, path: object) -> bool:
        return isinstance(path, str) and self._is_in_a_place(path) and any(is_within(path, root) for root in self.roots)

    def _is_in_a_place(self, path: str) -> bool:
        ancestor: str | None = path
        while ancestor is not None:  # ClickHouse has thousands of places
            place = self.place_by_path.get(ancestor)
            if place is not None and place.contains(path):
                return True
            ancestor = paths.parent(ancestor)
        return False


def find_own_znodes(problem: Outage, applications: ClusterApplications, aliases: PathAliases) -> OwnZnodes | None:
    """Return the znodes whose owners are the members of a problem's application; None if they aren't known."""
    known = [status.application for status in applications.statuses]
    matching = [each for each in known if problem.subject in list_incident_subjects(each, aliases)]
    if len(matching) != 1:
        return _find_znodes_by_subject(problem.subject)

    (application,) = matching
    place_by_path = {place.path: place for place in application.places}
    if not application.type.together:
        return OwnZnodes(place_by_path)
    # Its parts, such as tables, are independent, and may belong to different teams.
    return OwnZnodes(place_by_path, [find_common_ancestor([path]) for path in from_stored_paths(problem.paths)])


def _find_znodes_by_subject(subject: str) -> OwnZnodes | None:
    """For an application that is gone, or hasn't been found again since zkdash started."""
    type_name, _, root = subject.partition(" ")
    app_type = application_types().get(type_name)
    if app_type is None or app_type.together or not root.startswith("/"):
        return None
    return OwnZnodes({root: app_type.forms[0].at(root)})


def find_last_expiry_time(outage_ended_at: int, timeout_ms: int) -> int:
    """Return until when a session can expire because of an outage, whose end starts its timeout again."""
    return outage_ended_at + timeout_ms + EXPIRY_TOLERANCE_MS


def link_to_outage(
    problem: Outage, began_at: int, outages: Iterable[Outage], expiries: Iterable[Expiry], own: Container[str]
) -> Outage:
    """Return an application's record with the latest of these outages that caused it, or else that it followed.

    An election only comes into question if no longer outage does.
    """
    earlier = [outage for outage in outages if outage.is_of_zookeeper and outage.started_at <= began_at]
    earlier.sort(key=lambda outage: (not outage.is_disconnect, outage.started_at), reverse=True)
    suspects = [expiry for expiry in expiries if _may_have_led_to_problem(expiry, began_at, own)]

    for outage in earlier:
        if times := [expiry.at for expiry in suspects if _has_expired_in(outage, expiry)]:
            return _link(problem, outage, times)

    recent = (outage for outage in earlier if began_at - outage.end_as_of(began_at) <= FOLLOWS_WITHIN_MS)
    return _link(problem, next(recent, None), expiry_times=())


def _may_have_led_to_problem(expiry: Expiry, began_at: int, own: Container[str]) -> bool:
    does_time_fit = -EXPIRY_TOLERANCE_MS <= began_at - expiry.at <= MAX_PROBLEM_DELAY_MS
    return does_time_fit and not expiry.is_clients_fault and any(path in own for path in expiry.paths)


def _has_expired_in(outage: Outage, expiry: Expiry) -> bool:
    return outage.started_at <= expiry.at <= find_last_expiry_time(outage.end_as_of(expiry.at), expiry.timeout_ms)


def _link(problem: Outage, outage: Outage | None, expiry_times: Sequence[int]) -> Outage:
    return replace(
        problem,
        follows_id=None if outage is None else outage.id,
        follows_started_at=None if outage is None else outage.started_at,
        follows_election=outage is not None and outage.is_disconnect and outage.fault is FaultLocation.ELECTION,
        expired_sessions=len(expiry_times),
        first_expired_at=min(expiry_times, default=None),
    )
