"""A value means what its writer meant: comments, quotes and separators as other programs accept them."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.builders.config import Configured
from zkdash.alerts.notifiers.alertmanager import AlertmanagerSettings
from zkdash.alerts.notifiers.webhook import WebhookSettings
from zkdash.config import Config
from zkdash.config.alerts import notifier_types
from zkdash.config.cleaning import Form, clean_value
from zkdash.config.options import Option
from zkdash.config.sections import SECTIONS

OPTIONS = [
    pytest.param(option, id=f"{name}.{option.key}")
    for name, section in (*SECTIONS.items(), *notifier_types().items())
    for option in section.options
    if option.default and option.reads_as in (Form.WORD, Form.LIST, Form.PATH, Form.NAMES)
]
ROUTE = "[zookeeper:prod]\nservers = h\nlabel = Orders\n[zookeeper:test]\nservers = g\n[alert:ops]\nurl = http://h\n"


@pytest.fixture
def configured(tmp_path: Path) -> Configured:
    return Configured(tmp_path)


def without(warnings: tuple[str, ...]) -> list[str]:
    """Return warnings without their location."""
    return [warning.partition(": ")[2] for warning in warnings]


@pytest.mark.parametrize("option", OPTIONS)
def test_comments_and_quotes_never_change_a_value(option: Option) -> None:
    forms = ["{}  # why", "{} #why", "{}  ; why it is so", '"{}"', "'{}'", "“{}”", '"{}"  # why', "{}\xa0", " {} "]
    for written in forms:
        text, advice = clean_value(written.format(option.default), option.reads_as)
        expected = option.parse(option.default)
        if option.key == "fields" and written == "{} #why":
            expected += ("#why",)  # it may be a name, so it's masked
        assert (option.parse(text), advice) == (expected, ""), written


@pytest.mark.parametrize(
    "written",
    [
        "a,b",
        "a, b",
        "a;b",
        "a; b",
        "a b",
        "a\n  b",
        "- a\n  - b",
        "[a, b]",
        '["a", "b"]',
        "“a”，“b”",
        "a、b",
        "'a', 'b'",
        "'a, b'",
        "‘a’, “b”",
        "\n- a\n- b",
    ],
)
def test_lists_take_every_separator(configured: Configured, written: str) -> None:
    config = configured(f"""\
[access]
sign_in = proxy
proxy_addresses = 127.0.0.1
[grant:x]
users = {written}
[masking]
fields = {written}
paths = {written}
[web]
hosts = {written}
""")
    assert config.access.grants[0].users == config.masking.fields == config.web.hosts == ("a", "b")
    assert config.masking.paths == (("a b", "a", "b") if written == "a b" else ("a", "b"))


@pytest.mark.parametrize("written", ["/a, /b", "/a; /b", "/a /b", "/a,/b", "/a\n  /b", "/a ; /b", '"/a", "/b"'])
def test_lists_of_paths_take_every_separator(configured: Configured, written: str) -> None:
    config = configured(f"[zookeeper]\nservers = h\nrecord = {written}\n[masking]\npaths = {written}\n")
    assert config.clusters[0].record == config.masking.paths == ("/a", "/b")


def test_masked_paths_may_contain_spaces_and_commas(configured: Configured) -> None:
    paths = configured("[masking]\npaths = /my secrets/a,b, /cards/*, *pin* *api_key*\n").masking.paths
    assert paths == ("/my secrets/a,b", "/cards/*", "*pin*", "*api_key*")


@pytest.mark.parametrize(
    ("written", "groups"),
    [
        ("“Domain Admins”, ops", ("Domain Admins", "ops")),
        ('"ops, O\'Brien team"', ("ops", "O'Brien team")),
        ("'CN=ops,OU=groups'", ("CN=ops,OU=groups",)),
        ("Domain Admins", ("Domain", "Admins")),
    ],
)
def test_groups_may_have_names_of_several_words(configured: Configured, written: str, groups: tuple[str, ...]) -> None:
    text = "[access]\nsign_in = proxy\nproxy_addresses = 127.0.0.1\n[grant:x]\ngroups = {}\n"
    config = configured(text.format(written))
    assert config.access.grants[0].groups == groups
    assert ("or groups = `Domain Admins`" in "".join(config.warnings)) == (written == "Domain Admins")


@pytest.mark.parametrize(
    ("written", "users"),
    [
        ('"Ada Lovelace", bob', ("Ada Lovelace", "bob")),
        ("'CN=ada,OU=ops'", ("CN=ada,OU=ops",)),
        ("Zoe\u0308", ("Zo\xeb",)),
        ("[ada]", ("ada",)),
        ("[a-c]", ("[a-c]",)),
        ("ada // bob left the team", ("ada",)),
        ("Ada Lovelace, bob", ("Ada", "Lovelace", "bob", "Ada Lovelace")),
        ("CN=ada,OU=ops", ("CN=ada", "OU=ops", "CN=ada,OU=ops")),
    ],
)
def test_users_of_a_proxy_may_have_any_name(configured: Configured, written: str, users: tuple[str, ...]) -> None:
    text = "[access]\nsign_in = proxy\nproxy_addresses = 127.0.0.1\n[grant:x]\nrole = None\nusers = {}\n"
    config = configured(text.format(written))
    assert (config.access.grants[0].users, config.access.grants[0].role) == (users, "none")
    assert config.access.normalize("Zoe\u0308") == config.access.normalize("Zo\xeb")
    assert ("can be read in two ways" in "".join(config.warnings)) == (users[0] in ("Ada", "CN=ada"))


def test_denied_paths_deny_what_was_meant_or_are_mentioned(configured: Configured) -> None:
    text = "[access]\nsign_in = proxy\nproxy_addresses = 127.0.0.1\n[grant:x]\nusers = *\nrole = none\npaths = {}\n"
    config = configured(text.format("secrets,keys"))
    assert config.access.grants[0].paths == ("/secrets,keys", "/secrets", "/keys")
    for written in ("/secrets,keys", "/secrets and /keys", "/secrets|/keys", "prod:/secrets"):
        assert "or begin each path with /" in configured(text.format(written)).warnings[0]
    assert "all clusters are denied" in configured(text.format("/x\nclusters =")).warnings[0]
    assert "is a single path" in configured("[rule:x]\npath = /a, /b\n").warnings[0]
    (warning,) = configured('[rule:x]\npath = /a\nwhen = data matches "^x$"\n').warnings
    assert "the quotes belong to the value" in warning


def test_masking_takes_folders_and_alternatives(configured: Configured) -> None:
    text = "[masking]\npaths = /secrets/, /cards\nfields = pin|cvv\nexpressions =\n  - a\\d\n  - b\n"
    masking = configured(text).masking
    assert masking.paths == ("/secrets", "/cards", "/secrets/*")
    assert (masking.fields, masking.expressions) == (("pin|cvv", "pin", "cvv"), (r"a\d", "b"))
    assert configured("[masking]\nfields = *pin*: cvv= .*card.*\n").masking.fields[3:] == ("*pin*", "cvv", "*card*")


def test_labels_for_alertmanager_may_have_commas_between_them_and_quotes(configured: Configured) -> None:
    text = '[alert:x]\ntype = alertmanager\nurl =\n  - http://h\n  - http://g\nlabels = team="ops", text=a, b\n'
    settings = configured(text).alerts[0].settings
    assert isinstance(settings, AlertmanagerSettings)
    assert (settings.urls, settings.labels) == (("http://h", "http://g"), (("team", "ops"), ("text", "a, b")))
    text = "[alert:x]\ntype = alertmanager\nurl = http://h/api/v1/alerts\nlabels = team=ops env=prod\n"
    settings = configured(text).alerts[0].settings
    assert isinstance(settings, AlertmanagerSettings)
    assert (settings.urls, settings.labels) == (("http://h",), (("team", "ops"), ("env", "prod")))


@pytest.mark.parametrize(
    ("written", "is_clear"),
    [
        ("auth = me:pw, you:pw", False),
        ("auth = me:pw;you:pw", False),
        ("auth = me:p,w", True),
        ("auth = me:p;w;x", True),
        ("auth = me:pw\n  you:pw", True),
    ],
)
def test_secrets_that_may_be_several_in_one_line_are_mentioned(
    configured: Configured, written: str, is_clear: bool
) -> None:
    warnings = "".join(configured(f"[zookeeper]\nservers = h\n{written}\n").warnings)
    assert ("the comma or semicolon belongs to the value" in warnings) != is_clear


def test_comment_after_a_user_is_nobody(configured: Configured) -> None:
    text = "[access]\nsign_in = proxy\nproxy_addresses = 127.0.0.1  # nginx\n[grant:x]\nusers = ada {}\n"
    assert configured(text.format(" # bob left the team")).access.grants[0].users == ("ada",)
    assert configured(text.format(" ; bob left the team")).access.grants[0].users == ("ada",)
    assert configured(text.format(" ; b*")).access.grants[0].users == ("ada", "b*")
    config = configured(text.format(" ; bob"))
    assert config.access.grants[0].users == ("ada",)
    assert "write users = ada, bob or users = ada" in config.warnings[0]


def test_free_text_keeps_its_signs_and_check_mentions_them(configured: Configured) -> None:
    config = configured(
        '[zookeeper:a]\nservers = h\nlabel = "Orders"  # prod\n[zookeeper:b]\nservers = h\nlabel = Team #1\n'
    )
    assert [cluster.label for cluster in config.clusters] == ["Orders", "Team #1"]
    advice = "the text after # belongs to the value: put comments on their own line"
    assert without(config.warnings) == [f"[zookeeper:b] label = Team #1: {advice}"]


@pytest.mark.parametrize(
    ("written", "means", "advice"),
    [
        ('"whsec_eA=="', b"whsec_eA==", ""),
        ("whsec_eA==  # from the vault", b"whsec_eA==", ""),
        ('"swordfish"', b'"swordfish"', "the quotes belong to the value"),
        ("“swordfish”", "“swordfish”".encode(), "the quotes belong to the value"),
        ("sword #fish", b"sword #fish", "the text after # belongs to the value"),
        ("sword\n  timeout = 5s", b"sword\ntimeout = 5s", "timeout is indented, so it continues the value of secret"),
    ],
)
def test_secrets_keep_what_can_belong_to_them(configured: Configured, written: str, means: bytes, advice: str) -> None:
    config = configured(f'[alert:ops]\nurl = "https://h/x"  # the chat\nsecret = {written}\n')
    settings = config.alerts[0].settings
    assert isinstance(settings, WebhookSettings)
    assert (settings.url, settings.secret) == ("https://h/x", means)
    assert len(config.warnings) == bool(advice)
    assert advice in "".join(config.warnings)
    assert "sword" not in "".join(config.warnings)


def test_quotes_of_an_env_file_are_removed(configured: Configured) -> None:
    environ = {"HOSTS": '"a, b"', "HOOK": "'https://h/x'", "KEY": '"k"'}
    config = configured("[web]\nhosts = $HOSTS\n[alert:ops]\nurl = $HOOK\nsecret = $KEY\n", environ)
    settings = config.alerts[0].settings
    assert isinstance(settings, WebhookSettings)
    assert (config.web.hosts, settings.url, settings.secret) == (("a", "b"), "https://h/x", b'"k"')


def test_dollar_sign_is_a_variable_only_before_a_name(configured: Configured) -> None:
    config = configured("""\
        [masking]
        json_paths = $.database.user, $..pin   # $NOWHERE
        expressions = ^x$
        [rule:a]
        path = /a
        when = data matches ^(a|b)$
        """)
    assert config.masking.json_paths == ("$.database.user", "$..pin")
    assert config.masking.expressions == ("^x$",)
    assert config.znode_rules[0].condition.expression == "^(a|b)$"


def test_sign_in_the_expression_of_a_rule_is_no_comment(configured: Configured) -> None:
    config = configured("[rule:a]\npath = /a\nwhen = data matches ^on #1\n[rule:b]\npath = /b\nwhen = changed  # x\n")
    assert [rule.condition.expression for rule in config.znode_rules] == ["^on #1", ""]
    assert len(config.warnings) == 1
    assert "the text after # belongs to the value" in config.warnings[0]


def test_rule_that_does_not_exist_is_an_error_in_an_alert(configured: Configured) -> None:
    error = configured.error(ROUTE + "on = critcal\n")
    assert "critcal matches no rule: did you mean critical?" in error


@pytest.mark.parametrize(
    ("written", "labels", "said"),
    [
        ("Ordres", ("Ordres",), "Ordres matches no label: did you mean Orders?"),
        ("Orders, tset", ("Orders", "tset", "Orders, tset"), "tset matches no label: did you mean test?"),
    ],
)
def test_route_may_name_a_label_that_no_cluster_has_yet(configured, written, labels, said) -> None:
    config = configured(f"{ROUTE}label = {written}\n")
    assert config.alerts[0].labels == labels
    assert said in config.warnings[0]


def test_route_accepts_severities_and_several_labels(configured: Configured) -> None:
    alert = configured(f"{ROUTE}on = critical, warning\nlabel = Orders, test\n").alerts[0]
    assert (alert.on, alert.labels) == ({"CRITICAL", "WARNING"}, ("Orders", "test"))


def test_words_may_be_written_in_any_case(configured: Configured) -> None:
    (alert,) = configured("[alert:x]\ntype = Webhook\nurl = http://h\n").alerts
    assert alert.type == "webhook"
    assert "without sign-in" in configured.error("[web]\nlisten = 0.0.0.0:2180\n[access]\nsign_in = None\n")


def test_addresses_for_sign_in_may_be_pasted_as_other_programs_show_them(configured: Configured) -> None:
    text = "[access]\nsign_in = {}\n[grant:x]\nusers = *\n"
    access = configured(text.format("proxy\nproxy_addresses = 10.0.0.5/24")).access
    assert [str(network) for network in access.proxies] == ["10.0.0.0/24"]
    issuer = "https://sso.example.com/realms/ops"
    metadata = f"oidc\nclient_id = zkdash\nissuer = {issuer}/.well-known/openid-configuration"
    access = configured(text.format(metadata)).access
    assert access.oidc is not None
    assert access.oidc.issuer == issuer


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("[status:x]\nclusters = europe\n", "europe matches no cluster"),
        ("[status:x]\nclusters = Prod\n", "Prod matches no cluster: did you mean prod?"),
        ("[rule:x]\npath = /a\nclusters = prd\n", "prd matches no cluster: did you mean prod?"),
        ("[silence:x]\nwindow = 02:00-03:00 UTC\nreason = x\nauthor = x\nclusters = prod-2\n", "did you mean prod?"),
        (
            "[silence:x]\nwindow = 02:00-03:00 UTC\nreason = x\nauthor = x\nrules = sync-timout\n",
            "did you mean sync-time",
        ),
    ],
)
def test_name_that_matches_nothing_is_a_warning_elsewhere(configured: Configured, text: str, said: str) -> None:
    """Version 1.0 started with it, and its cluster may have been removed, or be added later."""
    assert said in without(configured(ROUTE + text).warnings)[0]


@pytest.mark.parametrize(
    "written",
    [
        "zk1:2181,zk2:2181/a",
        "zookeeper.connect=zk1:2181,zk2:2181/a",
        'ZK_HOST="zk1:2181,zk2:2181/a"',
        "-DzkHost=zk1:2181,zk2:2181/a",
        "connect-string: zk1:2181,zk2:2181/a",
        "zookeeper://zk1:2181,zk2:2181/a",
        "zk://zk1,zk2/a",
        "zk1:2181/a,zk2:2181/a",
        "zk1:2181; zk2:2181/a",
        "-server zk1:2181,zk2:2181/a",
        "export ZK_HOST=zk1:2181,zk2:2181/a",
        "<node><host>zk1</host><port>2181</port></node><node><host>zk2</host></node><root>/a</root>",
    ],
)
def test_connection_string_is_accepted_everywhere(configured: Configured, written: str) -> None:
    def where(config: Config) -> tuple[object, str]:
        (cluster,) = config.clusters
        return cluster.servers, cluster.path

    expected = ((("zk1", 2181), ("zk2", 2181)), "/a")
    assert where(configured(f"[zookeeper:c]\nservers = {written}\n")) == expected
    assert where(configured(f"[zookeeper:c]\nz_path = {written}\n")) == expected
    assert where(configured("", clusters=(f"c={written}",))) == expected
    assert where(configured("", {"ASAB_ZOOKEEPER_SERVERS": written})) == expected


def test_path_after_the_servers_and_another_in_path_is_an_error(configured: Configured) -> None:
    assert configured("[zookeeper]\nservers = h/a\npath = /a/\n").clusters[0].path == "/a"
    assert "another one is in path" in configured.error("[zookeeper]\nservers = h/a\npath = /b\n")


def test_credentials_can_be_written_as_in_zkcli(configured: Configured) -> None:
    config = configured("[zookeeper]\nservers = h\nauth = Digest:me:pw\n  addauth digest you:pw:x\n  digest:pw\n")
    assert config.clusters[0].auth == (("digest", "me:pw"), ("digest", "you:pw:x"), ("digest", "digest:pw"))


def test_files_with_secrets_may_have_comments_and_quotes(configured: Configured) -> None:
    configured.file("# Kafka\r\nme:pw\r\n", "auth")
    configured.file('"https://h/x"\n', "hook")
    config = configured(
        "[zookeeper]\nservers = h\nauth_file = 'auth'  # ours\n[alert:ops]\ntype = webhook\nurl_file = hook\n"
    )
    settings = config.alerts[0].settings
    assert isinstance(settings, WebhookSettings)
    assert (config.clusters[0].auth, settings.url) == ((("digest", "me:pw"),), "https://h/x")


@pytest.mark.parametrize(
    ("written", "means", "advice"),
    [
        ("# from the vault\r\nsword\r\n", b"sword", ""),
        ("#sword\n", b"#sword", ""),
        ('"sword"\n', b'"sword"', "secret_file = key: the quotes belong to the value"),
        ("sword  # ours\n", b"sword  # ours", "secret_file = key: the text after # belongs to the value"),
    ],
)
def test_secret_in_a_file_means_the_same_as_in_the_configuration(
    configured: Configured, written: str, means: bytes, advice: str
) -> None:
    configured.file(written, "key")
    config = configured("[alert:ops]\nurl = https://h/x\nsecret_file = key\n")
    assert getattr(config.alerts[0].settings, "secret", b"") == means
    assert advice in "".join(config.warnings)
    assert len(config.warnings) == bool(advice)


def test_time_without_a_zone_is_mentioned(configured: Configured) -> None:
    config = configured(f"{ROUTE}active = Mon-Fri 8:00–18:00, Sat 9:00-12:00 UTC\n")
    assert config.alerts[0].hours is not None
    assert [(window.start, window.end) for window in config.alerts[0].hours.parts] == [
        (480, 1080),
        (540, 720),
    ]
    assert "UTC is assumed" in config.warnings[0]
    silence = "[silence:x]\nreason = x\nauthor = x\nends = {}\n"
    assert "UTC is assumed" in configured(silence.format("2126-01-31 21:00")).warnings[0]
    assert "CET can mean different times" in configured(silence.format("2126-01-31 22:00 CET")).warnings[0]
    for written in ("2126-01-31 22:00 Europe/Prague", "2126-01-31T22:00+01:00", "2126-01-31 21:00 UTC"):
        config = configured(silence.format(written))
        assert (config.silences[0].ends_at, config.warnings) == (4_925_566_800_000, ())


def test_options_behind_a_path_are_mentioned(configured: Configured) -> None:
    for written in ("servers = zk1:2181/kafka?x=1&y=2", "z_path = zookeeper://zk1:2181/kafka?x=1&y=2"):
        config = configured(f"[zookeeper]\n{written}\n")
        assert config.clusters[0].path == "/kafka?x=1&y=2"
        assert "the ? and everything after it is a part of the path" in config.warnings[0]


def test_silence_that_is_over_is_mentioned(configured: Configured) -> None:
    (warning,) = configured("[silence:x]\nreason = x\nauthor = x\nends = 2020-01-31T22:00Z\n").warnings
    assert "this silence has expired: remove its section, or set a later end time" in warning


def test_two_dollar_signs_in_a_secret_are_mentioned(configured: Configured) -> None:
    config = configured("[alert:ops]\nurl = http://h\nsecret = pa$$word\n[passwords]\ndb = a$$$$b\n")
    assert getattr(config.alerts[0].settings, "secret", b"") == b"pa$word"
    advice = "$$ stands for a single $ here: write $$$$ for two"
    options = ("[alert:ops] secret", "[passwords] db")
    assert without(config.warnings) == [f"{option} = (hidden): {advice}" for option in options]


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("[zookeeper]\n  servers = h\n    path = /a\n", "path is indented, so it continues the value of servers"),
        ("[web]\nhosts = https://x\n", "write host names only: no https://, port or path"),
        ("[zookeeper]\nservers = zk1:2181:participant\n", "Did you mean zk1:2181?"),
        ("[zookeeper]\nservers = h\nlabel = a\tb\n", "it has the character U+0009"),
        ("[zookeeper]\nservers = zk1 2181, zk2 2181\n", "write HOST:PORT,HOST:PORT"),
        ("[zookeeper]\nservers = zk1:2181?x=1\n", "Did you mean zk1:2181?"),
        ("[web]\nlisten = 2180\n[zookeeper:prod\nservers = h\n", "the ] is missing: write [zookeeper:prod]"),
        ("[alert:x]\nurl = http://h\nactive = Mon 08:00-18:00 ; day\n", '"day" may be a comment or another item'),
    ],
)
def test_other_slips_are_named(configured: Configured, text: str, said: str) -> None:
    assert said in configured.error(text)


def test_label_may_have_any_space_and_joined_emoji(configured: Configured) -> None:
    text = "[zookeeper]\nservers = h\nlabel = Orders\xa0EU 👩\u200d💻\n"
    assert configured(text).clusters[0].label == "Orders EU 👩\u200d💻"
    assert configured("[zookeeper]\nservers = h\nlabel = Z\u030ciz\u030ckov\n").clusters[0].label == "Žižkov"


def test_include_without_a_file_is_mentioned(configured: Configured) -> None:
    assert "no file matches this yet" in configured("[general]\ninclude = conf.d/*.cfg\n").warnings[0]
    configured.file("[store]\nkeep_events = 7\n", "conf.d/a.cfg")
    assert configured('[general]\ninclude = "conf.d/*.cfg"  # more\n').store.keep_events_days == 7


def test_copies_that_editors_leave_are_not_included(configured: Configured) -> None:
    configured.file("[store]\nkeep_events = 7\n", "conf.d/a.conf")
    for name in ("a.conf~", "#a.conf#", "a.conf.save", "a.conf.disabled", "a.conf.ucf-dist"):
        configured.file("[store]\nkeep_events = 8\n", f"conf.d/{name}")
    assert configured("[general]\ninclude = conf.d/*\n").store.keep_events_days == 7
    assert configured("[general]\ninclude = conf.d/a.conf~\n").store.keep_events_days == 8


def test_file_that_may_be_a_copy_is_never_skipped_silently(configured: Configured) -> None:
    for name in ("zk.corp.example", "prod.old", "a", "a.example", "b.conf.example"):
        configured.file(f"[zookeeper:{name}]\nservers = h\n", f"conf.d/{name}")
    config = configured("[general]\ninclude = conf.d/*\n")

    assert [cluster.name for cluster in config.clusters] == ["a", "zk.corp.example"]
    skipped, read = config.warnings
    assert "prod.old may be a copy, and it's skipped" in skipped
    assert "zk.corp.example may be a copy, and it's read" in read


def test_folder_to_which_everybody_can_add_files_is_refused(configured: Configured) -> None:
    configured.file("", "conf.d/a.conf").parent.chmod(0o777)
    assert "this directory is world-writable" in configured.error("[general]\ninclude = conf.d/*.conf\n")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
def test_file_may_be_saved_by_any_editor(configured: Configured, encoding: str, line_end: str) -> None:
    text = "[zookeeper:a]  # ours\nservers = h\n\nlabel = Žižkov\n".replace("\n", line_end)
    assert configured(text.encode(encoding)).clusters[0].label == "Žižkov"


@pytest.mark.parametrize("comment", ["; ours", ";ours", "; OPS-12", "; /old", ";"])
def test_semicolon_after_a_single_path_or_name_begins_a_comment(configured: Configured, comment: str) -> None:
    text = "[zookeeper:c]\nservers = zk\npath = {0}\n[rule:x]\npath = {0}\n"
    config = configured(text.format(f"/orders {comment}"))
    assert config.clusters[0].path == config.znode_rules[0].path == "/orders"
    assert f'"{comment}" is read as a comment' in config.warnings[0]
    assert f"write `/orders {comment}` if" in config.warnings[0]
    assert clean_value(f"orders {comment}", Form.NAME)[0] == "orders"

    config = configured(text.format(f"`/orders {comment}`"))
    assert (config.znode_rules[0].path, config.warnings) == (f"/orders {comment}", ())
