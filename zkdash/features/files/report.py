"""Word the result of `zkdash files check`, for people and as JSON."""

from __future__ import annotations

from dataclasses import asdict
from typing import Any

from zkdash.common.moments import format_moment_key
from zkdash.common.words import count, listed
from zkdash.features.files.check import CheckedFolder, CheckResult
from zkdash.features.files.contents import Contents
from zkdash.features.files.folders import show_path
from zkdash.features.files.plan import Plan
from zkdash.features.files.startup import Effect, Finding
from zkdash.features.files.steps import list_steps
from zkdash.features.files.times import format_transaction
from zkdash.features.files.znodes import epoch_of


def drop_log_folders(folders: list[CheckedFolder]) -> list[CheckedFolder]:
    """Leave out folders that are only the dataLogDir of another one, as in `zkdash files check data/ datalog/`."""
    all_files = [folder.result.files for folder in folders if folder.result is not None]
    log_folders = set()
    for files in all_files:
        log_folder = files.possible_log_folder or files.log_folder
        if log_folder != files.folder:
            log_folders.add(log_folder.resolve())

    def is_log_folder(folder: CheckedFolder) -> bool:
        path = (folder.path if folder.result is None else folder.result.files.folder).resolve()
        return path in log_folders or (folder.has_no_files and path / "version-2" in log_folders)

    return [folder for folder in folders if not is_log_folder(folder)]


def format_report(plan: Plan) -> str:
    """Return a line for each folder, which one is best, further findings, and what to do with which result."""
    width = max(len(folder.name) for folder in plan.folders)
    lines = [f"{folder.name:{width}}  {_summarize(folder)}" for folder in plan.folders]
    lines += _recommend(plan)

    details = []
    for folder in plan.folders:
        unread = [f"{copy.name} {_summarize(copy)}" for copy in folder.unchecked_copies]
        for detail in _compare_with_best(folder, plan) + _list_details(folder.result) + unread:
            details.append(f"{folder.name:{width}}  {detail}")
    if details:
        lines += ["", *details]

    if steps := list_steps(plan):
        lines += ["", "If started as is:"]
        lines += [f"  {folder.name:{width}}  {_describe_start(folder)}" for folder in plan.folders]
        if len(plan.folders) > 1:
            lines.append("  The first servers to form a quorum decide, and their leader overwrites the others' data.")
        lines += _describe_result(plan)
        lines += ["", "Next steps:"]
        lines += [f"{number}. {step}" for number, step in enumerate(steps, 1)]
    return "\n".join(lines)


def to_json(plan: Plan) -> dict[str, Any]:
    best_name = plan.best.name if plan.best is not None and plan.leads_to_running_servers else None
    return {
        "servers": [_folder_to_json(folder) for folder in plan.folders],
        "best": best_name if best_name in plan.results else None,
        "options": [{"folder": option.name, **_moment_to_json(option.contents)} for option in plan.candidates],
        "steps": list_steps(plan),
    }


def format_clusters(plans: list[Plan]) -> str:
    """Return a report for each of several clusters."""
    parts = [
        f"These directories seem to be from {len(plans)} different clusters, so each is checked by itself.\n"
        "If they are servers of one ensemble, don't start them together: its leader would erase the other data."
    ]
    for number, plan in enumerate(plans, 1):
        size = "" if plan.best is None else f", {count(plan.best.contents.znode_count, 'znode')}"
        parts.append(f"Cluster {number}{size}:\n{format_report(plan)}")
    return "\n\n".join(parts)


def clusters_to_json(plans: list[Plan], folders: list[CheckedFolder]) -> dict[str, Any]:
    """Like `to_json` for several clusters, with the servers in the order of `folders`."""
    servers: dict[str, Any] = {}
    options = []
    steps = []
    for plan in plans:
        report = to_json(plan)
        servers |= {server["folder"]: server for server in report["servers"]}
        options += report["options"]
        steps += [f"For the cluster of {listed(plan.results)}: {step}" for step in report["steps"]]
    return {
        "servers": [servers[folder.name] for folder in folders],
        "best": None,
        "options": options,
        "steps": steps,
        "clusters": [list(plan.results) for plan in plans],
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
        "loaded": None if result.loaded is None else _moment_to_json(result.loaded),
        "findings": [asdict(finding) for finding in result.findings],
    }


def _moment_to_json(moment: Contents) -> dict[str, Any]:
    return {
        "zxid": f"{moment.zxid:#x}",
        "time": moment.time,
        "znodes": moment.znode_count,
        "at": format_moment_key(moment.key),
        "exact": moment.is_exact,
        "confirmed": moment.is_confirmed,
        "may_be_uncommitted": moment.may_be_uncommitted,
    }


def _recommend(plan: Plan) -> list[str]:
    if not plan.leads_to_running_servers:
        return []
    if len(plan.candidates) > 1:
        are_exact = all(candidate.contents.is_exact for candidate in plan.candidates)
        cause = "different histories" if are_exact else "gaps or different histories"
        return [f"These files have {cause}, and none of them has everything. Choose one below."]
    if plan.best is None or len(plan.folders) == 1:
        return []
    if not list_steps(plan) and len(plan.results) == len(plan.folders):
        lines = [f"No server needs repair. Use the files of {plan.best.name} if you need a copy."]
        if any(result.is_superseded for result in plan.results.values()):
            lines.append("Start the servers as they are: one with the latest epoch becomes the leader.")
        return lines
    if plan.best.name in plan.intact_names and plan.has_later_traces:
        return [f"The files of {plan.best.name} give the latest tree, but later transactions are missing from it."]
    if plan.best.name in plan.intact_names:
        return [f"Use the files of {plan.best.name}."]
    return [f"The files of {plan.best.name} are the most recent, but don't use them as is: follow the steps below."]


def _compare_with_best(folder: CheckedFolder, plan: Plan) -> list[str]:
    """Say so if files have less than others, which they can't show by themselves."""
    if folder.name in plan.emptied_names:
        return ["It would start with an empty tree. If it was emptied, it has a different history than the others."]
    if plan.best is None or folder.result is None or not folder.result.trees or folder.result.unread_logs:
        return []
    if folder.name in plan.stale_winner_names:
        return [f"It's missing data from {plan.best.name}, but has a later epoch. As leader, it would erase that data."]

    own_zxid = max(tree.zxid for tree in folder.result.trees)
    if own_zxid >= plan.best.contents.zxid:
        return []
    return [f"It's missing the last {_count_transactions(own_zxid, plan.best.contents.zxid)} of {plan.best.name}."]


def _describe_start(folder: CheckedFolder) -> str:
    if folder.result is None:
        return "an empty tree" if folder.has_no_files else "unknown"
    return folder.result.describe_start()


def _describe_result(plan: Plan) -> list[str]:
    if not plan.leads_to_running_servers:
        return []
    lines = ["After the steps below:"]
    for option in plan.candidates:
        tree = option.contents.describe_restored() if plan.needs_restore else option.contents.describe()
        lines.append(f"  {'from' if option is plan.candidates[0] else 'or from'} {option.name}: {tree}")

        exact = option.result.last_moment
        if not option.contents.is_exact and exact is not None and not exact.is_empty:
            znodes = count(exact.znode_count, "znode")
            lines.append(f"    Its last exact state has {znodes}. For that, use --at {exact.zxid:#x}.")
    if plan.needs_restore:
        lines.append("  Unlike a plain start, a restore expires all sessions, so clients will notice it.")
    return lines


# One server


def _summarize(folder: CheckedFolder) -> str:
    result = folder.result
    if result is None:
        ends_with_command = "\n" in folder.error
        return f"can't be checked: {folder.error}{'' if ends_with_command else '.'}"

    finding = result.main_finding
    if finding is None:
        return _summarize_start_with_all_data(result.last_moment)
    if finding.effect is Effect.REFUSES:
        refusal = f"won't start {finding.condition}".rstrip()
        return f"{refusal}: {finding.description}. {_describe_loss(result, finding)}"

    if finding.kind == "not-exact":
        return f"starts, but may have wrong data: {finding.description}. {_describe_loss(result, finding)}"
    if finding.kind in ("duplicate-log", "overwritten"):
        return f"starts, but may have wrong data: {finding.description}."
    if result.loaded is None or not result.loaded.is_exact:
        return f"starts, but with wrong data: {finding.description}. {_describe_loss(result, finding)}"
    if result.loaded.zxid < result.newest_zxid:
        lost = _count_transactions(result.loaded.zxid, result.newest_zxid)
        return f"starts, but without its last {lost}: {finding.description}."
    return f"starts, but may be incomplete: {finding.description}."


def _summarize_start_with_all_data(moment: Contents | None) -> str:
    if moment is None:
        return "starts, but zkdash can't tell which point in time its tree reflects."
    if moment.is_confirmed:
        return f"is complete up to {_describe_moment(moment)}; verified by the server's digest."
    return f"is complete up to {_describe_moment(moment)}; the checksums are valid, but there is no digest."


def _describe_moment(moment: Contents) -> str:
    return format_transaction(moment.zxid, moment.time)


def _count_transactions(zxid: int, last_zxid: int) -> str:
    """Return "100 transactions" for those after a zxid. Across epochs, zxids don't show their number."""
    if epoch_of(zxid) != epoch_of(last_zxid):
        return "transactions"
    return count(last_zxid - zxid, "transaction")


def _describe_loss(result: CheckResult, finding: Finding) -> str:
    moment = result.last_moment
    if result.unread_logs:
        return "zkdash can't tell yet how far its files go."
    if moment is None:
        return "These files have no exact state."
    if moment.is_unused and not result.has_everything:
        return "No exact state contains any of your znodes."
    if result.has_everything and finding.kind in ("empty-log", "wrong-log-header") and finding.remedy:
        return "Removing it loses nothing."
    if result.has_everything:
        return "Nothing is lost." if finding.effect is Effect.REFUSES else "Its files also have an exact final state."
    if moment.zxid >= result.newest_zxid:
        return f"The files are exact up to {_describe_moment(moment)}; later changes are lost."

    lost = _count_transactions(moment.zxid, result.newest_zxid)
    return f"The files are exact up to {_describe_moment(moment)}, without the last {lost}."


def _list_details(result: CheckResult | None) -> list[str]:
    """Return what the summary leaves out."""
    if result is None:
        return []

    details = []
    main_finding = result.main_finding
    if main_finding is not None and main_finding.server_logs:
        subject = "In that case, ZooKeeper" if main_finding.condition else f"ZooKeeper {result.releases.describe()}"
        details.append(f'{subject} logs "{main_finding.server_logs}".')
    for finding in result.findings:
        if finding is not main_finding:
            details.append(_describe_further_finding(finding))

    if any(finding.kind == "oversized" for finding in result.findings):
        details.append("If its jute.maxbuffer is already raised, specify the value with --jute-maxbuffer.")
    if any(finding.kind == "no-snapshot" and finding.condition for finding in result.findings):
        details.append("ZooKeeper 3.4 needs no snapshot. To start it with 3.4, check again with --zookeeper 3.4.")
    details += _describe_folders(result)

    if result.last_moment is not None and result.last_moment.may_be_uncommitted:
        details.append("The last transactions may never have been committed: logs don't record commits.")
    return details


def _describe_folders(result: CheckResult) -> list[str]:
    files = result.files
    if files.is_lone_snapshot:
        return []
    if files.log_folder != files.folder:
        has_logs = any(log.path.parent == files.log_folder for log in files.logs)
        return [f"{'Its logs are' if has_logs else 'There are no logs'} in {show_path(files.log_folder)}."]
    if not files.logs and files.possible_log_folder is not None:
        return [f"There are no logs in {show_path(files.possible_log_folder)}."]
    if not files.logs and result.main_finding is not None:
        return ["If its zoo.cfg has a dataLogDir, specify it with --logs."]
    if files.possible_log_folder is not None:
        return ["Specify its dataLogDir with --logs, or its dataDir if zoo.cfg has none."]
    if not files.snapshots:
        return ["If this is its dataLogDir, specify its dataDir instead, and this directory with --logs."]
    return []


def _describe_further_finding(finding: Finding) -> str:
    if finding.effect is Effect.HARMLESS:
        return f"Note: {finding.description}."
    if finding.kind in ("not-exact", "duplicate-log"):
        return f"If it starts, its data may be wrong: {finding.description}."
    if finding.effect is Effect.LOSES:
        return f"If it starts, data is missing: {finding.description}."
    refusal = f"It won't start {finding.condition}".rstrip()
    return f"{refusal}: {finding.description}."
