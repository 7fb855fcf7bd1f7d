"""Rules about znodes, as configured by `[rule:NAME]`."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from itertools import zip_longest
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import MagicMock, Mock

import pytest
from kazoo.protocol.states import ZnodeStat

from tests.support.builders.config import Configured
from tests.support.fakes.bus import Bus
from tests.support.services.rule_desk import list_outcomes
from zkdash.apps.model import Snapshot, Znode
from zkdash.apps.rule_preview import build_rule_preview
from zkdash.apps.znode_rules import ZnodeRules, _WatchedRule, check_znodes, to_subtree
from zkdash.common.events import Cause, Observation, Severity
from zkdash.common.path_aliases import PathAliases, redact_subject
from zkdash.common.team_paths import to_stored_paths
from zkdash.config.access import AccessConfig, GrantConfig
from zkdash.config.clusters import ClusterConfig
from zkdash.config.rules import ZnodeRuleConfig, parse_znode_condition
from zkdash.rules.engine import FiringRule, RuleLog
from zkdash.rules.firing import PendingRule
from zkdash.zookeeper import HUGE_LIST

NOW = 1_800_000_000_000
MINUTE = 60_000
APPS = Mock(aliases=PathAliases())


def znode(*, children: int = 0, value: bytes = b"", changed: int = NOW - 60 * MINUTE) -> Znode:
    return Znode(value, ZnodeStat(1, 1, changed, changed, 0, 0, 0, 0, len(value), children, 1))


def read(when: str, path: str = "/a", /, **znodes: Znode) -> dict[str, bool | None]:
    rule = ZnodeRuleConfig("x", path, parse_znode_condition(when))
    snapshot = Snapshot(NOW, {f"/{name}": one for name, one in znodes.items()}, {})
    return check_znodes(rule, snapshot, NOW)


@pytest.mark.parametrize(
    ("when", "true", "false"),
    [
        ("children < 2", znode(children=1), znode(children=2)),
        ("children > 2", znode(children=3), znode(children=2)),
        ("age > 10m", znode(), znode(changed=NOW - 9 * MINUTE)),
        ("changed", znode(changed=NOW - MINUTE), znode()),
        ("data matches ^off$", znode(value=b"off"), znode(value=b"on")),
    ],
)
def test_conditions_distinguish_znodes(when: str, true: Znode, false: Znode) -> None:
    assert read(when, a=true) == {"/a": True}
    assert read(when, a=false) == {"/a": False}
    assert read(when, a=Znode(error="no read permission")) == {"/a": None}
    assert read(when) == ({"/a": True} if when == "children < 2" else {})


def test_missing_applies_to_the_path_and_exists_to_each_znode() -> None:
    assert read("missing") == {"/a": True}
    assert read("missing", "/*", b=znode()) == {"/*": False}
    assert read("exists", "/b*", a=znode(), b1=znode(), b2=znode()) == {"/b1": True, "/b2": True}


def test_znode_rule_counts_all_matching_znodes() -> None:
    found = {"run1": znode(), "run2": znode(), "other": znode()}
    assert read("znodes < 2", "/run*", **found) == {"/run*": False}
    assert read("znodes < 3", "/run*", **found) == {"/run*": True}
    assert read("znodes < 3", "/run*") == {"/run*": True}


async def test_znode_rule_ignores_data_from_before_an_outage() -> None:
    now, log = [NOW], list[Observation]()
    unused: Any = None

    rule = ZnodeRuleConfig("beat", "/beat", parse_znode_condition("age > 10m"))
    watched = _WatchedRule(rule, unused, Snapshot(NOW, {"/beat": znode(changed=NOW)}, {}))
    soon = list[PendingRule]()
    to_log = RuleLog(log.append, now=lambda: now[0], set_pending=lambda _cluster, _kind, found: soon.extend(found))
    bus = Bus()
    rules = ZnodeRules(bus, unused, APPS, bus.rule_engine(to_log))
    rules._watched_rules["prod", "beat"] = watched
    rules.evaluate_rules("prod")
    rules._discard_snapshots("prod")
    now[0] += 20 * MINUTE
    rules.evaluate_rules("prod")
    assert log == []
    watched.snapshot = Snapshot(now[0], {"/beat": znode(changed=NOW)}, {})
    rules.evaluate_rules("prod")
    assert [(one.subject, one.cause) for one in log] == [("beat /beat", Cause.FIRING)]
    assert [(one.rule, one.subject) for one in soon] == [("znode", "beat /beat")]


@pytest.mark.parametrize(
    ("change", "is_connected", "outcome"),
    [
        ({"name": "renamed"}, False, "unwatched"),
        ({"clusters": ("dev",)}, False, "unwatched"),
        ({"path": "/other"}, False, "unwatched"),
        ({"condition": parse_znode_condition("children > 5")}, True, "unwatched"),
        ({"path": "/*"}, True, "open"),
    ],
)
async def test_changed_rule_is_no_recovery(
    monkeypatch: pytest.MonkeyPatch, change: dict[str, Any], is_connected: bool, outcome: str
) -> None:
    monkeypatch.setattr("zkdash.apps.znode_rules.ApplicationWatcher", Mock())
    bus, log = Bus(), list[Observation]()
    clusters = MagicMock()
    clusters.__iter__.return_value = [SimpleNamespace(config=ClusterConfig("prod"))]
    clusters.names.return_value = ["prod"]
    bus.clusters = clusters
    rules = ZnodeRules(bus, clusters, APPS, bus.rule_engine(RuleLog(log.append)))

    def reload(rule: ZnodeRuleConfig, *, is_connected: bool) -> None:
        bus.config = replace(bus.config, znode_rules=(rule,))
        rules._on_clusters_changed("")
        for watched in rules._watched_rules.values():
            watched.snapshot = Snapshot(NOW, {"/stop": znode()}, {})
        rules._check_cluster(
            SimpleNamespace(name="prod", config=ClusterConfig("prod"), is_connected=lambda: is_connected)
        )

    rule = ZnodeRuleConfig("flag", "/stop", parse_znode_condition("exists"))
    reload(rule, is_connected=True)
    reload(replace(rule, **change), is_connected=is_connected)
    assert list_outcomes(log) == [("flag /stop", outcome)]


OTHERS = "gone /dubbo/*/providers (other znodes)"
PROVIDERS = ZnodeRuleConfig("gone", "/dubbo/*/providers", parse_znode_condition("children < 1"))


def providers(number: int) -> str:
    return f"/dubbo/s{number:03}/providers"


def registry(empty: Iterable[int], *, size: int = 150, **more: Any) -> Snapshot:
    """Return a registry in which these services have no provider."""
    znodes = {providers(number): znode(children=1) for number in range(size)}
    return Snapshot(NOW, znodes | {providers(number): znode() for number in empty}, {}, **more)


class Watch:
    """Evaluates a rule about a registry on a clock of its own."""

    def __init__(
        self, *, for_s: float = 0, firing: Iterable[str] = (), paths: Iterable[str] = (), denied: str = ""
    ) -> None:
        self.now = NOW
        self.log = list[Observation]()
        bus = Bus()
        grants = (GrantConfig("no", role="none", paths=(denied,)),) if denied else ()
        bus.config = replace(bus.config, access=AccessConfig(grants=grants))
        engine = bus.rule_engine(RuleLog(self.log.append, now=lambda: self.now))
        self.rules = ZnodeRules(bus, Mock(), APPS, engine)
        self.rules._watched_rules["prod", "gone"] = _WatchedRule(replace(PROVIDERS, for_s=for_s), Mock())
        engine.load(
            FiringRule("prod", "znode", subject, Severity.CRITICAL, NOW, paths=to_stored_paths([path]))
            for subject, path in zip_longest(firing, paths, fillvalue="/")
        )

    def see(self, snapshot: Snapshot) -> list[tuple[str, Cause]]:
        """Return what is recorded about a snapshot 30 s later."""
        self.now += 30_000
        self.log.clear()
        self.rules._watched_rules["prod", "gone"].snapshot = snapshot
        self.rules.evaluate_rules("prod")
        return [(one.subject, one.cause) for one in self.log]


async def test_every_matching_znode_is_checked() -> None:
    watch = Watch()
    assert watch.see(registry([140])) == [(f"gone {providers(140)}", Cause.FIRING)]
    assert watch.see(registry([])) == [(f"gone {providers(140)}", Cause.RESOLVED)]


async def test_znodes_beyond_the_limit_share_an_alert_that_counts_them() -> None:
    watch = Watch()
    assert (OTHERS, Cause.FIRING) not in watch.see(registry(range(50, 150)))

    assert watch.see(registry(range(150))) == [(OTHERS, Cause.FIRING)]
    assert watch.log[0].reason.startswith(
        "150 znodes match the alert condition. This alert stands for 50 without an alert of their own: "
        "/dubbo/s049/providers, /dubbo/s048/providers, /dubbo/s047/providers and 47 more"
    )
    assert watch.see(registry(range(150))) == []


async def test_shared_alert_lasts_until_its_znodes_recover_and_leaves_room_for_new_ones() -> None:
    watch = Watch()
    assert len(watch.see(registry(range(150)))) == 101

    recovery = watch.see(registry([120, 121]))
    assert [subject for subject, cause in recovery if cause is Cause.FIRING] == [OTHERS]
    assert "stands for 2 without" in watch.log[0].reason

    assert (f"gone {providers(7)}", Cause.FIRING) in watch.see(registry([7, 120, 121]))
    assert watch.see(registry([7])) == [(OTHERS, Cause.RESOLVED)]


async def test_restart_keeps_all_alerts_and_corrects_the_count() -> None:
    watch = Watch(for_s=60, firing=[f"gone {providers(140)}", OTHERS], paths=[providers(140)])
    assert watch.see(registry([], size=0, listing_errors={"/dubbo": "no read permission"})) == []
    assert watch.see(registry([1, 2, 140])) == [(OTHERS, Cause.FIRING)]
    assert "stands for 2 without" in watch.log[0].reason
    assert watch.see(registry([140])) == [(OTHERS, Cause.RESOLVED)]


async def test_long_paths_have_short_subjects_that_last_through_a_restart() -> None:
    first, second = (f"/dubbo/{'名' * 950}{number}/providers" for number in (1, 2))
    both = Snapshot(NOW, {first: znode(), second: znode()}, {})
    subjects = [subject for subject, _cause in Watch().see(both)]
    assert len(set(subjects)) == 2
    assert max(len(subject.encode()) for subject in subjects) <= 2_000

    watch = Watch(firing=subjects, paths=[first, second])
    assert watch.see(both) == []
    assert watch.see(registry([], size=0, listing_errors={"/dubbo": "no read permission"})) == []
    assert [watch.rules._explain_if_path_changed("prod", ("znode", subject)) for subject in subjects] == ["", ""]

    assert len(watch.see(Snapshot(NOW, {first: znode(children=1), second: znode()}, {}))) == 1
    assert watch.log[0].reason.startswith(f"{first} has 1 child")
    watch.now += 5 * MINUTE  # ZooKeeper would have removed an empty container by now
    without_second = Snapshot(NOW, {first: znode(children=1)}, {})
    assert [cause for _subject, cause in watch.see(without_second)] == [Cause.RESOLVED]


async def test_each_znode_has_its_own_delay_even_without_room() -> None:
    watch = Watch(for_s=60)
    for first in (0, 150, 0, 150):
        assert watch.see(registry(range(first, first + 150), size=300)) == []

    assert watch.see(registry([298, 299], size=300)) == []
    assert watch.see(registry([299], size=300)) == [(f"gone {providers(299)}", Cause.FIRING)]


def alias(number: int) -> str:
    return APPS.aliases.hide_path(f"gone {providers(number)}")


@pytest.mark.parametrize(
    ("role", "path", "subtree", "is_hidden"),
    [
        ("none", "/secrets", "/services", False),
        ("none", "/services-old", "/services", False),
        ("none", "/services/a/b", "/services", True),
        ("none", "/services", "/services/a", True),
        ("none", "/secrets", "/zookeeper/quota/secrets", True),
        ("viewer", "/services", "/services/a", False),
        ("viewer", "/services/a", "/services", True),
        ("viewer", "/secrets", "/services", True),
    ],
)
def test_grant_hides_only_some_subtrees(role: str, path: str, subtree: str, is_hidden: bool) -> None:
    access = AccessConfig(grants=(GrantConfig("g", role=role, paths=(path,)),))
    assert access.limits_paths("prod", subtree) == is_hidden


@pytest.mark.parametrize(("denied", "subject"), [("/secrets", f"gone {providers(2)}"), ("/dubbo/s009", None)])
async def test_second_znode_has_its_own_alert_whatever_is_denied(denied: str, subject: str | None) -> None:
    watch = Watch(denied=denied)
    watch.see(registry([1]))
    assert watch.see(registry([1, 2])) == [(subject or alias(2), Cause.FIRING)]
    assert watch.see(registry([1])) == [(subject or alias(2), Cause.RESOLVED)]


async def test_hidden_znodes_keep_their_delay_and_are_never_named() -> None:
    watch = Watch(for_s=60, denied="/dubbo")
    assert watch.see(registry(range(150))) == watch.see(registry(range(150))) == []
    assert {subject for subject, _cause in watch.see(registry(range(150)))} == {"gone", *map(alias, range(100))}
    assert not any("dubbo" in one.subject + one.reason for one in watch.log)


def test_alias_cannot_be_made_without_the_key() -> None:
    assert PathAliases().hide_path(f"gone {providers(1)}") != alias(1)


@pytest.mark.parametrize("denied", ["/dubbo", ""])
async def test_alias_lasts_through_a_restart(denied: str) -> None:
    watch = Watch(firing=[alias(1), alias(140)], paths=[providers(1), providers(140)], denied=denied)
    assert watch.see(registry([1], size=100, complete=False)) == []
    assert watch.rules._explain_if_path_changed("prod", ("znode", alias(140))) == ""
    assert watch.see(registry([1], size=100)) == []
    assert watch.see(registry([1])) == [(alias(140), Cause.RESOLVED)]
    assert watch.see(registry([])) == [(alias(1), Cause.RESOLVED)]


async def test_stored_alert_without_a_path_stands_only_for_the_znodes_that_were_failing() -> None:
    watch = Watch(firing=["gone"], denied="/dubbo")
    assert watch.see(registry([1])) == [("gone", Cause.FIRING)]  # an update of the open alert
    assert (alias(2), Cause.FIRING) in watch.see(registry([1, 2]))
    assert watch.see(registry([2])) == [("gone", Cause.RESOLVED)]


@pytest.mark.parametrize(
    ("gap", "said"),
    [
        ({"complete": False}, "zkdash reads only the first 100,000 znodes"),
        ({"listing_errors": {"/dubbo": "no read permission"}}, "zkdash can't read /dubbo."),
        ({"listing_errors": {"/dubbo": HUGE_LIST}}, "/dubbo has more than 120,000 children"),
    ],
)
async def test_znodes_that_were_not_read_have_not_recovered(gap: dict[str, Any], said: str) -> None:
    watch = Watch()
    watch.see(registry(range(150)))
    assert watch.rules.get_unchecked("prod", "gone") == ""

    assert watch.see(registry([], size=0, **gap)) == []
    assert watch.rules.get_unchecked("prod", "gone").startswith(said)
    assert len(watch.see(registry([], size=0))) == 101


async def test_deletion_is_recognised_although_some_znodes_were_not_read() -> None:
    watch = Watch()
    watch.see(registry([1, 2]))
    partial = Snapshot(NOW, {}, {"/dubbo": ("s000", "s002")}, complete=False)
    watch.see(partial)
    missed = {event.reason.partition(" ")[0] for event in watch.log if "doesn't exist" in event.reason}
    assert {providers(0), providers(1), providers(2)} & missed == {providers(1)}


def test_preview_counts_all_znodes_and_begins_with_those_that_would_fire() -> None:
    preview = build_rule_preview(PROVIDERS, registry([140]), NOW)
    assert (preview.firing_count, preview.match_count, len(preview.evaluations)) == (1, 150, 20)
    assert next(iter(preview.evaluations)) == providers(140)


def test_brackets_are_part_of_a_name() -> None:
    assert read("exists", "/q[1]", **{"q[1]": znode(), "q1": znode()}) == {"/q[1]": True}
    assert read("missing", "/q[1]", q1=znode()) == {"/q[1]": True}
    assert to_subtree("/[::1]:80/a").path == "/[::1]:80"


def test_only_znodes_needed_by_a_pattern_are_read() -> None:
    assert (to_subtree("/a/b/c").path, to_subtree("/a/b/c").paths_to_watch) == ("/a/b", ("/a/b/c",))
    wide = to_subtree("/services/order-*/leader")
    assert (wide.path, wide.read_patterns, wide.paths_to_watch) == ("/services", ("*/leader",), ("/services",))


def test_a_rule_is_read_from_the_configuration(tmp_path: Path) -> None:
    text = "[zookeeper:prod]\nservers = a\n[rule:x]\npath = /a\nwhen = children < 2\nfor = 1m\nseverity = critical\n"
    (rule,) = Configured(tmp_path)(text).znode_rules
    assert (rule.name, rule.path, rule.condition.limit, rule.for_s, rule.severity) == ("x", "/a", 2, 60, "critical")


def test_errors_name_the_allowed_values(tmp_path: Path) -> None:
    configured = Configured(tmp_path)
    assert "set the path of a znode" in configured.error("[zookeeper:prod]\nservers = a\n[rule:x]\n")
    for when in ("children = 2", "data matches (", "sometimes"):
        text = f"[zookeeper:prod]\nservers = a\n[rule:x]\npath = /a\nwhen = {when}\n"
        assert "RE2" in configured.error(text) or "write missing, exists" in configured.error(text)


def test_applications_can_be_named_or_switched_off(tmp_path: Path) -> None:
    configured = Configured(tmp_path)
    named = configured("[zookeeper:prod]\nservers = a\napp = kafka:/prod/kafka\n  patroni:/db\n").clusters[0]
    assert named.applications == (("kafka", "/prod/kafka"), ("patroni", "/db"))
    assert configured("[zookeeper:prod]\nservers = a\napp = off\n").clusters[0].applications is None
    assert "TYPE is one of" in configured.error("[zookeeper:prod]\nservers = a\napp = kafak:/prod\n")


@pytest.mark.parametrize(
    ("subject", "shown"),
    [("r /open/a", "r /open/a"), ("r /secrets/a", "r"), ("r /open/* (other znodes)", "r"), ("r #1f", "r #1f")],
)
def test_subject_keeps_only_an_alias_or_a_visible_path(subject: str, shown: str) -> None:
    assert redact_subject(subject, lambda subtree: subtree.startswith("/open")) == shown
