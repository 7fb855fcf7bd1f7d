"""Find out whether configured servers that the ensemble doesn't list serve another ensemble.

A server that `reconfig` has removed keeps following the leader, so it does no harm. One with other data does.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Mapping, Sequence

from zkdash.common.clock import now_ms
from zkdash.ensemble.identity import ANSWER_TIMEOUT_S, MAX_MEMBER_LAG_S, find_evidence_of_other_data
from zkdash.ensemble.samples import Sample, ServerRole
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.zookeeper.admin import Command, CommandError, CommandTarget
from zkdash.zookeeper.admin.commands import ProbeClient
from zkdash.zookeeper.admin.four_letter import validate_answer
from zkdash.zookeeper.admin.stats import parse_srvr


class Outsiders:
    """Remembers which outsiders (configured servers that the ensemble doesn't list) serve another ensemble."""

    def __init__(self, client: ProbeClient) -> None:
        self.evidence_by_foreign_server: dict[str, str] = {}
        self._client = client
        self._earlier_samples: Mapping[str, Sample] = {}
        self._earlier_samples_at = -math.inf

    async def probe_and_compare(
        self, targets_by_outsider: Mapping[str, Sequence[CommandTarget]], status: EnsembleStatus
    ) -> None:
        """Ask each outsider at its addresses, and compare its answer with the members'. Raises nothing."""
        # Forget the servers that aren't outsiders any more.
        self.evidence_by_foreign_server = {
            server: evidence
            for server, evidence in self.evidence_by_foreign_server.items()
            if server in targets_by_outsider
        }
        if not targets_by_outsider:
            return

        samples = await asyncio.gather(
            *(self._fetch_sample(status.cluster, server, targets) for server, targets in targets_by_outsider.items())
        )
        self.compare_with_member([sample for sample in samples if sample is not None], status, time.monotonic())

    def compare_with_member(self, outsider_samples: Sequence[Sample], status: EnsembleStatus, now_s: float) -> None:
        """Update the evidence. An outsider that hasn't answered stays what it was."""
        verdict = status.verdict
        serving_member = verdict.leader or next(iter((*verdict.followers, *verdict.standalone)), None)
        if serving_member is None:
            return

        samples = {**status.samples, **{sample.server: sample for sample in outsider_samples}}
        # A server only counts as behind if it still lacks what the member had a while ago.
        are_earlier_samples_old_enough = now_s - self._earlier_samples_at >= MAX_MEMBER_LAG_S
        earlier_samples = self._earlier_samples if are_earlier_samples_old_enough else {}
        for sample in outsider_samples:
            evidence = find_evidence_of_other_data(sample.server, serving_member, samples, earlier_samples)
            if evidence:
                self.evidence_by_foreign_server[sample.server] = evidence
            elif sample.server in earlier_samples and serving_member in earlier_samples:
                self.evidence_by_foreign_server.pop(sample.server, None)  # a full comparison has found no difference

        if are_earlier_samples_old_enough:
            self._earlier_samples = samples
            self._earlier_samples_at = now_s

    async def _fetch_sample(self, cluster: str, server: str, targets: Sequence[CommandTarget]) -> Sample | None:
        """Return the first answer from one of a server's addresses; None if it doesn't serve there."""
        for target in targets:
            try:
                async with asyncio.timeout(ANSWER_TIMEOUT_S):
                    body = await self._client.send_four_letter_word(target, Command.SRVR)
                    stats = parse_srvr(validate_answer("srvr", body))
            except CommandError, TimeoutError:
                continue
            if stats is not None and stats.state != ServerRole.READ_ONLY:
                return Sample(cluster, server, now_ms(), ok=True, role=ServerRole(stats.state), zxid=stats.zxid)
        return None
