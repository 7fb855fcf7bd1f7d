"""What a silence covers and says after it has been stored or edited."""

from __future__ import annotations

from dataclasses import replace
from itertools import permutations

import pytest

from tests.support.builders.incidents import incident
from zkdash.alerts.silences import Matchers, Silence, SilenceDraft, create_silence, edit_silence
from zkdash.common.events import Severity
from zkdash.common.spans import DAY_MS, HOUR_MS
from zkdash.common.tags import ClusterIdentity
from zkdash.status.maintenance import list_occurrences
from zkdash.store import silences as silence_rows

NIGHTLY = SilenceDraft(
    Matchers(("prod",)), "old reason", "ada", window="23:00-02:00 UTC", is_maintenance=True, public_message="Old."
)
MATCHING = {"clusters": "prod", "labels": "Shop", "rules": "server-down", "severities": "critical", "subjects": "zk2:*"}


def at(day, hour):
    return (20_000 + day) * DAY_MS + hour * HOUR_MS


async def read_silences(store):
    """Returns them newest first."""
    return [Silence.from_row(row) for row in await store.read(silence_rows.find_all)]


async def plan_and_edit(store, now, **changes):
    planned = await store.write(create_silence, NIGHTLY, at(0, 12))
    await store.write(edit_silence, planned.id, replace(NIGHTLY, **changes), now, seen_changed_at=None)
    return await read_silences(store)


async def test_both_of_two_filters_must_match(store):
    cluster, alert = ClusterIdentity("prod", "Shop"), incident(1, 0, Severity.CRITICAL)

    async def is_muted_by(filters):
        await store.write(create_silence, replace(NIGHTLY, matchers=Matchers(**filters)), at(0, 12))
        stored = (await read_silences(store))[0].matchers
        return stored.covers(cluster) and stored.matches_problem(alert)

    for first, second in permutations(MATCHING, 2):
        assert await is_muted_by({first: (MATCHING[first],), second: ("other", MATCHING[second])}), (first, second)
        assert not await is_muted_by({first: (MATCHING[first],), second: ("other",)}), (first, second)


@pytest.mark.parametrize("now", [at(1, 2), at(1, 12), at(2, 1)], ids=["as the first ends", "between", "in the second"])
async def test_new_message_is_only_for_unfinished_occurrences(store, now):
    (edited,) = await plan_and_edit(store, now, public_message="New.")
    assert [each.public_message for each in list_occurrences(edited, at(0, 12), at(3, 12))] == ["", "New.", "New."]


@pytest.mark.parametrize("now", [at(1, 2), at(2, 1)], ids=["as the first ends", "in the second"])
async def test_finished_occurrences_keep_their_reason(store, now):
    successor, ended = await plan_and_edit(store, now, reason="new reason")
    assert (ended.reason, successor.reason) == ("old reason", "new reason")
    assert ended.ended_at == successor.starts_at == now


async def test_reason_is_corrected_in_place_during_the_first_occurrence(store):
    (edited,) = await plan_and_edit(store, at(1, 1), reason="new reason")
    assert edited.reason == "new reason"
