"""Which servers refuse four-letter words, and which already allow them. Pure.

Only a server's own answer counts as a refusal. One that is down or has timed out is neither refusing nor done.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace

from zkdash.common.checks import CheckResult
from zkdash.common.words import as_sentence, listed
from zkdash.ensemble.names import name_servers_briefly
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.znodes.holders import ServersReport
from zkdash.zookeeper.admin import Command, FailureReason, find_refusing
from zkdash.zookeeper.admin.whitelist import REGULAR_WORDS, format_whitelist_line

MNTR_MARKER_METRIC = "watch_count"
"""A metric that all versions report, but not in their answer to `srvr`."""
DONE = "done"
TO_DO = "to do"
NOT_CHECKED = "not checked"
_ADMIN_SERVER_FAILURES = (FailureReason.NO_ADMIN_SERVER, FailureReason.FOREIGN_ADMIN_SERVER)


@dataclass(frozen=True, slots=True, kw_only=True)
class Refusals:
    """What is left to do until a cluster's servers allow zkdash's commands. The defaults suit several clusters."""

    cluster: str = ""
    words: frozenset[str] = frozenset()
    """The words that at least one server refuses."""
    progress_by_server: Mapping[str, str] = field(default_factory=dict)
    """DONE, TO_DO or NOT_CHECKED, by brief name. Empty until a server is known to be done."""
    allow_only_srvr: bool = False
    """Whether every server has refused all other words that zkdash sends."""
    is_standalone: bool = False
    has_no_fault_tolerance: bool = False
    admin_server_failure: str = ""
    """Why an AdminServer couldn't be used instead; "" if none was tried."""

    @property
    def line(self) -> str:
        return format_whitelist_line(sorted(self.words))

    def including(self, word: str) -> Refusals:
        """Return the same with a word that hasn't been tried, so that no server is known to be done."""
        return replace(self, words=self.words | {word}, progress_by_server={})

    @property
    def remaining_servers(self) -> str:
        """Those that still refuse, in words; "" if none is done."""
        return listed(name for name, progress in self.progress_by_server.items() if progress == TO_DO)


def find_refusals(status: EnsembleStatus | None, checks: Iterable[CheckResult] = ()) -> Refusals | None:
    """Return what the probes and these checks were refused; None if nothing."""
    status = status or EnsembleStatus("")
    words_by_server = _find_words_refused_to_probes(status)
    for check in checks:
        for server in check.refusing_servers:
            words_by_server[server].update(check.missing_words)

    answering = [name for name, sample in status.full_samples.items() if MNTR_MARKER_METRIC in sample.metrics]
    serving = [name for name, sample in status.samples.items() if sample.ok]
    return _summarize(status, words_by_server, answering=set(answering) & set(serving))


def find_refusals_in_report(status: EnsembleStatus | None, report: ServersReport) -> Refusals | None:
    """Return what the servers have refused when they were asked for a report; None if nothing."""
    status = status or EnsembleStatus("")
    words_by_server: dict[str, set[str]] = {}
    for gap in report.gaps:
        if gap.is_refused:
            words_by_server.setdefault(gap.server, set()).add(gap.command)

    # A report is newer than the probes, so they only add to the servers that still refuse.
    refused_to_probes = _find_words_refused_to_probes(status)
    for server, words in words_by_server.items():
        words.update(refused_to_probes[server])
    return _summarize(status, words_by_server, answering=report.heard)


def do_all_refuse_mntr(status: EnsembleStatus | None, servers: Collection[str] = ()) -> bool:
    """Return whether each serving one of these servers (default: all) refuses `mntr`, without an AdminServer."""
    if status is None:
        return False
    serving = [name for name, sample in status.samples.items() if sample.ok and (not servers or name in servers)]
    words_by_server = _find_words_refused_to_probes(status)
    return bool(serving) and all(Command.MNTR.word in words_by_server[name] for name in serving)


def _find_words_refused_to_probes(status: EnsembleStatus) -> defaultdict[str, set[str]]:
    """A word doesn't count if AdminServer answers in its place."""
    words_by_server: defaultdict[str, set[str]] = defaultdict(set)
    for server in find_refusing(status.refusals, Command.MNTR, status.refusals):
        sample = status.full_samples.get(server)
        if sample is None or MNTR_MARKER_METRIC not in sample.metrics:
            words_by_server[server].add(Command.MNTR.word)
    for server, config in status.server_configs.items():
        if config.refuses_conf and not config.settings:
            words_by_server[server].add(Command.CONF.word)

    for server, sample in status.samples.items():
        if not sample.ok:
            words_by_server.pop(server, None)  # it may come back with other settings
    return words_by_server


def _summarize(
    status: EnsembleStatus, words_by_server: Mapping[str, set[str]], answering: Collection[str]
) -> Refusals | None:
    if not words_by_server:
        return None

    words = frozenset[str]().union(*words_by_server.values())
    servers = list(dict.fromkeys([*(server.name for server in status.servers), *answering, *words_by_server]))
    if words == {Command.DUMP.word}:
        answering = ()  # only one server is asked for that, so the others may refuse it too

    brief_names = name_servers_briefly(status)
    progress_by_server = {}
    for server in servers:
        progress = DONE if server in answering else NOT_CHECKED
        progress_by_server[brief_names.get(server, server)] = TO_DO if server in words_by_server else progress

    other_words = set(REGULAR_WORDS) - {Command.SRVR.word}
    verdict = status.verdict
    return Refusals(
        cluster=status.cluster,
        words=words,
        progress_by_server=progress_by_server if DONE in progress_by_server.values() else {},
        allow_only_srvr=all(other_words <= words_by_server.get(server, set()) for server in servers),
        is_standalone=bool(verdict.standalone) or verdict.voters == 1,
        has_no_fault_tolerance=verdict.may_fail == 0,
        admin_server_failure=_find_admin_server_failure(status, words_by_server),
    )


def _find_admin_server_failure(status: EnsembleStatus, servers: Iterable[str]) -> str:
    for server in servers:
        for failure in status.refusals.get(server, ()):
            if failure.kind in _ADMIN_SERVER_FAILURES:
                return f"zkdash tried {failure.admin_attempt}" if failure.admin_attempt else as_sentence(failure.reason)
    return ""
