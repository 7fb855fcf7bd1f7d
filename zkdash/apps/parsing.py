"""Build the status of an application from a snapshot of its znodes."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from dataclasses import replace

from zkdash.apps.application import Application, ApplicationStatus
from zkdash.apps.model import Snapshot, build_reading
from zkdash.common.log import get_logger
from zkdash.zookeeper import paths

L = get_logger("zkdash.apps.service")  # its name in released versions
MAX_ZNODES_IN_EVENT_LOOP = 1000
"""Larger applications are parsed in a thread."""


async def build_status(
    application: Application, snapshot: Snapshot, previous: ApplicationStatus | None = None
) -> ApplicationStatus | None:
    """Return an application's status; None if the data shows that it isn't of this type."""
    if application.type.lasting:  # it's there as long as its root znode is, even without members
        existing_subtrees = tuple(subtree for subtree in application.places if subtree.path in snapshot.znodes)
        if not existing_subtrees:
            return None
        application = replace(application, places=existing_subtrees)

    roots = [subtree.path for subtree in application.places]
    if previous is None:
        reading = build_reading(roots, snapshot)
    else:
        reading = build_reading(roots, snapshot, before=previous.model, before_at=previous.at)

    try:
        if len(snapshot.znodes) > MAX_ZNODES_IN_EVENT_LOOP:
            model = await asyncio.to_thread(application.type.read, reading)
        else:
            model = application.type.read(reading)
        has_members = model is not None and model.membership() is not None
    except Exception as error:
        # Modules should never fail, whatever the data. If one does, the other applications and its own page still work.
        details = {"type": application.type.name, "path": application.root}
        L.exception("Failed to parse application data.", struct_data=details)
        trouble = f"Failed to parse its data ({type(error).__name__}). See the zkdash log."
        return ApplicationStatus(application, snapshot.at, trouble=trouble)
    if model is None:
        return None

    member_paths = _find_member_paths(application, snapshot) if has_members else []
    if unlisted_paths := snapshot.listing_errors.keys() & member_paths:
        path = min(unlisted_paths)
        trouble = f"zkdash can't tell which members are alive: {path} can't be listed ({snapshot.listing_errors[path]})"
        return ApplicationStatus(application, snapshot.at, unclear=reading.unclear, trouble=trouble)

    return ApplicationStatus(
        application=application,
        at=snapshot.at,
        model=model,
        unclear=reading.unclear,
        incomplete=not (snapshot.complete and application.complete),
        member_paths=tuple(member_paths),
        member_czxids=_find_ephemeral_czxids(member_paths, snapshot),
    )


def _find_member_paths(application: Application, snapshot: Snapshot) -> list[str]:
    """Return the znodes whose changes show that a member has left, joined or taken over a role."""
    member_patterns = [meaning.path for meaning in application.type.meanings if meaning.describes_member]
    member_paths = []
    for subtree in application.places:
        for pattern in member_patterns:
            watched_pattern = pattern.removesuffix("*")  # one watch of the parent covers all children
            member_paths += _expand_pattern(subtree.path, watched_pattern, snapshot)
    return member_paths


def _expand_pattern(root: str, pattern: str, snapshot: Snapshot) -> list[str]:
    """Return the paths that a pattern below `root` matches, in which * stands for any name."""
    matching_paths = [root]
    for pattern_name in filter(None, pattern.split("/")):
        if pattern_name == "*":
            matching_paths = _list_children(matching_paths, snapshot)
            continue
        matching_paths = [paths.join(path, pattern_name) for path in matching_paths]
    return matching_paths


def _list_children(parents: Iterable[str], snapshot: Snapshot) -> list[str]:
    children = []
    for parent in parents:
        children += [paths.join(parent, name) for name in snapshot.child_names.get(parent, ())]
    return children


def _find_ephemeral_czxids(member_paths: list[str], snapshot: Snapshot) -> dict[str, int]:
    """Return the czxid of each ephemeral znode at or directly below these paths."""
    czxid_by_path = {}
    for path in member_paths + _list_children(member_paths, snapshot):
        znode = snapshot.znodes.get(path)
        if znode is not None and znode.stat is not None and znode.stat.ephemeralOwner:
            czxid_by_path[path] = znode.stat.czxid
    return czxid_by_path
