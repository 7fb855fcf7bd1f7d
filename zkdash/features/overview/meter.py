"""The numbers of a cluster on the overview. They change once a minute, so that open pages need little traffic."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from dataclasses import replace

from zkdash.ensemble.samples import Sample
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.web.components.numbers import Numbers, compute_numbers, list_serving_samples

SPARKLINE_MINUTES = 30
"""The length of the sparkline of requests."""


class ClusterMeter:
    """A cluster's numbers, and its requests per second in each of the last minutes."""

    def __init__(self) -> None:
        self.numbers = Numbers()
        self.request_rates: deque[float | None] = deque(maxlen=SPARKLINE_MINUTES)
        self._previous_samples: Sequence[Sample] = ()

    def record_minute(self, ensemble_status: EnsembleStatus | None) -> None:
        """Take the numbers at the end of a minute."""
        self.numbers = compute_numbers(ensemble_status, self._previous_samples)
        self.request_rates.append(self.numbers.requests_per_s)
        self._previous_samples = list_serving_samples(ensemble_status)

    def update_if_more_is_known(self, ensemble_status: EnsembleStatus | None) -> bool:
        """Take the numbers before the minute ends if more of them are known now. Return whether that's so."""
        numbers = compute_numbers(ensemble_status, self._previous_samples)
        if numbers.requests_per_s is None:
            numbers = replace(numbers, requests_per_s=self.numbers.requests_per_s)

        samples = list_serving_samples(ensemble_status)
        if len(samples) > len(self._previous_samples):
            self._previous_samples = samples  # the next request rate can then include the servers that have joined

        if numbers.known_count <= self.numbers.known_count:
            return False
        self.numbers = numbers
        return True
