"""Judge chats and scripts by docs/how-it-works/notifications.md, for each route and cluster."""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from tests.simulation.hooks import find_pending_times, find_turn
from tests.simulation.outcome import Finding, Message, Outcome
from tests.simulation.routes import ESCALATE_AFTER_S, Route, list_routes
from tests.simulation.spans import Span, Spans
from tests.simulation.truth import CLOSING_S, ELECTION_S, GROUP_INTERVAL_S, OUT_S, ClusterTruth, Truth

_FIRST_LOSS_S = 30
_NO_LEADER_S = 3
"""The rule's delay, less the time between two probes."""
_SHORT_OUTAGE_S = 15
_GOOD_NEWS = re.compile(r"(has quorum|is connected|is serving|has a leader) again|is back up")
_WHOLE_MINUTES_FROM_S = 600
_DURATION = re.compile(r"^The outage of .* lasted (?:(\d+) min)? ?(?:([\d.]+) s)?, from")


class Word(NamedTuple):
    """What a message says about an outage of one cluster."""

    at: float
    says_out: bool
    message: Message
    alerts: list[dict]

    @property
    def is_no_leader(self) -> bool:
        return all(alert["rule"] == "no-leader" for alert in self.alerts)


@dataclass
class Channel:
    """What one route has heard about one cluster."""

    route: Route
    cluster: ClusterTruth
    muted: Spans
    words: list[Word]
    find_turn: Callable[[float], float]
    """Returns when a message of some time gets through, if the route is a hook that has to wait."""

    def __str__(self) -> str:
        return f"{self.route.name} (about {self.cluster.name})"


def judge_messages(outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    for route in list_routes(outcome.setup):
        messages = outcome.messages[route.name]
        pending = find_pending_times(route, outcome, truth)
        yield from _judge_notices(route, messages, truth)
        yield from _judge_ends_of_notices(route, messages, truth)
        yield from _judge_ids(route, messages, pending, truth)
        for channel in _list_channels(route, messages, outcome, truth):
            yield from _judge_muting(channel, messages, outcome, truth)
            yield from _judge_each_word(channel, truth)
            yield from _judge_last_words(channel, pending, truth)
            yield from _count_words(channel, truth)

        recoveries = [run.message for run in outcome.runs[route.name] if run.message.data["kind"] == "resolved"]
        for channel in _list_channels(route, recoveries, outcome, truth):  # with a script's retries
            yield from _judge_each_word(channel, truth)
    yield from _judge_escalations(outcome, truth)
    yield from _judge_recoveries(outcome, truth)


def _list_channels(route: Route, messages: list[Message], outcome: Outcome, truth: Truth) -> Iterator[Channel]:
    find_own_turn = partial(find_turn, route, outcome=outcome, truth=truth)
    for cluster in truth.clusters:
        if route.path in (None, cluster.path):
            words = [word for message in messages if (word := _read(message, cluster))]
            yield Channel(route, cluster, cluster.muted if route.path else cluster.ensemble_muted, words, find_own_turn)


def _list_alerts(message: Message, cluster: ClusterTruth) -> list[dict]:
    return [alert for alert in message.data["incidents"] if any(map(cluster.has_name, alert["clusters"]))]


def _read(message: Message, cluster: ClusterTruth) -> Word | None:
    """Go by the title, as people do, unless the message is about several problems."""
    alerts = [each for each in _list_alerts(message, cluster) if each["impact"] == "unavailable"]
    if not alerts or alerts[0]["unwatched"]:
        return None
    if message.data["kind"] == "resolved":
        return None if alerts[0].get("recurred") else Word(message.at, False, message, alerts)
    line = message.data["title"] if len(message.data["incidents"]) == 1 else alerts[0]["headline"]
    return Word(message.at, not _GOOD_NEWS.search(line), message, alerts)


# What is said


def _judge_each_word(channel: Channel, truth: Truth) -> Iterator[Finding]:
    """A script acts on any request, whatever it says."""
    route, cluster = channel.route, channel.cluster
    for word in channel.words:
        outages = cluster.unreachable.bridge(ELECTION_S).at_least(_NO_LEADER_S if word.is_no_leader else ELECTION_S)
        got = f'{channel} got "{word.message.data["title"]}"'
        kind = word.message.data["kind"]
        if (not route.gets_recoveries and kind != "firing") or (not route.gets_losses and kind != "resolved"):
            yield Finding("needless-run", word.at, got)
        is_usual = word.message.type == ("cluster.lost" if word.says_out else "cluster.recovered")
        known_ids = {alert["id"] for each in channel.words if each.at < word.at for alert in each.alerts}
        is_damped = kind == "flapping" and all(alert["id"] in known_ids for alert in word.alerts)
        if (route.is_hook and not is_usual) or (route.gets_every_change and is_damped):
            yield Finding("wrong-type", word.at, f"{got} as {word.message.type}")
        if word.says_out and not any(
            each.start < word.at < _find_last_chance(channel, each, truth) for each in outages
        ):
            yield Finding("needless-lost", word.at, f"{got} without an outage")

        outage = (cluster.out - truth.respites).find(word.at)
        if outage and not word.says_out and truth.delay(outage.start, _FIRST_LOSS_S) < word.at:
            yield Finding("all-clear-in-outage", word.at, got)


def _find_last_chance(channel: Channel, outage: Span, truth: Truth) -> float:
    """Return until when the news of an outage may still arrive."""
    return channel.find_turn(truth.delay(outage.end, 20))


def _judge_last_words(channel: Channel, pending: Spans, truth: Truth) -> Iterator[Finding]:
    """Once things have been steady for a while, the last message is true. A recovery follows its `pending` alarm."""
    route, cluster = channel.route, channel.cluster
    if route.gets_losses and not route.is_for_escalations:
        joined = truth.join_unnoticed(cluster.unreachable, truth.stopped)
        for piece in (cluster.out & cluster.watched) - channel.muted - truth.undeliverable:
            is_damped = cluster.may_flap(piece.start + 1) and not route.gets_every_change
            deadline = piece.start + (OUT_S if is_damped else _FIRST_LOSS_S)
            deadline = channel.find_turn(deadline)
            words = [word for word in channel.words if joined.find(piece.start).start < word.at <= deadline]
            if deadline < piece.end and not (words and words[-1].says_out):
                yield Finding("missed-lost", deadline, f"the cluster was out {piece}, but {channel} doesn't know")

    for calm in ~cluster.unreachable & cluster.watched if route.gets_recoveries else ():
        deadline = _find_deadline_of_recovery(channel, calm.start, truth)
        if pending.within(calm.start, deadline):
            deadline = max(deadline, truth.delay(deadline - ELECTION_S, ELECTION_S, pending))
        if deadline < calm.end and _lacks_recovery(channel, deadline, truth):
            yield Finding("missed-recovery", deadline, f"all is well {calm}, but {channel} doesn't know")


def _find_deadline_of_recovery(channel: Channel, calm_since: float, truth: Truth) -> float:
    held_s = 0
    losses = [word for word in channel.words if word.says_out and word.at < truth.delay(calm_since, 20)]
    if losses and len(losses[-1].message.data["incidents"]) > 1:
        held_s += GROUP_INTERVAL_S
    deadline = truth.delay(calm_since, CLOSING_S)
    return truth.delay(deadline + held_s, ELECTION_S) if held_s else deadline


def _lacks_recovery(channel: Channel, at: float, truth: Truth) -> bool:
    last = next((word for word in reversed(channel.words) if word.at <= at), None)
    if channel.route.gets_losses:
        is_waiting = channel.route.is_hook and last is not None and last.message.data["kind"] != "resolved"
        return is_waiting or (last is not None and last.says_out)
    noticed = (channel.cluster.out - channel.muted - truth.stopped).at_least(_FIRST_LOSS_S)
    return bool(noticed.within(last.at if last else 0, at).at_least(_FIRST_LOSS_S))


# How much


def _count_words(channel: Channel, truth: Truth) -> Iterator[Finding]:
    """A route hears an outage once. While flapping, it may also hear that a relapse lasts, or that all has resolved."""
    route = channel.route
    for says_out in (True, False):
        spells = channel.cluster.unreachable
        starts = [spell.start for spell in spells]
        extras = [] if route.is_hook else [at for at in starts if channel.cluster.may_flap(at + 1)]
        chances = sorted((starts + extras) * route.rules_for_outage)
        for word in (word for word in channel.words if word.says_out == says_out):
            if _is_no_leader_flapping_apart(word, channel):
                continue
            if says_out:  # an outage that sent nothing is no excuse for a later one
                chances = [
                    at
                    for at in chances
                    if at not in spells or word.at < _find_last_chance(channel, spells.find(at), truth)
                ]
            if not chances or chances[0] > word.at:
                text = f'{channel} got "{word.message.data["title"]}" again'
                yield Finding("too-many-messages", word.at, text, is_imprecise=_is_echo_of_short_outage(word, channel))
            else:
                chances.pop(0)


def _is_echo_of_short_outage(word: Word, channel: Channel) -> bool:
    """If `no-leader` ends just as the session is lost, a chat gets both alerts."""
    outage = max((each for each in channel.cluster.unreachable if each.start < word.at), default=None)
    if channel.route.is_hook or outage is None or outage.length > _SHORT_OUTAGE_S:
        return False
    others = [each for each in channel.words if each.says_out == word.says_out and each is not word]
    earlier = [each for each in others if outage.start < each.at <= word.at]
    return len(earlier) == 1 and earlier[0].is_no_leader != word.is_no_leader


def _is_no_leader_flapping_apart(word: Word, channel: Channel) -> bool:
    """If only one of `no-leader` and the session's alert is flapping, a chat gets the messages of both."""
    alerts = _list_alerts(word.message, channel.cluster)
    if channel.route.is_hook or any(alert["rule"] != "no-leader" for alert in alerts):
        return False
    earlier = [
        alert for each in channel.words if each.at <= word.at for alert in _list_alerts(each.message, channel.cluster)
    ]
    losses = [alert for alert in earlier if alert["impact"] == "unavailable" and alert["rule"] != "no-leader"]
    return bool(losses) and _has_flapped(losses[-1]) != _has_flapped(alerts[0])


def _has_flapped(alert: dict) -> bool:
    return alert["status"] == "flapping" or "stopped flapping" in alert["resolved_why"]


def _judge_ids(route: Route, messages: list[Message], pending: Spans, truth: Truth) -> Iterator[Finding]:
    """A program that keeps alerts by their id sees each one end, once. For a hook, a relapse opens it again."""
    open_ids = set()
    ended_ids = set()
    for message in messages:
        for alert in message.alerts:
            if route.gets_every_change and (alert["status"] == "firing" or not route.gets_losses):
                ended_ids.discard(alert["id"])
            if alert["id"] in ended_ids:
                yield Finding("too-many-messages", message.at, f"{route.name} got alert {alert['id']} after its end")
            if alert["status"] == "resolved":
                ended_ids.add(alert["id"])
            elif alert["severity"] == "critical":
                open_ids.add(alert["id"])

    is_settled = truth.ends_with_long_calm and not pending.within(max(truth.story).end - CLOSING_S, math.inf)
    if route.gets_recoveries and is_settled and (left_open := open_ids - ended_ids):
        yield Finding("left-open", math.inf, f"{route.name} never got the end of the alerts {sorted(left_open)}")


# To whom


def _judge_muting(channel: Channel, messages: list[Message], outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    silences = channel.muted & channel.cluster.watched
    # What was queued before still arrives.
    quiet = Spans((truth.delay(channel.find_turn(start), 1), end - 0.1) for start, end in silences)
    for message in (each for each in messages if each.at in quiet and each.data["kind"] != "resolved"):
        if channel.route.is_hook and message.is_late and outcome.to_story_time(message.data["since"]) not in silences:
            continue  # its retry has waited for the end of the outage
        if any(alert.get("firing", True) for alert in _list_alerts(message, channel.cluster)):
            yield Finding("sent-while-muted", message.at, f'{channel} got "{message.data["title"]}"')


def _judge_notices(route: Route, messages: list[Message], truth: Truth) -> Iterator[Finding]:
    notices = [message for message in messages if message.is_notice]
    if route.is_hook or route.path or route.znodes:
        yield from (Finding("needless-run", each.at, f'{route.name} got "{each.data["title"]}"') for each in notices)
        return

    failures = truth.facts["discovery failing"] - truth.undeliverable - truth.facts["disk full"].widen(after=10)
    for failure in (failures & truth.story).at_least(40):
        if not any("discover" in notice.data["title"] for notice in notices):
            yield Finding("missed-notice", failure.end, f"discovery failed {failure}, but {route.name} doesn't know")


def _judge_ends_of_notices(route: Route, messages: list[Message], truth: Truth) -> Iterator[Finding]:
    """Only a chat that people read gets them, unless zkdash has restarted."""
    ends = [message for message in messages if message.data["kind"] == "resolved" and not message.alerts]
    if route.type != "discord":
        yield from (Finding("needless-run", each.at, f'{route.name} got "{each.data["title"]}"') for each in ends)
        return

    problems = truth.facts["disk full"] | truth.facts["discovery failing"]
    for notice in (message for message in messages if message.is_notice):
        deadline = truth.delay(notice.at, OUT_S, problems)
        is_due = deadline in truth.story and not truth.stopped.within(notice.at - OUT_S, deadline)
        if is_due and not any(notice.at <= end.at <= deadline for end in ends):
            yield Finding("left-open", deadline, f'{route.name} never got the end of "{notice.data["title"]}"')


def _judge_escalations(outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    escalations = [message.at for message in outcome.messages["boss"] if message.data["kind"] == "escalation"]
    team_times = [message.at for path in truth.paths for message in outcome.messages[f"team{path}"]]
    for at in escalations:
        first_at = min(team_times, default=at)
        delay = truth.undeliverable.widen(after=1).find(first_at)  # the time counts from the first attempt
        if at < (delay.start if delay else first_at) + ESCALATE_AFTER_S - 1:
            yield Finding("early-escalation", at, "the team hadn't had its time")

    attended_times = [*escalations, *outcome.acknowledged_at_by_alert.values()]
    for cluster in truth.clusters[: len(truth.paths)]:
        joined = truth.join_unnoticed(cluster.unreachable, truth.stopped)
        unattended = (cluster.out & cluster.watched) - cluster.muted - truth.undeliverable
        for piece in unattended.at_least(OUT_S + ESCALATE_AFTER_S):
            if not any(joined.find(piece.start).start < at < piece.end for at in attended_times):
                yield Finding("missed-escalation", piece.end, f"nobody acknowledged the outage {piece}")


# What a recovery says


def _judge_recoveries(outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    records = [record["span"] for past in outcome.past_by_path.values() for record in past.records]
    records += Spans(records)  # the edge of a maintenance splits a record
    for message in outcome.chat:
        is_own = any(_list_alerts(message, cluster) for cluster in truth.clusters if cluster.path)
        if message.type != "cluster.recovered" or not is_own:
            continue

        text = message.data["text"]
        written_at = min(message.at, outcome.to_story_time(message.data["since"]) + 5)  # it may have been retried
        may_be_corrected = bool(truth.facts["disk full"].within(written_at - 10, written_at))
        if said := _DURATION.match(text):
            said_s = 60 * int(said[1] or 0) + float(said[2] or 0)
            most_s = said_s + 59 if said_s >= _WHOLE_MINUTES_FROM_S else said_s
            if not any(record.end < message.at and said_s - 2 <= record.length <= most_s + 2 for record in records):
                difference = f"the chat got {said_s:.0f} s, which no record has"
                yield Finding("durations-differ", message.at, difference, is_imprecise=may_be_corrected)

        has_recurred = "has since recurred" in text
        if has_recurred or (truth.undeliverable | truth.cut).within(message.at - 4, message.at):
            continue
        is_any_down = any(not Spans([(message.at - 10, message.at)]) - failures for failures in truth.failures)
        is_end_of_flapping = all(map(_has_flapped, message.alerts))  # which names no servers
        if is_any_down and "Not all servers are back" not in text and not is_end_of_flapping:
            yield Finding("hides-failed-server", message.at, "the recovery doesn't say that a server is still down")
