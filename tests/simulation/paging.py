"""Judge the pager and Alertmanager by the eight rules in docs/how-it-works/notifications.md."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator
from dataclasses import dataclass, field, replace

from tests.simulation.alertmanager import GROUP_WAIT_S, Alert, Alertmanager
from tests.simulation.outcome import Finding, Outcome, Page
from tests.simulation.spans import Span, Spans
from tests.simulation.truth import CLOSING_S, ELECTION_S, FLAP_CALM_S, NOTICE_RECOVERY_S, OUT_S, ClusterTruth, Truth

_FREE_PAGES = 3
_LASTING_S = 180
_SETTLING_S = 360
_APP_EVERY_S = 65
_BARE_ELECTION_S = 1
_READING_COUNTERS_S = 20
_DATING_S = 10
"""How exactly zkdash knows when something began or ended."""
_SLOW_ALERTMANAGER_S = 16
"""A message waits for the response to the one before it."""
_OUTAGE_RULES = ("lost", "no-answer", "never-connected", "no-leader")
_FACT_BY_NOTICE = {"database": "disk full", "discovery": "discovery failing"}
_FACT_BY_KIND = {**_FACT_BY_NOTICE, "pauses": "pausing"}
_PATTERN_BY_LEVEL = {
    "database": r"^[^\n]*can't record",
    "discovery": r"^[^\n]*can't discover",
    "billing": r"^billing",
    "mail": r"^mail",
    "pauses": r"^[^\n]*pauses",
    "sessions": r"^[^\n]*expired sessions",
    "kafka out": r"^kafka.*(no controller|no broker)",
    "kafka partly": r"^kafka",
    "stalled": r"^[^\n]*stalled writes",
    "exposed": r"^[\d.:]+ in [^\n]* (is down|isn't responding)",
    "out": r"^[^\n]*(no quorum|unreachable|is down|isn't serving|can't be reached)",
}


@dataclass
class Level:
    """A level of the ensemble or the application, and its pages."""

    name: str
    pages: list[Page]
    certain: Spans
    """When it must page, if it lasts for `deadline_s` while zkdash isn't `blocked`."""
    spells: Spans
    """When it, or something worse, was true. Each spell may page once, `earliest_s` after it began."""
    joined: Spans
    """The spells, joined where zkdash may have missed a recovery."""
    deadline_s: float
    earliest_s: float
    notice_s: float
    """How long zkdash may take to notice a recovery."""
    blind: Spans
    muted: Spans
    worse: list[Level] = field(default_factory=list)

    @property
    def blocked(self) -> Spans:
        return self.blind | self.muted

    def list_pages(self, since: float = -math.inf, until: float = math.inf) -> list[Page]:
        return [page for page in self.pages if since <= page.at <= until and not page.is_reopened]

    def has_open_incident(self, at: float) -> bool:
        """One that a person has closed counts: zkdash can't know that."""
        return any(page.at <= at and (at < page.closed_at or page.is_closed_by_person) for page in self.pages)

    def get_patience_s(self, at: float) -> float:
        excess = len(self.list_pages(until=at)) - _FREE_PAGES
        return 0 if excess < 0 else 60 * 2 ** min(excess, 5)


def classify(page: Page) -> str:
    text = f"{page.title}\n{page.text}"
    for name, pattern in _PATTERN_BY_LEVEL.items():
        if re.search(pattern, text, re.DOTALL | re.IGNORECASE):
            return name
    return ""


def judge_paging(outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    levels = _list_levels(outcome, truth)
    for level in levels:
        yield from _find_missing_pages(level, truth)
        yield from _find_needless_pages(level, truth)
    for cluster in truth.clusters:
        level = next(each for each in levels if each.name == ("out" if cluster.path else cluster.name))
        yield from _find_wrong_closings(level, truth)
        yield from _judge_alertmanager(outcome.alertmanager, cluster, level, truth)
        if outcome.setup.has_slow_alertmanager:
            yield from _judge_alertmanager(outcome.second_alertmanager, cluster, level, truth)
        if outcome.setup.office_minutes:
            yield from _judge_office_pager(level, outcome, truth)
    yield from _judge_sessions(outcome, truth)

    for page in outcome.pages:
        fact = _FACT_BY_KIND.get(classify(page))
        if not classify(page) or (fact and not truth.facts[fact].within(0, page.at)):
            yield Finding("needless-page", page.at, f"nothing explains {page}")
        if classify(page) == "exposed":
            yield from _judge_named_server(page, outcome, truth)
        if not page.is_reopened and classify(page) not in _FACT_BY_NOTICE:
            yield from _judge_other_receivers(page, outcome, truth)


def _list_levels(outcome: Outcome, truth: Truth) -> list[Level]:
    def create(
        name,
        *,
        certain,
        spells,
        deadline_s,
        earliest_s,
        blind=truth.stopped,
        muted=truth.muted,
        worse=(),
        notice_s=NOTICE_RECOVERY_S,
    ):
        return Level(
            name,
            pages=[page for page in outcome.pages if classify(page) == name],
            certain=certain & truth.story,
            spells=spells,
            joined=truth.join_unnoticed(spells, blind, notice_s),
            notice_s=notice_s,
            deadline_s=deadline_s,
            earliest_s=earliest_s,
            blind=blind,
            muted=muted,
            worse=list(worse),
        )

    facts = truth.facts
    outages = truth.unreachable.bridge(ELECTION_S).at_least(ELECTION_S)
    blind = truth.stopped | outages
    out = create("out", certain=truth.out, spells=truth.unreachable - truth.respites, deadline_s=30, earliest_s=0)
    stalled = create(
        "stalled",
        certain=facts["stalled"] - truth.cut,
        spells=truth.down,
        deadline_s=60,
        earliest_s=0,
        blind=truth.stopped | truth.cut,
        worse=[out],
    )
    exposed = create(
        "exposed",
        certain=facts["exposed"].bridge(ELECTION_S) - blind,
        spells=facts["exposed"] | truth.unreachable,
        deadline_s=90,
        earliest_s=50,
        worse=[out, stalled],
    )

    watched = facts["watched 1"]  # Kafka is in the first path
    application = {"deadline_s": 90, "earliest_s": 0, "blind": blind, "muted": facts["muted 1"]}
    kafka_out = create("kafka out", certain=facts["kafka out"] & watched, spells=facts["kafka out"], **application)
    kafka_partly = create(
        "kafka partly",
        certain=facts["kafka partly"] & watched,
        spells=facts["kafka partly"] | facts["kafka out"],
        worse=[kafka_out],
        notice_s=_APP_EVERY_S,
        **application,
    )
    neighbours = [
        create(each.name, certain=each.out, spells=each.out, deadline_s=30, earliest_s=0, muted=each.muted)
        for each in truth.clusters
        if not each.path
    ]
    return [out, stalled, exposed, kafka_out, kafka_partly, *neighbours]


# What must page


def _find_missing_pages(level: Level, truth: Truth) -> Iterator[Finding]:
    for piece in (level.certain - level.blocked - truth.undeliverable).at_least(level.deadline_s):
        began_at = level.joined.find(piece.start).start
        deadline = piece.start + level.deadline_s
        if level.list_pages(began_at, deadline):
            continue

        rule = "missed-page"
        if worse_ended_at := _find_end_of_worse_page(level, began_at, deadline):
            if level.name != "exposed" or level.has_open_incident(piece.start + _SETTLING_S):
                continue
            rule = "missed-leftover"
            deadline = max(deadline, truth.delay(worse_ended_at + _SETTLING_S, 60, level.blocked))

        if patience_s := level.get_patience_s(began_at):
            if deadline <= piece.end and not any(other.has_open_incident(deadline) for other in (level, *level.worse)):
                yield Finding("closed-in-relapse", deadline, f"{level.name} {piece}, but no incident is open")
            last_end = max(spell.end for spell in level.spells if spell.end <= piece.start)  # if it was noticed
            patience_ends_at = truth.delay(last_end, CLOSING_S, level.blocked) + patience_s
            deadline = max(deadline, truth.delay(min(patience_ends_at, deadline + _LASTING_S), 10, level.blocked))

        if deadline <= piece.end and not level.list_pages(began_at, deadline):
            yield Finding(rule, deadline, f"{level.name} {piece}, but nobody was paged by {deadline:.0f} s")


def _find_end_of_worse_page(level: Level, since: float, until: float) -> float:
    """Return when something worse last ended of which the pager has heard in this time; 0 if there was none."""
    ends = [0.0]
    for worse in level.worse:
        for spell in worse.spells.within(since, until):
            is_known = worse.has_open_incident(spell.end) or worse.list_pages(since, until)
            if is_known:
                ends.append(spell.end)
    return max(ends)


# What must not


def _find_needless_pages(level: Level, truth: Truth) -> Iterator[Finding]:
    unused = list(level.spells)
    for page in level.pages:
        spells = [
            spell for spell in (level.spells if page.is_reopened else unused) if _explains(spell, page, level, truth)
        ]
        if page.is_reopened and spells:
            continue
        if _is_retry_after_closing(page, level, truth):
            yield Finding("extra-page", page.at, f"{page} was retried after its end", is_imprecise=True)
            continue
        if not spells:
            spells = [spell for spell in level.spells if _is_left_over_again(spell, page, level, truth)]
        if not spells:
            yield Finding("needless-page", page.at, f"{page}, although it hasn't become worse")
            continue

        spell = spells[0]
        unused = [other for other in unused if other != spell]
        yield from _judge_time_of_page(page, spells[-1], level, truth)


def _is_retry_after_closing(page: Page, level: Level, truth: Truth) -> bool:
    """A message that the pager has refused opens its incident again, if that was closed before the retry."""
    earlier = [
        other for other in level.pages if other.key == page.key and other.closed_at <= page.at and other.at < page.at
    ]
    retrying = truth.undeliverable.find(page.at)
    return bool(retrying) and any(truth.facts["refusing"].within(retrying.start, other.closed_at) for other in earlier)


def _explains(spell: Span, page: Page, level: Level, truth: Truth) -> bool:
    """Return whether a spell was long enough, not wholly muted, and recent enough to cause a page."""
    whole = level.joined.find(spell.start)
    is_harmless = level.spells.bridge(ELECTION_S).find(spell.start).length < ELECTION_S
    if truth.wants_proof and level.name == "out":
        is_harmless &= spell.length < _BARE_ELECTION_S
    if is_harmless or page.at < max(spell.start, whole.start + level.earliest_s):
        return False

    noticed_until = truth.delay(spell.end, level.notice_s + 5, level.blind)
    return page.at <= noticed_until and bool(Spans([(spell.start, page.at + 0.1)]) - level.muted)


def _is_left_over_again(spell: Span, page: Page, level: Level, truth: Truth) -> bool:
    """After an outage, another server than before may be missing. Then the earlier incident has closed."""
    last_page = max((other for other in level.pages if other.at < page.at), key=lambda one: one.at, default=None)
    if level.name != "exposed" or last_page is None or last_page.closed_at > page.at:
        return False
    return _explains(spell, page, level, truth) and bool(truth.unreachable.within(last_page.at, page.at))


def _judge_time_of_page(page: Page, spell: Span, level: Level, truth: Truth) -> Iterator[Finding]:
    for worse in level.worse:
        for worse_page in worse.list_pages(spell.start, page.at - ELECTION_S):
            ended_at = max((one.end for one in worse.spells if spell.start <= one.start <= worse_page.at), default=0)
            has_failed_since = level.name == "exposed" and any(
                ended_at < failure.start < page.at for server in truth.failures for failure in server
            )
            has_restarted = bool(truth.stopped.within(ended_at, ended_at + 70))  # before the server's alert has fired
            if ended_at and not has_failed_since and page.at < ended_at + _SETTLING_S - _DATING_S:
                text = f"{page} is only what is left of {worse_page}"
                yield Finding("page-for-improvement", page.at, text, is_imprecise=has_restarted)

    patience_s = level.get_patience_s(page.at - 0.001)
    noticed = (level.certain - level.blocked - truth.respites).at_least(level.deadline_s)
    last_end = max((piece.end for piece in noticed if piece.end <= level.joined.find(spell.start).start), default=0)
    earliest = min(last_end + patience_s, level.joined.find(spell.start).start + _LASTING_S) - _DATING_S
    if patience_s and page.at < earliest:
        yield Finding("impatient-page", page.at, f"{page} is a relapse, and mustn't page before {earliest:.0f} s")


# When incidents close


def _find_wrong_closings(level: Level, truth: Truth) -> Iterator[Finding]:
    for page in level.pages:
        spell = level.certain.find(page.closed_at)
        was_delayed = page.closed_at in truth.undeliverable.widen(after=2)
        is_known = spell and (
            spell.start < page.at or (Spans([spell]) - level.blocked).within(0, page.closed_at).at_least(30)
        )
        is_early = is_known and page.closed_at < spell.end - 3
        has_fallen = truth.respites.within(page.at - 30, page.closed_at)
        if is_early and not has_fallen and not (page.is_closed_by_person or was_delayed):
            yield Finding("closed-early", page.closed_at, f"{page} was closed while the cluster was out {spell}")

        for calm in (~level.spells).within(page.at, page.closed_at) & truth.story:
            deadline = _find_deadline_of_closing(level, calm, truth)
            if deadline < calm.end:
                yield Finding("closed-late", deadline, f"{page} is still open, although all is well {calm}")


def _find_deadline_of_closing(level: Level, calm: Span, truth: Truth) -> float:
    recent_spell_count = len(level.spells.within(calm.start - 1800, calm.start))
    held_s = max(level.get_patience_s(calm.start), FLAP_CALM_S if recent_spell_count >= _FREE_PAGES else 0)
    return truth.delay(truth.delay(calm.start, CLOSING_S) + held_s, ELECTION_S)


def _judge_alertmanager(
    alertmanager: Alertmanager, cluster: ClusterTruth, level: Level, truth: Truth
) -> Iterator[Finding]:
    """It has an alert throughout each outage, and none once a pager's incident would have closed."""
    firing = Spans()
    own_keys = set()
    for key, spans in alertmanager.find_firing_times().items():
        labels = dict(key)
        if labels.get("rule") not in _OUTAGE_RULES or not cluster.has_name(labels["cluster"]) or not spans:
            continue
        firing |= spans
        own_keys.add(key)
        at = min(spans).start
        if "zkdash_recurrence" in labels and len(cluster.unreachable.within(0, at)) < 2:
            yield Finding("needless-label", at, "a silence made on the first outage would miss the next one")

    for piece in (cluster.out & cluster.watched) - level.blocked - truth.undeliverable - truth.respites:
        posts = [post for post in alertmanager.posts if post.starts_at > piece.start - 0.01]
        first_alert_at = min((post.at for post in posts if post.key in own_keys), default=math.inf)
        due = Spans([(min(first_alert_at, piece.start + OUT_S), piece.end)])
        for gap in due - firing.bridge(1):
            yield Finding("closed-early-at-alertmanager", gap.start, f"{cluster.name} was out {gap} without an alert")

    for calm in ~cluster.unreachable & truth.story:
        for span in firing.within(_find_deadline_of_closing(level, calm, truth), calm.end):
            yield Finding("closed-late-at-alertmanager", span.start, f"{cluster.name} is well {calm}, but has an alert")


def _judge_office_pager(level: Level, outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    """It pages for outages only within its active hours, but its incidents also close outside them."""
    hours = truth.facts["office hours"]
    pages = [page for page in outcome.office_pages if classify(page) == level.name]
    office_level = replace(level, pages=pages, muted=level.muted | ~hours)
    yield from _find_missing_pages(office_level, truth)
    yield from _find_wrong_closings(office_level, truth)

    for page in outcome.office_pages:
        if not any(start < page.at < truth.delay(end, 1) for start, end in hours):  # what was queued still arrives
            yield Finding("page-outside-hours", page.at, f"the office got {page}")


# Other things about a page


def _judge_sessions(outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    pages = [page for page in outcome.pages if classify(page) == "sessions"]
    expiries = [expiry.start for expiry in truth.facts["expiring"]]
    absences = [absence for spans in (*truth.failures, truth.cut, truth.stopped) for absence in spans]
    unread = Spans((start - _READING_COUNTERS_S, start) for start, end in absences if end not in truth.planned)
    excused = truth.planned - unread
    for page in pages:
        is_prolonged = truth.stopped.within(0, page.at) and not truth.planned.within(page.at - _SETTLING_S + 1, page.at)
        if not any(at < page.at and at not in excused for at in expiries):
            text = f"{page}, although they expired during maintenance"
            yield Finding("page-after-maintenance", page.at, text, is_imprecise=bool(is_prolonged))

    disturbed = truth.unreachable | truth.muted | truth.undeliverable
    for failures in truth.failures:
        disturbed |= failures
    for at in expiries:
        is_plain = at > 60 and not disturbed.within(at - 90, at + 60) and at + 60 in truth.story
        if is_plain and not any(at < page.at < at + 60 for page in pages):
            yield Finding("missed-page", at + 60, f"many sessions expired at {at:.0f} s, but nobody was paged")


def _judge_named_server(page: Page, outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    """Of two servers that are down, the page is about the one that has just failed."""
    failed_at = {
        address: failure.start
        for address, failures in zip(outcome.addresses, truth.failures, strict=False)
        if (failure := failures.find(page.at)) and failure.start < page.at - 55
    }
    named_at = failed_at.get(page.title.split()[0], math.inf)
    was_watched = not (truth.unreachable.at_least(ELECTION_S) | truth.stopped).within(named_at, page.at)
    if was_watched and named_at < math.inf and named_at < max(failed_at.values()) - _DATING_S:
        yield Finding("page-names-older-failure", page.at, f"{page}, but another server has failed since")


def _judge_other_receivers(page: Page, outcome: Outcome, truth: Truth) -> Iterator[Finding]:
    """Whatever pages also reaches the chat, and makes Alertmanager notify."""
    if truth.wants_proof and classify(page) in ("out", *outcome.setup.neighbour_names):
        return
    if page.at in truth.undeliverable.widen(before=6, after=6):
        return
    sooner_s = _SETTLING_S if truth.wants_proof else 0  # only the pager holds what a very short outage leaves behind
    if not _has_alertmanager_notified(page, outcome, sooner_s):
        yield Finding("missed-at-alertmanager", page.at, f"Alertmanager notified nobody of {page}")

    news = [message for message in outcome.chat if message.data["kind"] != "resolved"]
    if not any(page.at - max(_LASTING_S, sooner_s) - 30 < message.at < page.at + 6 for message in news):
        yield Finding("missed-in-chat", page.at, f"the chat got no message for {page}")


def _has_alertmanager_notified(page: Page, outcome: Outcome, sooner_s: float) -> bool:
    """An alert that ends before Alertmanager looks at its group, or is silenced there, only has to arrive."""
    alertmanager = outcome.alertmanager
    arrives_by = page.at + 6 + _SLOW_ALERTMANAGER_S * outcome.setup.has_slow_alertmanager
    notifications = alertmanager.list_notifications()
    for key, spans in alertmanager.find_firing_times().items():
        for span in (span for span in spans if page.at - sooner_s - 6 < span.start < arrives_by):
            due = Alert(span.start + GROUP_WAIT_S + 1, dict(key))
            is_notified = any(each.labels == due.labels and span.start <= each.at <= due.at for each in notifications)
            if is_notified or span.end < due.at or alertmanager.is_silenced(due):
                return True
    return arrives_by > outcome.ended_at
