"""What is saved in the browser passes the one loader, gains no power, and can't stop zkdash."""

from __future__ import annotations

import errno
import os
import stat

import pytest

from zkdash.cli.check import describe
from zkdash.config import load, reload_named_files, saved_sections
from zkdash.config.ini import ConfigError
from zkdash.config.saved import KEYS_BY_KIND, Saved
from zkdash.config.saving import Edit, Refused, _follow_rename, save_edit, section_as_text, stamp_of, try_edit

ON = "[web]\nsave_in_browser = yes\n"
HOOK = "https://hooks.example/s3cret"


class Home:
    """A state directory, and the configuration that runs with it."""

    def __init__(self, folder):
        self.conf, self.file = folder / "zkdash.conf", folder / "zkdash.saved.ini"
        self.environ = {"STATE_DIRECTORY": str(folder), "SECRET": "from-the-environment"}

    def start(self, text=None, *clusters):
        self.last_valid = {}
        return self.reload(text, *clusters)

    def reload(self, text=None, *clusters):
        if text is not None:
            self.conf.write_text(text)
        files = [self.conf] if self.conf.exists() else []
        self.config = load(files, self.environ, clusters, last_valid=self.last_valid)
        return self.config

    def save(self, edit):
        self.config = save_edit(self.config, edit)
        return self.config

    def add(self, section, **settings):
        return self.save(Edit(section, settings))

    def change(self, section, to="", *, anyway=False, **settings):
        return self.save(Edit(to or section, settings, section, stamp_of(self.config, section), anyway))

    def remove(self, section, *, anyway=False):
        return self.save(Edit(section, None, section, stamp_of(self.config, section), anyway))

    @property
    def names(self):
        return [each.name for each in (*self.config.clusters, *self.config.alerts)]


@pytest.fixture
def home(tmp_path):
    home = Home(tmp_path)
    home.start()
    return home


@pytest.fixture
def filled(home):
    home.add("zookeeper:prod", servers="zk1, zk2", auth="ada:s3cret")
    home.add("alert:hook", url=HOOK, clusters="prod")
    return home


def refusal(action, *arguments, **settings):
    with pytest.raises(Refused) as raised:
        action(*arguments, **settings)
    return raised.value


@pytest.mark.parametrize(
    ("text", "clusters", "environ", "reason"),
    [
        (None, (), {}, ""),
        (ON, ("prod=zk",), {}, ""),
        ("", (), {}, "zkdash setup"),
        (None, ("prod=zk",), {}, "zkdash setup"),
        (None, (), {"ASAB_ZOOKEEPER_SERVERS": "zk"}, "zkdash setup"),
        ("", (), {"KUBERNETES_SERVICE_HOST": "10.0.0.1"}, "Helm"),
        (ON + "[store]\nurl = postgresql://db/zkdash\n", (), {}, "PostgreSQL"),
        ("[web]\nsave_in_browser = no\n", (), {}, "save_in_browser = no"),
    ],
)
def test_upgrade_turns_saving_on_only_without_any_configuration(home, text, clusters, environ, reason):
    home.environ |= environ
    saved = home.start(text, *clusters).saved
    assert saved.is_writable == (not reason)
    if reason:
        assert reason in refusal(home.add, "alert:hook", url=HOOK).problems[""]
        assert not home.file.exists()


def test_saved_sections_survive_a_restart_with_a_file_and_are_listed(filled):
    before = filled.config
    assert stat.S_IMODE(filled.file.stat().st_mode) == 0o600
    after = filled.start("")
    assert (after.clusters, after.alerts, after.saved.is_writable) == (before.clusters, before.alerts, True)
    assert "Saved in the browser: [zookeeper:prod], [alert:hook]" in describe(after)
    assert "s3cret" not in describe(after) + repr(after)


def test_file_of_the_first_format_is_read(home):
    home.file.write_text("# Format 1\n\n[zookeeper:prod]\nservers = zk:2181/kafka\nauth = ada:a$$b\n")
    (cluster,) = home.start().clusters
    assert (cluster.servers, cluster.path, cluster.auth) == ((("zk", 2181),), "/kafka", (("digest", "ada:a$b"),))


def test_with_no_the_file_is_not_read_and_with_postgresql_it_still_is(filled):
    assert "is ignored" in filled.start("[web]\nsave_in_browser = no\n").warnings[-1]
    assert filled.names == []
    assert "other replicas" in filled.start("[store]\nurl = postgresql://db/zkdash\n").warnings[-1]
    assert filled.names == ["prod", "hook"]
    filled.file.unlink()
    assert filled.start("[web]\nsave_in_browser = no\n").warnings == ()


@pytest.mark.parametrize("password", ["$SECRET", "${web:listen}", "a$$b", "a # b", "[web]", "a = b", "pässwörd"])
def test_password_is_literal_also_after_a_restart(home, password):
    home.add("zookeeper:prod", servers="zk", auth=f"ada:{password}")
    assert home.config.clusters[0].auth == home.start().clusters[0].auth == (("digest", f"ada:{password}"),)


@pytest.mark.gate
@pytest.mark.parametrize(
    ("section", "settings", "key"),
    [
        ("alert:a", {"url": HOOK, "type": "command", "command": "true"}, ""),
        ("alert:a", {"url": HOOK, "secret_file": "/etc/passwd"}, ""),
        ("alert:a", {"url": f"{HOOK}\ntype = command"}, "url"),
        ("alert:a", {"url": "syslog://"}, "url"),
        ("alert:a", {"url": "http://["}, "url"),
        ("alert:a", {"on": "LOST"}, "url"),
        ("alert:a", {"url": HOOK, "on": "LSOT"}, "on"),
        ("alert:a", {"url": HOOK, "on": "lsot"}, "on"),
        ("alert:a]\n[web", {"url": HOOK}, "name"),
        ("alert:hook", {"url": HOOK}, "name"),
        ("zookeeper:prod", {"servers": "zk"}, "name"),
        ("zookeeper:a", {"servers": "zk", "label": "a\u2028[web]"}, "label"),
        ("zookeeper:a", {"servers": "# none"}, "servers"),
        ("zookeeper:a", {"servers": "zookeeper.connect=zk/kafka\nzookeeper.connection.timeout.ms=6000"}, "servers"),
        ("zookeeper:a", {"servers": "connect: zk/kafka\ntimeout: 6000"}, "servers"),
        ("zookeeper:a", {"label": "a"}, "servers"),
        ("zookeeper:a", {"servers": "zk", "sasl": "kerberos"}, "sasl"),
        ("zookeeper:a", {"servers": "zk", "admin": "http://elsewhere/commands"}, "admin"),
        ("zookeeper:a", {"servers": "zk", "ca": "/etc/passwd"}, ""),
        ("zookeeper:a", {"servers": "zk", "former_name": "prod"}, "former_name"),
        ("general", {"include": "/etc/passwd"}, ""),
    ],
)
def test_refusal_names_the_field_and_changes_nothing(filled, section, settings, key):
    before = filled.file.read_text()
    refused = refusal(filled.save, Edit(section, settings, despite_warnings=True))
    assert (list(refused.problems), refused.is_warning) == ([key], False)
    assert "s3cret" not in str(refused.problems)
    assert filled.file.read_text() == before


def test_sasl_with_a_password_and_an_admin_port_can_be_saved(home):
    settings = {"servers": "zk", "sasl": "ada:s3cret", "admin": "http://{host}:9090/commands"}
    assert home.add("zookeeper:a", **settings).saved.sections == {"zookeeper:a": settings}
    assert home.change("zookeeper:a", **settings).saved.sections == {"zookeeper:a": settings}


def test_new_warning_needs_a_confirmation_once(filled):
    assert refusal(filled.change, "alert:hook", clusters="prdo").is_warning
    filled.change("alert:hook", clusters="prdo", anyway=True)
    assert len(filled.add("zookeeper:dev", servers="zk3").warnings) == 1


def test_saved_cluster_inherits_no_credentials_and_displaces_no_cluster(home):
    defaults = (
        "servers = zk/team\nauth = a:b\nsasl = c:d\ntls = yes\nrecord = /\nobserver = zk:2888\nprobe_every = 5s\n"
    )
    home.start(f"{ON}[zookeeper]\n{defaults}admin = http://zk:9090/commands\n")
    unnamed, typed = home.add("zookeeper:typed", servers="other").clusters
    assert (unnamed.name, bool(unnamed.auth)) == ("zookeeper", True)
    assert (typed.auth, typed.sasl, typed.tls, typed.observer) == ((), None, None, None)
    assert (typed.path, typed.record, typed.admin, typed.probe_every_s) == ("/", (), (), 5)


def test_saved_cluster_inherits_no_file_of_credentials_but_an_admin_port_and_keeps_its_path(home):
    home.conf.with_name("auth").write_text("a:b\n")
    home.start(f"{ON}[zookeeper]\nauth_file = auth\nadmin = http://{{host}}:9090/commands\n")
    (typed,) = home.add("zookeeper:typed", servers="other", path="/team").clusters
    assert (typed.auth, typed.path, bool(typed.admin)) == ((), "/team", True)


@pytest.mark.parametrize(
    "pasted", ["zk1:2181,\nzk2:2181", "zk1\nzk2", "zookeeper:\n  hosts: ['zk1', 'zk2']", "hosts:\n  - zk1\n  - zk2"]
)
def test_one_setting_may_have_several_lines(home, pasted):
    assert home.add("zookeeper:a", servers=pasted).clusters[0].servers == (("zk1", 2181), ("zk2", 2181))


def test_only_the_servers_of_a_pasted_setting_are_stored(home):
    pasted = "<zookeeper\n  a='b'>\n<node><host>zk</host><port>9281</port><secure>1</secure></node>\n<root>/ch</root>\n"
    (cluster,) = home.add("zookeeper:ch", servers=f"{pasted}<identity>a:s3cret</identity></zookeeper>").clusters
    assert (cluster.servers, cluster.path, bool(cluster.tls)) == ((("zk", 9281),), "/ch", True)
    assert "s3cret" not in home.file.read_text()


@pytest.mark.parametrize(
    ("change", "is_kept"),
    [
        ({"servers": "zk2:2181,ZK1/kafka", "label": "Production"}, True),
        ({"servers": "zk1"}, True),
        ({"servers": "zk1, zk2, mine"}, False),
        ({"servers": "zk1:2182"}, False),
        ({"servers": "zk1, zk2", "tls": ""}, False),
    ],
)
def test_stored_password_goes_only_where_it_went_before(home, change, is_kept):
    home.add("zookeeper:prod", servers="zk1, zk2", tls="yes", auth="ada:s3cret")
    settings = {"tls": "yes"} | change
    if is_kept:
        assert home.change("zookeeper:prod", **settings).clusters[0].auth
    else:
        edit = Edit("zookeeper:prod", settings, "zookeeper:prod", stamp_of(home.config, "zookeeper:prod"))
        assert list(refusal(try_edit, home.config, edit).problems) == ["auth"]
        assert not home.change("zookeeper:prod", auth="", **settings).clusters[0].auth


def test_signing_secret_does_not_follow_a_new_url(home):
    home.add("alert:hook", url=HOOK, secret="whsec_" + "c2lnbmluZy1rZXkh" * 2)
    assert home.change("alert:hook", on="*").saved.sections["alert:hook"].keys() == {"url", "secret", "on"}
    assert list(refusal(home.change, "alert:hook", url="https://mine.example").problems) == ["secret"]


def test_copy_has_placeholders_for_secrets():
    text = section_as_text("zookeeper:a", {"servers": "zk", "label": "$5", "auth": "ada:s3cret", "sasl": ""})
    assert text == "[zookeeper:a]\nservers = zk\nlabel = $$5\nauth = USER:PASSWORD\n"


def test_rename_keeps_history_password_and_receivers_also_on_the_way_back(filled):
    (cluster,) = filled.change("zookeeper:prod", "zookeeper:orders", servers="zk1, zk2").clusters
    assert (cluster.former_names, bool(cluster.auth)) == (("prod",), True)
    assert filled.config.alerts[0].clusters == ("orders",)
    assert "former name" in refusal(filled.add, "zookeeper:prod", servers="zk9").problems["name"]

    (cluster,) = filled.change("zookeeper:orders", "zookeeper:prod", servers="zk1, zk2").clusters
    assert (cluster.former_names, filled.config.warnings) == (("orders",), ())
    assert filled.config.saved.sections["zookeeper:prod"]["former_name"] == "orders"


@pytest.mark.parametrize("selector", [{}, {"clusters": "p*  d*"}, {"clusters": "env in (dev, prod , test)"}])
def test_rename_leaves_receivers_alone_that_do_not_name_the_cluster(home, selector):
    sections = {"zookeeper:new": {"servers": "zk"}, "alert:hook": {"url": HOOK} | selector}
    assert dict(_follow_rename(sections, "prod", "new")).keys() == {"zookeeper:new"}


def test_receiver_outlives_the_cluster_that_it_names(filled):
    assert refusal(filled.remove, "zookeeper:prod").is_warning
    filled.remove("zookeeper:prod", anyway=True)
    filled.start()
    assert filled.names == ["hook"]


@pytest.mark.parametrize("settings", [{"on": "*"}, None], ids=["change", "removal"])
def test_stale_form_is_refused(filled, settings):
    stale = Edit("alert:hook", settings, "alert:hook", stamp_of(filled.config, "alert:hook"))
    filled.change("alert:hook", url="https://hooks.example/new")
    assert "open it again" in refusal(filled.save, stale).problems[""]
    filled.remove("alert:hook")
    assert "open it again" in refusal(filled.save, stale).problems[""]


def test_masked_paths_only_allow_receivers_and_removals(filled):
    filled.reload("[masking]\npaths = /vault\n")
    assert "[masking] paths" in refusal(filled.add, "zookeeper:inside", servers="zk1/vault").problems[""]
    filled.change("alert:hook", on="*")
    filled.remove("zookeeper:prod")
    assert filled.names == ["hook"]


@pytest.mark.parametrize(("trust", "is_trusted"), [("no", False), ("yes", True)])
def test_beside_clusters_in_files_saved_tags_decide_access_only_like_included_ones(home, trust, is_trusted):
    home.start(f"{ON}[zookeeper:z]\nservers = zk9\n[access]\ntrust_included_tags = {trust}\n")
    assert home.add("zookeeper:a", servers="zk", tags="env=dev").clusters[-1].is_trusted == is_trusted


def test_unfinished_edit_of_the_main_file_is_neither_applied_nor_in_the_way(home):
    home.start(ON)
    home.conf.write_text(ON + "[zookeeper:other]\nservers = zk\n[zookeeper:half")
    home.add("alert:hook", url=HOOK)
    assert home.names == ["hook"]


def test_rotated_secret_file_keeps_the_saved_sections_and_its_own_warning(filled):
    secret = filled.conf.with_name("url")
    secret.write_text(f"{HOOK}/mine\n")
    running = filled.reload("[alert:mine]\nurl_file = url\n")
    rotated = reload_named_files(running, {secret: "no URL\n"})
    assert (rotated.clusters, rotated.alerts) == (running.clusters, running.alerts)
    assert "keeps the previous value" in rotated.origin.ignored_changes[0]


@pytest.mark.parametrize("own", ["[zookeeper:prod]\n", "[zookeeper:new]\nformer_name = prod\n"])
def test_name_in_a_file_wins_and_nothing_is_merged_or_lost(filled, own):
    config = filled.reload(f"{own}servers = elsewhere\n")
    (cluster,) = config.clusters
    assert (cluster.servers, cluster.auth) == ((("elsewhere", 2181),), ())
    assert f"{filled.conf}:1 has this name" in config.saved.unused["zookeeper:prod"]
    assert not config.saved.faults
    assert not config.saved.describe_trouble()
    assert any("[zookeeper:prod] isn't in use" in warning for warning in config.warnings)

    filled.add("alert:second", url=HOOK)
    assert filled.reload("").clusters[0].auth == (("digest", "ada:s3cret"),)


@pytest.mark.parametrize("text", [f"[alert:mine]\nurl = {HOOK}\nclusters = prod\n", "[rules:prod]\n"])
def test_file_that_names_a_saved_cluster_is_told_why_it_cannot(filled, text):
    with pytest.raises(ConfigError, match="prod was saved in the browser"):
        filled.reload(text)


DAMAGE = {
    "zeros": (lambda _: "\0\0", []),
    "emptied": (lambda _: "", []),
    "newer": (lambda text: text.replace("Format 1", "Format 2"), ["prod", "hook"]),
}


@pytest.mark.parametrize(("damage", "at_start"), DAMAGE.values(), ids=DAMAGE)
def test_reload_keeps_what_a_damaged_file_had_and_a_start_uses_what_is_valid(filled, damage, at_start):
    good = filled.file.read_text()
    filled.file.write_text(damage(good))
    for _ in range(2):
        assert filled.reload().saved.damage
        assert filled.names == ["prod", "hook"]
    assert "nothing was saved" in refusal(filled.add, "alert:new", url=HOOK).problems[""]
    assert filled.file.read_text() == damage(good)

    config = filled.start()
    assert filled.names == at_start
    assert config.saved.faults
    assert str(filled.file) in config.warnings[-1]
    assert "s3cret" not in str(config.warnings)
    assert all(map(config.may_have_cluster, {"prod"} - set(at_start)))

    filled.file.write_text(good)
    assert not filled.reload().saved.faults
    assert filled.names == ["prod", "hook"]
    assert not filled.config.may_have_cluster("removed")


PROD, LAST = b"[zookeeper:prod]\nservers = zk1\n", b"[alert:last]\nurl = https://hooks.example/last\n"
MIDDLE = f"[alert:hook]\nurl = {HOOK}\n".encode()
MISTAKES = {
    "invalid value": (MIDDLE + b"on = LSOT\n", 6, []),
    "no option": (MIDDLE + b"s3cret\n", 6, []),
    "repeated option": (MIDDLE + b"url = https://hooks.example/other\n", 6, []),
    "unknown option": (MIDDLE + b"s3cret = 1\n", 6, []),
    "command": (MIDDLE + b"type = command\ncommand = true\n", 6, []),
    "not UTF-8": (MIDDLE + b"label = caf\xe9\n", 6, []),
    "no closing bracket": (MIDDLE.replace(b"]", b""), 4, []),
    "no opening bracket": (MIDDLE.replace(b"[", b""), 4, []),
    "header in a comment": (b"#" + MIDDLE, 5, []),
    "misspelt kind": (MIDDLE.replace(b"alert", b"alret"), 4, []),
    "repeated section": (MIDDLE + b"[zookeeper:prod]\nservers = zk9\n", 6, ["hook"]),
    "include": (MIDDLE + b"[general]\ninclude = other.conf\n", 6, ["hook"]),
}


@pytest.mark.gate
@pytest.mark.parametrize(("middle", "line", "at_start"), MISTAKES.values(), ids=MISTAKES)
def test_mistake_costs_only_its_section_names_its_line_and_outlasts_a_save(home, middle, line, at_start):
    home.file.write_bytes(b"# Format 1\n" + PROD + MIDDLE + LAST)
    home.start()
    home.file.write_bytes(b"# Format 1\n" + PROD.replace(b"zk1", b"zk2") + middle + LAST)
    for _ in range(2):
        (warning,) = home.reload().warnings
        assert (f"line {line}: " in warning, "s3cret" in warning) == (True, False)
        assert (home.config.clusters[0].servers, sorted(home.names)) == ((("zk2", 2181),), ["hook", "last", "prod"])

    home.change("alert:last", on="*")
    assert (sorted(home.names), bool(home.config.saved.faults)) == (["hook", "last", "prod"], True)
    home.start()
    home.add("zookeeper:dev", servers="zk3")
    assert home.names == ["prod", "dev", *at_start, "last"]
    assert home.config.saved.may_lack_routes
    assert [each for each in middle.splitlines() if each not in home.file.read_bytes().splitlines()] == []


@pytest.mark.parametrize(
    ("text", "names", "has_fault"),
    [
        (MIDDLE + b"\n#[zookeeper:prod]\nlabel = Production\nservers = zk1\n", ["hook"], True),
        (PROD + b"; [zookeeper:dev]\nservers = zk2\n", ["prod"], True),
        (b"[zookeeper:prod]\n#[zookeeper:former]\nservers = zk1\n", ["prod"], False),
        (MIDDLE + b"#[zookeeper:prod]\n#servers = zk1\non = LOST\n" + LAST, ["hook", "last"], False),
    ],
)
def test_header_in_a_comment_takes_only_its_own_options_with_it(home, text, names, has_fault):
    home.file.write_bytes(text)
    config = home.start()
    assert (home.names, bool(config.saved.faults)) == (names, has_fault)
    assert all("label" not in settings for settings in config.saved.sections.values())


def test_line_before_the_first_section_is_kept_once(home):
    home.file.write_bytes(b"oops\n" + PROD)
    home.start()
    home.add("alert:a", url=HOOK)
    home.add("alert:b", url=HOOK)
    assert home.names == ["prod", "a", "b"]
    assert [home.file.read_text().count(each) for each in ("oops", "# Format")] == [1, 1]


@pytest.mark.parametrize(
    "lines",
    [
        b"admin = Off",
        b"admin = no",
        b'admin = "off"\t# no AdminServer',
        b"tls = yes  # caf\xe9\n# caf\xe9",
        b"  zk2,\n  zk3/kafka",
        b"session_timeout = 20s\napp = kafka:/a\n  patroni:/b",
    ],
)
def test_edit_by_hand_means_what_it_means_in_a_configuration_file(home, lines):
    (expected,) = home.start((PROD + lines).decode(errors="replace")).clusters
    home.file.write_bytes(PROD + lines)
    (cluster,) = home.start("").clusters
    assert (cluster.is_watched_like(expected), home.config.warnings) == (True, ())


def test_indented_header_begins_its_section_unless_it_is_a_list_of_servers(home):
    home.file.write_text(
        "[zookeeper:a]\nservers =\n [zookeeper:2181]\n [alert:ops]\nurl = https://hooks.example.com/a\n"
    )
    config = home.start("")
    assert [cluster.servers for cluster in config.clusters] == [(("zookeeper", 2181),)]
    assert [route.name for route in config.alerts] == ["ops"]


def test_form_gets_plain_values_and_keeps_valid_options_that_it_lacks(home):
    home.file.write_bytes(PROD + b"tls = yes  # since May\nowner = ops\nprobe_every = often\n")
    assert home.start().saved.sections["zookeeper:prod"]["tls"] == "yes"
    assert home.change("zookeeper:prod", servers="zk1").clusters[0].owner == "ops"


def test_rename_overwrites_no_receiver_that_has_an_error(filled):
    filled.file.write_text(filled.file.read_text() + "on = LSOT\n")
    filled.reload()
    filled.change("zookeeper:prod", "zookeeper:orders", servers="zk1, zk2")
    assert ("LSOT" in filled.file.read_text(), filled.names) == (True, ["orders", "hook"])


def test_edit_that_was_not_reloaded_is_not_overwritten(filled):
    filled.file.write_text(filled.file.read_text() + "on = *\n")
    assert "was edited" in refusal(filled.add, "alert:new", url=HOOK).problems[""]


@pytest.mark.parametrize(
    ("saved", "cluster", "routes"),
    [
        (Saved(), False, False),
        (Saved(damage="cut off"), True, True),
        (Saved(problems={"zookeeper:prod": {"": "invalid"}}), True, False),
        (Saved(problems={"alert:hook": {"": "invalid"}}), False, True),
    ],
)
def test_what_may_only_be_missing_until_the_file_is_repaired(saved, cluster, routes):
    assert (saved.may_lack_cluster("prod"), saved.may_lack_routes) == (cluster, routes)


def test_invalid_section_is_kept_by_other_saves_until_its_form_repairs_it(filled):
    filled.file.write_text(filled.file.read_text() + "on = LOST,\n  LSOT\n")
    filled.start()
    assert not filled.reload().saved.damage, "nobody has changed it since the start"
    filled.add("zookeeper:dev", servers="zk3")
    assert filled.start().saved.sections["alert:hook"]["on"] == "LOST, LSOT"
    assert not filled.change("alert:hook", on="LOST").saved.faults


def test_deleted_file_is_written_again_by_the_next_save(filled):
    filled.file.unlink()
    assert "missing" in filled.reload("").saved.damage
    filled.add("zookeeper:dev", servers="zk3")
    filled.start()
    assert filled.names == ["prod", "dev", "hook"]


def test_crash_in_one_section_takes_no_other_with_it(filled, monkeypatch):
    def crash(_document, section):
        raise RuntimeError(f"s3cret of {section}")

    monkeypatch.setattr(saved_sections, "_stop_inheritance", crash)
    assert "s3cret" not in str(filled.start().warnings)
    assert filled.names == ["hook"]


@pytest.mark.parametrize("code", [errno.ENOSPC, errno.EROFS])
def test_failing_disk_loses_nothing(filled, monkeypatch, code):
    def fail(_descriptor):
        raise OSError(code, os.strerror(code))

    with monkeypatch.context() as patch:
        patch.setattr(os, "fsync", fail)
        assert os.strerror(code).lower() in refusal(filled.add, "zookeeper:dev", servers="zk3").problems[""]
    assert not filled.reload().saved.faults
    assert filled.names == ["prod", "hook"]
    assert [file.name for file in filled.file.parent.iterdir()] == [filled.file.name]


def test_file_never_grows_beyond_what_can_be_read(filled, monkeypatch):
    monkeypatch.setattr("zkdash.config.saving.MAX_FILE_BYTES", 3000)
    assert "would exceed" in refusal(filled.add, "zookeeper:big", servers="zk", auth="a:" + "b" * 3000).problems[""]


@pytest.mark.gate
@pytest.mark.parametrize(
    ("section", "key"), [(f"{kind}:new", key) for kind, keys in KEYS_BY_KIND.items() for key in keys]
)
def test_every_option_of_a_form_has_a_limit(filled, section, key):
    assert "at most 4,0" in refusal(filled.add, section, **{key: "x" * 5000}).problems[key]


def test_longer_value_that_was_saved_earlier_stays_in_use(filled):
    filled.file.write_text(filled.file.read_text().replace("s3cret", "s" * 5000))
    assert not filled.start().saved.problems


def test_warning_about_a_pasted_text_is_shown_although_only_its_servers_are_saved(home):
    warning = refusal(home.add, "zookeeper:prod", servers="zk1/10.0.0.1:2182")
    assert (warning.is_warning, "from a Java log" in warning.problems["servers"]) == (True, True)


def test_form_outlives_a_restart_unless_its_section_has_changed(filled, monkeypatch):
    edit = Edit("alert:hook", {"on": "LOST"}, "alert:hook", stamp_of(filled.config, "alert:hook"))
    monkeypatch.setattr("zkdash.config.saving._RUN", "another")
    monkeypatch.setattr("zkdash.config.saving._STAMP_KEY", b"another")

    assert filled.save(edit).saved.sections["alert:hook"]["on"] == "LOST"
    assert "was changed" in refusal(filled.save, edit).problems[""]


def test_receiver_that_names_a_removed_cluster_warns_once_and_offers_no_former_name(filled):
    filled.add("zookeeper:old", servers="zk3")
    filled.change("zookeeper:old", "zookeeper:new", servers="zk3")
    assert refusal(filled.remove, "zookeeper:prod").problems[""].endswith("matches no cluster: there are new")
    filled.remove("zookeeper:prod", anyway=True)

    filled.add("zookeeper:third", servers="zk4")
    assert filled.names == ["new", "third", "hook"]


@pytest.mark.parametrize("selector", ["prod", "cluster=prod"])
def test_public_status_page_follows_the_rename_of_a_saved_cluster(filled, selector):
    filled.reload(f"{ON}[status:all]\nclusters = {selector}\npublic = yes\n")
    config = filled.change("zookeeper:prod", "zookeeper:orders", anyway=True, servers="zk1, zk2")
    assert config.sharing.statuses[0].shows(config.clusters[0].identity)


def test_file_is_found_beside_a_configured_store(home, tmp_path):
    saved = home.start(f"{ON}[store]\nurl = sqlite:///{tmp_path}/own.sqlite\n").saved
    assert saved.path == tmp_path / "own.saved.ini"


def test_section_that_a_file_has_taken_over_may_be_edited(filled):
    filled.reload("[zookeeper:prod]\nservers = elsewhere\n")
    filled.file.write_text(filled.file.read_text().replace("zk2", "zk3"))
    assert not filled.reload().saved.damage


def test_removal_needs_the_stamp_also_without_an_old_section(filled):
    assert "open it again" in refusal(filled.save, Edit("alert:hook", None)).problems[""]


@pytest.mark.parametrize("written", ["prod", "old"])
def test_removed_cluster_leaves_saved_receivers_but_widens_none_to_all_clusters(home, written):
    home.add("zookeeper:prod", servers="zk1", former_name="old")
    home.add("zookeeper:dev", servers="zk2")
    for name, clusters in (("both", f"{written}, dev"), ("only", written), ("all", ""), ("but", f"{written}, !d*")):
        home.save(Edit(f"alert:{name}", {"url": HOOK, "clusters": clusters}, despite_warnings=True))
    home.remove("zookeeper:prod", anyway=True)

    saved = home.start().saved.sections
    assert [saved[f"alert:{name}"].get("clusters") for name in ("both", "only", "all")] == ["dev", written, None]
    assert saved["alert:but"]["clusters"] == f"{written}, !d*"
