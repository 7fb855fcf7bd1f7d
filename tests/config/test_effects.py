"""Lines of configuration, judged by what they do: who gets in, what is masked, and which route gets an alert."""

from __future__ import annotations

import json
import re

import pytest

from tests.support.builders.config import Configured
from tests.support.builders.effects import Effect
from zkdash.access.sharing import hash_masking_rules
from zkdash.cli.check import describe
from zkdash.common.events import Severity
from zkdash.config.masking import DEFAULT_FIELDS
from zkdash.znodes.masking.fields import FieldNames
from zkdash.znodes.masking.rules import compile_rules

CLUSTERS = "[zookeeper:prod]\nservers = zk1\n[zookeeper:dev]\nservers = zk2\n"
PROXY = "[access] | sign_in = proxy | proxy_addresses = 127.0.0.1"
GRANT = f"{PROXY} | [grant:g]"
GOOGLE = (
    "[web] | public_url = https://zk.example.com | [access] | sign_in = oidc | issuer = https://accounts.google.com"
    " | client_id = zkdash | [grant:g]"
)
DENIAL = f"{PROXY} | [grant:all] | users = * | [grant:no] | role = none"
ROUTE = "[alert:team] | url = http://hooks.example.com/a"
CHAT = "[alert:chat] | url = http://hooks.example.com/b"
SILENCE = f"{ROUTE} | [silence:s] | reason = work | author = ada | ends = 2099-01-01T00:00Z"
VIEW = "[view:v] | secret = 9f2c41d87be05a63c1f7e48d20b9a5364ce81f07 | clusters = *"
KAFKA = "[zookeeper:kafka] | servers = zk1/kafka"
USUAL = ", ".join(DEFAULT_FIELDS)


@pytest.fixture
def load(tmp_path):
    def load(text):
        """Lines are separated by " | ", and each FILE begins another included file."""
        configured = Configured(tmp_path)
        main, *included = text.replace(" | ", "\n").split("FILE")
        for number, part in enumerate(included):
            configured.file(part, f"conf.d/{number}.conf")
        include = "[general]\ninclude = conf.d/*.conf\n" if included else ""
        return Effect(configured(include + ("" if "servers =" in text else CLUSTERS) + main))

    return load


@pytest.mark.gate
@pytest.mark.parametrize(
    ("fields", "masked", "readable"),
    [
        ("pin", ["pin", "password", "clientSecret", "API_KEY_2"], ["name", "password_file"]),
        ("!partition_token", ["password", "page_token"], ["partition_token"]),
        ("last_name, *_file", ["last_name", "user.lastName", "tax_file", "password"], ["first_name"]),
        (f"{USUAL}, last_name, cardNumber", ["last_name", "user.last_name", "shop.cardNumber"], ["secret_name"]),
        (f"{USUAL}, !db.auth, !psk", ["auth"], ["db.auth", "psk"]),
        (USUAL.replace(" *token,", ""), ["password"], ["page_token"]),
        ("!*", [], ["password", "passwort"]),
        ("", ["password"], ["name"]),
        ("*password*, pin", ["pin", "password_file", "client_secret"], ["name"]),
        (
            USUAL,
            ["API_KEY_SHOP", "tokenValue", "Passwort", "senha", "数据库密码", "ПАРОЛЬ"],
            ["api_key_name", "API_KEY_URL", "resenha"],
        ),
        (USUAL, ["db.contraseña", "motDePasse", "पासवर्ड", "كلمة_المرور", "パスワード", "비밀번호"], ["apiVersion"]),
        ("pin", ["apiKeyShop", "heslo"], ["token_type"]),
        ("!passwort", ["kennwort"], ["passwort"]),
        (
            "pin, cardNumber, !*token | FILE[masking] | fields = iban",
            ["pin", "card_number", "iban", "a_token"],
            ["name"],
        ),
        (f"{USUAL} | FILE[masking] | fields = iban", ["iban", "password"], ["password_file"]),
        (
            "cardNumber",
            ["cardNumber", "cardnumber", "card_number", "CARD-NUMBER", "shop.card_number"],
            ["card", "number"],
        ),
        ("card-number, tax.id", ["card-number", "cardNumber", "tax.id", "taxId"], ["id"]),
        ("[cC]ardPIN*, x[a-c]y", ["cardPIN", "card_pin_2", "xby"], ["x_y"]),
        ("*cardNumber, !giftCardNumber", ["my_card_number"], ["giftCardNumber", "gift_card_number"]),
        (f"{USUAL}, lastName", ["lastName", "last_name"], ["first_name"]),
        ("card_number, taxId, !cardNumber", ["card_number"], ["cardNumber"]),
        ("taxId, !partitionToken", ["page_token"], ["partitionToken", "partition_token"]),
    ],
    ids=lambda value: value[-24:] if isinstance(value, str) else "",
)
def test_own_fields_add_to_the_usual_ones_unless_they_are_an_edited_copy(load, fields, masked, readable):
    effect = load(f"[masking] | fields = {fields}")
    for to_data in (lambda name: json.dumps({name: "MARKER"}), lambda name: f"{name}=MARKER"):
        assert [name for name in masked + readable if effect.masks(to_data(name))] == masked
    assert effect.config.warnings == ()


@pytest.mark.gate
@pytest.mark.parametrize(
    ("paths", "masked", "readable"),
    [
        ("/vault", ["/vault", "/vault/db/a"], ["/vaulted", "/a/vault"]),
        ("/tenants/*/billing", ["/tenants/a/billing/card"], ["/tenants/a/billings"]),
        ("/vault/*", ["/vault/a/b"], ["/vault"]),
        ("/", ["/", "/a/b"], []),
        ("/vault | FILE[masking] | paths = /cards | FILE[masking] | paths =", ["/vault/db", "/cards"], ["/a"]),
        (f"/kafka/a/* | {KAFKA}", ["/a/b", "/kafka/a/b"], ["/a", "/b"]),
        (f"`/kafka/a` | {KAFKA}", ["/kafka/a"], ["/a"]),
    ],
)
def test_masked_path_includes_its_subtree(load, paths, masked, readable):
    effect = load(f"[masking] | paths = {paths}")
    assert [path for path in masked + readable if effect.masks(path=path)] == masked


@pytest.mark.parametrize(
    ("line", "hash_in_1_6"), [("paths = /vault", "663f57837877"), ("fields = pin", "6ce6694e6634")]
)
def test_snapshots_of_released_versions_still_recognise_their_masking(load, line, hash_in_1_6):
    assert hash_masking_rules(load(f"[masking] | {line}").config.masking).startswith(hash_in_1_6)


def test_further_spellings_end_no_snapshot(load):
    assert hash_masking_rules(load("[masking] | fields = cardNumber").config.masking).startswith("e74d22db6445")


def test_own_field_hides_values_that_a_usual_one_would_show(load):
    rules = compile_rules(load("[masking] | fields = backupTokens").config.masking)
    assert rules.find_rule_of_name("backup_tokens").hides("123456")


def test_another_spelling_hides_more_but_never_less():
    names = FieldNames(["*_tokens"], respelled=["backup_token", "card_pin"])
    assert names.find_rule("backup_tokens").hides("123456")  # as a plural, the other rule would show a number
    assert names.find_rule("card_pins").hides("1234, 5678")


@pytest.mark.parametrize(
    ("lines", "admitted", "refused"),
    [
        ("users = *, !eve", ["ada:"], ["eve:", "EVE:ops"]),
        ("users = *, !ext-*, ext-bob", ["ada:", "ext-bob:"], ["ext-eve:"]),
        ("users = *, -eve", ["ada:"], ["eve:"]),
        ("users = * except eve, fay", ["ada:"], ["eve:", "fay:"]),
        ("users = * but eve", ["ada:"], ["eve:"]),
        ("users = *, \N{EN DASH}eve, ^fay", ["ada:"], ["eve:", "fay:"]),
        ("users = *, ! eve", ["ada:"], ["eve:"]),
        ("users = ada, `-eve`, `not`, bob", ["ada:", "-eve:", "not:", "bob:"], ["eve:"]),
        ('groups = staff, !"Ext Staff"', ["ada:staff"], ["eve:staff,Ext Staff"]),
        ("users = *, bob | groups = staff", ["ada:staff", "bob:"], ["eve:sales"]),
        ("users = * | groups = *", ["ada:", "bob:ops"], []),
        ("groups = *", ["ada:ops"], ["bob:"]),
        ("groups = ops | users = !eve", ["ada:ops"], ["eve:ops", "bob:"]),
        ("users = * | groups = !ext", ["ada:ops", "ada:ex-ext"], ["eve:ext", "eve:ops;ext", "eve:CN=ext,DC=corp"]),
        ('groups = staff, "!Ext Staff"', ["ada:staff"], ["eve:staff,Ext Staff"]),
        ("users = ada | groups = staff, !ext", ["ada:ext", "bob:staff"], ["eve:staff,ext"]),
        ("groups = !Admins", ["ada:!Admins,Admins"], ["eve:sales", "eve:Admins"]),
        ("groups = !Admins, Admins", ["ada:!Admins", "bob:Admins"], ["eve:sales"]),
        ("groups = OU=Platform,DC=corp", ["ada:CN=a,OU=Platform,DC=corp"], ["eve:CN=a,OU=Sales,DC=corp"]),
        ("groups = CN=ops,OU=Groups", ["ada:CN=ops,OU=Groups"], ["eve:CN=sales,OU=Groups"]),
        ("groups = gid=7,ou=groups,o=corp", ["ada:gid=7,ou=groups,o=corp"], ["eve:gid=8,ou=groups,o=corp"]),
        ("groups = CN=ops,OU=Groups, |   DC=corp", ["ada:CN=ops,DC=corp"], ["eve:CN=sales,OU=Groups,DC=corp"]),
        ("groups = CN=a,OU=G,DC=corp, !CN=b,OU=G,DC=corp", ["ada:CN=a"], ["eve:CN=a,CN=b", "eve:OU=G,DC=corp"]),
        ("groups = OU=A,DC=corp, OU=B,DC=corp", ["ada:OU=A", "bob:OU=B"], ["eve:OU=C,DC=corp"]),
        ("groups = CN=a,OU=Groups, CN=b,OU=Groups", ["ada:CN=a", "bob:CN=b"], ["eve:CN=c,OU=Groups"]),
        ("groups = CN=a,OU=Groups, OU=Support", ["ada:CN=a", "bob:OU=Support"], ["eve:CN=c,OU=Groups"]),
        ("groups = cn=a,o=corp,l=Berlin,c=DE", ["ada:cn=a"], ["eve:cn=b,o=corp,l=Berlin,c=DE"]),
        ("groups = cn=a,o=corp,ou=groups", ["ada:cn=a"], ["eve:cn=b,o=corp,ou=groups"]),
        ("groups = OU=Platform, OU=Support", ["ada:OU=Platform", "bob:OU=Support"], ["eve:OU=Sales"]),
        ("groups = DC=corp, DC=partner", ["ada:DC=corp", "bob:DC=partner"], ["eve:DC=other"]),
    ],
)
def test_grant_admits_those_who_were_meant(load, lines, admitted, refused):
    effect = load(f"{GRANT} | {lines}")
    assert [person for person in admitted + refused if effect.lets_read(*person.split(":"))] == admitted


def test_relative_ldap_name_with_spaces_has_a_warning(load):
    assert "two ways" in load(f"{GRANT} | groups = CN=ops, OU=Groups").config.warnings[0]


def test_user_with_a_whole_ldap_name_can_be_left_out(load):
    effect = load(f"{GRANT} | users = *, `!uid=eve,dc=corp`")
    assert (effect.lets_read("uid=ada,dc=corp"), effect.lets_read("uid=eve,dc=corp")) == (True, False)


def test_denial_has_no_exceptions(load):
    effect = load(f"{DENIAL} | users = *, !ada")
    assert not effect.lets_read("eve")
    assert not effect.lets_read("ada")


@pytest.mark.parametrize(
    ("lines", "is_denied"), [("groups = *", True), ("groups = !ops", True), ("groups = `!ops`", False)]
)
def test_doubtful_denial_covers_those_without_groups(load, lines, is_denied):
    assert load(f"{DENIAL} | {lines}").denies("bob") == is_denied


@pytest.mark.parametrize(
    ("earlier", "later", "denied"),
    [
        ("users = bob | paths = /a", "role = none | users = eve | paths = /b", ["bob/a", "eve/b"]),
        ("users = bob | paths = /a", "role = none | users = eve", ["bob/a", "eve/a", "eve/b"]),
        ("users = bob | paths = /a", "role = viewer | users = eve", ["bob/a"]),
        ("users = bob | paths = /a", "users = eve", ["bob/a", "eve/a"]),
        ("paths = /a", "users = eve", ["eve/a"]),
        ("users = bob | paths = no path", "paths = /b", ["bob/b"]),
    ],
)
def test_denial_outlasts_a_section_with_its_name_in_a_folder(load, earlier, later, denied):
    for first_file in ("", "FILE"):
        effect = load(f"{PROXY} | {first_file}[grant:no] | role = none | {earlier} | FILE[grant:no] | {later}")
        asked = [(user, path) for user in ("bob", "eve") for path in ("/a", "/b")]
        assert [user + path for user, path in asked if effect.denies(user, path=path)] == denied


@pytest.mark.parametrize(("role", "is_kept"), [("none", True), ("viewer", False)])
def test_warning_of_merged_grants_says_if_a_denial_stays(load, role, is_kept):
    warning = load(f"{GRANT} | role = {role} | users = bob | FILE[grant:g] | users = eve").config.warnings[-1]
    assert ("The denial also applies" in warning) == is_kept


def test_excepted_path_takes_the_access_of_the_path_above_it(load):
    effect = load(f"{GRANT} | users = * | paths = /a, /b |   !/a/keys | {VIEW} | paths = /a |   !/a/keys")
    assert [effect.lets_read("eve", path=path) for path in ("/a/keys", "/b")] == [False, True]
    assert "/a" not in effect.config.sharing.views[0].paths


def test_denial_covers_other_capitals_unless_a_cluster_has_its_own(load):
    effect = load(f"{DENIAL} | users = * | clusters = Prod")
    assert (effect.lets_read("eve"), effect.lets_read("eve", cluster="dev"), effect.config.warnings) == (
        False,
        True,
        (),
    )
    assert load(f"{CLUSTERS}[zookeeper:Prod] | servers = zk3 | {DENIAL} | users = * | clusters = Prod").lets_read("eve")


def test_denial_with_only_an_excepted_cluster_covers_the_others(load):
    effect = load(f"{DENIAL} | users = * | clusters = !dev")
    assert (effect.lets_read("eve"), effect.lets_read("eve", cluster="dev")) == (False, True)


def test_empty_clusters_deny_all_and_grant_none(load):
    denied = load(f"{DENIAL} | users = eve | clusters =")
    assert (denied.lets_read("eve"), denied.lets_read("ada")) == (False, True)
    assert ["all clusters are denied" in warning for warning in denied.config.warnings] == [True]

    granted = load(f"{GRANT} | users = eve | clusters =")
    assert not granted.lets_read("eve")
    assert "(empty) matches no cluster" in granted.config.warnings[0]


def test_denied_path_that_begins_with_that_of_a_cluster_is_only_read_anew_there(load):
    effect = load(f"{CLUSTERS}{KAFKA} | {DENIAL} | users = eve | paths = /kafka/config")
    asked = [
        ("eve", "kafka", "/config"),
        ("eve", "prod", "/kafka/config"),
        ("eve", "prod", "/config"),
        ("ada", "kafka", "/config"),
    ]
    assert [effect.lets_read(user, "", cluster, path) for user, cluster, path in asked] == [False, False, True, True]
    assert effect.config.warnings == ()


@pytest.mark.parametrize(("users", "is_admitted"), [("*", False), ("*@*", False), ("*@example.com", True)])
def test_star_admits_nobody_where_anybody_gets_an_account(load, users, is_admitted):
    assert load(f"{GOOGLE} | users = {users}").lets_read("eve@example.com") == is_admitted
    assert load(f"{GOOGLE.replace('accounts.google', 'sso.example')} | users = {users}").lets_read("eve@example.com")


@pytest.mark.parametrize(
    ("text", "is_warned"),
    [
        (f"{GOOGLE} | users = * | role = admin", True),
        (f"{GOOGLE} | users = *, ada@example.com | role = admin", False),
        (f"{DENIAL} | groups = * | clusters = prod | [grant:admins] | users = ada | role = admin", True),
        (f"{DENIAL} | groups = * | paths = /a | [grant:admins] | users = ada | role = admin", False),
    ],
)
def test_start_says_how_to_get_an_admin_if_a_doubtful_line_leaves_none(load, text, is_warned):
    assert any("nobody is an admin" in warning for warning in load(text).config.warnings) == is_warned


@pytest.mark.parametrize(
    ("denied", "clusters", "shown"),
    [
        ("prod", "*", ["dev"]),
        ("prod", "prod, dev", ["prod", "dev"]),
        ("prod, dev", "*, dev", ["dev"]),
        ("*", "*", ["prod", "dev"]),
    ],
)
def test_view_of_all_clusters_hides_those_that_are_denied_to_some_people(load, denied, clusters, shown):
    effect = load(f"{DENIAL} | groups = ext | clusters = {denied} | {VIEW.removesuffix('*')}{clusters}")
    assert effect.list_clusters_of_view() == shown
    assert ("[view:v] hides prod," in describe(effect.config)) == ("prod" not in shown)
    assert effect.config.warnings == ()


def test_admins_hear_of_missing_groups_if_a_grant_excepts_one(load):
    assert load(f"{GRANT} | users = * | groups = !ext").config.access.denies_groups
    assert not load(f"{GRANT} | groups = ops").config.access.denies_groups


def test_silence_leaves_out_its_exceptions(load):
    effect = load(f"{SILENCE} | rules = *, !lost")
    assert (effect.list_routes("lost"), effect.list_routes("server-down")) == (["team"], [])
    assert effect.config.warnings == ()

    effect = load(f"{SILENCE} | subjects = *, !zk1:*, !(none)")
    routes = [effect.list_routes("server-down", subject=subject) for subject in ("zk1:2181", "", "zk2:2181")]
    assert routes == [["team"], ["team"], []]


@pytest.mark.parametrize(
    ("lines", "severities"),
    [
        ("on = WARNING", "critical, warning"),
        ("on = LOST, warning, RECOVERED", "critical, warning"),
        ("on = WARNING | severity = warning", "warning"),
        ("on = CRITICAL", "critical"),
        ("on = LOST, INFO", "info"),
    ],
)
def test_route_for_warnings_gets_what_is_worse_unless_its_severity_says_no(load, lines, severities):
    config = load(f"{ROUTE} | {lines}").config
    assert {each for each in Severity if config.alerts[0].asks_for("data-lost", each)} == set(severities.split(", "))
    assert config.warnings == ()


@pytest.mark.parametrize(("line", "is_sent"), [("", True), ("severity = warning", False)])
def test_default_route_gets_a_znode_rule_unless_that_has_a_lower_severity(load, line, is_sent):
    effect = load(f"{ROUTE} | [rule:r] | path = /a | {line}")
    assert (("rule:r", "team gets critical znode of prod") in effect.list_facts()) == is_sent
    assert effect.config.warnings == ()


@pytest.mark.parametrize(
    ("lines", "rule", "limits"),
    [
        ("average_latency = 50", "average-latency", (50, 1000)),
        ("average_latency = 2000 for 2m", "average-latency", (2000, 2000)),
        ("average_latency = 50 / off", "average-latency", (50, None)),
        ("certificate = 30", "certificate", (30, 3)),
        ("certificate = 2", "certificate", (2, 2)),
        ("znodes = 5000", "znodes", (5000, None)),
        ("average_latency = 50 / 500 | [rules:prod] | average_latency = 60", "average-latency", (60, 500)),
        ("average_latency = 50 / off | [rules:prod] | average_latency = 60", "average-latency", (60, None)),
        ("average_latency = off | [rules:prod] | average_latency = 60", "average-latency", (60, 1000)),
        ("[rules:all] | clusters = * | znodes = 5 / 9 | [rules:prod] | znodes = 7", "znodes", (7, 9)),
        ("[rules:dev] | znodes = 5 / 9 | [rules:prod] | znodes = 7", "znodes", (7, None)),
    ],
)
def test_single_limit_keeps_the_critical_one_that_it_overrides(load, lines, rule, limits):
    config = load(f"[rules] | {lines}").config
    settings = config.rules.for_cluster("prod")[rule]
    assert (settings.warning, settings.critical, config.warnings) == (*limits, ())


LOSSES = [
    # the configuration, a part of the warning, and the replacements in it that the warning offers
    (
        "[zookeeper] | servers = a | [zookeeper:b] | servers = b | former_name = zookeeper",
        "another cluster has the name zookeeper",
        ["[zookeeper]>[zookeeper:a]", "servers = a | >"],
    ),
    (
        "FILE[zookeeper:p] | servers = a | FILE[zookeeper:p] | servers = b",
        "watched as p.duplicate-0",
        [":p] | servers = b>:q] | servers = b", "servers = a | >"],
    ),
    (f"FILE{ROUTE} | FILE{ROUTE}2", "url = (hidden): both", [f"FILE{ROUTE} | >"]),
    (f"{PROXY} | FILE[grant:t] | groups = a | FILE[grant:t] | users = b", "merged", [":t] | users>:u] | users"]),
    ("[zookeeper:p] | servers = a | FILE[zookeeper:p] | servers = b", "replaces", ["servers = a | >"]),
    ("FILE[zookeeper] | servers = a | FILE[zookeeper] | servers = b", "replaces", ["servers = a | >"]),
    (f"{GRANT} | users = ada | FILE[grant:g] | groups = b", "same role", ["FILE[grant:g]>FILE[grant:h]"]),
    (f"{GRANT} | users = *, !eve | FILE[grant:g] | users = *", "replaces", ["FILE[grant:g]>FILE[grant:h]"]),
    ("[masking] | paths = /a, !/a/b", "! makes no exception", [", !/a/b>"]),
    (f"{DENIAL} | users = * | paths = /a, !/a/b", "should be denied", [", !/a/b>"]),
    (f"{GRANT} | users = *, !uid=b,dc=c", "between backticks", ["!uid=b,dc=c>`!uid=b,dc=c`"]),
    (f"{ROUTE} | severity = warning", "write on = WARNING,", ["= warning>="]),
    (f"{ROUTE} | on = LOST, WARNING | severity = warning", "filters out", ["= warning>= warning, critical"]),
    (f"{ROUTE} | on = LOST | [rule:r] | path = /a | severity = critical", "add znode", ["= critical>= warning"]),
    (f"{GRANT} | users = * | paths = /, !/secrets", "! doesn't hide", [", !/secrets>"]),
    (f"{KAFKA} | [masking] | paths = /kafka", "all values are masked", ["= /kafka>= `/kafka`", "= /kafka>= /a"]),
    (f"{GOOGLE} | users = *", "anybody can get an account", ["= *>= *@example.com"]),
    (f"{VIEW} | paths = /a |   !/a/keys", "! doesn't hide", ["!/a/keys>`/!`"]),
    (f"{DENIAL} | groups = !ops", "no exceptions", ["!ops>sales", "!ops>`!ops`"]),
    (f"{GRANT} | users = * | groups = ops", "only admits those in ops", ["users = * | >", " | groups = ops>"]),
    (f"{GRANT} | users = !eve", "admit nobody", ["!eve>*, !eve"]),
    (f"{GRANT} | groups = OU=a,DC=b", "write `OU=a`, which matches", ["OU=a,DC=b>`OU=a`"]),
    (f"{GRANT} | groups = CN=*,OU=a,DC=b", "CN=* admits everybody", ["CN=*,OU=a,DC=b>CN=ops"]),
    (f"{GRANT} | groups = `CN=*,OU=a,DC=b`", "CN=* admits everybody", ["CN=*,OU=a,DC=b>CN=ops"]),
    (f"{ROUTE} | on = no-leader", "LOST alerts for", ["on =>on = CRITICAL,"]),
    (f"{ROUTE} | clusters = prod | {CHAT} | on = znode", "LOST alerts for dev:", ["= prod>= *"]),
    (f"{ROUTE} | severity = critical, warning", "gets no warnings", [", warning>"]),
    (f"{ROUTE} | on = LOST | [rule:r] | path = /a", "add znode to the on of", ["LOST>LOST, znode"]),
    (f"{SILENCE} | rules = !lost", "silence nothing", ["!lost>*, !lost"]),
]


@pytest.mark.parametrize(("text", "advice", "cures"), LOSSES, ids=[advice for _, advice, _ in LOSSES])
def test_line_that_loses_a_protection_starts_with_a_warning_that_its_advice_ends(load, text, advice, cures):
    (warning,) = load(text).config.warnings
    assert advice in warning
    assert "example.com/" not in warning

    further_line = re.search(r"(?:intended, add|: add|: write) ((?:severity|on) = \w+(?:, (?!or )\w+)*)", warning)
    cured = [text.replace(*cure.split(">")) for cure in cures]
    for each in cured + ([f"{text} | {further_line[1]}"] if further_line else []):
        assert load(each).config.warnings == (), each


@pytest.mark.parametrize("on", ["no-leader", "znode", "server-*, info"])
def test_severity_that_a_warning_offers_changes_nothing_for_the_route(load, on):
    before = load(f"{ROUTE} | on = {on}")
    after = load(f"{ROUTE} | on = {on} | {before.config.warnings[0].partition('intended, add ')[2]}")
    assert after.config.alerts[0].severities
    assert after.list_facts() == before.list_facts()


@pytest.mark.parametrize(
    "text",
    [
        "[zookeeper] | servers = a | [zookeeper:a] | path = /a | [zookeeper:b] | servers = b",
        "[zookeeper] | servers = a | [zookeeper:a] | servers = a",
        f"{ROUTE} | FILE{ROUTE}2",
        f"FILE{ROUTE} | FILE[alert:team] | repeat_interval = 1h",
        f"FILE{ROUTE} | FILE{ROUTE}",
        "[zookeeper] | servers = a | [zookeeper:p] | servers = a | FILE[zookeeper:p] | servers =",
        "[masking] | enabled = no | fields =",
        f"{KAFKA} | [zookeeper:other] | servers = zk2 | [masking] | paths = /kafka/a",
        f"{KAFKA} | [masking] | paths = /kafkaesque",
        f"{KAFKA} | [zookeeper:all] | servers = zk1 | {DENIAL} | users = * | clusters = all | paths = /kafka/a",
        f"{KAFKA} | {GRANT} | users = * | paths = /kafka/a",
        f"{DENIAL} | users = * | groups = ops | paths = /a",
        f"{DENIAL} | users = eve | {VIEW}",
        f"{DENIAL} | groups = ext | clusters = prod | paths = /a | {VIEW} | paths = /",
        f"{ROUTE} | clusters = prod",
        f"{ROUTE} | on = LOST",
        f"{ROUTE} | on = RECOVERED",
        f"{GRANT} | users = *, - eve",
        f"{ROUTE} | on = * | severity = info, warning, critical",
        f"{ROUTE} | {CHAT} | on = WARNING | [rule:r] | path = /a",
        f"{ROUTE} | escalate_after = 1m | escalate_to = chat | clusters = prod | {CHAT} | on = none",
        "[rule:r] | path = /a",
        "[rules] | average_latency = 50 / off | znodes = 5000 | [rules:prod] | average_latency = 60 | fsync = off",
    ],
)
def test_line_that_loses_nothing_has_no_warning(load, text):
    assert load(text).config.warnings == ()


@pytest.mark.parametrize(
    ("on", "advice"), [("r", "on = LOST, CRITICAL, RECOVERED, znode"), ("*, !suspended", "has no exceptions")]
)
def test_advice_on_a_wrong_trigger_neither_drops_the_loss_nor_inverts_it(tmp_path, on, advice):
    text = f"{CLUSTERS}{ROUTE} | on = {on} | [rule:r] | path = /a".replace(" | ", "\n")
    (error,) = Configured(tmp_path).errors(text)
    assert advice in error


def test_check_says_what_each_route_gets_and_whose_loss_reaches_none(load):
    printed = describe(load(f"{ROUTE} | clusters = prod | for = 1m | {CHAT} | on = RECOVERED").config)
    assert "\n  Gets critical alerts and recoveries for prod, once an alert has lasted 1 min.\n" in printed
    assert "\nNo route gets LOST alerts for dev\n" in printed
    assert "No route gets" not in describe(load(ROUTE).config)


@pytest.mark.parametrize(
    ("paths", "hidden"),
    [("/", "/a/b, /c"), ("/a, /a/b/c", "/a/b"), ("/, /c", "/a/b"), ("/a/b", ""), ("/a/b/c", ""), ("/cc", ""), ("", "")],
)
def test_check_says_which_denied_subtrees_a_view_hides(load, paths, hidden):
    config = load(f"{DENIAL} | groups = ext | paths = /a/b, /c | {VIEW} | paths = {paths}").config
    expected = [f"[view:v] hides {hidden}, which [grant:no] denies"] if hidden else []
    assert [line for line in describe(config).splitlines() if "[view:v] hides" in line] == expected


def test_check_names_those_in_the_users_file_to_whom_a_grant_applies(load, tmp_path):
    hashed = "$argon2id$v=19$m=8,t=1,p=1$c2FsdHNhbHQ$aGFzaGhhc2hoYXNoaGFzaA"
    Configured(tmp_path).file(f"ada:{hashed}\nbob:{hashed}:ext\nEve:{hashed}\n", "users").chmod(0o600)
    grant = "[access] | sign_in = basic | users_file = users | [grant:g] | groups = !ext | users = *, "

    config = load(f"{grant}!eve").config
    assert ("  applies to ada\n" in describe(config), config.warnings) == (True, ())
    assert "evee matches no user: did you mean eve?" in load(f"{grant}!evee").config.warnings[0]


@pytest.mark.parametrize(("subjects", "muted"), [("jobs", ["jobs /a", "jobs #1f"]), ("*, !jobs", ["jobs2 /a"])])
def test_silence_that_names_a_rule_or_a_type_means_all_its_subjects(load, subjects, muted):
    effect = load(f"{SILENCE} | subjects = {subjects}")
    assert [each for each in ("jobs /a", "jobs #1f", "jobs2 /a") if not effect.list_routes("znode", each)] == muted
