"""What each condition of a znode rule makes of a znode that has vanished, or never existed."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from tests.apps.test_znode_rules import APPS, NOW, znode
from tests.support.fakes.bus import Bus
from zkdash.apps.model import Snapshot
from zkdash.apps.znode_rules import ZnodeRules, _WatchedRule
from zkdash.common.events import Cause
from zkdash.common.sentences import Sentence
from zkdash.common.spans import DAY_MS, HOUR_MS, MINUTE_MS
from zkdash.config.rules import ZnodeRuleConfig, parse_znode_condition
from zkdash.rules.engine import FiringRule, RuleLog

PAY = "/services/pay"


class Watch:
    """A rule in one cluster, whose readings the test supplies."""

    def __init__(self, when, path=PAY, for_s=0):
        self.now, self.log = NOW, []
        self.rule = ZnodeRuleConfig("pay", path, parse_znode_condition(when), for_s=for_s)
        self.restart()

    def restart(self):
        bus = Bus()
        engine = bus.rule_engine(RuleLog(self.log.append, now=lambda: self.now))
        self.rules = ZnodeRules(bus, None, APPS, engine)
        self.watched = self.rules._watched_rules["prod", "pay"] = _WatchedRule(self.rule, Mock())
        for last in self.log[-1:]:
            engine.load(
                [FiringRule("prod", last.rule, last.subject, last.severity, last.at, last.reason_phrases, last.paths)]
            )

    def read(self, found, after_ms=MINUTE_MS, **snapshot):
        self.now += after_ms
        self.watched.snapshot = Snapshot(self.now, {PAY: found} if found else {}, {}, **snapshot)
        self.rules.evaluate_rules("prod")

    @property
    def story(self):
        def name(event):
            if event.cause is Cause.FIRING:
                return "fires"
            return "unwatched" if Sentence.from_json(event.reason_phrases).is_unwatched else "recovers"

        return " ".join(map(name, self.log))


def renewed(at=NOW - HOUR_MS):
    heartbeat = znode(changed=at)
    return replace(heartbeat, stat=heartbeat.stat._replace(version=7))


@pytest.mark.parametrize("path", [PAY, "/services/*"])
@pytest.mark.parametrize("last_count", [1, 2])
async def test_too_few_children_fire_until_the_instances_are_back(path, last_count):
    watch = Watch("children < 2", path, for_s=60)
    watch.read(znode(children=last_count))
    for _ in range(3):
        watch.read(None, 30_000)
    assert set(watch.story.split()) == {"fires"}
    assert "doesn't exist, so it has no children" in watch.log[-1].reason

    watch.restart()
    watch.read(None)
    assert set(watch.story.split()) == {"fires"}
    watch.read(znode(children=2))
    assert watch.story.endswith("fires recovers")


async def test_alert_says_when_the_last_instance_has_left():
    watch = Watch("children < 2")
    for found in (znode(children=1), None):
        watch.read(found)
    assert ["has 1 child" in event.reason for event in watch.log] == [True, False]
    assert [", since " in event.reason for event in watch.log] == [True, False]


@pytest.mark.parametrize(("age_ms", "shown"), [(6_000, "5 s"), (HOUR_MS + 6_000, "1 h")])
async def test_age_in_an_alert_stays_true(age_ms, shown):
    watch = Watch("age > 5s")
    watch.read(znode(changed=NOW), age_ms)
    assert f"hasn't changed for more than {shown}" in watch.log[0].reason


@pytest.mark.parametrize(
    ("when", "path", "last", "story"),
    [
        ("children < 2", PAY, None, "fires"),
        ("children < 2", "/services/*", None, ""),
        ("children < 2", "/services/*", znode(children=2), "fires unwatched"),
        ("children < 0", PAY, znode(), ""),
        ("children > 2", PAY, znode(children=3), "fires recovers"),
        ("exists", PAY, znode(), "fires recovers"),
        ("changed", PAY, znode(), "fires recovers"),
        ("changed", PAY, None, ""),
        ("data matches ERROR", PAY, znode(value=b"ERROR"), "fires unwatched"),
        ("data matches ERROR", PAY, znode(value=b"fine"), ""),
        ("age > 10m", PAY, renewed(NOW), "fires"),
        ("age > 10m", PAY, renewed(), "fires fires"),
        ("age > 10m", "/services/*", renewed(), "fires unwatched"),
        ("age > 10m", "/services/*", renewed(NOW), ""),
        ("age > 10m", PAY, znode(), "fires recovers"),
        ("age > 10m", PAY, znode(changed=NOW), ""),
        ("age > 10m", PAY, None, ""),
    ],
)
async def test_two_days_after_the_last_reading_of_a_znode(when, path, last, story):
    watch = Watch(when, path)
    watch.read(last)
    for after_ms in (MINUTE_MS, HOUR_MS, DAY_MS, DAY_MS):
        watch.read(None, after_ms)
    assert watch.story == story
    assert len(watch.watched.absences.by_path) == story.endswith("fires")


@pytest.mark.parametrize(("empty_ms", "story"), [(MINUTE_MS, "fires fires"), (HOUR_MS, "fires unwatched")])
async def test_abandoned_service_can_be_deleted(empty_ms, story):
    watch = Watch("children < 1", "/services/*")
    watch.read(znode())
    watch.read(None, empty_ms)
    assert watch.story == story


async def test_znode_that_cannot_be_listed_has_not_vanished():
    watch = Watch("children < 2")
    watch.read(znode(children=2))
    watch.read(None, listing_errors={"/services": "no permission"})
    assert watch.story == ""


@pytest.mark.parametrize(("when", "expected"), [("age > 10m", f"{PAY} doesn't exist."), ("children > 2", "")])
async def test_rule_that_needs_the_data_of_a_missing_znode_says_that_it_is_not_checked(when, expected):
    watch = Watch(when)
    watch.read(None)
    assert watch.rules.get_unchecked("prod", "pay") == expected


@pytest.mark.parametrize("restarts", [False, True])
async def test_changed_number_resolves_an_alert_and_says_so(restarts):
    watch = Watch("children < 3")
    watch.read(znode(children=2))
    watch.rule = watch.watched.rule = replace(watch.rule, condition=parse_znode_condition("children < 2"))
    if restarts:
        watch.restart()
    watch.read(znode(children=2))
    assert watch.story == "fires recovers"
    assert watch.log[-1].reason.startswith("The limit was changed: ")


async def test_recovery_after_a_changed_number_is_not_put_down_to_it():
    watch = Watch("children < 4")
    watch.read(znode(children=2))
    watch.watched.rule = replace(watch.rule, condition=parse_znode_condition("children < 3"))
    watch.read(znode(children=2))
    watch.read(znode(children=3))
    assert watch.story == "fires fires recovers"
    assert "was changed" not in watch.log[-1].reason


def test_expression_keeps_its_spaces():
    assert parse_znode_condition("data  matches state:  down").expression == "state:  down"
