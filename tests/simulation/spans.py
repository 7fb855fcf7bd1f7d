"""Sets of moments, in seconds since a story began."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import NamedTuple

_SIMULTANEOUS_S = 0.001
"""If one fact ends as another begins, there must be no gap between them."""


class Span(NamedTuple):
    start: float
    end: float

    @property
    def length(self) -> float:
        return self.end - self.start

    def __str__(self) -> str:
        return f"from {self.start:.0f} s on" if self.end == math.inf else f"from {self.start:.0f} to {self.end:.0f} s"


class Spans:
    """Spans that neither overlap nor touch, in order. `|`, `&`, `-` and `in` work as for sets."""

    def __init__(self, spans: Iterable[tuple[float, float]] = ()) -> None:
        self._spans: list[Span] = []
        for start, end in sorted(spans):
            if self._spans and start <= self._spans[-1].end:
                self._spans[-1] = Span(self._spans[-1].start, max(end, self._spans[-1].end))
            elif start < end:
                self._spans.append(Span(start, end))

    def __iter__(self) -> Iterator[Span]:
        return iter(self._spans)

    def __len__(self) -> int:
        return len(self._spans)

    def __contains__(self, at: float) -> bool:
        return self.find(at) is not None

    def __or__(self, other: Spans) -> Spans:
        return Spans([*self, *other])

    def __invert__(self) -> Spans:
        edges = [-math.inf, *(edge for span in self for edge in span), math.inf]
        return Spans(zip(edges[::2], edges[1::2], strict=True))

    def __and__(self, other: Spans) -> Spans:
        return ~(~self | ~other)

    def __sub__(self, other: Spans) -> Spans:
        return self & ~other

    @property
    def length(self) -> float:
        return sum(span.length for span in self)

    def find(self, at: float) -> Span | None:
        return next((span for span in self if span.start <= at < span.end), None)

    def within(self, start: float, end: float) -> Spans:
        return self & Spans([(start, end)])

    def widen(self, before: float = 0, after: float = 0) -> Spans:
        return Spans((start - before, end + after) for start, end in self)

    def at_least(self, seconds: float) -> Spans:
        return Spans(span for span in self if span.length >= seconds)

    def bridge(self, seconds: float) -> Spans:
        """Close the gaps that are shorter than this."""
        return ~(~self).at_least(seconds)


class Facts:
    """When each of some named facts was true: `facts["cut"]`."""

    def __init__(self) -> None:
        self._edges: dict[str, list[float]] = defaultdict(list)
        self._last_at = -math.inf

    def note(self, name: str, is_true: bool, at: float) -> None:
        if abs(at - self._last_at) > _SIMULTANEOUS_S:
            self._last_at = at
        edges = self._edges[name]
        was_true = len(edges) % 2 == 1
        if is_true != was_true:
            edges.append(self._last_at)

    def clear(self) -> None:
        self._edges.clear()

    def __getitem__(self, name: str) -> Spans:
        edges = [*self._edges[name], math.inf]
        return Spans(zip(edges[::2], edges[1::2], strict=False))
