"""After a rename, no row has the former name, and everything that was stored means what it did."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest
import sqlalchemy as sa

from tests.support.builders.aged_store import FLAPPING_CLUSTER, Age, fill_stores, name_cluster
from tests.support.fakes.broken_store import away
from tests.support.fakes.inboxes import pager
from tests.support.services.stores import ONE_ENGINE
from tests.support.until import until
from tests.support.website.reloading import reloading_site, section
from tests.support.website.site import config_of, running_site
from zkdash.common.clock import now_ms
from zkdash.common.sentences import Phrase, Sentence
from zkdash.common.spans import DAY_MS
from zkdash.history import blocks
from zkdash.store import schema
from zkdash.store.access import AuditFilter
from zkdash.store.queries import fetch
from zkdash.store.renames import KEYS_OF_LARGE_TABLES, SENTENCE_COLUMNS, SMALL_TABLES

TABLES_WITH_CLUSTER = [table for table in schema.metadata.sorted_tables if "cluster" in table.c]


async def configure(site, *clusters):
    """Reload with these clusters."""
    platform = site.platform
    config = replace(platform.config, clusters=clusters)
    await platform.renames.prepare(config)
    platform.config = config
    platform.renames.apply(config)
    for name in set(platform.clusters.names()) - {cluster.name for cluster in clusters}:
        site.remove(name)
    site.add(*(cluster for cluster in clusters if platform.clusters.get(cluster.name) is None))


async def wait_until_moved(site):
    await until(lambda: not site.platform.events.renames.moving_names, what="the rename")
    await site.settled()


async def fill(store, url, age):
    await store.close()
    fill_stores([url], age)
    await store.open()


async def insert(store, table, **row):
    defaults = {
        column.name: column.type.python_type()
        for column in table.c
        if not column.nullable and column.server_default is None
    }
    defaults.pop("id", None)
    async with store.begin() as connection:
        return (await fetch(connection, table.insert().values(defaults | row).returning(*table.c)))[0]


async def count_rows(store, cluster):
    async with store.connect() as connection:
        return {
            table.name: await connection.scalar(sa.select(sa.func.count()).where(table.c.cluster == cluster))
            for table in TABLES_WITH_CLUSTER
        }


def test_every_table_with_clusters_is_renamed():
    """If this fails, handle the new table in zkdash/store/renames.py."""
    with_own_rules = {schema.conditions, schema.probed_servers, schema.recorder_gaps, schema.watch_periods}
    with_own_rules |= {schema.episodes, schema.cluster_versions}
    handled = {*with_own_rules, *SMALL_TABLES, *(key.table for key in KEYS_OF_LARGE_TABLES)}
    assert set(TABLES_WITH_CLUSTER) - handled == {schema.audit}  # which stays as it was written

    columns = (column for table in schema.metadata.sorted_tables for column in table.c)
    with_phrases = {str(column) for column in columns if column.name.endswith("_phrases")}
    assert with_phrases == {*map(str, SENTENCE_COLUMNS), "conditions.reason_phrases"}


async def test_aged_history_moves_completely(store, store_url, tmp_path):
    old, other = FLAPPING_CLUSTER, name_cluster(0)
    await fill(store, store_url, Age(clusters=2, days=40, flapping_days=1, failing_receiver_days=1))
    sentence = Sentence((Phrase("/secret", "a znode", "/secret", is_shared=True),), other, together=(other, old))
    async with store.begin() as connection:
        await connection.execute(schema.events.update().filter_by(id=1).values(reason_phrases=sentence.to_json()))
    await insert(store, schema.audit, at=1, action="unmask", cluster=old, details="{}")
    await insert(store, schema.application_dismissals, cluster=old, type="kafka", root="/", severity="warning")
    await insert(store, schema.recorder_positions, cluster=old)
    before = await count_rows(store, old)

    async with running_site(tmp_path, store_url=store_url) as site:
        window = (now_ms() - 30 * DAY_MS, now_ms() - DAY_MS)
        uptime = (await site.platform.outages.read_uptime([old], *window))[old]
        await configure(site, config_of("new", former_names=(old,)))
        await wait_until_moved(site)

        moved = (await site.platform.outages.read_uptime(["new"], *window))["new"]
        assert moved.compute_uptime(*window) == uptime.compute_uptime(*window)
        assert moved.compute_uptime(*window).down_ms > 0
        assert Sentence.from_json((await site.platform.events.get(1)).reason_phrases).together == (other, "new")
        entries = await site.platform.audit.entries(AuditFilter(clusters=("new",)), 10)
        assert [entry.cluster for entry in entries] == [old]

    assert {table for table, count in (await count_rows(store, old)).items() if count} == {"audit"}
    after = await count_rows(store, "new")
    assert {table for table in before if after[table] < before[table]} == {"audit"}


async def test_aged_history_is_retired_and_given_back_completely(store, store_url, tmp_path):
    name = FLAPPING_CLUSTER
    await fill(store, store_url, Age(clusters=2, days=8, flapping_days=0))
    await insert(store, schema.application_dismissals, cluster=name, type="kafka", root="/", severity="warning")
    await insert(store, schema.znode_changes, cluster=name, path="/bonus", operation="create")
    await insert(store, schema.recorder_gaps, cluster=name, path="/")
    await insert(store, schema.cluster_names, name=name, address="zk1:2181/", removed_at=1)  # long expired
    before = await count_rows(store, name)

    async with reloading_site(tmp_path, store_url=store_url) as dash:
        await dash.reload(section("other", "zk0"))
        await dash.reload(section(name, "zk9"))
        retired_name = f"{name}.retired-19700101"
        own = {table: count for table, count in (await count_rows(store, name)).items() if count and table != "audit"}
        assert own == {"cluster_versions": 1, "events": 1, "watch_periods": 1}
        assert await count_rows(store, retired_name) == before | {"audit": 0}
        assert {key.cluster for key in dash.platform.app_memory._dismissals} == {retired_name}

        await dash.reload(section(name, "zk9", retired_name))
        assert {key.cluster for key in dash.platform.app_memory._dismissals} == {name}
    assert not any((await count_rows(store, retired_name)).values())
    after = await count_rows(store, name)
    assert {table for table in before if after[table] < before[table]} <= {"conditions"}  # which say what is true now


@ONE_ENGINE
async def test_upgrade_moves_nothing_of_a_name_that_was_reused_earlier(store, store_url, tmp_path):
    """Version 1.5 stored the new address, and left the old rows under the name."""
    await insert(store, schema.cluster_names, name="kafka", address="zk9:2181/", added_at=now_ms())
    await insert(store, schema.znode_changes, cluster="kafka", path="/bonus", operation="create", at=1)
    async with reloading_site(tmp_path, store_url=store_url) as dash:
        await dash.reload(section("kafka", "zk9"))
        assert not dash.platform.events.renames.stored
    assert (await count_rows(store, "kafka"))["znode_changes"] == 1


@pytest.mark.gate
async def test_late_rename_merges_what_both_names_have(store, store_url, tmp_path):
    async with running_site(tmp_path, store_url=store_url) as site:
        for name in ("old", "new"):
            await configure(site, config_of(name))
            site[name].connect()
            await site.settled()
        assert site.platform.suggested_former_names == {"new": ("old",)}

        at = now_ms()
        for name, values, gap_end in (("old", [(1, 1, 1), None], 100), ("new", [None, (2, 2, 2)], 900)):
            server_id = (await insert(store, schema.probed_servers, cluster=name, server="zk1:2181"))["id"]
            data = blocks.pack({"znode_count": values})
            await insert(store, schema.sample_blocks, server_id=server_id, step_s=60, at=at, data=data)
            await insert(store, schema.samples, server_id=server_id, at=at)
            await insert(store, schema.samples, server_id=server_id, at=at + gap_end)
            await insert(store, schema.znode_changes, cluster=name, path="/a", zxid=7, operation="create", at=gap_end)
            await insert(store, schema.recorder_gaps, cluster=name, path="/", since=0, until=gap_end)
            await insert(store, schema.recorder_positions, cluster=name, zxid=gap_end)
        await insert(store, schema.recorder_gaps, cluster="old", path="/", since=500)

        await configure(site, config_of("new", former_names=("old",)))
        await wait_until_moved(site)
        assert site.platform.suggested_former_names == {}

    async def read(*columns):
        return sorted(tuple(row.values()) for row in await store.read(fetch, sa.select(*columns)))

    assert not any((await count_rows(store, "old")).values())
    assert await read(schema.samples.c.at) == [(at,), (at + 100,), (at + 900,)]
    ((data,),) = await read(schema.sample_blocks.c.data)
    assert blocks.unpack(data) == {"znode_count": [(1, 1, 1), (2, 2, 2)]}
    assert await read(schema.znode_changes.c.at) == [(100,)]
    assert await read(*schema.recorder_gaps.c["since", "until"]) == [(0, 100), (500, 900)]
    assert await read(schema.recorder_positions.c.zxid) == [(900,)]
    assert await read(schema.watch_periods.c.ended_at.is_(None)) == [(False,), (True,)]


@pytest.mark.parametrize("owner", ["old", "neighbour"])
async def test_rename_without_the_database_pages_nobody_again(store_url, tmp_path, owner, monkeypatch):
    monkeypatch.setattr("zkdash.store.workers.STORE_RETRY_DELAY_S", 0.05)
    monkeypatch.setattr("zkdash.renames.service.STORE_RETRY_DELAY_S", 0.05)
    inbox = pager()
    async with running_site(tmp_path, store_url=store_url, routes=(inbox.route(),)) as site:
        platform = site.platform
        platform.clusters.paths = ["old", "neighbour"]
        await configure(site, config_of("old"), config_of("neighbour"))
        names = sorted(platform.clusters.paths, key=lambda name: name != owner)
        for step in ("connect", "drop", "time_out"):
            for name in names:
                getattr(site[name], step)()
        await until(lambda: inbox.pages, what="the page")
        await site.settled()

        with away(platform.store):
            platform.clusters.paths = ["new", "neighbour"]
            await configure(site, config_of("new", former_names=("old",)), config_of("neighbour"))
            await until(lambda: platform.alerts.current.get("new").groups, what="the alert under the new name")
            assert platform.events.live_store.is_in_memory
        await wait_until_moved(site)

        site["new"].connect()
        site["neighbour"].connect()
        await until(lambda: inbox.messages[-1]["data"]["kind"] == "resolved", what="the recovery")
        await site.settled()
        assert len(inbox.pages) == 1
        assert not inbox.open_clusters
        assert not any((await count_rows(platform.store, "old")).values())
        outages = await platform.store.read(fetch, sa.select(schema.outages))
        assert sorted((row["cluster"], row["ended_at"] is None) for row in outages) == [
            ("neighbour", False),
            ("new", False),
        ]


@pytest.mark.main_way
@ONE_ENGINE
async def test_tokens_silences_views_and_notes_follow(store, store_url, tmp_path):
    await fill(store, store_url, Age(clusters=1, days=8, flapping_days=0, has_metrics=False))
    token = {"groups": "[]", "role": "viewer", "clusters": '["old"]', "ends_at": 2 * now_ms()}
    await insert(store, schema.tokens, id="t", limits='[["viewer", false, [[false, ["old"], ["/"]]]]]', **token)
    await insert(store, schema.saved_views, address="/clusters/old/znodes")
    await insert(store, schema.public_notes, incident_id=1, destination="old house:public")
    silences = [
        await insert(store, schema.silences, matchers='{"clusters": ["old", "o*"]}', source="api", ends_at=ends_at)
        for ends_at in (now_ms() - DAY_MS, now_ms() + DAY_MS)
    ]

    async with running_site(tmp_path, store_url=store_url) as site:
        await configure(site, config_of("new", former_names=("old",)))
        await wait_until_moved(site)
        assert site.platform.access.tokens.get("t").clusters == ("new",)
        assert site.platform.access.tokens.get("t").limits == '[["viewer", false, [[false, ["new"], ["/"]]]]]'

    async with store.connect() as connection:
        assert await connection.scalar(sa.select(schema.saved_views.c.address)) == "/clusters/new/znodes"
        assert await connection.scalar(sa.select(schema.public_notes.c.destination)) == "new house:public"
        for silence in silences:
            matchers = await connection.scalar(sa.select(schema.silences.c.matchers).filter_by(id=silence["id"]))
            assert json.loads(matchers) == {"clusters": ["new", "o*"]}
