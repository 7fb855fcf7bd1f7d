"""Judge when hooks run, and when scripts are retried, by "Retries of hooks" in docs/how-it-works/notifications.md."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterator

from tests.simulation.outcome import Finding, Message, Outcome, Run
from tests.simulation.routes import Route, list_routes
from tests.simulation.spans import Spans
from tests.simulation.truth import ELECTION_S, NOTICE_RECOVERY_S, Truth

_TRY_AGAIN_EXIT_CODE = 75
_WAIT_AFTER_KILL_S = 60
_WAIT_AFTER_START_S = 5
_CONNECTING_S = 15
"""After a start, hooks also wait until zkdash has connected or given up, which a check every 5 s notices."""
_LONGEST_PAUSE_S = 300
_JITTER = 1.1
_RESUMING_S = 15
"""How long a retry may take once nothing holds it back."""


def judge_hooks(outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    for route in (route for route in list_routes(outcome.setup) if route.is_hook):
        calls = [run.message for run in outcome.runs[route.name]] or outcome.messages[route.name]
        for message in filter(_is_alarm, calls):
            clusters = truth.list_clusters(message.alerts)
            if len(clusters) > 1 and not all(cluster.path for cluster in clusters):
                yield Finding("several-ensembles", message.at, f'{route.name} got "{message.data["title"]}"')
            if all(alert["impact"] == "unavailable" for alert in message.alerts):
                yield from _judge_mark(route, message, outcome, truth)

        for runs in _group_by_delivery(outcome.runs[route.name]):
            for count in range(1, len(runs)):
                yield from _judge_retry(route, runs[count], runs[:count], outcome, truth)
            for count in range(1, len(runs) + 1):
                next_at = runs[count].at if count < len(runs) else math.inf
                yield from _judge_wait(route, runs[:count], next_at, outcome, truth)


def find_pending_times(route: Route, outcome: Outcome, truth: Truth) -> Spans:
    """Return when a script was running, or had failed at a message that a resolved notice has to wait for."""
    failures = [
        (runs[0].at, runs[-1].ended_at if runs[-1].exit_code == 0 else _find_deadline_of_retry(runs, outcome, truth))
        for runs in _group_by_delivery(outcome.runs[route.name])
        if runs[0].message.data["kind"] != "resolved"
    ]
    return Spans(failures) | _to_spans(outcome.runs[route.name])


def find_turn(route: Route, at: float, outcome: Outcome, truth: Truth) -> float:
    """Return when a new message reaches a hook at the latest: after the current run and earlier new messages."""
    if not route.is_hook:
        return at
    runs = outcome.runs[route.name]
    starting = truth.stopped.widen(after=_CONNECTING_S)
    ahead = [run for run in runs if run.at <= at or run.at in starting]
    ahead += [first for first, *_retries in _group_by_delivery(runs)]
    busy = _to_spans(ahead) | truth.undeliverable | starting
    return min((span.start for span in (Spans([(at, math.inf)]) - busy).at_least(1)), default=math.inf)


def _group_by_delivery(runs: list[Run]) -> list[list[Run]]:
    runs_by_delivery = defaultdict(list)
    for run in runs:
        runs_by_delivery[run.delivery].append(run)
    return list(runs_by_delivery.values())


def _to_spans(runs: list[Run]) -> Spans:
    return Spans((run.at, run.ended_at) for run in runs)


def _is_alarm(message: Message) -> bool:
    return message.data["kind"] in ("firing", "repeat", "escalation")


def _may_have_run(runs: list[Run]) -> bool:
    return any(run.exit_code != _TRY_AGAIN_EXIT_CODE for run in runs)


def _is_long_over(message: Message, truth: Truth) -> bool:
    clusters = truth.list_clusters(message.alerts)
    return not any(cluster.unreachable.within(message.at - NOTICE_RECOVERY_S, message.at) for cluster in clusters)


def _has_outage_lasted(message: Message, until: float, outcome: Outcome, truth: Truth) -> bool:
    """Return whether one of the message's outages has gone on without a break."""
    for alert in message.alerts:
        began_at = outcome.to_story_time(alert["opened_at"]) + ELECTION_S
        outages = [(cluster.out - truth.respites).find(began_at) for cluster in truth.list_clusters([alert])]
        if any(outage and until < outage.end for outage in outages):
            return True
    return False


def _find_wait_after_kill(run: Run) -> Spans:
    if not run.was_killed:
        return Spans()
    return Spans([(run.ended_at, run.ended_at + _WAIT_AFTER_KILL_S)])


def _judge_mark(route: Route, message: Message, outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    """The guide's script acts on every alarm that isn't marked as already resolved, and on no other."""
    got = f'{route.name} got "{message.data["title"]}"'
    if not message.is_late and _is_long_over(message, truth):
        yield Finding("acts-on-healthy-cluster", message.at, f"{got} after the outage, and couldn't tell")

    if message.is_late and _has_outage_lasted(message, message.at, outcome, truth):
        yield Finding("marked-in-outage", message.at, f"{got} as already resolved, but the outage goes on")


# Retries that mustn't happen


def _judge_retry(route: Route, retry: Run, earlier: list[Run], outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    last, message = earlier[-1], retry.message
    ran = f'{route.name} ran again for "{message.data["title"]}"'
    if last.exit_code == 0 or retry.at < last.ended_at:
        yield Finding("needless-retry", retry.at, f"{ran}, although it hadn't failed")
    if not _is_alarm(message):
        return

    is_over = message.is_late or _is_long_over(message, truth)
    if is_over and (_may_have_run(earlier) if route.gets_recoveries else _has_reached_chat(message, outcome)):
        yield Finding("needless-retry", retry.at, f"{ran} after the outage, which was known")
    if reason := _find_reason_to_wait(retry, earlier, outcome, truth):
        yield Finding("early-retry", retry.at, f"{ran} {reason}")


def _has_reached_chat(message: Message, outcome: Outcome) -> bool:
    known_ids = {alert["id"] for each in outcome.chat if each.at < message.at - 1 for alert in each.alerts}
    return all(alert["id"] in known_ids for alert in message.alerts)


def _find_reason_to_wait(retry: Run, earlier: list[Run], outcome: Outcome, truth: Truth) -> str:
    if retry.at + 1 in _find_wait_after_kill(earlier[-1]):
        return "too soon after it was killed"
    if retry.message.is_late:  # the other waits are for alerts that are firing, or may be
        return ""
    if retry.at in truth.stopped.widen(before=-1, after=_WAIT_AFTER_START_S - 1):  # stopping takes a moment
        return "just after zkdash had started"

    alerts = retry.message.alerts
    if all(retry.at in each.ensemble_muted.widen(before=-1, after=-1) for each in truth.list_clusters(alerts)):
        return "during a silence"
    acknowledged_at = max(outcome.acknowledged_at_by_alert.get(alert["id"], math.inf) for alert in alerts)
    successors = [each for each in outcome.chat if any(alert.get("follows_flapping") for alert in each.alerts)]
    is_cleared = any(acknowledged_at < each.at < retry.at for each in (*outcome.pages, *successors))
    if _may_have_run(earlier) and acknowledged_at < retry.at - 1 and not is_cleared:
        return "although somebody had acknowledged it"
    return ""


# Retries that must


def _judge_wait(route: Route, runs: list[Run], next_at: float, outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    if runs[-1].exit_code == 0:
        return
    deadline = _find_deadline_of_retry(runs, outcome, truth)
    is_dropped = next_at == math.inf and _may_be_dropped(route, runs, deadline, outcome, truth)
    if deadline < min(next_at, outcome.ended_at) and not is_dropped:
        yield Finding("missed-retry", deadline, f'{route.name} has failed at "{runs[0].message.data["title"]}"')


def _find_deadline_of_retry(runs: list[Run], outcome: Outcome, truth: Truth) -> float:
    last = runs[-1]
    pause_s = min(2 ** (len(runs) - 1), _LONGEST_PAUSE_S) * _JITTER
    free = Spans([(last.ended_at + pause_s, math.inf)]) - truth.stopped
    free -= _to_spans(outcome.runs[last.message.data["route"]])
    if _is_alarm(last.message):
        free -= _find_waits_of_alarm(runs, outcome, truth)
    else:  # a recovery waits for the end of a newer outage that the script doesn't get
        for cluster in truth.list_clusters(last.message.alerts):
            free -= (cluster.unreachable & cluster.ensemble_muted).widen(after=NOTICE_RECOVERY_S)
    return min((span.start for span in free.at_least(_RESUMING_S)), default=math.inf) + _RESUMING_S


def _find_waits_of_alarm(runs: list[Run], outcome: Outcome, truth: Truth) -> Spans:
    last = runs[-1]
    waits = _find_wait_after_kill(last) | truth.stopped.widen(after=_CONNECTING_S)
    for alert in last.message.alerts:
        acknowledged_at = outcome.acknowledged_at_by_alert.get(alert["id"], math.inf)
        acknowledged = Spans([(acknowledged_at, math.inf)] if _may_have_run(runs) else [])
        for cluster in truth.list_clusters([alert]):
            waits |= (cluster.ensemble_muted | acknowledged) & cluster.unreachable.widen(after=NOTICE_RECOVERY_S)
    return waits


def _may_be_dropped(route: Route, runs: list[Run], deadline: float, outcome: Outcome, truth: Truth) -> bool:
    message = runs[0].message
    later_alarms = [run.message for run in outcome.runs[route.name] if run.at > runs[-1].at and _is_alarm(run.message)]
    if route.gets_recoveries and any(_list_ids(alarm) >= _list_ids(message) for alarm in later_alarms):
        return True  # a relapse has replaced it
    if not _is_alarm(message) or _has_outage_lasted(message, deadline, outcome, truth):
        return False
    could_reach_people = bool(Spans([(message.at, deadline)]) - truth.facts["refusing"])
    return _may_have_run(runs) if route.gets_recoveries else could_reach_people


def _list_ids(message: Message) -> set[int]:
    return {alert["id"] for alert in message.alerts}
