"""Tags and former names in the configuration, and whose may decide access."""

from __future__ import annotations

import pytest

from tests.support.builders.config import Configured
from zkdash.cli.check import describe

SIGN_IN = "[access]\nsign_in = proxy\nproxy_addresses = 127.0.0.1\n"
FLEET = """
[zookeeper]
servers = zk1
tags = region=eu, env=test
[zookeeper:pay]
tags = env=prod, team=payments  # since the split
[zookeeper:pay-test]
servers = zk2
tags =
  - team=payments
[zookeeper:search]
servers = zk3
tags = env=prod
"""
ACCESS = f"""
[general]
include = conf.d/*.conf
[zookeeper]
servers = zk1
[zookeeper:vault]
tags = env=prod
[zookeeper:demo]
tags = env=test
[grant:testers]
users = *
clusters = env=test
[grant:never-prod]
users = *
role = none
clusters = env=prod
[status:public]
clusters = env=test
public = yes
{SIGN_IN}"""


@pytest.fixture
def configured(tmp_path):
    return Configured(tmp_path)


def list_selected(config):
    """Return what zkdash check says that each section selects."""
    lines = (line.partition(" selects ") for line in describe(config).splitlines())
    return {section: names for section, selects, names in lines if selects}


def test_cluster_inherits_tags_by_key(configured):
    assert [dict(cluster.tags) for cluster in configured(FLEET).clusters] == [
        {"region": "eu", "env": "prod", "team": "payments"},
        {"region": "eu", "env": "test", "team": "payments"},
        {"region": "eu", "env": "prod"},
    ]
    assert "  tags region=eu, env=prod, team=payments\n" in describe(configured(FLEET))


@pytest.mark.gate
@pytest.mark.parametrize(
    "section",
    [
        "[alert:x]\nurl = http://h",
        "[silence:x]\nreason = r\nauthor = a\nends = 2099-01-01T00:00Z",
        "[status:x]",
        "[rule:x]\npath = /a",
        "[rules:x]\nznodes = off",
        f"{SIGN_IN}[grant:x]\nusers = *",
        f"{SIGN_IN}[grant:x]\nusers = *\nrole = none",
    ],
)
def test_every_section_refuses_an_ambiguous_selector_and_warns_of_a_misspelt_one(configured, section):
    fleet = FLEET.replace("tags = env=prod\n", "tags = env=prod, team=search\n")
    text = f"{fleet}{section}\nclusters = "

    assert "clusters = env=prod, test: test may be a name or another value" in configured.error(f"{text}env=prod, test")
    assert "a value of env is missing" in configured.error(f"{text}env=$STAGE", {"STAGE": ""})
    (warning,) = configured(f"{text}env!=prd").warnings
    assert warning.endswith("clusters = env!=prd: prd matches no value of env: did you mean prod?")

    nothing = configured(f"{text}team=payments, cluster=search")
    assert "team=payments, cluster=search matches no cluster" in nothing.warnings[0]
    assert list(list_selected(nothing).values()) == ["no cluster"]

    both = configured(f'{text}{{env="prod", team="payments"}}  # ours')
    assert (both.warnings, list(list_selected(both).values())) == ((), ["pay"])


def test_denial_by_tags_denies_no_cluster_named_like_one_of_its_words(configured):
    config = configured(
        f"{FLEET}[zookeeper:prod]\n{SIGN_IN}[grant:x]\nusers = *\nrole = none\nclusters = env in (x, prod , y)"
    )
    assert (config.access.grants[0].name_patterns, config.access.grants[0].unlikely) == (("pay", "search"), ())


def test_own_thresholds_come_before_those_of_later_and_earlier_selectors(configured):
    rules = configured(f"""{FLEET}
[rules]
znodes = 1
watches = 1
[rules:pay]
average_latency = 4
[rules:production]
clusters = env=prod
znodes = 2
average_latency = 2
outstanding_requests = 2
[rules:payments]
clusters = team=payments
znodes = 3
average_latency = 3
""").rules

    def list_limits(cluster):
        names = ("watches", "outstanding-requests", "znodes", "average-latency")
        return [rules.for_cluster(cluster)[name].warning for name in names]

    assert list_limits("pay") == [1, 2, 3, 4]
    assert list_limits("search") == [1, 2, 2, 2]
    assert "this section is for all clusters" in configured.error(f"{FLEET}[rules]\nclusters = env=prod")
    assert "write names of clusters" in configured.error(f"{FLEET}[rules:x]\nclusters =")


@pytest.mark.parametrize(
    ("included", "denied", "public"),
    [
        ("[zookeeper:new]\ntags = env=test", "vault, new", "demo"),
        ("[zookeeper:new]", "vault, new", "demo"),
        ("[zookeeper:vault]\ntags = env=test", "vault", "demo"),
        ("[zookeeper:vault]\ntags =", "vault", "demo"),
        ("[zookeeper]\ntags = env=test\n[zookeeper:new]", "vault, demo, new", "no cluster"),
        ("[access]\ntrust_included_tags = yes\n[zookeeper:vault]\ntags = env=test", "vault", "demo"),
    ],
)
def test_included_file_neither_escapes_a_denial_nor_makes_a_cluster_public(configured, included, denied, public):
    configured.file(included, "conf.d/team.conf")
    config = configured(ACCESS)

    assert list_selected(config) == {"[grant:testers]": public, "[grant:never-prod]": denied, "[status:public]": public}
    assert any("write [access] trust_included_tags = yes in the main" in warning for warning in config.warnings)


@pytest.mark.parametrize(
    "included",
    ["[grant:never-prod]\nusers = nobody", "[grant:never-prod]\npaths = /a", "[status:public]\nclusters = *"],
)
def test_included_file_cannot_change_a_denial_or_page_by_tags(configured, included):
    configured.file(included, "conf.d/team.conf")
    assert "conf.d/team.conf:2" in configured.error(ACCESS)
    assert configured.errors(f"{ACCESS}trust_included_tags = yes") == []

    by_names = ACCESS.replace("clusters = env=prod", "clusters = vault").replace(
        "clusters = env=test", "clusters = demo"
    )
    warning, *after_trust = configured(by_names).warnings
    assert "an included file changes a" in warning
    assert list(configured(f"{by_names}trust_included_tags = yes").warnings) == after_trust
    assert ["this replaces" in each for each in after_trust] == ([True] if "users" in included else [])


def test_main_configuration_can_trust_included_tags(configured):
    configured.file("[zookeeper:new]\ntags = env=test", "conf.d/team.conf")
    config = configured(f"{ACCESS}trust_included_tags = yes")

    assert list_selected(config) == {
        "[grant:testers]": "demo, new",
        "[grant:never-prod]": "vault",
        "[status:public]": "demo, new",
    }
    assert config.warnings == ()


def test_included_file_that_only_changes_other_options_leaves_tags_trusted(configured):
    configured.file("[zookeeper:demo]\nsession_timeout = 5s", "conf.d/team.conf")
    assert list_selected(configured(ACCESS))["[status:public]"] == "demo"


def test_included_former_name_makes_no_cluster_public(configured):
    configured.file("[zookeeper:vault]\nformer_name = shop-1", "conf.d/team.conf")
    config = configured(f"{ACCESS}[status:shops]\nclusters = shop-*\npublic = yes")
    assert list_selected(config)["[status:shops]"] == "no cluster"


def test_former_name_keeps_routes_thresholds_and_denials_but_no_grant_by_pattern(configured):
    config = configured(f"""{SIGN_IN}
[zookeeper:prod-orders]
servers = zk1
former_name = dev-orders
[alert:pager]
url = http://h
clusters = dev-*
[rules:dev-orders]
znodes = 7
[grant:named]
users = *
clusters = dev-orders
[grant:developers]
users = *
clusters = dev-*
[grant:guests]
users = *
role = none
clusters = dev-*
""")

    assert list_selected(config) == {
        "[grant:named]": "prod-orders",
        "[grant:developers]": "no cluster",
        "[grant:guests]": "prod-orders",
        "[alert:pager]": "prod-orders",
    }
    assert config.rules.for_cluster("prod-orders")["znodes"].warning == 7
    warnings = "\n".join(config.warnings)
    assert "[grant:guests] clusters = dev-*: only a former name selects prod-orders" in warnings
    assert "[grant:developers] clusters = dev-*: since its rename, this doesn't select prod-orders" in warnings


@pytest.mark.parametrize(
    ("selector", "selected_by", "warning_count"),
    [
        ("cluster!=dev-*", {"alert:x", "grant:deny"}, 2),
        ('cluster!~"dev-.*"', {"alert:x", "grant:deny"}, 2),
        ("cluster!=dev-orders", set(), 4),
        ("cluster=dev-orders, env=prod", {"alert:x", "grant:deny", "grant:allow", "status:x"}, 4),
        ("prod-*", {"alert:x", "grant:deny", "grant:allow", "status:x"}, 0),
    ],
)
def test_rename_never_lifts_a_denial_or_an_exclusion_from_access(configured, selector, selected_by, warning_count):
    sections = (
        "[alert:x]\nurl = http://h",
        "[grant:deny]\nusers = *\nrole = none",
        "[grant:allow]\nusers = *",
        "[status:x]\npublic = yes",
    )
    cluster = "[zookeeper:prod-orders]\nservers = zk1\ntags = env=prod\nformer_name = dev-orders\n"
    config = configured(cluster + SIGN_IN + "".join(f"{section}\nclusters = {selector}\n" for section in sections))

    assert {section.strip("[]") for section, names in list_selected(config).items() if "prod" in names} == selected_by
    assert len([warning for warning in config.warnings if "only a former name" in warning]) == warning_count


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("[zookeeper:a]\nformer_name = b\n[zookeeper:b]", "b is in use, so it can't be a former name"),
        ("[zookeeper:a]\nformer_name = a", "a is in use"),
        ("[zookeeper:a]\nformer_name = c\n[zookeeper:b]\nformer_name = c", "c is already a former name of a"),
        ("former_name = c\n[zookeeper:a]", "write it in the [zookeeper:NAME] of the renamed cluster"),
        ("[zookeeper:a]\nformer_name = b*", "a name has 1 to 100 letters"),
    ],
)
def test_invalid_former_name_is_an_error(configured, text, error):
    assert error in configured.error(f"[zookeeper]\nservers = zk1\n{text}")


VAULT_AND_LAB = "[zookeeper]\nservers = zk1\n[zookeeper:vault]\ntags = env=prod\n[zookeeper:lab]\ntags = env=dev\n"
DENIAL = "[grant:x]\nusers = *\nrole = none"


@pytest.mark.parametrize("selector", ["*, !vault", "*, !V*", "env!=Prod", "Env notin (prod)", 'env!~"PROD"'])
def test_slip_in_an_exclusion_shows_less(configured, selector):
    sections = (
        "[grant:x]\nusers = *",
        "[status:x]\npublic = yes",
        "[view:x]\nsecret = 3f9a1c7e5b2d8046f1e9c3a7b5d20864",
    )
    config = configured(VAULT_AND_LAB + SIGN_IN + "".join(f"{each}\nclusters = {selector}\n" for each in sections))

    assert list(list_selected(config).values()) == ["lab"] * 3
    assert [config.access.grants[0].covers_name(name) for name in ("vault", "lab")] == [False, True]
    assert len(config.warnings) == 3


@pytest.mark.parametrize(
    ("section", "selector", "tags", "selected", "warning"),
    [
        (DENIAL, "env=prod", "env=Prod", "vault, new", "only in upper and lower case"),
        (DENIAL, "env=prod", "ENV=prod", "vault, new", "only in upper and lower case"),
        (DENIAL, "env!=dev", "env=Dev", "vault, new", "only in upper and lower case"),
        (DENIAL, "*, -lab", "", "vault, lab, new", "write cluster!=lab"),
        (DENIAL, "*, ! lab", "", "vault, lab, new", "write cluster!=NAME"),
        (DENIAL, "*, !lab", "", "vault, lab, new", "write cluster!=lab"),
        (DENIAL, "env=prod", "evn=prod", "vault", "doesn't deny new, whose tag env is missing"),
        (DENIAL, "env=prod", "env=prd", "vault", "doesn't deny new"),
        (DENIAL, "env=prod", "env=production", "vault", "doesn't deny new"),
        (DENIAL, "env=prod", "env=preprod", "vault", ""),
        (DENIAL, "env=prod, cluster=v*", "", "vault", ""),
        (DENIAL, "env=*", "", "vault, lab", ""),
        ("[grant:x]\nusers = *", "env=dev", "env=Dev", "lab", "only in upper and lower case"),
        ("[grant:x]\nusers = *", "env=dev", "", "lab", ""),
        ("[grant:x]\nusers = *", "env!=prod", "", "lab, new", "includes new, whose tag env is missing"),
        ("[grant:x]\nusers = *", 'env!~"pr*"', "env=dev", "vault, lab, new", "excludes no cluster"),
        ("[grant:x]\nusers = *", "env!=prod or env!=dev", "env=dev", "vault, lab, new", "write env!=prod, env!=dev"),
        ("[alert:x]\nurl = http://h", "env=prod", "env=Prod", "vault", "only in upper and lower case"),
        ("[alert:x]\nurl = http://h", "env!=prod", "", "lab, new", ""),
    ],
)
def test_likely_slip_gets_one_warning(configured, section, selector, tags, selected, warning):
    access = f"{SIGN_IN}[grant:all]\nusers = *\n"
    config = configured(f"{VAULT_AND_LAB}[zookeeper:new]\ntags = {tags}\n{access}{section}\nclusters = {selector}")

    assert list(list_selected(config).values()) == [selected]
    assert [warning in each for each in config.warnings] == ([True] if warning else [])


@pytest.mark.parametrize(
    "line", ["clusters = dev-*", "label = dev-*", "clusters = cluster=dev-* or {cluster=dev-a, x=*}"]
)
def test_silence_loses_each_renamed_cluster_with_a_warning(configured, line):
    clusters = "".join(f"[zookeeper:prod-{name}]\nservers = zk1\nformer_name = dev-{name}\n" for name in "ab")
    config = configured(f"{clusters}[silence:x]\nreason = r\nauthor = a\nends = 2099-01-01T00:00Z\n{line}")

    assert list_selected(config) == {"[silence:x]": "no cluster"}
    assert sum("since its rename" in warning for warning in config.warnings) == 2


@pytest.mark.parametrize(
    ("written", "selector", "meaning"),
    [
        ("env=prod ; team=payments", "env=prod, team=payments", "a condition"),
        ("env=prod ; team in (payments, search)", "env=prod", "a comment"),
        ("pay ; was env=prod", "pay", "a comment"),
        ("pay ; the important one", "pay", None),
        ("env=prod; team=payments", "env=prod, team=payments", None),
        ("env=prod  # and ; team=payments", "env=prod", None),
    ],
)
def test_semicolon_before_a_condition_keeps_its_meaning_with_a_warning(configured, written, selector, meaning):
    config = configured(f"{FLEET}[alert:ops]\nurl = http://h\nclusters = {written}\n")
    warnings = [str(warning) for warning in config.warnings if "is read as" in str(warning)]
    assert config.alerts[0].clusters == (selector,)
    assert [f"is read as {meaning}:" in warning for warning in warnings] == ([True] if meaning else [])
