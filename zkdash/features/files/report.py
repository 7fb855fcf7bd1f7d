"""Word the result of `zkdash files check`, for people and as JSON."""

from __future__ import annotations

import shlex
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from zkdash.common.invisible import escape_invisible
from zkdash.common.words import count, listed
from zkdash.features.files.check import CheckResult, LastMoment, Outcome, choose_best
from zkdash.features.files.folders import show_path
from zkdash.features.files.startup import Effect, Finding
from zkdash.features.files.times import format_time
from zkdash.features.files.znodes import epoch_of


@dataclass(frozen=True, slots=True)
class CheckedFolder:
    """A folder as somebody has named it. It has a `result`, or else an `error` that says why not."""

    path: Path
    result: CheckResult | None = None
    error: str = ""

    @property
    def name(self) -> str:
        return show_path(self.path)


def drop_log_folders(folders: list[CheckedFolder]) -> list[CheckedFolder]:
    """Leave out folders that are only the dataLogDir of another one, as in `zkdash files check data/ datalog/`."""
    all_files = [folder.result.files for folder in folders if folder.result is not None]
    log_folders = {files.log_folder.resolve() for files in all_files if files.log_folder != files.folder}
    return [
        folder for folder in folders if folder.result is None or folder.result.files.folder.resolve() not in log_folders
    ]


def format_report(folders: list[CheckedFolder]) -> str:
    """Return a line for each folder, which one is best, further findings, and what to do."""
    width = max(len(folder.name) for folder in folders)
    lines = [f"{folder.name:{width}}  {_summarize(folder)}" for folder in folders]

    best = _find_best(folders)
    if best is not None and len(folders) > 1:
        lines.append(_recommend(best))

    details = []
    for folder in folders:
        for detail in _compare_with_best(folder, best) + _list_details(folder.result):
            details.append(f"{folder.name:{width}}  {detail}")
    if details:
        lines += ["", *details]

    if steps := _plan_steps(folders):
        lines += ["", "What to do:"]
        lines += [f"{number}. {step}" for number, step in enumerate(steps, 1)]
    return "\n".join(lines)


def to_json(folders: list[CheckedFolder]) -> dict[str, Any]:
    best = _find_best(folders)
    return {
        "servers": [_folder_to_json(folder) for folder in folders],
        "best": None if best is None else best.name,
        "steps": _plan_steps(folders),
    }


def _folder_to_json(folder: CheckedFolder) -> dict[str, Any]:
    result = folder.result
    if result is None:
        return {"folder": folder.name, "outcome": "error", "summary": _summarize(folder)}

    return {
        "folder": folder.name,
        "outcome": result.outcome.value,
        "summary": _summarize(folder),
        "zookeeper": result.releases.describe(),
        "snapshot_folder": show_path(result.files.folder),
        "log_folder": show_path(result.files.log_folder),
        "newest_zxid": f"{result.newest_zxid:#x}",
        "last_moment": None if result.last_moment is None else _moment_to_json(result.last_moment),
        "findings": [asdict(finding) for finding in result.findings],
    }


def _moment_to_json(moment: LastMoment) -> dict[str, Any]:
    return {
        "zxid": f"{moment.zxid:#x}",
        "time": moment.time,
        "znodes": moment.znode_count,
        "confirmed": moment.is_confirmed,
        "may_be_uncommitted": moment.may_be_uncommitted,
    }


def _find_best(folders: list[CheckedFolder]) -> CheckedFolder | None:
    best = choose_best([folder.result for folder in folders if folder.result is not None])
    return None if best is None else next(folder for folder in folders if folder.result is best)


def _recommend(best: CheckedFolder) -> str:
    if best.result is not None and best.result.outcome is Outcome.COMPLETE:
        return f"Use the files of {best.name}."
    return f"The files of {best.name} go furthest, but don't use them as they are: follow the steps below."


def _compare_with_best(folder: CheckedFolder, best: CheckedFolder | None) -> list[str]:
    """Say so if files end before the best ones, which they can't show by themselves."""
    if best is None or best.result is None or folder.result is None:
        return []
    own_moment = folder.result.last_moment
    best_moment = best.result.last_moment
    if own_moment is None or best_moment is None or own_moment.zxid >= best_moment.zxid:
        return []

    if own_moment.time is not None and best_moment.time is not None and own_moment.time > best_moment.time:
        return [f"It ends later than {best.name}, but with a lower zxid. Check that both are from the same ensemble."]
    return [f"It lacks the last {_count_transactions(own_moment.zxid, best_moment.zxid)} of {best.name}."]


# One server


def _summarize(folder: CheckedFolder) -> str:
    result = folder.result
    if result is None:
        return f"can't be checked: {folder.error}."

    finding = result.main_finding
    if finding is None:
        return _summarize_start_with_all_data(result.last_moment)
    if finding.effect is Effect.REFUSES:
        refusal = f"won't start {finding.condition}".rstrip()
        return f"{refusal}: {finding.description}. {_describe_loss(result, finding)}"

    if finding.kind == "not-exact":
        return f"starts, but may have wrong data: {finding.description}. {_describe_loss(result, finding)}"
    if result.start_zxid is None:
        return f"starts, but with wrong data: {finding.description}. {_describe_loss(result, finding)}"
    if result.start_zxid < result.newest_zxid:
        lost = _count_transactions(result.start_zxid, result.newest_zxid)
        return f"starts, but without its last {lost}: {finding.description}."
    return f"starts, but may be incomplete: {finding.description}."


def _summarize_start_with_all_data(moment: LastMoment | None) -> str:
    if moment is None:
        return "starts, but zkdash can't tell which moment its tree is."
    if moment.is_confirmed:
        return f"is complete up to {_describe_moment(moment)}; the server's digest confirms it."
    return f"is complete up to {_describe_moment(moment)}; the checksums are right, but there is no digest."


def _describe_moment(moment: LastMoment) -> str:
    if moment.time is None:
        return f"{moment.zxid:#x}"
    return f"{moment.zxid:#x}, {format_time(moment.time)}"


def _count_transactions(zxid: int, last_zxid: int) -> str:
    """Return "100 transactions" for those after a zxid. Across epochs, zxids don't show their number."""
    if epoch_of(zxid) != epoch_of(last_zxid):
        return "transactions"
    return count(last_zxid - zxid, "transaction")


def _describe_loss(result: CheckResult, finding: Finding) -> str:
    moment = result.last_moment
    if moment is None:
        return "No moment in these files is exact."
    if result.has_everything and finding.kind in ("empty-log", "wrong-log-header") and finding.remedy:
        return "Nothing is lost without it."
    if result.has_everything:
        return "Nothing is lost."
    if moment.zxid >= result.newest_zxid:
        return f"The files are exact up to {_describe_moment(moment)}; what came later is lost."

    lost = _count_transactions(moment.zxid, result.newest_zxid)
    return f"The files are exact up to {_describe_moment(moment)}, without the last {lost}."


def _list_details(result: CheckResult | None) -> list[str]:
    """Return what the summary leaves out."""
    if result is None:
        return []

    details = []
    main_finding = result.main_finding
    if main_finding is not None and main_finding.server_logs:
        details.append(f'ZooKeeper {result.releases.describe()} logs "{main_finding.server_logs}".')
    for finding in result.findings:
        if finding is not main_finding:
            details.append(_describe_further_finding(finding))

    if result.files.log_folder != result.files.folder:
        details.append(f"Its logs are in {show_path(result.files.log_folder)}.")
    elif not result.files.logs and main_finding is not None:
        details.append("If its zoo.cfg has a dataLogDir, name that folder with --logs.")
    elif not result.files.snapshots:
        details.append("If this is its dataLogDir, name its dataDir instead, and this folder with --logs.")

    if result.last_moment is not None and result.last_moment.may_be_uncommitted:
        details.append("Its last transactions may never have been committed: a log doesn't say which ones were.")
    return details


def _describe_further_finding(finding: Finding) -> str:
    if finding.effect is Effect.HARMLESS:
        return f"Note: {finding.description}."
    if finding.kind == "not-exact":
        return f"If it starts, its data may be wrong: {finding.description}."
    if finding.effect is Effect.LOSES:
        return f"If it starts, data is missing: {finding.description}."
    refusal = f"It won't start {finding.condition}".rstrip()
    return f"{refusal}: {finding.description}."


# What to do


def _plan_steps(folders: list[CheckedFolder]) -> list[str]:
    """Return the steps towards a running ensemble; none if all servers start with all their data."""
    results = {folder.name: folder.result for folder in folders if folder.result is not None}
    damaged_names = [name for name, result in results.items() if result.outcome is not Outcome.COMPLETE]
    if not damaged_names:
        return []

    best = _find_best(folders)
    steps = [_advise_copy(list(results.values()))]
    if any(epoch_of(result.newest_zxid) > 0 for result in results.values()):
        steps.append(
            f"If the other servers still have a quorum, let their leader repair {listed(damaged_names)}. One server at "
            "a time: stop it, empty its version-2 (also in dataLogDir), start it, and wait until it follows. "
            "Then you are done. Without a quorum, go on."
        )

    if best is None or best.result is None:
        steps.append("Check the files of the other servers, or a backup: these have no exact moment.")
        return steps
    if not best.result.has_everything:
        steps.append("Check the files of the other servers, or a backup: they may go further.")
    return steps + _plan_recovery(best.name, best.result, others=[name for name in results if name != best.name])


def _advise_copy(results: list[CheckResult]) -> str:
    commands = []
    for result in results:
        for folder in dict.fromkeys((result.files.folder, result.files.log_folder)):
            folder = folder.absolute()
            commands.append(f"\n     cp -a {_quote(folder)} {_quote(f'{folder}.copy')}")
    return "Copy the files before you change anything:" + "".join(commands)


def _plan_recovery(name: str, best: CheckResult, others: list[str]) -> list[str]:
    problems = [finding for finding in best.findings if finding.effect is not Effect.HARMLESS]
    if not all(finding.remedy for finding in problems):
        command = f"zkdash files snapshot {_quote(best.files.folder)} --output restored"
        if best.files.log_folder != best.files.folder:
            command += f" --logs {_quote(best.files.log_folder)}"
        return [f"Write a snapshot of the last exact moment of {name}, and follow the steps it prints:\n     {command}"]

    steps = [f"On {name}, {finding.remedy}." for finding in problems]
    if others:
        steps.append(
            f"With all servers stopped, move the version-2 of {listed(others)} away, and put a copy of that of {name} "
            "in its place. Do the same in dataLogDir, if there is one. Each server keeps its myid."
        )
    return [*steps, "Start the servers." if others else "Start the server."]


def _quote(path: Path | str) -> str:
    return escape_invisible(shlex.quote(str(path)))
