"""Whom Alertmanager notifies, with the `group_by` of the manual. `test_alertmanager.py` compares it with a real one.

It only looks at a group every `group_interval`, and only notifies if that has an alert that it lacked the last time.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from tests.simulation.spans import Spans

GROUP_BY = ("alertname", "cluster", "severity", "zkdash_recurrence")
GROUP_WAIT_S = 30
GROUP_INTERVAL_S = 300


class Post(NamedTuple):
    """An alert as it arrived. It replaces the one with the same labels."""

    at: float
    labels: dict[str, str]
    starts_at: float
    ends_at: float

    @property
    def key(self) -> frozenset:
        return frozenset(self.labels.items())


class Alert(NamedTuple):
    at: float
    labels: dict[str, str]


@dataclass
class Alertmanager:
    group_wait_s: float = GROUP_WAIT_S
    group_interval_s: float = GROUP_INTERVAL_S
    posts: list[Post] = field(default_factory=list)
    silences: list[Alert] = field(default_factory=list)
    """From their time on, they match every alert that has all of their labels."""

    def silence_firing(self, at: float) -> None:
        """As its button does, which fills in all labels."""
        self.silences += [Alert(at, dict(key)) for key, spans in self.find_firing_times().items() if at in spans]

    def is_silenced(self, alert: Alert) -> bool:
        return any(each.at <= alert.at and each.labels.items() <= alert.labels.items() for each in self.silences)

    def find_firing_times(self) -> dict[frozenset, Spans]:
        spans_by_key: dict[frozenset, Spans] = defaultdict(Spans)
        for post in self.posts:
            spans_by_key[post.key] = spans_by_key[post.key].within(-math.inf, post.at) | Spans(
                [(post.at, post.ends_at)]
            )
        return spans_by_key

    def list_notifications(self) -> list[Alert]:
        """Return the alerts that were new to people. This goes on after the last post, until all have expired."""
        posts_by_group = defaultdict(list)
        for post in self.posts:
            posts_by_group[tuple(map(post.labels.get, GROUP_BY))].append(post)
        alerts = [alert for posts in posts_by_group.values() for alert in self._follow_group(posts)]
        return sorted(alerts, key=lambda alert: alert.at)

    def _follow_group(self, posts: Sequence[Post]) -> Iterator[Alert]:
        coming = list(posts)
        members: dict[frozenset, Post] = {}
        known: set[frozenset] = set()
        at = 0.0
        while coming or members:
            at = at + self.group_interval_s if members else self._find_first_look(coming[0])
            while coming and coming[0].at <= at:
                post = coming.pop(0)
                members[post.key] = post

            members = {key: post for key, post in members.items() if post.ends_at > at}
            firing = {key for key in members if not self.is_silenced(Alert(at, dict(key)))}
            yield from (Alert(at, dict(key)) for key in firing - known)
            known = firing

    def _find_first_look(self, post: Post) -> float:
        is_old = post.starts_at + self.group_wait_s < post.at
        return post.at if is_old else post.at + self.group_wait_s
