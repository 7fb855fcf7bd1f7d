"""Find the stored selectors that a rename has taken a cluster from, or that version 1.4 may have widened."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Literal, NamedTuple

from zkdash.alerts.silences import Silence, SilenceSource
from zkdash.common.priority import in_slices
from zkdash.common.retired_names import is_retired
from zkdash.common.selector_edits import has_lost_by_rename, remove_name
from zkdash.common.selectors import ClusterSelector, Reading, get_selector
from zkdash.common.spans import DAY_MS
from zkdash.common.tags import ClusterIdentity
from zkdash.renames.stored_selectors import read_selector_of_link, read_selector_of_token
from zkdash.store import Store, access, schema
from zkdash.store import silences as silence_rows
from zkdash.timeline.renames import Rename, RenameLog, RenameNotice

RECENT_MS = 7 * DAY_MS


class _StoredSelector(NamedTuple):
    kind: Literal["silence", "link", "token"]
    id: int | str
    owner: str
    created_at: int
    selector: ClusterSelector


async def read_notices(
    store: Store, clusters: Iterable[ClusterIdentity], log: RenameLog, now: int
) -> list[RenameNotice]:
    """Return the recent losses, and all selectors in use that may be widened. Raises StoreUnavailable."""
    renames_by_cluster = {}
    for cluster in clusters:
        renames = [each for each in log.list_renames_of(cluster.name) if not is_retired(each.former_name)]
        if of_interest := [each for each in renames if each.upgraded_at or _is_recent(each, now)]:
            renames_by_cluster[cluster] = of_interest
    if not renames_by_cluster:
        return []

    notices = []
    async for stored in in_slices(await _read_selectors(store, now)):
        for cluster, renames in renames_by_cluster.items():
            if notice := _find_notice(stored, cluster, renames, now):
                notices.append(notice)
    return sorted(notices, key=lambda each: (not each.is_widened, each.kind, each.id))


def _is_recent(rename: Rename, now: int) -> bool:
    return now - (rename.upgraded_at or rename.at) < RECENT_MS


async def _read_selectors(store: Store, now: int) -> list[_StoredSelector]:
    found = []
    for silence in map(Silence.from_row, await store.read(silence_rows.find_not_ended, now)):
        if silence.source is not SilenceSource.CONFIG:  # those have the warnings of the configuration
            found.append(
                _StoredSelector("silence", silence.id, silence.author, silence.created_at, silence.matchers.selector)
            )
    async for row in in_slices(await store.read(access.find_lasting_shares)):
        if row["expires_at"] > now:
            found.append(_StoredSelector("link", row["id"], row["made_by"], row["made_at"], read_selector_of_link(row)))
    for row in await store.read(access.all_rows, schema.tokens):
        if row["ends_at"] > now:
            found.append(
                _StoredSelector("token", row["id"], row["who"], row["created_at"], read_selector_of_token(row))
            )
    return found


def _find_notice(
    stored: _StoredSelector, cluster: ClusterIdentity, renames: Sequence[Rename], now: int
) -> RenameNotice | None:
    for rename in renames:
        if stored.created_at > rename.at:
            continue
        is_widened = rename.upgraded_at is not None
        is_affected = _may_be_widened if is_widened else has_lost_by_rename
        if is_affected(stored.selector, cluster, rename.former_name):
            return RenameNotice(
                kind=stored.kind,
                id=stored.id,
                owner=stored.owner,
                selector=", ".join(stored.selector.labels) or str(stored.selector),
                cluster=cluster.name,
                former_name=rename.former_name,
                is_widened=is_widened,
                is_recent=_is_recent(rename, now),
            )
    return None


def _may_be_widened(selector: ClusterSelector, cluster: ClusterIdentity, former_name: str) -> bool:
    """Return whether the rename would have taken the cluster from it, if it didn't spell out the new name."""
    items, labels = (tuple(remove_name(each, cluster.name)) for each in (selector.items, selector.labels))
    return selector.matches(cluster, Reading.NARROW) and has_lost_by_rename(
        get_selector(items, labels), cluster, former_name
    )
