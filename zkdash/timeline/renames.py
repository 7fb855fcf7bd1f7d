"""What clusters were called earlier. Pure. `zkdash.renames` carries out a rename."""

from __future__ import annotations

import json
from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Literal

from zkdash.common.events import Observation
from zkdash.common.retired_names import is_retired
from zkdash.store.rows import Row, from_row


@dataclass(frozen=True, slots=True)
class Rename:
    """What was stored under `former_name` has belonged to `name` since `at` (UTC ms). `number` increases.

    Up to the event `last_event_id`, the cluster was known by its former name. If the rename `is_late`, the new name was
    already being watched, and has alerts of its own. Once it `is_finished`, no row has the former name any more.
    """

    number: int
    former_name: str
    name: str
    at: int
    last_event_id: int
    is_late: bool
    is_finished: bool = False
    upgraded_at: int | None = None
    """Only for a rename by version 1.4, which added the new name to stored patterns: when that version was replaced."""

    @property
    def is_retirement(self) -> bool:
        """Whether it's about a removed cluster, whose name a different one takes."""
        return is_retired(self.name)


@dataclass(frozen=True, slots=True)
class RetiredHistory:
    """The past of the cluster that was called `former_name` is stored under `name`. Times are UTC ms."""

    name: str
    former_name: str
    address: str
    added_at: int
    removed_at: int
    is_recent: bool
    line_to_restore: str
    """For the section of the cluster that has the name now; empty if none may be the same cluster."""
    needs_main_file: bool
    """Whether that cluster comes from an included file or from Kubernetes, where the line would have no effect."""


@dataclass(frozen=True, slots=True)
class RenameNotice:
    """A rename has taken a cluster out of a stored selector or, if that `is_widened`, may have been added to it.

    It `is_recent` in the week after the rename, or after the upgrade that brought it to light.
    """

    kind: Literal["silence", "link", "token"]
    id: int | str
    owner: str
    selector: str
    cluster: str
    former_name: str
    is_widened: bool
    is_recent: bool


class RenameLog:
    """The stored renames, oldest first, and those that are about to be stored."""

    def __init__(self, rows: Iterable[Row] = ()) -> None:
        self.stored = [from_row(Rename, row) for row in rows]
        self.pending: dict[str, str] = {}
        """The new name of each former one whose open alerts haven't been moved yet."""
        self.with_moved_records: set[int] = set()
        """The numbers of the renames whose ongoing outages this process has moved."""

    @property
    def unfinished(self) -> list[Rename]:
        return [rename for rename in self.stored if not rename.is_finished]

    @property
    def moving_names(self) -> set[str]:
        """The new names of the clusters whose rows are partly still under a former one."""
        return {*self.pending.values(), *(rename.name for rename in self.unfinished)}

    def get_destination(self, name: str) -> str:
        """Return the name that the rows with this one will have once all renames are finished."""
        for rename in self.unfinished:
            if rename.former_name == name:
                name = rename.name
        return self.pending.get(name, name)

    def is_leaving(self, name: str) -> bool:
        return self.get_destination(name) != name

    def get_name_at(self, cluster: str, event_id: int) -> str:
        """Return the name that a cluster had when an event was recorded. Receivers and feed readers go by that."""
        for rename in reversed(self.stored):
            if rename.name == cluster and event_id <= rename.last_event_id:
                cluster = rename.former_name
        return cluster

    def list_renames_of(self, cluster: str) -> list[Rename]:
        """Return the renames that have led to a cluster's name, newest first."""
        names = {cluster}
        found = []
        for rename in reversed(self.stored):
            if rename.name in names:
                found.append(rename)
                names.add(rename.former_name)
            else:
                names.discard(rename.former_name)  # until then, the name belonged to another cluster
        return found


def rename_in_observation(observation: Observation, former_name: str, name: str) -> Observation:
    cluster = name if observation.cluster == former_name else observation.cluster
    phrases = rename_in_sentence(observation.reason_phrases, former_name, name)
    return replace(observation, cluster=cluster, reason_phrases=phrases)


def rename_in_sentence(stored: str, former_name: str, name: str) -> str:
    """Return a stored `Sentence` with the new name among the clusters that its reader must see. Its words stay."""
    if f'"{former_name}"' not in stored:
        return stored
    fields = json.loads(stored)
    fields["cluster"] = name if fields["cluster"] == former_name else fields["cluster"]
    fields["together"] = list(dict.fromkeys(name if each == former_name else each for each in fields["together"]))
    return json.dumps(fields, ensure_ascii=False, separators=(",", ":"))
