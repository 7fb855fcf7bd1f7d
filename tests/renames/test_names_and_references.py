"""Which names are taken for renames, and what becomes of stored selectors, URLs and snapshots."""

from __future__ import annotations

import json

import pytest
from yarl import URL

from tests.support.website.site import config_of
from zkdash.access.permissions import Grant, Permissions, Role, sees_no_less
from zkdash.access.sharing import _parse_permissions, _serialize_permissions
from zkdash.renames.names import SUGGEST_FOR_MS, find_new_names, suggest_former_names, update_known_names
from zkdash.renames.references import rename_in_selector, rename_in_share, rename_in_url
from zkdash.store.rows import to_row
from zkdash.timeline.renames import Rename, RenameLog
from zkdash.zookeeper.addresses import is_same_cluster

RENAME = Rename(1, "old", "new", at=5, last_event_id=10, is_late=False, is_finished=True)
OLD, NEW, OTHER = config_of("old"), config_of("new"), config_of("other")


def watch(*configurations):
    known = {}
    for now, clusters in enumerate(configurations):
        known = update_known_names(known, clusters, now)
    return known


@pytest.mark.parametrize(
    ("configurations", "suggested"),
    [
        ([[OLD], [NEW]], {"new": ("old",)}),
        ([[OLD], [], [NEW]], {"new": ("old",)}),
        ([[OLD], [config_of("new", former_names=("first",))]], {"new": ("first", "old")}),
        ([[OLD], [NEW, OTHER]], {"new": ("old",)}),
        ([[OLD], [config_of("new", path="/kafka")]], {}),
        ([[OLD], [config_of("new", servers=(("zk1.example", 2181), ("zk2.example", 2181)))]], {}),
        ([[OLD], [OLD, NEW], [NEW]], {}),
        ([[OLD], [NEW], [OLD, NEW]], {}),
        ([[OLD], [NEW], [config_of("new", former_names=("old",))]], {}),
    ],
)
def test_line_is_suggested_for_a_name_that_replaces_one_with_the_same_address(configurations, suggested):
    known = watch(*configurations)
    assert suggest_former_names(configurations[-1], known, now=10) == suggested
    assert suggest_former_names(configurations[-1], known, now=10 + SUGGEST_FOR_MS) == {}


@pytest.mark.parametrize(
    ("clusters", "new_names"),
    [
        ([OLD], {"new": "old"}),
        ([OLD, NEW], {}),
        ([config_of("old", path="/another")], {}),
        ([OLD, config_of("newer", former_names=("new",))], {"new": "newer"}),
        ([config_of("mine", former_names=("new",), is_trusted=False)], {"new": "mine"}),
        ([config_of("mine", former_names=("new",), is_trusted=False, path="/mine")], {}),
    ],
)
def test_only_the_same_cluster_gets_a_history_without_the_main_configuration(clusters, new_names):
    assert find_new_names(clusters, watch([NEW]), RenameLog([to_row(RENAME)])) == new_names


def test_cluster_that_takes_a_former_name_has_no_past():
    log = RenameLog(map(to_row, [RENAME, Rename(2, "new", "newer", 7, 20, False), Rename(3, "new", "z", 9, 30, False)]))
    assert [log.get_name_at("newer", event_id) for event_id in (10, 11, 21)] == ["old", "new", "newer"]
    assert [rename.number for rename in log.list_renames_of("newer")] == [2, 1]
    assert [rename.number for rename in log.list_renames_of("z")] == [3]
    assert log.list_renames_of("new") == []


@pytest.mark.parametrize(
    ("items", "renamed"),
    [
        (["a", "old"], ["a", "new"]),
        (["old", "new"], ["new"]),
        (["ol?"], ["ol?"]),
        (["*", "!ol?"], ["*", "!ol?", "!new"]),
        (["*"], ["*"]),
        (["older"], ["older"]),
        ([], []),
        (["cluster=old, env=old"], ["cluster=new, env=old"]),
        (["cluster!=old"], ["cluster notin (old, new)"]),
        (["cluster!=o*"], ["cluster notin (o*, new)"]),
        (['cluster=~"o.*"'], ['cluster=~"o.*"']),
        (['cluster=~"old|(a|old|b)x"'], ['cluster=~"new|(a|old|b)x"']),
        (['cluster!~"o.*"'], ['cluster!~"o.*|new"']),
    ],
)
def test_stored_selector_follows_a_name_that_it_spells_out_or_excludes(items, renamed):
    assert rename_in_selector(RENAME, items) == renamed


@pytest.mark.parametrize(
    ("url", "renamed"),
    [
        ("/clusters/old/znodes/old?q=old#old", "/clusters/new/znodes/old?q=old#old"),
        ("/clusters/older?x=%20", "/clusters/older?x=%20"),
        ("/clusters/old~backup~0x1/znodes", "/clusters/new~backup~0x1/znodes"),
        ("/timeline?cluster=a,old&cluster=older", "/timeline?cluster=a,new&cluster=older"),
        ("/alerts/silences/new?clusters=team+in+(a,old,b)", "/alerts/silences/new?clusters=team+in+(a,old,b)"),
        ("/compare?left=old:/a%3Db", "/compare?left=new:/a%3Db"),
        ("/?q=old", "/?q=cluster+in+(*old*,+new)"),
        ("/?q=cluster%3Dold", "/?q=cluster%3Dnew"),
        ("/?q=eu+cluster!%3Dold", "/?q=eu+cluster+notin+(old,+new)"),
        ("/?q=a*,old", "/?q=a*,+new"),
        ("/?q=cluster%3Do*", "/?q=cluster%3Do*"),
        ("", ""),
        ("/search?q=old&clusters=old", "/search?q=old&clusters=new"),
        ("/compare?left=old:/old&right=/old&right_in=old", "/compare?left=new:/old&right=/old&right_in=new"),
    ],
)
def test_url_gets_the_new_name_only_where_it_names_the_cluster(url, renamed):
    assert URL(rename_in_url(RENAME, url)).human_repr() == URL(renamed).human_repr()


def test_snapshot_needs_as_much_of_its_creator_as_before():
    def allow(*denied):
        denials = (Grant("", None, clusters=(pattern,), paths=(path,)) for pattern, path in denied)
        return Permissions(frozenset({Grant("", Role.OPERATOR), *denials}))

    seen = _serialize_permissions(allow(("old", "/secret"), ("n*", "/shown")))
    stored = {"address": "/?q=old", "fixed": True, "clusters": '["old"]', "seen": seen, "team_scope": None}
    row = rename_in_share(RENAME, stored)
    earlier, clusters = _parse_permissions(row["seen"]), json.loads(row["clusters"])

    assert (clusters, row["address"]) == (["new"], "/?q=old")
    assert sees_no_less(allow(("new", "/secret")), earlier, clusters)
    assert not sees_no_less(allow(("n*", "/shown")), earlier, clusters)


@pytest.mark.parametrize(
    ("name", "before", "after", "is_same"),
    [
        ("kafka", "zk1:2181,zk2:2181", "zk2:2181,zk3:2181", True),
        ("kafka", "zk1:2181/a", "zk1:2181/b", False),
        ("kafka", "zk1:2181", "zk1:2182", False),
        ("kafka", "", "zk1:2181", False),
        ("prod.zk", "zk-headless.prod.svc:2181", "zk.prod.svc:2181", True),
        ("prod.zk", "zk.prod.svc:2181", "zk.test.svc:2181", False),
        ("prod", "a.prod.svc:2181", "b.prod.svc:2181", False),
    ],
)
def test_name_that_returns_is_the_same_cluster_only_at_the_same_place(name, before, after, is_same):
    assert is_same_cluster(name, before, after) is is_same
