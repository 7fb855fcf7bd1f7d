"""The steps from checked files to a running ensemble. None of them deletes a file."""

from __future__ import annotations

from pathlib import Path

from zkdash.common.moments import format_moment_key
from zkdash.common.words import listed
from zkdash.features.files.candidates import Candidate
from zkdash.features.files.check import collect_all_results
from zkdash.features.files.clusters import group_by_history
from zkdash.features.files.contents import Contents
from zkdash.features.files.folders import ServerFiles
from zkdash.features.files.plan import Plan
from zkdash.features.files.shell import find_unused_path, quote
from zkdash.features.files.znodes import epoch_of

MIN_ENSEMBLE_SIZE = 3
NEXT_LINE = "\n     "


def list_steps(plan: Plan) -> list[str]:
    """Return what to do; nothing if the servers can simply be started."""
    if plan.is_all_clear and not plan.is_majority(plan.lagging_names):
        return []

    if plan.must_check_again:
        remedies = [*_advise_on_unchecked_folders(plan), *_advise_on_unread_logs(plan)]
        return [*_advise_copy(plan), *remedies, "Check again before you start any server."]

    steps = [*_advise_copy(plan), *_ask_for_other_files(plan), *_warn_of_logs_without_tree(plan)]
    if not plan.leads_to_running_servers:
        return [*steps, "Don't start a server from these files: zkdash can't recover any of your znodes from them."]

    steps += _advise_for_running_quorum(plan)
    if plan.best is None:
        return [*steps, *_advise_choice(plan)]
    if plan.needs_restore:
        return [*steps, _advise_restore(plan.best)]
    return [*steps, *_advise_repair(plan, plan.best)]


def _advise_copy(plan: Plan) -> list[str]:
    commands = []
    for result in plan.results.values():
        for folder in result.files.list_used_folders():
            copy = find_unused_path(f"{folder.resolve()}.copy")
            commands.append(f"cp -a {quote(folder.resolve())} {quote(copy)}")
    return [NEXT_LINE.join(["Copy the files before you change anything:", *commands])] if commands else []


def _advise_on_unread_logs(plan: Plan) -> list[str]:
    steps = []
    for name, result in collect_all_results(plan.folders).items():
        steps += [f"On {name}, with the server stopped, {log.remedy}." for log in result.unread_logs]
    return steps


def _advise_on_unchecked_folders(plan: Plan) -> list[str]:
    names = [folder.name for folder in plan.folders if folder.result is None and not folder.is_empty]
    names += plan.unchecked_copy_names
    return [f"Fix the error with {listed(names)} and check again: those files may have newer data."] if names else []


def _ask_for_other_files(plan: Plan) -> list[str]:
    steps = _advise_on_unchecked_folders(plan)
    if len(group_by_history(list(plan.results.values()))) > 1:
        steps.append(
            "Look at where these directories are from. If they belong to different clusters, stop here, "
            "and check each cluster in its own command."
        )

    is_ensemble = any(epoch_of(result.newest_zxid) > 0 for result in plan.results.values())
    if is_ensemble and len(plan.folders) < MIN_ENSEMBLE_SIZE:
        steps.append(
            "If the ensemble has more servers, check all their directories in one command, and follow that plan "
            "instead. Until then, don't empty any of them: these files may be the only copy."
        )
    if plan.results and not any(result.files.logs for result in plan.results.values()):
        steps.append(
            "Look for dataLogDir in zoo.cfg. If there are logs in it, check again with --logs instead. "
            "If you have just restored the ensemble, connect one client, so that it writes logs, and check again."
        )
    if plan.has_later_traces or not any(candidate.result.has_everything for candidate in plan.candidates):
        steps.append("Look for the missing transactions in other copies, or a backup: they may be more recent.")
    return steps


def _warn_of_logs_without_tree(plan: Plan) -> list[str]:
    """Such logs can't be compared with the other servers, which may have been emptied."""
    steps = []
    for name, result in plan.results.items():
        has_tree = any(not tree.is_unused for tree in result.trees)
        is_reached = any(candidate.contents.zxid == result.newest_zxid for candidate in plan.candidates)
        if result.files.logs and not (result.has_everything or has_tree or is_reached):
            steps.append(
                f"Look at the number of znodes above. If you expect more, stop here: the logs of {name}, "
                f"up to {result.newest_zxid:#x}, may be the only copy of your data. They need an older snapshot:"
                f"{NEXT_LINE}zkdash files check BACKUP --logs {quote(result.files.log_folder)}"
            )
    return steps


def _advise_for_running_quorum(plan: Plan) -> list[str]:
    """A leader overwrites its followers' data, so it may only repair them if it's known to have all of theirs."""
    if not plan.is_majority(plan.intact_names):
        return []
    if plan.is_all_clear:
        return ["If all these servers are serving, do nothing: their files were only read at different times."]
    if not plan.damaged_names:
        return []

    condition = f"If {listed(plan.intact_names)} are serving"
    damaged = listed(plan.damaged_names)
    if plan.best is None or plan.best.name not in plan.intact_names or plan.has_later_traces:
        return [f"{condition}, keep {damaged} stopped, and check their current files: they may have caught up."]
    return [
        f"{condition} with these files, let their leader repair {damaged}. One server at a time: stop it, move its "
        "version-2 aside (also in dataLogDir), start it, and wait until it's a follower. Then you're done. "
        "Otherwise, continue."
    ]


def _advise_choice(plan: Plan) -> list[str]:
    decide = "Look at the trees, and decide which to keep. The larger one isn't always the better one:"
    look = NEXT_LINE.join([decide, *_list_open_commands(plan.candidates)])

    lines = ["Run one of these commands, and follow the steps that it prints. Data that only the others have is lost."]
    for number, candidate in enumerate(plan.candidates, 1):
        lines.append(f"Option {number}, {candidate.name}: {candidate.contents.describe_restored()}.")
        lines += [f"  {loss}" for loss in candidate.losses]
        lines.append(f"  {format_restore_command(candidate)}")
    return [look, NEXT_LINE.join(lines)]


def _advise_repair(plan: Plan, best: Candidate) -> list[str]:
    others = sorted({*plan.results, *plan.emptied_names} - {best.name})
    if not others:
        return [*_list_remedies(plan, best.name), "Start the server."]

    stop = "Stop all servers. If they have accepted writes since these files were read or copied, check again."
    if all(_can_be_repaired_to(plan, name, best.contents) for name in others):
        return [stop, *_list_remedies(plan, *plan.results), "Start the servers."]
    return [
        stop,
        *_list_remedies(plan, best.name),
        f"With all servers stopped, move the version-2 of {listed(others)} aside, and put a copy of the one from "
        f"{best.name} in its place. Do the same in dataLogDir, if there is one. Each server keeps its myid, "
        "and the copies must belong to its user.",
        "Start the servers.",
    ]


def _can_be_repaired_to(plan: Plan, name: str, tree: Contents) -> bool:
    result = plan.results.get(name)
    if result is None or result.last_moment is None or not result.can_be_repaired:
        return False
    return result.last_moment.zxid == tree.zxid and result.last_moment.digest == tree.digest


def _list_remedies(plan: Plan, *names: str) -> list[str]:
    steps = []
    for name in names:
        steps += [f"On {name}, {problem.remedy}." for problem in plan.results[name].problems]
    return list(dict.fromkeys(steps))


def _list_open_commands(candidates: list[Candidate]) -> list[str]:
    """Return one command, which can compare the trees, unless some need --logs."""
    all_files = list(dict.fromkeys(candidate.result.files for candidate in candidates))
    if any(files.needs_logs_option for files in all_files):
        return [f"zkdash files open {quote(files.path)}{_format_logs_option(files)}" for files in all_files]
    return [f"zkdash files open {' '.join(quote(files.path) for files in all_files)}"]


def _format_logs_option(files: ServerFiles) -> str:
    return "" if files.log_folder == files.folder else f" --logs {quote(files.log_folder)}"


def _advise_restore(best: Candidate) -> str:
    tree = "the last exact state of" if best.contents.is_exact else "what a server would load from"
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
