"""What the form of a rule says about stock servers, and about its default."""

from dataclasses import replace

import pytest

from tests.config.test_saved import ON, Home
from tests.support.network.http import OUR_FORM
from tests.support.website.charted import record_history
from tests.support.website.html import Page
from tests.support.website.site import READS, running_site
from zkdash.config.rules import RulesConfig, ZnodeRuleConfig, default_rule_settings, parse_znode_condition
from zkdash.features.alerts.rule_limits import describe_znode_limits


@pytest.fixture(scope="module")
async def shared_site(tmp_path_factory):
    home = Home(tmp_path_factory.mktemp("home"))
    home.start()
    async with running_site(tmp_path_factory.mktemp("site"), "stock") as site:
        site.platform.config = replace(site.platform.config, saved=home.config.saved, origin=home.config.origin)
        await record_history(site, "stock", 1, has_only_srvr=True)
        yield site


@READS
@pytest.mark.parametrize(
    ("rule", "limit"),
    [("znodes", ""), ("average-latency", "Can't fire in stock"), ("sessions-lost", "Can't fire without dump")],
)
async def test_form_says_if_stock_servers_cannot_fire_a_rule(shared_site, rule, limit):
    text = Page(await shared_site.text(f"/alerts/rules/{rule}")).line
    assert "Save rule" in text
    assert limit in text
    assert ("Can't fire" in text) is bool(limit)
    assert "Reset" not in text


@READS
async def test_note_on_a_rule_that_notifies_nobody_is_set_apart(shared_site, monkeypatch):
    config = replace(shared_site.platform.config, rules=RulesConfig(default_rule_settings(), {}))
    monkeypatch.setattr(shared_site.platform, "config", config)
    assert "Notifies: Nobody By default" in Page(await shared_site.text("/alerts/rules/unstable")).line


@pytest.mark.parametrize(
    ("when", "limit"),
    [("children < 1", "< 1 child"), ("children > 2", "> 2 children"), ("znodes < 1", "< 1 znode")],
)
def test_limit_of_one_is_singular(when, limit):
    rule = ZnodeRuleConfig("pay", "/pay", parse_znode_condition(when))
    assert list(describe_znode_limits(rule).by_severity.values()) == [limit]


@pytest.mark.parametrize(
    ("path", "fields"),
    [
        ("/alerts/receivers/new", {"url": "http://127.0.0.1:1/hook", "send": "critical"}),
        ("/alerts/znode-rule", {"path": "/pay", "kind": "missing", "severity": "critical", "for": "1m"}),
    ],
)
async def test_unknown_cluster_keeps_its_spelling_at_the_start_of_a_sentence(tmp_path, path, fields):
    home = Home(tmp_path)
    home.start(f"{ON}[zookeeper:prod]\nservers = zk1\nadmin = off\n")
    form = {"action": "save", "name": "pay", "choose": "pattern", "pattern": "gamma", **fields}
    async with running_site(tmp_path, "prod") as site:
        site.platform.config = replace(site.platform.config, saved=home.config.saved, origin=home.config.origin)
        site.platform.change_config = lambda change: change(home.config)
        async with site.client.post(path, data=form, headers=OUR_FORM) as response:
            assert "gamma matches no cluster" in await response.text()
