"""What a silence covers and says after it has been stored or edited."""

from __future__ import annotations

from dataclasses import replace
from itertools import permutations

import pytest

from tests.support.builders.incidents import incident
from tests.support.services.stores import ONE_ENGINE
from zkdash.alerts.silences import (
    Matchers,
    Silence,
    SilenceDraft,
    create_silence,
    edit_silence,
    sync_configured_silences,
)
from zkdash.common.events import Severity
from zkdash.common.spans import DAY_MS, HOUR_MS
from zkdash.common.tags import ClusterIdentity
from zkdash.config.alerts import SilenceConfig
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


@ONE_ENGINE
@pytest.mark.parametrize(
    "change", [{"matchers": Matchers(("dev",))}, {"window": "23:00-03:00 UTC"}, {"starts_at": at(3, 12)}]
)
async def test_silence_that_has_begun_keeps_what_it_has_covered(store, change):
    successor, ended = await plan_and_edit(store, at(1, 1), **change)
    assert (ended.matchers, ended.window, ended.ended_at) == (NIGHTLY.matchers, NIGHTLY.window, at(1, 1))
    assert {name: getattr(successor, name) for name in change} == change


@ONE_ENGINE
async def test_stored_silence_does_not_begin_to_cover_consequences(store):
    matchers = Matchers(subjects=("zk1:2181",), covers_consequences=False)
    await store.write(create_silence, replace(NIGHTLY, matchers=matchers), at(0, 12))
    assert (await read_silences(store))[0].matchers == matchers


@ONE_ENGINE
async def test_configured_silence_follows_a_change_of_its_filters(store):
    for cluster in ("prod", "prod", "dev"):
        config = SilenceConfig("nightly", clusters=(cluster,), reason="why", author="ada", window=NIGHTLY.window)
        await store.write(sync_configured_silences, [config], at(0, 12))
    assert [each.matchers.clusters for each in await read_silences(store)] == [("dev",), ("prod",)]
