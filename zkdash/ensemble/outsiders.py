"""Find out whether configured servers that the ensemble doesn't list serve another ensemble.

A server that `reconfig` has removed keeps following the leader, so it does no harm. One with other data does.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Mapping, Sequence

from zkdash.common.clock import now_ms
from zkdash.ensemble.identity import ANSWER_TIMEOUT_S, MAX_MEMBER_LAG_S, compare_with_member
from zkdash.ensemble.samples import Sample, ServerRole
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.zookeeper.admin import Command, CommandError, CommandTarget
from zkdash.zookeeper.admin.commands import ProbeClient
from zkdash.zookeeper.admin.four_letter import validate_answer
from zkdash.zookeeper.admin.stats import parse_srvr


class Outsiders:
    """`foreign` are the outsiders that serve another ensemble, each with the evidence."""

    def __init__(self, client: ProbeClient) -> None:
        self.foreign: dict[str, str] = {}
        self._client = client
        self._earlier_samples: Mapping[str, Sample] = {}
        self._earlier_samples_at = -math.inf

    async def check(self, targets_by_server: Mapping[str, Sequence[CommandTarget]], status: EnsembleStatus) -> None:
        """Ask each outsider at its addresses, and compare its answer with the members'. Raises nothing."""
        self.foreign = {server: evidence for server, evidence in self.foreign.items() if server in targets_by_server}
        if targets_by_server:
            answers = await asyncio.gather(
                *(self._fetch_sample(status.cluster, server, targets_by_server[server]) for server in targets_by_server)
            )
            self.compare([sample for sample in answers if sample is not None], status, time.monotonic())

    def compare(self, outsider_samples: Sequence[Sample], status: EnsembleStatus, now_s: float) -> None:
        """Update `foreign`. An outsider that hasn't answered stays what it was."""
        verdict = status.verdict
        serving_member = verdict.leader or next(iter((*verdict.followers, *verdict.standalone)), None)
        if serving_member is None:
            return

        samples = {**status.samples, **{sample.server: sample for sample in outsider_samples}}
        are_earlier_samples_old_enough = now_s - self._earlier_samples_at >= MAX_MEMBER_LAG_S
        earlier_samples = self._earlier_samples if are_earlier_samples_old_enough else {}
        for sample in outsider_samples:
            evidence = compare_with_member(sample.server, serving_member, samples, earlier_samples)
            if evidence:
                self.foreign[sample.server] = evidence
            elif sample.server in earlier_samples and serving_member in earlier_samples:
                self.foreign.pop(sample.server, None)  # a full comparison has found no difference

        if are_earlier_samples_old_enough:
            self._earlier_samples, self._earlier_samples_at = samples, now_s

    async def _fetch_sample(self, cluster: str, server: str, targets: Sequence[CommandTarget]) -> Sample | None:
        """Return the first answer from one of a server's addresses; None if it doesn't serve there."""
        for target in targets:
            try:
                async with asyncio.timeout(ANSWER_TIMEOUT_S):
                    body = await self._client.send_four_letter_word(target, Command.SRVR)
                    stats = parse_srvr(validate_answer("srvr", body))
            except (CommandError, TimeoutError):
                continue
            if stats is not None and stats.state != ServerRole.READ_ONLY:
                return Sample(cluster, server, now_ms(), ok=True, role=ServerRole(stats.state), zxid=stats.zxid)
        return None
