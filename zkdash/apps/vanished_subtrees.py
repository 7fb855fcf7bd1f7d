"""Tell subtrees that an application has removed itself, such as dropped tables, from those that somebody deleted."""

from dataclasses import replace

from kazoo.exceptions import NoNodeError

from zkdash.apps.application import Application
from zkdash.zookeeper.bulk_reads import BulkReads


async def review_vanished_subtrees(found: Application, known: Application | None, reads: BulkReads) -> Application:
    """Return an application without the known subtrees that it has removed, and with those that were deleted.

    An application that the search hasn't found has all of its known subtrees.
    """
    find_remnant = found.type.find_remnant
    if known is None or find_remnant is None:
        return found
    recognised_paths = {place.path for place in found.places} if found.is_recognised else set()
    remnant_by_path = {
        place.path: find_remnant(place.path) for place in known.places if place.path not in recognised_paths
    }
    if not remnant_by_path:
        return found

    asked = sorted({*remnant_by_path, *remnant_by_path.values()})
    responses = await reads.data(asked, 0)  # without values
    missing = {path for path, response in zip(asked, responses, strict=True) if isinstance(response, NoNodeError)}

    deleted = [place for place in known.places if remnant_by_path.get(place.path) in missing]
    remaining = [place for place in found.places if place.path not in missing]
    return replace(
        found,
        places=tuple(sorted((*remaining, *deleted), key=lambda place: place.path)),
        deleted_paths=tuple(sorted(place.path for place in deleted)),
    )
