"""What zkdash and its workers send each other. Times are UTC ms."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from zkdash.access.permissions import ZnodePermissions
from zkdash.common.moments import MomentKey, format_moment_key
from zkdash.common.words import capitalise
from zkdash.features.files.acls import AclCheck
from zkdash.features.files.transactions import Operation, TransactionKind

# Starting a worker


@dataclass(frozen=True, slots=True, kw_only=True)
class Task:
    """Serve the moment `key`. If that's None, answer questions about the transactions instead."""

    folder: Path
    log_folder: Path | None
    acl_check: AclCheck
    key: MomentKey | None


@dataclass(frozen=True, slots=True)
class Progress:
    """`share` goes from 0 to 1 in each step."""

    step: str
    share: float


@dataclass(frozen=True, slots=True)
class Failure:
    """Why the files or a moment can't be opened."""

    reason: str
    is_moment_unknown: bool = False
    may_contain_local_path: bool = False
    """Whether `reason` may contain a path on zkdash's machine, which isn't for everybody."""

    @property
    def sentence(self) -> str:
        return f"{capitalise(self.reason).rstrip('.')}."


@dataclass(frozen=True, slots=True, kw_only=True)
class MomentFacts:
    key: MomentKey
    zxid: int
    time: int | None
    is_confirmed: bool
    """Whether the server's digest confirms the tree."""
    may_be_uncommitted: bool
    doubt: str
    """Why it's only what a server would load; empty for an exact moment."""

    @property
    def key_text(self) -> str:
        return format_moment_key(self.key)


@dataclass(frozen=True, slots=True, kw_only=True)
class JournalFacts:
    """`last_moment` is the last one that the files determine exactly."""

    read_at: int
    last_moment: MomentFacts | Failure
    loaded: MomentFacts | None
    """What a server would load, if that's something else."""
    has_logs: bool
    has_unknown_acls: bool
    """Whether some transactions aren't listed, because the files don't say which ACLs applied at their time."""


# Questions about transactions, and their answers


@dataclass(frozen=True, slots=True)
class FindZxid:
    """Asks for the last transaction at or before a time."""

    time: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Filters:
    """With `only`, the descendants of `path` don't count. `before` is a zxid, and `until` is exclusive."""

    path: str = "/"
    only: bool = False
    deletions: bool = False
    since: int | None = None
    until: int | None = None
    before: int | None = None

    def includes_time(self, time: int) -> bool:
        if self.since is not None and time < self.since:
            return False
        return self.until is None or time < self.until


@dataclass(frozen=True, slots=True, kw_only=True)
class ListTransactions:
    """Asks for a page of the transactions that a person may see. All paths are relative to `root`."""

    filters: Filters
    root: str
    permissions: ZnodePermissions
    sees_sessions: bool


@dataclass(frozen=True, slots=True)
class Change:
    operation: Operation
    path: str


@dataclass(frozen=True, slots=True, kw_only=True)
class TransactionRow:
    zxid: int
    time: int
    kind: TransactionKind
    session: int | None
    """None if the person may not see sessions."""
    changes: tuple[Change, ...]
    further_changes: int
    zxid_before: int | None
    """None if the files don't say what came before."""
    may_be_uncommitted: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Period:
    """A part of the time line, with the number of transactions in each of its bars. `until` is exclusive."""

    since: int
    until: int
    bars: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class Deletion:
    """The transactions that deleted a subtree. Clients begin with its leaves, and `last` deleted its top."""

    first: TransactionRow
    last: TransactionRow


@dataclass(frozen=True, slots=True, kw_only=True)
class TransactionPage:
    """`rows` are the newest first."""

    rows: tuple[TransactionRow, ...]
    older_than: int | None
    """The `before` of the next page; None if the search has reached the oldest transaction."""
    periods: tuple[Period, ...]
    deletion: Deletion | None
    """In the history of a znode: the last time that it was deleted."""
    have_files_changed: bool
