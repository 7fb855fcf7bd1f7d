"""Compare checked servers: which are intact, and whether they need a restore. `steps.py` says what to do."""

from __future__ import annotations

from dataclasses import dataclass

from zkdash.features.files.candidates import Candidate, find_candidates, mark_if_superseded
from zkdash.features.files.check import CheckedFolder, CheckResult, Outcome, collect_all_results, confirm_with_others


@dataclass(frozen=True, slots=True)
class Plan:
    """A recovery leads to one of the `candidates`. If there are several, the person has to choose."""

    folders: list[CheckedFolder]
    candidates: list[Candidate]

    @property
    def results(self) -> dict[str, CheckResult]:
        return {folder.name: folder.result for folder in self.folders if folder.result is not None}

    @property
    def best(self) -> Candidate | None:
        return self.candidates[0] if len(self.candidates) == 1 else None

    @property
    def has_data(self) -> bool:
        return any(not candidate.contents.is_unused for candidate in self.candidates)

    @property
    def emptied_names(self) -> list[str]:
        """The directories without znodes, if another one has some."""
        if all(candidate.contents.is_empty for candidate in self.candidates):
            return []
        return [folder.name for folder in self.folders if folder.is_empty]

    @property
    def lagging_names(self) -> list[str]:
        """The servers that would load another tree than the best."""
        if self.best is None:
            return []
        digest = self.best.contents.digest
        return [name for name, result in self.results.items() if result.loaded and result.loaded.digest != digest]

    @property
    def stale_winner_names(self) -> list[str]:
        """The lagging servers that would win an election against those with the best tree."""
        epochs = {name: result.election_epoch for name, result in self.results.items() if result.loaded}
        best_epochs = [epoch for name, epoch in epochs.items() if name not in self.lagging_names]
        return [name for name in self.lagging_names if best_epochs and epochs[name] > max(best_epochs)]

    @property
    def has_later_traces(self) -> bool:
        """Whether any files show transactions after the best tree."""
        zxids = [result.newest_zxid for result in self.results.values() if not result.is_superseded]
        return self.best is not None and max(zxids, default=0) > self.best.contents.zxid

    @property
    def intact_names(self) -> list[str]:
        complete_names = [name for name, result in self.results.items() if result.outcome is Outcome.COMPLETE]
        return [name for name in complete_names if name not in self.emptied_names + self.stale_winner_names]

    @property
    def damaged_names(self) -> list[str]:
        return [name for name in dict.fromkeys([*self.results, *self.emptied_names]) if name not in self.intact_names]

    @property
    def unchecked_copy_names(self) -> list[str]:
        return [copy.name for folder in self.folders for copy in folder.unchecked_copies]

    @property
    def must_check_again(self) -> bool:
        """Whether no plan can be made yet: logs are unread, or only a copy that is unread may have any data."""
        if self.unchecked_copy_names and all(candidate.contents.is_empty for candidate in self.candidates):
            return True
        return any(result.unread_logs for result in collect_all_results(self.folders).values())

    @property
    def is_all_clear(self) -> bool:
        """Whether all checked servers start with all their data, and it's from one history."""
        return not self.must_check_again and not self.damaged_names and len(self.candidates) <= 1

    @property
    def needs_restore(self) -> bool:
        """Whether the files can't be repaired, or clients may have seen another tree, so that sessions must end."""
        best = self.best
        if best is None or best.name not in self.results or self.is_majority(self.emptied_names):
            return True
        return self.has_later_traces or not best.result.can_be_repaired

    @property
    def leads_to_running_servers(self) -> bool:
        """False if the files must be checked again, or are too damaged to give anything but an empty tree."""
        return not self.must_check_again and (self.has_data or not self.needs_restore)

    def is_majority(self, names: list[str]) -> bool:
        return 2 * len(names) > len(self.folders)


def make_plan(folders: list[CheckedFolder]) -> Plan:
    folders = [confirm_with_others(folder, folders) for folder in folders]
    folders = [mark_if_superseded(folder, folders) for folder in folders]
    return Plan(folders, find_candidates(folders))
