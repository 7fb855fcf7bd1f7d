"""Build the status of an application from a snapshot of its znodes."""

from __future__ import annotations

import asyncio
from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import replace

from zkdash.apps.application import Application, ApplicationStatus
from zkdash.apps.coverage import Coverage, carry_over_problems, is_within_any
from zkdash.apps.model import Decompression, Model, Reading, Snapshot, Unclear, build_reading
from zkdash.apps.standing import Presence
from zkdash.common.log import get_logger
from zkdash.znodes.formats.registry import may_be_packed
from zkdash.zookeeper import paths

L = get_logger(__name__)
MAX_ZNODES_IN_EVENT_LOOP = 1000
"""Larger applications, and those with compressed data, are parsed in a thread."""


async def build_status(
    application: Application, snapshot: Snapshot, previous: ApplicationStatus | None = None
) -> ApplicationStatus | None:
    """Return an application's status; None if the data shows no application of this type."""
    values = (znode.value for znode in snapshot.znodes.values() if znode.value)
    if len(snapshot.znodes) > MAX_ZNODES_IN_EVENT_LOOP or any(map(may_be_packed, values)):
        return await asyncio.to_thread(_build_status, application, snapshot, previous)
    return _build_status(application, snapshot, previous)


def build_status_without_model(application: Application, snapshot: Snapshot) -> ApplicationStatus:
    """Return what has become of a known application for which `build_status` returns None."""
    errors = _collect_read_errors(snapshot)
    if errors:
        return _build_unchecked_status(application, snapshot, errors)
    return ApplicationStatus(
        application, snapshot.at, presence=Presence.DEAD if snapshot.has_own_znodes else Presence.GONE
    )


def _build_status(
    application: Application, snapshot: Snapshot, previous: ApplicationStatus | None
) -> ApplicationStatus | None:
    if not application.is_recognised and not snapshot.has_own_znodes:
        return None
    if application.type.lasting:  # it's there as long as its root znode is, even without members
        existing_roots = snapshot.znodes.keys() | snapshot.skipped
        application = replace(
            application, places=tuple(place for place in application.places if place.path in existing_roots)
        )
        if not application.places:
            return None

    roots = [subtree.path for subtree in application.places]
    decompression = Decompression(None if previous is None else previous.parsed_parts)
    if previous is None:
        reading = build_reading(roots, snapshot, decompression=decompression)
    else:
        reading = build_reading(roots, snapshot, previous.model, previous.at, decompression)

    try:
        model = application.type.read(reading)
        if model is None:
            return None
        status = _assess_model(application, snapshot, reading, model, previous)
        return replace(status, parsed_parts=decompression.parts)
    except Exception as error:
        # Modules should never fail, whatever the data. If one does, the other applications and its own page still work.
        details = {"type": application.type.name, "path": application.root}
        L.exception("Failed to parse application data.", struct_data=details)
        trouble = f"Failed to parse its data ({type(error).__name__}). See the zkdash log."
        return ApplicationStatus(application, snapshot.at, trouble=trouble, presence=Presence.UNKNOWN)


def _assess_model(
    application: Application, snapshot: Snapshot, reading: Reading, model: Model, previous: ApplicationStatus | None
) -> ApplicationStatus:
    """Return the status with what couldn't be checked. If that decides whether it's alive, the model is left out."""
    errors = _collect_read_errors(snapshot)
    member_errors = _select_member_errors(application, errors, snapshot)
    has_membership = model.membership() is not None
    is_alive = _is_alive(model, snapshot)
    list(model.lasting())  # if a plugin fails here, it must do so now, and not later for all applications

    unlisted_paths = frozenset(member_errors.keys() & snapshot.listing_errors.keys())
    lacks_member_list = has_membership and bool(unlisted_paths) and len(application.places) == 1
    if lacks_member_list or (member_errors and not is_alive):
        return _build_unchecked_status(application, snapshot, member_errors)
    if errors and not _has_any_data(snapshot):
        return _build_unchecked_status(application, snapshot, errors)

    details = {paths.join(application.root, path) for path in application.type.details}
    gaps = {path for path in (*reading.notes, *errors) if not is_within_any(path, details)}
    is_cut_off = not (snapshot.complete and application.complete) or _has_unread_children(application, snapshot)
    coverage = Coverage(
        gaps=frozenset(gaps | {application.root} if is_cut_off else gaps),
        member_gaps=frozenset(member_errors),
        part_count=snapshot.part_count,
        turn=snapshot.turn,
        skipped=snapshot.skipped,
    )
    if previous is not None and previous.model is not None:
        carried = carry_over_problems(previous.coverage, previous.model.problems, previous.at, coverage)
        coverage = replace(coverage, carried=carried)

    has_skipped_members = len(application.places) > 1 and bool(snapshot.skipped)
    presence = Presence.ALIVE if is_alive or has_skipped_members else Presence.DEAD
    member_paths = _find_member_paths(application, snapshot) if has_membership else []
    return ApplicationStatus(
        application=application,
        at=snapshot.at,
        model=model,
        unclear=_list_unclear(errors | dict(reading.notes), first=gaps),
        incomplete=is_cut_off or snapshot.part_count > 1,
        member_paths=tuple(member_paths),
        member_czxids=_find_ephemeral_czxids(member_paths, snapshot),
        presence=presence,
        coverage=coverage,
        changed_at=0 if presence is Presence.ALIVE else find_last_change(snapshot),
    )


def _is_alive(model: Model, snapshot: Snapshot) -> bool:
    if model.has_left_zookeeper():
        return False
    groups = model.member_groups()
    if groups is None or any(group.members for group in groups):
        return True

    membership = model.membership()
    if membership is not None and any(membership.roles.values()):
        return True
    return any(znode.stat is not None and znode.stat.ephemeralOwner for znode in snapshot.znodes.values())


def find_last_change(snapshot: Snapshot) -> int:
    """Return when the data of any znode last changed (UTC ms); 0 if none was read."""
    return max((znode.stat.mtime for znode in snapshot.znodes.values() if znode.stat), default=0)


def _collect_read_errors(snapshot: Snapshot) -> dict[str, str]:
    data_errors = {path: znode.error for path, znode in snapshot.znodes.items() if znode.error}
    return {**snapshot.listing_errors, **data_errors}


def _has_any_data(snapshot: Snapshot) -> bool:
    return any(snapshot.child_names.values()) or any(not znode.error for znode in snapshot.znodes.values())


def _select_member_errors(application: Application, errors: Mapping[str, str], snapshot: Snapshot) -> dict[str, str]:
    """Return the errors of members' znodes, and of the lists that lead to them. If these aren't known, that is all."""
    patterns = [meaning.path.split("/") for meaning in application.type.meanings if meaning.describes_member]
    if not patterns:
        return dict(errors)

    subtree_by_root = {subtree.path: subtree for subtree in application.places}
    member_errors = {}
    for path, error in errors.items():
        root = next((root for root in (path, *reversed(paths.ancestors(path))) if root in subtree_by_root), None)
        if root is None:
            continue
        names = subtree_by_root[root].split_below_root(path)
        if any(_leads_to_member(names, pattern, is_listed=path in snapshot.listing_errors) for pattern in patterns):
            member_errors[path] = error
    return member_errors


def _leads_to_member(names: Sequence[str], pattern: Sequence[str], *, is_listed: bool) -> bool:
    has_right_depth = len(names) == len(pattern) or (is_listed and len(names) < len(pattern))
    return has_right_depth and all(part in ("*", name) for name, part in zip(names, pattern, strict=False))


def _build_unchecked_status(
    application: Application, snapshot: Snapshot, errors: Mapping[str, str]
) -> ApplicationStatus:
    path = min(errors)
    return ApplicationStatus(
        application=application,
        at=snapshot.at,
        unclear=_list_unclear(_collect_read_errors(snapshot), first=errors),
        trouble=f"Can't read {path}: {errors[path]}",
        presence=Presence.UNKNOWN,
    )


def _list_unclear(reason_by_path: Mapping[str, str], *, first: Container[str]) -> tuple[Unclear, ...]:
    sorted_paths = sorted(reason_by_path, key=lambda path: path not in first)
    return tuple(Unclear(path, reason_by_path[path]) for path in sorted_paths)


def _has_unread_children(application: Application, snapshot: Snapshot) -> bool:
    """Return whether a znode may have more children than are read for this type of application."""
    limit = application.type.children_max
    if limit is None:
        return False

    for path, names in snapshot.child_names.items():
        znode = snapshot.znodes.get(path)
        if len(names) >= limit and (znode is None or znode.stat is None or znode.stat.numChildren > limit):
            return True
    return False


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
