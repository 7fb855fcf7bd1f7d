"""The steps from checked files to a running ensemble. None of them deletes a file."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from zkdash.common.moments import format_moment_key
from zkdash.common.words import listed
from zkdash.features.files.candidates import Candidate, find_candidates
from zkdash.features.files.check import CheckedFolder, CheckResult, Outcome, confirm_with_others
from zkdash.features.files.contents import Contents
from zkdash.features.files.folders import ServerFiles
from zkdash.features.files.shell import find_unused_path, quote
from zkdash.features.files.znodes import epoch_of

MIN_ENSEMBLE_SIZE = 3
NEXT_LINE = "\n     "


@dataclass(frozen=True, slots=True)
class Plan:
    """The `steps` lead to one of the `candidates`. If there are several, the person has to choose."""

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
        best = self.best
        return best is not None and any(result.newest_zxid > best.contents.zxid for result in self.results.values())

    @property
    def intact_names(self) -> list[str]:
        complete_names = [name for name, result in self.results.items() if result.outcome is Outcome.COMPLETE]
        return [name for name in complete_names if name not in self.emptied_names + self.stale_winner_names]

    @property
    def damaged_names(self) -> list[str]:
        return [name for name in dict.fromkeys([*self.results, *self.emptied_names]) if name not in self.intact_names]

    @property
    def is_all_clear(self) -> bool:
        """Whether all checked servers start with all their data, and it's from one history."""
        return not self.damaged_names and len(self.candidates) <= 1

    @property
    def needs_restore(self) -> bool:
        """Whether the files can't be repaired, or clients may have seen another tree, so that sessions must end."""
        best = self.best
        if best is None or best.name not in self.results or self._is_majority(self.emptied_names):
            return True
        return self.has_later_traces or not best.result.can_be_repaired

    @property
    def leads_to_running_servers(self) -> bool:
        """False if the files must be checked again, or are too damaged to give anything but an empty tree."""
        if any(result.unread_logs for result in self.results.values()):
            return False
        return self.has_data or not self.needs_restore

    def _is_majority(self, names: list[str]) -> bool:
        return 2 * len(names) > len(self.folders)

    def list_steps(self) -> list[str]:
        """Return what to do; nothing if the servers can simply be started."""
        if self.is_all_clear and not self._is_majority(self.lagging_names):
            return []

        if remedies := self._advise_on_unread_logs():
            return [*self._advise_copy(), *remedies, "Check again before you start any server."]

        steps = [*self._advise_copy(), *self._ask_for_other_files(), *self._warn_of_logs_without_tree()]
        if not self.leads_to_running_servers:
            return [*steps, "Don't start a server from these files: zkdash can recover none of your znodes from them."]

        steps += self._advise_for_running_quorum()
        if self.best is None:
            return [*steps, *self._advise_choice()]
        if self.needs_restore:
            return [*steps, _advise_restore(self.best)]
        return [*steps, *self._advise_repair(self.best)]

    def _advise_copy(self) -> list[str]:
        commands = []
        for result in self.results.values():
            for folder in result.files.list_used_folders():
                copy = find_unused_path(f"{folder.resolve()}.copy")
                commands.append(f"cp -a {quote(folder.resolve())} {quote(copy)}")
        return [NEXT_LINE.join(["Copy the files before you change anything:", *commands])] if commands else []

    def _advise_on_unread_logs(self) -> list[str]:
        steps = []
        for name, result in self.results.items():
            steps += [f"On {name}, with the server stopped, {log.remedy}." for log in result.unread_logs]
        return steps

    def _ask_for_other_files(self) -> list[str]:
        steps = []
        if unchecked := [folder.name for folder in self.folders if folder.result is None and not folder.is_empty]:
            steps.append(f"Fix the error with {listed(unchecked)} and check again: those files may have newer data.")

        is_ensemble = any(epoch_of(result.newest_zxid) > 0 for result in self.results.values())
        if is_ensemble and len(self.folders) < MIN_ENSEMBLE_SIZE:
            steps.append(
                "If the ensemble has more servers, check all their directories in one command, and follow that plan "
                "instead. Until then, don't empty any of them: these files may be the only copy."
            )
        if self.results and not any(result.files.logs for result in self.results.values()):
            steps.append(
                "Look for dataLogDir in zoo.cfg. If there are logs in it, check again with --logs instead. "
                "If you have just restored the ensemble, connect one client, so that it writes logs, and check again."
            )
        if self.has_later_traces or not any(candidate.result.has_everything for candidate in self.candidates):
            steps.append("Look for the missing transactions in other copies, or a backup: they may go further.")
        return steps

    def _warn_of_logs_without_tree(self) -> list[str]:
        """Such logs can't be compared with the other servers, which may have been emptied."""
        steps = []
        for name, result in self.results.items():
            has_tree = any(not tree.is_unused for tree in result.trees)
            is_reached = any(candidate.contents.zxid == result.newest_zxid for candidate in self.candidates)
            if result.files.logs and not (result.has_everything or has_tree or is_reached):
                steps.append(
                    f"Look at the number of znodes above. If you expect more, stop here: the logs of {name}, "
                    f"up to {result.newest_zxid:#x}, may be the only copy of your data. They need an older snapshot:"
                    f"{NEXT_LINE}zkdash files check BACKUP --logs {quote(result.files.log_folder)}"
                )
        return steps

    def _advise_for_running_quorum(self) -> list[str]:
        """A leader overwrites its followers' data, so it may only repair them if it's known to have all of theirs."""
        if not self._is_majority(self.intact_names):
            return []
        if self.is_all_clear:
            return ["If all these servers are serving, do nothing: their files were only read at different times."]
        if not self.damaged_names:
            return []

        condition = f"If {listed(self.intact_names)} are serving"
        damaged = listed(self.damaged_names)
        if self.best is None or self.best.name not in self.intact_names or self.has_later_traces:
            return [f"{condition}, keep {damaged} stopped, and check their current files: they may have caught up."]
        return [
            f"{condition} with these files, let their leader repair {damaged}. One server at a time: stop it, move its "
            "version-2 away (also in dataLogDir), start it, and wait until it follows. Then you are done. "
            "Otherwise, go on."
        ]

    def _advise_choice(self) -> list[str]:
        look = NEXT_LINE.join(["Look at the trees, and decide which to keep:", *_list_open_commands(self.candidates)])

        lines = ["Run one of these commands, and follow the steps that it prints. What only the others have is lost."]
        for number, candidate in enumerate(self.candidates, 1):
            lines.append(f"Option {number}, {candidate.name}: {candidate.contents.describe_restored()}.")
            lines += [f"  {loss}" for loss in candidate.losses]
            lines.append(f"  {format_restore_command(candidate)}")
        return [look, NEXT_LINE.join(lines)]

    def _advise_repair(self, best: Candidate) -> list[str]:
        others = sorted({*self.results, *self.emptied_names} - {best.name})
        if not others:
            return [*self._list_remedies(best.name), "Start the server."]

        stop = "Stop all servers. If they have accepted writes since these files were read or copied, check again."
        if all(self._can_be_repaired_to(name, best.contents) for name in others):
            return [stop, *self._list_remedies(*self.results), "Start the servers."]
        return [
            stop,
            *self._list_remedies(best.name),
            f"With all servers stopped, move the version-2 of {listed(others)} away, and put a copy of that of "
            f"{best.name} in its place. Do the same in dataLogDir, if there is one. Each server keeps its myid, "
            "and the copies must belong to its user.",
            "Start the servers.",
        ]

    def _can_be_repaired_to(self, name: str, tree: Contents) -> bool:
        result = self.results.get(name)
        if result is None or result.last_moment is None or not result.can_be_repaired:
            return False
        return result.last_moment.zxid == tree.zxid and result.last_moment.digest == tree.digest

    def _list_remedies(self, *names: str) -> list[str]:
        steps = []
        for name in names:
            steps += [f"On {name}, {problem.remedy}." for problem in self.results[name].problems]
        return list(dict.fromkeys(steps))


def make_plan(folders: list[CheckedFolder]) -> Plan:
    folders = [confirm_with_others(folder, folders) for folder in folders]
    return Plan(folders, find_candidates(folders))


def _list_open_commands(candidates: list[Candidate]) -> list[str]:
    """Return one command, which can compare the trees, unless some need --logs."""
    all_files = list(dict.fromkeys(candidate.result.files for candidate in candidates))
    if any(files.needs_logs_option for files in all_files):
        return [f"zkdash files open {quote(files.path)}{_format_logs_option(files)}" for files in all_files]
    return [f"zkdash files open {' '.join(quote(files.path) for files in all_files)}"]


def _format_logs_option(files: ServerFiles) -> str:
    return "" if files.log_folder == files.folder else f" --logs {quote(files.log_folder)}"


def _advise_restore(best: Candidate) -> str:
    tree = "the last exact moment of" if best.contents.is_exact else "what a server would load from"
    command = format_restore_command(best)
    return f"Write a snapshot of {tree} {best.name}, and follow the steps it prints:{NEXT_LINE}{command}"


def format_restore_command(candidate: Candidate) -> str:
    files = candidate.result.files
    command = f"zkdash files snapshot {quote(files.path)} --output {quote(_choose_output_folder(files))}"
    return f"{command}{_format_logs_option(files)} --at {format_moment_key(candidate.contents.key)}"


def _choose_output_folder(files: ServerFiles) -> Path:
    """Return a new directory in the current one, unless that is among the files."""
    for folder in files.list_used_folders():
        if Path.cwd().is_relative_to(folder.resolve()):
            return find_unused_path(f"{folder.resolve().parent}/restored")
    return find_unused_path("restored")
