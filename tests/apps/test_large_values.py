"""Rules and applications download a large value only if they need it, and only once for each change."""

import random
from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from tests.support.fakes.tree_server import cluster_with
from tests.support.servers.replay import Captured, Replayed, tree
from zkdash.apps import large_values, search, znode_rules
from zkdash.apps.application import application_types
from zkdash.apps.large_values import LargeValues
from zkdash.apps.reading import ApplicationReader
from zkdash.apps.search import LastSearch, find_applications
from zkdash.apps.znode_rules import check_znodes, search_values, to_application
from zkdash.common.worker import Unavailable
from zkdash.config.masking import MaskingConfig
from zkdash.config.rules import ZnodeRuleConfig, parse_znode_condition
from zkdash.znodes.mark import MARK_BYTES
from zkdash.znodes.masking import list_applied_rules
from zkdash.znodes.reader import ClusterReader
from zkdash.znodes.unrestricted import EVERYTHING

LARGE = b'{"state": "ok", "password": "hunter2-xyzzy", "text": "%s"}' % (b"plain words " * 1000)
VALUES = {"/jobs": b"", "/jobs/small": b"ok", "/jobs/a": LARGE, "/jobs/b": LARGE}
MASKING = MaskingConfig()


def to_rule(when):
    return ZnodeRuleConfig("x", "/jobs/*", parse_znode_condition(when))


async def read(cluster, remembered, when="data matches failed", masking=MASKING):
    reads = ClusterReader(cluster, EVERYTHING, masking).bulk(beside_crawls=True)
    return await ApplicationReader(to_application(to_rule(when)), remembered).read(reads)


async def test_rule_about_children_downloads_no_large_value_and_still_sees_changes():
    async with cluster_with(VALUES) as (server, cluster):
        remembered = LargeValues()
        await read(cluster, remembered, "children > 0")
        server.put("/jobs/a/task", b"")
        server.denied = {"/jobs/b"}
        snapshot = await read(cluster, remembered, "children > 0")

    expected = {"/jobs/small": False, "/jobs/a": True, "/jobs/b": None}
    assert check_znodes(to_rule("children > 0"), snapshot, now=0) == expected
    assert list(server.sent_values) == ["/jobs/small"]
    assert snapshot.znodes["/jobs/a"].stat.dataLength == 12 * 1024, "the exact size would tell the secret's length"


async def test_large_value_is_downloaded_once_for_each_change():
    async with cluster_with(VALUES) as (server, cluster):
        remembered = LargeValues()
        await read(cluster, remembered)
        server.put("/jobs/a", LARGE.replace(b"ok", b"no"))
        server.put("/jobs/b/task", b"")
        await read(cluster, remembered)
        snapshot = await read(cluster, remembered)

        assert server.sent_values == {"/jobs/small": 3, "/jobs/a": 2, "/jobs/b": 1}
        downloaded = await read(cluster, LargeValues())

    assert snapshot.znodes == downloaded.znodes
    assert list_applied_rules(snapshot.znodes["/jobs/b"].value) == list_applied_rules(
        downloaded.znodes["/jobs/b"].value
    )
    assert list_applied_rules(snapshot.znodes["/jobs/b"].value)


async def test_value_that_could_not_be_masked_for_a_moment_is_read_again(monkeypatch):
    async with cluster_with({"/jobs": b"", "/jobs/a": LARGE.replace(b"ok", b"never masked before")}) as (_, cluster):
        remembered = LargeValues()
        with monkeypatch.context() as busy:
            busy.setattr("zkdash.znodes.masking.cache.run_limited_async", AsyncMock(side_effect=Unavailable("busy")))
            assert (await read(cluster, remembered)).znodes["/jobs/a"].value == MARK_BYTES

        assert b"plain words" in (await read(cluster, remembered)).znodes["/jobs/a"].value


@pytest.mark.parametrize("change", ["deleted", "denied", "admin only", "shrunk"])
async def test_remembered_value_is_forgotten_when_its_znode_no_longer_has_it(change):
    async with cluster_with({"/jobs": b"", "/jobs/a": LARGE}) as (server, cluster):
        remembered = LargeValues()
        await read(cluster, remembered)
        assert 0 < remembered.kept_bytes < len(LARGE) / 10
        if change == "deleted":
            server.names["/jobs"].clear()
        elif change == "denied":
            server.denied = {"/jobs/a"}
        elif change == "admin only":
            server.admin_only = {"/jobs/a"}
        else:
            server.put("/jobs/a", b"ok")

        assert (await read(cluster, remembered)).znodes == (await read(cluster, LargeValues())).znodes
        assert remembered.kept_bytes == 0


async def test_new_masking_rules_apply_to_remembered_values():
    async with cluster_with(VALUES) as (_, cluster):
        remembered = LargeValues()
        unmasked = await read(cluster, remembered, masking=replace(MASKING, enabled=False))
        masked = await read(cluster, remembered)

    assert [b"hunter2" in snapshot.znodes["/jobs/a"].value for snapshot in (unmasked, masked)] == [True, False]


async def test_values_beyond_the_memory_limit_are_downloaded_each_time(monkeypatch):
    others = list(large_values._ALL)
    monkeypatch.setattr(large_values, "MAX_KEPT_BYTES", 15_000 + sum(other.kept_bytes for other in others))
    values = {"/jobs": b""} | {f"/jobs/{name}": random.Random(name).randbytes(10_000) for name in "ab"}
    async with cluster_with(values) as (server, cluster):
        readers = LargeValues(), LargeValues()
        for remembered in readers * 2:
            snapshot = await read(cluster, remembered, masking=None)
            assert {path: znode.value for path, znode in snapshot.znodes.items()} | {"/jobs": b""} == values

    assert server.sent_values == {"/jobs/a": 3, "/jobs/b": 4}


async def test_expression_is_searched_once_for_each_change_of_a_value(monkeypatch):
    searched = []
    search_value = znode_rules._search_value
    monkeypatch.setattr(znode_rules, "_search_value", lambda *each: searched.append(each) or search_value(*each))
    rule = to_rule("data matches failed")
    async with cluster_with(VALUES) as (server, cluster):
        before = await search_values(rule, await read(cluster, None))
        server.put("/jobs/a", b"failed")
        after = await search_values(rule, await read(cluster, None), before)

    assert not any(check_znodes(rule, before, now=0).values())
    assert check_znodes(rule, after, now=0) == {"/jobs/small": False, "/jobs/a": True, "/jobs/b": False}
    assert len(searched) == 4


async def test_applications_are_searched_again_only_when_a_name_has_changed(monkeypatch):
    searches = []
    begin_search = search._Search
    monkeypatch.setattr(search, "_Search", lambda *arguments: searches.append(1) or begin_search(*arguments))
    types, last = application_types().values(), LastSearch()
    folders = tuple(Captured(path, b"", 0, 0, 0) for path in ("/a", "/a/b"))
    kafka = tuple(replace(znode, path=f"/a/b{znode.path}") for znode in tree("kafka"))

    results = [
        await find_applications(Replayed(znodes), types, last=last)
        for znodes in (folders, folders, folders + kafka, folders + kafka, folders)
    ]

    assert [[app.type.name for app in result.applications] for result in results] == [[], [], ["kafka"], ["kafka"], []]
    assert len(searches) == 3


async def test_search_is_repeated_after_a_plugin_has_failed():
    kafka = application_types()["kafka"]
    broken = replace(kafka, forms=(replace(kafka.forms[0], fits=lambda _names, _path: 1 / 0),))
    server, last = Replayed(tree("kafka")), LastSearch()

    first = await find_applications(server, [broken], last=last)
    second = await find_applications(server, [kafka], last=last)

    assert (first.applications, first.complete) == ((), False)
    assert [app.type.name for app in second.applications] == ["kafka"]
