"""Saved rules and the heartbeat: files win, paths share their servers' rules, and a cluster takes its rules along."""

from __future__ import annotations

import errno
import os

import pytest

from tests.config.test_saved import HOOK, ON, Home, refusal
from zkdash.config import load
from zkdash.config.rules import RuleConfig, default_rule_settings, parse, rule_options
from zkdash.config.saving import save_edit
from zkdash.features.alerts.rule_form import Line, RuleForm
from zkdash.features.alerts.rule_page import read_topics
from zkdash.replicas.comparison import hash_shared_config
from zkdash.rules.catalog import incident_types

TWO_PATHS = "[zookeeper:a]\nservers = zk/a\n[zookeeper:b]\nservers = zk/b\n[zookeeper:other]\nservers = zk2\n"
DEFAULTS = default_rule_settings()


@pytest.fixture
def home(tmp_path):
    home = Home(tmp_path)
    home.start()
    home.add("zookeeper:prod", servers="zk1", tags="env=prod")
    home.add("zookeeper:dev", servers="zk2")
    return home


def build_form(home, rule, **text_by_cluster):
    option = rule_options()[rule]
    lines = [Line.from_text(option, name.replace("all", "*"), text) for name, text in text_by_cluster.items()]
    return RuleForm(home.config, option, lines, "")


def save(home, rule, **text_by_cluster):
    form = build_form(home, rule, **text_by_cluster)
    assert form.find_problems() == {}
    home.config = save_edit(home.config, *form.to_edits())


def read(home, rule, *clusters):
    return [home.config.rules.for_cluster(name)[rule] for name in clusters]


def test_every_rule_has_one_topic():
    listed = [rule for rules in read_topics().values() for rule in rules]
    assert sorted(listed) == sorted(incident_types().keys() - {"znode"})


def test_untouched_form_of_any_rule_saves_nothing_and_turns_on_what_a_file_would(home):
    for rule in rule_options().values():
        form = RuleForm.for_saved(home.config, rule)
        (line,) = form.lines
        assert (form.find_problems(), form.to_edits()) == ({}, []), rule.name
        turned_on = Line("*", True, line.warning, line.critical, line.duration)
        assert parse(rule, turned_on.to_text(rule)) == parse(rule, "on"), rule.name


def test_lines_are_saved_together_and_the_default_leaves_no_trace(home):
    before = home.file.read_text()
    save(home, "heap", all="70 / 90 for 90s", dev="off")

    assert read(home, "heap", "prod", "dev") == [RuleConfig(70, 90, 90), None]
    assert home.start().rules == home.config.rules
    assert RuleForm.for_saved(home.config, rule_options()["heap"]).lines[0].duration == "1 min 30 s"

    save(home, "heap", all="80% for 5m")
    assert home.file.read_text() == before


@pytest.mark.gate
@pytest.mark.parametrize(
    ("rule", "fields", "wrong"),
    [
        ("watches", ("5", "1", ""), "critical-0"),
        ("certificate", ("1", "5", ""), "critical-0"),
        ("watches", ("5 # x", "9", ""), "warning-0"),
        ("watches", ("10,000", "", ""), "warning-0"),
        ("watches", ("1\n[access]", "", ""), "warning-0"),
        ("watches", ("", "", ""), "warning-0"),
        ("watches", ("1", "", "1M"), "for-0"),
        ("heap", ("101", "", ""), "warning-0"),
        ("disk-use", ("1 GiB / 2", "", ""), "warning-0"),
        ("watches", ("1" * 41, "", ""), "warning-0"),
    ],
)
def test_invalid_field_is_named(home, rule, fields, wrong):
    form = RuleForm(home.config, rule_options()[rule], [Line("*", True, *fields)], "")
    assert list(form.find_problems()) == [wrong]


def test_files_win_rule_by_rule_and_lend_no_limit(home):
    save(home, "average-latency", all="1 / 2", prod="3 / 4")
    save(home, "heap", all="off")

    home.reload("[rules]\naverage_latency = 50\n")
    assert read(home, "average-latency", "prod", "dev") == [RuleConfig(50, 1000, 60)] * 2
    assert read(home, "heap", "prod") == [None]
    problems = build_form(home, "average-latency", all="1 / 2", prod="off").find_problems()
    assert problems == {"cluster-1": "zkdash.conf:2 sets this, so change it there."}

    home.reload("[rules:x]\nclusters = env=prod\naverage_latency = off\n")
    assert read(home, "average-latency", "prod", "dev") == [None, RuleConfig(1, 2, 60)]
    home.reload("")
    assert read(home, "average-latency", "prod") == [RuleConfig(3, 4, 60)]


def test_second_admin_and_a_full_disk_lose_nothing(home, monkeypatch):
    first, second = (build_form(home, "heap", prod=text).to_edits() for text in ("off", "1"))
    home.config = save_edit(home.config, *first)
    before = home.file.read_text()
    assert "in use" in refusal(save_edit, home.config, *second).problems["name"]

    def fail(_descriptor):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(os, "fsync", fail)
    assert "no space" in refusal(save, home, "heap", all="1", dev="2").problems[""]
    assert home.file.read_text() == before


def test_rule_about_servers_is_saved_for_all_paths_and_outlives_one(home):
    save(home, "znodes", prod="off")
    save(home, "app-behind", prod="off")
    home.add("zookeeper:later", servers="zk1/app")

    assert read(home, "znodes", "prod", "later", "dev") == [None, None, DEFAULTS["znodes"]]
    assert read(home, "app-behind", "prod", "later") == [None, DEFAULTS["app-behind"]]
    assert "same servers" in build_form(home, "znodes", prod="off", later="5").find_problems()["cluster-1"]

    home.remove("zookeeper:prod", anyway=True)
    assert read(home, "znodes", "later") == [None]
    assert "app_behind" not in home.file.read_text()


@pytest.mark.parametrize("text", ["off", "2000000", "1000000 for 1h"])
def test_file_that_relaxes_a_rule_for_one_path_keeps_the_alert_that_both_share(tmp_path, text):
    rules = Home(tmp_path).start(f"{TWO_PATHS}[rules:a]\nznodes = {text}\n[rules:other]\nznodes = off\n")

    assert rules.rules.for_cluster("a") == rules.rules.for_cluster("b") == DEFAULTS
    assert rules.rules.for_cluster("other")["znodes"] is None
    (warning,) = [each for each in rules.warnings if "znodes" in each]
    assert "shares its servers' alerts with b" in warning


def test_file_can_tighten_a_rule_through_one_path_and_turn_it_off_for_all(tmp_path):
    home = Home(tmp_path)
    home.start(f"{TWO_PATHS}[rules:a]\nznodes = 5\n[rules:both]\nclusters = a, b\nheap = off\n")

    assert read(home, "znodes", "a", "b") == [RuleConfig(5, None, 60)] * 2
    assert read(home, "heap", "a", "b") == [None, None]
    assert not [warning for warning in home.config.warnings if "shares" in warning]


def test_rules_follow_a_rename_and_go_with_their_cluster(home):
    save(home, "heap", prod="off")
    home.add("rule:own", path="/a", when="exists", clusters="prod")
    home.add("rule:shared", path="/b", when="exists", clusters="prod, dev")

    home.change("zookeeper:prod", "zookeeper:live", servers="zk1", anyway=True)
    assert read(home, "heap", "live") == [None]

    home.remove("zookeeper:live", anyway=True)
    assert [(rule.name, rule.clusters) for rule in home.start().znode_rules] == [("shared", ("dev",))]
    assert "heap" not in home.file.read_text()


@pytest.mark.gate
@pytest.mark.parametrize(
    "text",
    [
        "[rules]\nheap = off",
        "[rules:x]\nheap = off",
        "[rules:x]\nclusters = *\nheap = 5 / 1",
        "[alerts]\nno_answer = no",
    ],
)
def test_unusable_saved_section_costs_only_itself(home, text):
    save(home, "fsync", all="off")
    home.file.write_text(f"{home.file.read_text()}\n{text}\n")

    config = home.start()
    assert config.saved.faults
    assert config.alerting.no_answer
    assert read(home, "heap", "prod") + read(home, "fsync", "prod") == [DEFAULTS["heap"], None]


def test_upgrade_lets_nobody_change_the_rules_of_clusters_in_files(home):
    home.reload("[zookeeper:own]\nservers = zk9\n")
    assert "zkdash setup" in refusal(save, home, "heap", all="off").problems[""]

    home.reload(f"{ON}[zookeeper:own]\nservers = zk9\n")
    save(home, "heap", all="off")
    assert read(home, "heap", "own") == [None]


def test_heartbeat_merges_with_a_file_unless_that_has_one(home):
    home.reload("[alerts]\nsuspended_for = 9s\n")
    assert "heartbeat_url" in refusal(home.add, "alerts", heartbeat_url="file:///etc/passwd").problems
    alerting = home.add("alerts", heartbeat_url=HOOK).alerting
    assert (alerting.heartbeat_url, alerting.suspended_for_s) == (HOOK, 9)

    config = home.reload("[alerts]\nheartbeat_url = https://own.example/\n")
    assert config.alerting.heartbeat_url == "https://own.example/"
    assert "s3cret" not in str(config.warnings)


@pytest.mark.parametrize(
    ("text", "is_trusted"),
    [
        ("", True),
        ("[zookeeper:own]\nservers = zk9\n", False),
        ("[status:shop]\nclusters = env=prod\n", False),
    ],
)
def test_saved_tags_decide_access_unless_files_have_a_say(home, text, is_trusted):
    assert next(each.is_trusted for each in home.reload(text).clusters if each.name == "prod") is is_trusted


def test_expression_is_saved_whole(home):
    home.add("rule:a", path="/a", when="data matches ERROR #[0-9]+ ;x$")

    expressions = [config.znode_rules[0].condition.expression for config in (home.config, home.start())]
    assert expressions == ["ERROR #[0-9]+ ;x$"] * 2


def test_line_is_in_use_while_it_decides_for_one_path(home):
    home.reload(f"{ON}{TWO_PATHS}[rules:a]\nznodes = off\n")
    save(home, "znodes", a="off")

    assert read(home, "znodes", "a", "b") == [None, None]
    assert not RuleForm.for_saved(home.config, rule_options()["znodes"]).find_file("a")


def test_form_opens_a_limit_that_somebody_has_commented(home):
    home.file.write_text(f"{home.file.read_text()}\n[rules:x]\nclusters = prod  # why\nheap = 70  # see the wiki\n")

    form = RuleForm.for_saved(home.start(), rule_options()["heap"])
    assert [(line.cluster, line.warning) for line in form.lines] == [("*", "80"), ("prod", "70")]


def test_replicas_with_the_same_rules_in_other_files_agree(tmp_path):
    def hash_config(name, listen):
        (tmp_path / name).write_text(f"{TWO_PATHS}[rules]\nheap = off\n")
        return hash_shared_config(load([tmp_path / name], {"HOME": str(tmp_path)}, listen=listen))

    assert hash_config("a.conf", "127.0.0.1:1") == hash_config("b.conf", "127.0.0.1:2")


def test_advice_does_not_offer_the_defaults_as_a_cluster(home):
    (warning,) = home.reload("[zookeeper]\nadmin = off\n[status:shop]\nclusters = gone\n").warnings
    assert warning.endswith("there are prod, dev")
