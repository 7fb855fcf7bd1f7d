"""Paths, names and patterns are read as they are written, and a line with two readings does no harm."""

from __future__ import annotations

import unicodedata

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from tests.support.builders.config import Configured
from tests.support.builders.effects import Effect
from zkdash.access.permissions import sees_no_less
from zkdash.access.sharing import hash_masking_rules
from zkdash.cli.check import describe
from zkdash.config import values
from zkdash.config.access import read_users
from zkdash.config.cleaning import clean_value
from zkdash.config.grammar import format_list, write_item
from zkdash.config.options import Option, option
from zkdash.features.notes.audiences import fingerprint_access
from zkdash.znodes.masking.rules import MaskingRules

ACCESS = "[zookeeper:prod]\nservers = h\n[access]\nsign_in = proxy\nproxy_addresses = 127.0.0.1\n"
GRANT = ACCESS + "[grant:x]\nusers = *\n"
DENIAL = GRANT + "role = none\n"
ALL_EXCEPT = GRANT + "[grant:no]\nrole = none\n"

SIGNS = st.sampled_from(" ,;#/`'\"$*[]-=:|\\“”，、；：\xa0\u200b")
TRAPS = st.sampled_from([", ", " #", " # ", " ; ", ", /", "``", "$a", "a", "b"])
LETTERS = st.characters(exclude_categories=["Cc", "Cs"])
TEXTS = st.lists(SIGNS | TRAPS | LETTERS, min_size=1, max_size=8).map("".join)
PATHS = TEXTS.map("/{}".format).filter(lambda path: not values.path_error(path))
NAMES = TEXTS.map(lambda name: unicodedata.normalize("NFC", name))
SAME_FOLDER = settings(suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow], deadline=None)


@pytest.fixture
def configured(tmp_path):
    return Configured(tmp_path)


@pytest.mark.gate
@SAME_FOLDER
@given(
    paths=st.lists(PATHS, min_size=1, max_size=3, unique=True),
    names=st.lists(NAMES.filter(lambda name: name != "*" and name[0] != "!"), min_size=1, max_size=3, unique=True),
    role=st.sampled_from(["viewer", "none"]),
)
def test_any_path_and_any_name_can_be_written_exactly(configured, paths, names, role):
    config = configured(
        f"{ACCESS}[grant:x]\nrole = {role}\npaths = {format_list(paths, are_patterns=False)}  # why\n"
        f"users = {format_list(names)}\ngroups = {format_list(names)}\n"
        f"[zookeeper:other]\nservers = other\npath = {write_item(paths[0])}\nrecord = {write_item(paths[0])}\n"
        f"[rule:x]\npath = {write_item(paths[0])}  # why\n"
    )

    (grant,) = config.access.grants
    assert (grant.paths, grant.users, grant.groups) == (tuple(paths), tuple(names), tuple(names))
    assert config.clusters[1].path == config.znode_rules[0].path == paths[0]
    assert config.clusters[1].record == (paths[0],)
    assert config.warnings == ()


@pytest.mark.gate
@SAME_FOLDER
@given(st.lists(PATHS | TEXTS.filter(lambda name: "/" not in name), min_size=1, max_size=3))
def test_any_masked_path_can_be_written_exactly(configured, paths):
    patterns = tuple(dict.fromkeys(path.replace("[", "[[]") for path in paths))
    config = configured(f"[masking]\npaths = {format_list(patterns)}\n")
    assert (config.masking.paths, config.warnings) == (patterns, ())


@pytest.mark.parametrize(
    ("written", "granted", "denied"),
    [
        ("/tenants/Acme, Inc", ["/tenants/Acme, Inc"], ["/tenants/Acme, Inc", "/tenants/Acme", "/Inc"]),
        ('"/tenants/Acme, Inc"', ["/tenants/Acme, Inc"], ["/tenants/Acme, Inc", "/tenants/Acme", "/Inc"]),
        ("/配置：生产", ["/配置：生产"], ["/配置：生产", "/配置:生产"]),
        ("/tenants/Acme #2", ["/tenants/Acme #2"], ["/tenants/Acme #2", "/tenants/Acme"]),
        ("/tenants/Acme ; Inc", ["/tenants/Acme ; Inc"], ["/tenants/Acme ; Inc", "/tenants/Acme"]),
        ('/t/The "Best" Inc', ['/t/The "Best" Inc'], ['/t/The "Best" Inc', "/t/The Best Inc"]),
        ("/t/R&D / QA", ["/t/R&D / QA"], ["/t/R&D / QA", "/t/R&D", "/ QA"]),
        ("/t/A /", ["/t/A "], ["/t/A ", "/t/A", "/"]),
        ("`/a", ["/`/a"], ["/`/a", "/a"]),
        ("/a #2\n  /b #why?", ["/a #2", "/b"], ["/a #2", "/a", "/b"]),
    ],
)
def test_grant_gives_only_what_is_written_and_denial_covers_both_readings(configured, written, granted, denied):
    assert list(configured(f"{GRANT}paths = {written}\n").access.grants[0].paths) == granted

    config = configured(f"{DENIAL}paths = {written}\n")
    assert list(config.access.grants[0].paths) == denied
    assert "zkdash.conf:9: [grant:x] paths = " in config.warnings[0]


@pytest.mark.parametrize(
    "written",
    ["/a, /b", '"/a, /b"', "$BARE", "$QUOTED", '"$QUOTED"', "/a, /b # why", "/a, /b  #$WHY", '"/a", "/b" #why'],
)
@pytest.mark.parametrize("section", [GRANT, DENIAL, "[masking]\n"])
def test_ordinary_list_is_two_paths_without_a_warning(configured, section, written):
    config = configured(f"{section}paths = {written}\n", {"BARE": "/a, /b", "QUOTED": '"/a, /b"'})
    paths = config.access.grants[0].paths if config.access.grants else config.masking.paths
    assert (paths, config.warnings) == (("/a", "/b"), ())


@pytest.mark.parametrize(
    ("written", "granted", "denied"),
    [
        ("contractors, #extern", ("contractors", "#extern"), ("contractors", "#extern")),
        ("ops #not admins", ("ops", "#not"), ("ops", "#not", "admins")),
        ("ops ; admins", ("ops",), ("ops", "admins")),
        ("ops  # not admins", ("ops",), ("ops",)),
    ],
)
def test_words_of_what_may_be_a_comment_are_denied_but_never_granted(configured, written, granted, denied):
    assert configured(f"{GRANT}groups = {written}\n").access.grants[0].groups == granted
    assert configured(f"{DENIAL}groups = {written}\n").access.grants[0].groups == denied


@pytest.mark.parametrize(
    ("section", "line"),
    [
        (GRANT, "paths = /tenants/Acme, Inc"),
        (GRANT.replace("*", "ada"), "groups = Domain Admins"),
        (DENIAL, "paths = /tenants/Acme #2"),
        (DENIAL, 'paths = "/配置：生产"'),
        (DENIAL, "groups = contractors, #extern"),
        ("[masking]\n", "paths = *api key*"),
        ("[masking]\n", "paths = /secrets, cvv"),
        ("[masking]\n", "fields = pin|cvv"),
    ],
)
def test_each_spelling_that_a_warning_offers_is_clear(configured, section, line):
    (warning,) = configured(f"{section}{line}\n").warnings
    spellings = warning.partition("To be clear, write ")[2].split(" or ")

    assert len(spellings) == 2
    for spelling in spellings:
        assert configured(f"{section}{spelling}\n").warnings == ()


@pytest.mark.parametrize("written", ['"ZK prod admins"', "`ZK prod admins`", "`ZK prod admins`  # asked by `ada` prod"])
def test_denial_of_a_long_name_does_not_deny_its_words(configured, written):
    effect = Effect(configured(f"{ALL_EXCEPT}groups = {written}\n"))
    assert not effect.lets_read("bob", "ZK prod admins")
    assert effect.lets_read("bob", "ZK,prod,admins,asked,ada")


def test_missing_backtick_is_named(configured):
    assert "The closing ` seems to be missing" in configured(f"{DENIAL}paths = `/a, /b\n").warnings[0]


def test_names_with_only_a_space_between_them_are_also_denied_as_one(configured):
    config = configured(f"{ACCESS}[grant:x]\nrole = none\nusers = Jane Doe\n")
    assert "  to be safe, also users `Jane Doe`\n" in describe(config)


def test_check_prints_what_grants_denials_and_masks_cover(configured):
    text = f"{DENIAL}paths = /tenants/Acme #2\n[grant:ops]\ngroups = 'Domain Admins'\nrole = admin\n"
    printed = describe(configured(f"{text}[masking]\npaths = /cards/*  # why\nexpressions = a\\d\n"))

    assert (
        "Grant x denies access\n  users *\n  clusters *\n  paths `/tenants/Acme #2`, /tenants/Acme\n"
        "Grant ops gives the admin role\n  groups `Domain Admins`\n  clusters *\n  paths /\n"
        "Masking hides the usual secrets\n  paths /cards/*\n  expression a\\d\n"
    ) in printed


@pytest.mark.parametrize("path", ["/配置：生产", "/北京、上海", "/a，b"])
def test_no_option_translates_the_characters_of_a_path(configured, path):
    config = configured(
        f"[zookeeper:a]\nservers = zk1：2181，zk2{path}\nrecord = {path}\napp = kafka:{path}\n"
        f"[zookeeper:b]\nz_path = zookeeper://zk1{path}\n[zookeeper:c]\nservers = h\npath = {path}\n"
    )

    assert [cluster.path for cluster in config.clusters] == [path] * 3
    assert (config.clusters[0].record, config.clusters[0].applications) == ((path,), (("kafka", path),))


def test_root_may_follow_another_recorded_path(configured):
    assert configured("[zookeeper]\nservers = h\nrecord = /config /\n").clusters[0].record == ("/",)


def test_cluster_is_not_widened_to_the_path_before_a_number_sign(configured):
    config = configured("[zookeeper]\nservers = h\npath = /tenants/Acme #2\n")
    assert config.clusters[0].path == "/tenants/Acme #2"
    assert "write `/tenants/Acme #2`, or put a space after the sign" in config.warnings[0]


def test_label_for_alertmanager_keeps_its_number_sign(configured):
    text = "[alert:a]\ntype = alertmanager\nurl = http://h\nlabels = {}\n"
    for written, has_warning in (("summary=see #ops", True), ("`summary=see #ops`  # why", False)):
        config = configured(text.format(written))
        assert config.alerts[0].settings.labels == (("summary", "see #ops"),)
        assert bool(config.warnings) == has_warning


def test_expression_may_begin_like_a_url(configured):
    expression = 'https://hooks\\.example\\.com/([^ ;"]+)'
    assert configured(f"[masking]\nexpressions = {expression}\n").masking.expressions == (expression,)


def test_field_stays_readable_only_if_that_is_certain(configured):
    fields = configured("[masking]\nfields = *key, !row_key #not !api_key\n").masking.fields
    assert [field for field in fields if field.startswith("!")] == ["!row_key"]


def test_pattern_that_cannot_be_compiled_is_an_error_but_not_in_a_comment(configured):
    assert "enclose a set of characters" in configured.error("[masking]\npaths = /[z-a]\n")
    MaskingRules(configured("[masking]\npaths = /a  # not [z-a]\n").masking)


def test_set_of_characters_may_have_any_letters(configured):
    rules = MaskingRules(configured("[masking]\npaths = /[生产]/key\n").masking)
    assert rules.find_rule_of_path("/生/key") == "path /[生产]/key"


def test_group_in_the_users_file_may_begin_with_a_number_sign(configured):
    hashed = "$argon2id$v=19$m=8,t=1,p=1$" + "a" * 8 + "$" + "a" * 16
    path = configured.file(f"#old\nada:{hashed}:ops, #extern  # why\nbob:{hashed}:ops #why\n", "users")
    path.chmod(0o600)
    assert [user.groups for user in read_users(path)] == [("ops", "#extern"), ("ops",)]


@pytest.mark.parametrize(
    ("line", "hidden"),
    [
        ("users = Jane Doe", {"user": "Jane Doe"}),
        ("users = a;b c", {"user": "a;b"}),
        ("users = ada  #extern", {"user": "#extern"}),
        ("users = team：ops", {"user": "team:ops"}),
        ('users = "Jane\n  Doe"', {"user": "Jane Doe"}),
        ("groups = 销售、市场", {"groups": "销售、市场"}),
        ("groups = CN=ops,OU=x", {"groups": "CN=ops,OU=x"}),
        ("users = *\nclusters = `vault`", {"cluster": "vault"}),
        ("users = *\nclusters = dev #and vault", {"cluster": "vault"}),
        ("users = *\npaths = /t/C # 2", {"path": "/t/C # 2"}),
        ("users = *\npaths = /a, /b", {"path": "/a, /b"}),
        ("users = *\npaths = /secrets, vault", {"path": "/secrets"}),
    ],
)
def test_denial_covers_every_reading(configured, line, hidden):
    effect = Effect(configured(f"{ALL_EXCEPT}{line}\n"))
    assert not effect.lets_read(**{"user": "bob"} | hidden)
    assert effect.lets_read("bob")


@pytest.mark.parametrize("clusters", ["`vault`", "dev #and vault"])
def test_every_reading_of_a_denial_follows_a_rename_and_limits_paths(configured, clusters):
    renamed = "[zookeeper:safe]\nservers = zk2:2181\nformer_name = vault\n"
    config = configured(f"{ALL_EXCEPT}users = *\npaths = /keys\nclusters = {clusters}\n{renamed}")

    assert not Effect(config).lets_read("bob", cluster="safe", path="/keys")
    assert Effect(config).lets_read("bob", cluster="prod", path="/keys")
    assert (config.access.limits_paths("safe"), config.access.limits_paths("prod")) == (True, False)


@pytest.mark.gate
@pytest.mark.parametrize(
    ("line", "hidden"),
    [
        ("paths = /t/C # 2", {"path": "/t/C # 2"}),
        ("paths = /a\u3000b", {"path": "/a b"}),
        ("paths = token pin", {"path": "/app/pin"}),
        ("paths = /a：b *pin*", {"path": "/a:b"}),
        ("fields = card number", {"data": '{"card number": "MARKER"}'}),
        ("fields = pin|cvv", {"data": "cvv=MARKER"}),
        ("fields = cvv:", {"data": "cvv=MARKER"}),
        ("fields = .*card.*", {"data": "my_card_2=MARKER"}),
        ("fields = !db password", {"data": '{"db password": "MARKER"}'}),
        ("json_paths = $.a：b $['c, d']", {"data": '{"a:b": "MARKER"}'}),
        ("expressions = https://h/(\\S+)  # why", {"data": "https://h/MARKER"}),
    ],
)
def test_mask_covers_every_reading(configured, line, hidden):
    effect = Effect(configured(f"[masking]\n{line}\n"))
    assert effect.masks(**hidden)
    assert not effect.masks("name=MARKER")


def read_permissions(configured, denied_paths):
    return Effect(configured(f"{ALL_EXCEPT}users = *\npaths = {denied_paths}\n")).permissions("ada")


@pytest.mark.parametrize(("paths", "stored_hash"), [("/a, /b", "030537873520"), ("/a  # why", "73c57daf626d")])
def test_stored_notes_recognise_the_access_of_their_author(configured, paths, stored_hash):
    assert fingerprint_access(read_permissions(configured, paths)).startswith(stored_hash)


def test_comment_after_a_denial_or_a_mask_ends_no_snapshot(configured):
    """Stored snapshots have this hash."""
    masking = configured("[masking]\npaths = /a  # why\n").masking
    assert hash_masking_rules(masking) == "6fd5e323ddb0b70b61a51d6b97d7b938251f6495ad68395debdb2cb7a05945b1"

    earlier = read_permissions(configured, "/a")
    assert sees_no_less(read_permissions(configured, "/a # why"), earlier, ["prod"])
    assert not sees_no_less(read_permissions(configured, "/a, `/a # why`"), earlier, ["prod"])


@pytest.mark.parametrize(
    ("written", "means"),
    [("see #ops", "see #ops"), ("ops  # why", "ops"), ('"ops"', "ops"), ("运维：值班", "运维：值班")],
)
def test_options_of_other_peoples_notifiers_are_declared_and_read_as_in_1_0(written, means):
    room = option("room", "", str, "The room.").metadata["option"]
    required = Option("gateway", "", values.http_url, "Where to send.")

    assert room.words == "The room."
    assert clean_value(written, room.reads_as)[0] == clean_value(written, required.reads_as)[0] == means
