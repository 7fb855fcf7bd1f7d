"""What a story leaves behind for the judge. Times are seconds since it began."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, NamedTuple

from tests.simulation.alertmanager import Alertmanager
from tests.simulation.spans import Facts, Span
from tests.simulation.stories import Setup


@dataclass
class Page:
    """An incident at the pager. If its key was used before, and a person closed it, then it `is_reopened`."""

    at: float
    key: str
    title: str
    text: str
    is_reopened: bool = False
    closed_at: float = math.inf
    is_closed_by_person: bool = False

    def __str__(self) -> str:
        return f'"{self.title}" at {self.at:.0f} s'


class Message(NamedTuple):
    at: float
    type: str
    data: dict[str, Any]
    is_late: bool = False
    """Whether a header, an environment variable or its title said that it's already resolved."""
    mentions_people: bool = False

    @property
    def is_notice(self) -> bool:
        """Whether it's about zkdash itself. Hooks would get that as a test."""
        return self.type in ("zkdash.notice", "test")

    @property
    def alerts(self) -> list[dict[str, Any]]:
        """The end of a notice about zkdash itself lists one with the id 0, which is left out."""
        return [alert for alert in self.data["incidents"] if alert["id"]]


@dataclass
class Run:
    """One run of a script. Its retries have the same `delivery`. A killed script has a negative `exit_code`."""

    delivery: str
    message: Message
    ended_at: float = math.inf
    exit_code: int | None = None

    @property
    def at(self) -> float:
        return self.message.at

    @property
    def was_killed(self) -> bool:
        return self.exit_code is not None and self.exit_code < 0


class Status(NamedTuple):
    at: float
    path: int
    status: dict[str, Any]


@dataclass
class Past:
    """What the API says about a path's history. Each of the `records` also has its `span`."""

    at: float
    records: list[dict[str, Any]]
    alerts: list[dict[str, Any]]
    expiry_count: int
    uptime: dict[str, Any]


class Upkeep(NamedTuple):
    """A path's history before and after a step that must not change it."""

    step: str
    before: Past
    after: Past


class Asked(NamedTuple):
    """The API's answer to "Was it ZooKeeper?" for a range of a path."""

    path: int
    span: Span
    answer: dict[str, Any]


class Finding(NamedTuple):
    rule: str
    at: float
    text: str
    is_imprecise: bool = False
    """Whether it's only about seconds, order, wording or an extra page, within a bound that the manual states."""

    @property
    def grade(self) -> str:
        return "imprecise" if self.is_imprecise else "wrong"

    def __str__(self) -> str:
        return f"{self.grade.upper()} ({self.rule}): {self.text}"


@dataclass
class Outcome:
    """`facts` has the truth, which zkdash never sees:

    - down: clients can't write. stalled: that is because the leader hangs. exposed: one more failure ends the quorum.
    - server N failed, server N frozen, kafka partly, kafka out, and expiring: sessions of other clients.
    - partitioned: the servers can't reach each other. office hours: the second pager's route is active.
    - cut: zkdash can't reach the servers. stopped: it isn't running. disk full. refusing: the receivers are.
    - For each path: watched N, muted N by any silence, and planned N by maintenance.
    - team mistyped: somebody has changed the `paths` of the team's route to one that doesn't exist.
    - For each neighbour: NAME down. neighbours muted. pausing: the JVMs are. discovery failing.
    """

    setup: Setup
    facts: Facts = field(default_factory=Facts)
    pages: list[Page] = field(default_factory=list)
    office_pages: list[Page] = field(default_factory=list)
    messages: dict[str, list[Message]] = field(default_factory=lambda: defaultdict(list))
    """By route, without retries."""
    runs: dict[str, list[Run]] = field(default_factory=lambda: defaultdict(list))
    """By route, with retries."""
    acknowledged_at_by_alert: dict[int, float] = field(default_factory=dict)
    alertmanager: Alertmanager = field(default_factory=Alertmanager)
    second_alertmanager: Alertmanager = field(default_factory=Alertmanager)
    statuses: list[Status] = field(default_factory=list)
    upkeeps: list[Upkeep] = field(default_factory=list)
    past_by_path: dict[int, Past] = field(default_factory=dict)
    """At the end."""
    retrospects: list[Asked] = field(default_factory=list)
    """At the end."""
    responses_by_url: dict[str, list[Any]] = field(default_factory=dict)
    """One for each `read` step, for stories with their own checks."""
    errors: list[Finding] = field(default_factory=list)
    """Tracebacks, and requests that a receiver has rejected."""
    diary: list[tuple[float, str]] = field(default_factory=list)
    addresses: list[str] = field(default_factory=list)
    began_at: float = 0.0
    """In seconds since 1970."""
    ended_at: float = 0.0

    @property
    def chat(self) -> list[Message]:
        return self.messages["chat"]

    @property
    def hook(self) -> list[Message]:
        return self.messages["hook"]

    def to_story_time(self, text: str | None) -> float:
        return datetime.fromisoformat(text).timestamp() - self.began_at if text else math.inf

    def tell(self, findings: Sequence[Finding] = ()) -> str:
        """Return the story for people, until a little after its last finding."""
        until = max((finding.at for finding in findings), default=math.inf) + 30
        entries = [(at, text) for at, text in self.diary if at <= until]
        entries += [(finding.at, str(finding)) for finding in findings]
        entries.sort(key=lambda entry: entry[0])
        return "\n".join([str(self.setup), *(f"{at:7.1f}  {text}" for at, text in entries)])
