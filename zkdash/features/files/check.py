"""Check one server's files: whether it starts from them, and how far they are exact. `report.py` words the result."""

from __future__ import annotations

import contextlib
import enum
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

from zkdash.common.progress import TerminalProgress
from zkdash.features.files.archive import Archive, Moment
from zkdash.features.files.contents import Contents, count_contents
from zkdash.features.files.errors import DamagedFile, FileError, NoFiles
from zkdash.features.files.folders import (
    ServerFiles,
    are_misplaced,
    find_server_files,
    is_snapshot_among_logs,
    read_modification_times,
    show_path,
)
from zkdash.features.files.histories import find_overwritten_moment
from zkdash.features.files.loading import Loading
from zkdash.features.files.logs import LOG_HEADER_BYTES, DamageKind
from zkdash.features.files.origins import Origin, read_origin
from zkdash.features.files.releases import Releases
from zkdash.features.files.shell import find_unpack_command
from zkdash.features.files.startup import Effect, Finding, predict_startup, read_epoch
from zkdash.features.files.znodes import DEFAULT_JUTE_MAXBUFFER, epoch_of

MAX_REREADS = 3


class Outcome(enum.StrEnum):
    COMPLETE = "complete"
    LOSES = "loses"
    REFUSES = "refuses"


@dataclass(frozen=True, slots=True)
class CheckResult:
    """`loaded` is what a server would load, `last_moment` the last exact one, `overwritten` what a leader replaced.

    `newest_zxid` is the last transaction of which the files have any trace. If `end_is_lost`, more may have come.
    """

    files: ServerFiles
    findings: tuple[Finding, ...]
    releases: Releases
    newest_zxid: int
    election_epoch: int
    """In an election, this counts before the zxid."""
    end_is_lost: bool
    loaded: Contents | None
    last_moment: Contents | None
    overwritten: Contents | None
    origin: Origin
    is_superseded: bool = False
    """Whether other servers have gone on in a later epoch, with all that this one is known to have committed."""

    @property
    def trees(self) -> list[Contents]:
        """The different trees that can be restored from the end of these files."""
        by_key = {tree.key: tree for tree in (self.loaded, self.last_moment, self.overwritten) if tree is not None}
        return list(by_key.values())

    @property
    def main_finding(self) -> Finding | None:
        """What decides the outcome: a certain refusal, else one that has a condition, else the first loss."""
        refusals = [finding for finding in self.findings if finding.effect is Effect.REFUSES]
        losses = [finding for finding in self.findings if finding.effect is Effect.LOSES]
        refusals.sort(key=lambda finding: bool(finding.condition))
        return next(iter(refusals + losses), None)

    @property
    def outcome(self) -> Outcome:
        if self.main_finding is None:
            return Outcome.COMPLETE
        return Outcome.REFUSES if self.main_finding.effect is Effect.REFUSES else Outcome.LOSES

    @property
    def has_everything(self) -> bool:
        """Whether nothing is known to be missing from the last exact moment."""
        if self.last_moment is None or self.last_moment.zxid < self.newest_zxid:
            return False
        return not self.end_is_lost

    @property
    def problems(self) -> list[Finding]:
        return [finding for finding in self.findings if finding.effect is not Effect.HARMLESS]

    @property
    def unread_logs(self) -> list[Finding]:
        """Logs that may be intact, but that neither zkdash nor a server can use as they are."""
        return [problem for problem in self.problems if problem.kind in ("ignored-log", "compressed-log")]

    @property
    def can_be_repaired(self) -> bool:
        return self.has_everything and all(problem.remedy for problem in self.problems)

    def warn_of_losses(self) -> list[str]:
        losses = [found for found in self.problems if found.effect is Effect.LOSES or found in self.unread_logs]
        return [
            f"This server's files may be missing data: {loss.description}. See zkdash files check." for loss in losses
        ]

    def describe_start(self) -> str:
        """Say what simply starting the server gives."""
        if self.main_finding is None or self.outcome is not Outcome.REFUSES:
            return "no usable data" if self.loaded is None else self.loaded.describe()

        refusal = f"won't start {self.main_finding.condition}".rstrip()
        return refusal if self.loaded is None else f"{refusal}; its files have {self.loaded.describe()}"


@dataclass(frozen=True, slots=True)
class CheckedFolder:
    """A folder as somebody has named it. It has a `result`, or else an `error` that says why not."""

    path: Path
    result: CheckResult | None = None
    error: str = ""
    has_no_files: bool = False
    set_aside: tuple[CheckResult, ...] = ()
    """Files of an emptied server that it doesn't read, such as version-2.bak."""
    unchecked_copies: tuple[CheckedFolder, ...] = ()
    """Such directories that zkdash can't read, each with its `error`."""

    @property
    def name(self) -> str:
        return show_path(self.path)

    @property
    def is_empty(self) -> bool:
        """Whether its server would start without any znodes of clients."""
        if self.result is None:
            return self.has_no_files
        loaded = self.result.loaded
        return self.result.outcome is not Outcome.REFUSES and (loaded is None or loaded.is_empty)


def check_folder(path: Path, log_folder: Path | None, check: Callable[[ServerFiles], CheckResult]) -> CheckedFolder:
    """Find and check a server's files. If it was emptied, also check those that were set aside."""
    if is_snapshot_among_logs(path):
        path = path.parent  # a server would read all of it
    try:
        result = _check_until_settled(path, log_folder, check)
    except NoFiles as error:
        emptied = CheckedFolder(path, error=str(error), has_no_files=True)
        return _add_copies(emptied, path.parent if path.name == "version-2" else path, check)
    except FileError as error:
        return CheckedFolder(path, error=str(error))

    files = result.files
    if are_misplaced(files, path):
        reason = f"its version-2 has no files, and a server doesn't read {show_path(files.folder)}"
        emptied = CheckedFolder(path, error=reason, has_no_files=True, set_aside=(result,))
        return _add_copies(emptied, files.folder.parent, check)

    folder = CheckedFolder(path, result)
    if not folder.is_empty or files.path.name != "version-2":
        return folder
    return _add_copies(folder, files.folder.parent, check)


def _check_until_settled(
    path: Path, log_folder: Path | None, check: Callable[[ServerFiles], CheckResult]
) -> CheckResult:
    """Check files again if they have changed meanwhile: what a server is writing or purging can look damaged."""
    earlier_problems: list[Finding] = []
    for _ in range(MAX_REREADS):
        files = find_server_files(path, log_folder)
        modified_at = read_modification_times(files)
        try:
            result = check(files)
        except FileError:
            if find_server_files(path, log_folder) == files:
                raise
            continue

        if not result.problems or result.problems == earlier_problems:
            return result
        if read_modification_times(files) == modified_at and find_server_files(path, log_folder) == files:
            return result
        earlier_problems = result.problems
    return check(find_server_files(path, log_folder))


def _add_copies(folder: CheckedFolder, data_dir: Path, check: Callable[[ServerFiles], CheckResult]) -> CheckedFolder:
    """Check what lies beside an emptied server's version-2 under a similar name."""
    set_aside = list(folder.set_aside)
    unchecked = []
    for copy in sorted(data_dir.glob("version-2?*")):
        is_checked = any(result.files.folder == copy for result in set_aside)
        is_other_file = copy.is_file() and not find_unpack_command(copy)
        if is_checked or is_other_file:
            continue
        try:
            set_aside.append(check(find_server_files(copy)))
        except NoFiles:
            continue  # only its name is like that of a copy
        except FileError as error:
            unchecked.append(CheckedFolder(copy, error=str(error)))
    return replace(folder, set_aside=tuple(set_aside), unchecked_copies=tuple(unchecked))


def collect_all_results(folders: list[CheckedFolder]) -> dict[str, CheckResult]:
    """Return the results by directory, including those of the files that were set aside."""
    results = {folder.name: folder.result for folder in folders if folder.result is not None}
    for folder in folders:
        results |= {show_path(result.files.path): result for result in folder.set_aside}
    return results


def check_files(files: ServerFiles, releases: Releases | None = None, jute_maxbuffer: int | None = None) -> CheckResult:
    """Read a server's files, and show the progress. Raises FileError."""
    with TerminalProgress() as progress:
        archive = Archive(files, progress, jute_maxbuffer or DEFAULT_JUTE_MAXBUFFER)
        return check_loading(Loading(archive, releases))


def check_loading(loading: Loading) -> CheckResult:
    archive = loading.archive
    findings = predict_startup(loading)

    overwritten = None if loading.moment is None else find_overwritten_moment(archive, loading.moment)
    if overwritten is not None:
        description = f"a later snapshot has none of the znodes that it had at {overwritten.zxid:#x}"
        findings.append(Finding("overwritten", Effect.LOSES, description))

    newest_zxid = archive.newest_zxid
    if loading.snapshot is not None and loading.snapshot.last_seen_zxid > loading.snapshot.zxid:
        newest_zxid = max(newest_zxid, loading.snapshot.last_seen_zxid)

    return CheckResult(
        files=archive.files,
        findings=tuple(findings),
        releases=loading.releases,
        newest_zxid=newest_zxid,
        election_epoch=_read_election_epoch(loading),
        end_is_lost=_is_end_lost(archive) or any(finding.kind == "cut-off-log" for finding in findings),
        loaded=_count_if_known(loading.moment),
        last_moment=_count_if_known(loading.last_exact_moment),
        overwritten=_count_if_known(overwritten),
        origin=read_origin(archive, loading.moment),
    )


def confirm_with_others(folder: CheckedFolder, others: list[CheckedFolder]) -> CheckedFolder:
    """Pass a server without logs if it has a complete server's tree, as when its leader has just repaired it."""
    result = folder.result
    if result is None or result.loaded is None or result.files.logs:
        return folder
    if [problem.kind for problem in result.problems] not in (["no-logs"], ["not-exact"]):
        return folder

    for other in others:
        if other.result is None or other.result.problems or not other.result.has_everything:
            continue
        tree = other.result.loaded
        if tree is not None and tree.digest == result.loaded.digest and tree.zxid <= result.loaded.zxid:
            notes = [finding for finding in result.findings if finding.effect is Effect.HARMLESS]
            notes.append(Finding("no-logs", Effect.HARMLESS, f"it has no logs, but the same tree as {other.name}"))
            return replace(folder, result=replace(result, findings=tuple(notes), loaded=tree, last_moment=tree))
    return folder


def _read_election_epoch(loading: Loading) -> int:
    files = loading.archive.files
    stored_epoch = None
    if not files.is_lone_snapshot:
        with contextlib.suppress(DamagedFile):  # a finding of its own
            stored_epoch = read_epoch(files.folder, "currentEpoch")
    return max(stored_epoch or 0, epoch_of(loading.last_zxid))


def _count_if_known(moment: Moment | None) -> Contents | None:
    return None if moment is None else count_contents(moment)


def _is_end_lost(archive: Archive) -> bool:
    """Return whether there are no logs, or the last one ends with something that was written whole and then damaged."""
    if not archive.logs:
        return True
    log = next(log for log in archive.logs if log.file.zxid == archive.logs[-1].file.zxid)  # not a renamed copy
    if not log.damages or log.damages[-1].end < log.used_bytes:
        return False
    if log.damages[0].kind is DamageKind.WRONG_HEADER and log.used_bytes > LOG_HEADER_BYTES:
        return True
    return log.damages[-1].kind in (DamageKind.WRONG_CHECKSUM, DamageKind.WRONG_LENGTH)
