"""zkdash setup: what it writes, what it refuses, and what a second or an interrupted run leaves."""

from __future__ import annotations

import asyncio
import errno
import io
import os
import re
import sqlite3
import subprocess
import sys
import tempfile
from contextlib import closing
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from unittest.mock import Mock

import pytest
from argon2 import PasswordHasher
from cryptography import x509

from tests.support.processes.forked import REPO
from tests.support.website.site import running_site
from zkdash.access.passwords import hash_password
from zkdash.access.sign_in_setup import finish_setup
from zkdash.cli import setup, setup_address, setup_certificate
from zkdash.cli.program import main
from zkdash.cli.user import _read_password_hash_once
from zkdash.common import StartError
from zkdash.common.files import acting_as_owner_of
from zkdash.common.installation import Installation
from zkdash.config import Config, load
from zkdash.config.access import AccessConfig
from zkdash.config.effects import list_users_of_grant
from zkdash.config.ini import ConfigError
from zkdash.config.sign_in_file import explain_why_unavailable, is_restart_due, list_own_files, read_sections
from zkdash.config.web import WebConfig
from zkdash.store import Store
from zkdash.store.lock import note_listen_argument

pytestmark = pytest.mark.slow
URL = "https://zk.example.com:2180"
EVERYWHERE = (("0.0.0.0", 2180),)  # noqa: S104 - nothing listens
IMAGE = "[web]\nlisten = 0.0.0.0:2180\nwithout_sign_in = anyone may look and silence alerts\n"
ADDRESS_BY_HOST = {"zk.example.com": "192.0.2.1", "other.example.com": "192.0.2.2", "laptop": "127.0.1.1"}
ADDRESS_BY_HOST["192.0.2.7"] = "192.0.2.7"


class Machine:
    """A state directory with a configuration file. `stdin` is what the last command has left unread."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
        self.folder, self._monkeypatch, self._capsys = folder, monkeypatch, capsys
        self.conf = folder / "zkdash.conf"
        self.conf.write_text("")
        self.sign_in, self.certificate = folder / "zkdash.sign-in.ini", folder / "zkdash.setup.crt"
        monkeypatch.setenv("STATE_DIRECTORY", str(folder))

    def run(self, *arguments: str, typed: str = "correct horse\n", code: int = 0) -> str:
        self.stdin = io.StringIO(typed)
        self._monkeypatch.setattr("sys.stdin", self.stdin)
        exit_code = main([*arguments, "-c", str(self.conf)])
        output = "".join(self._capsys.readouterr())
        assert exit_code == code, output
        return output

    def set_up(self, *more: str) -> str:
        return self.run("setup", "ada", "--url", URL, *more)

    def load(self, **options: object) -> Config:
        return load([self.conf], {"STATE_DIRECTORY": str(self.folder)}, **options)

    def start(self) -> Config:
        """Do what a start does before it serves anything."""

        async def open_store() -> None:
            store = Store(config.store.url)
            await store.open()
            try:
                await finish_setup(store, config)
            finally:
                await store.close()

        config = self.load()
        asyncio.run(open_store())
        return config

    def sql(self, statement: str, *parameters: object) -> list[tuple[object, ...]]:
        with closing(sqlite3.connect(self.folder / "zkdash.sqlite")) as connection, connection:
            return connection.execute(statement, parameters).fetchall()

    def add_link(self, title: str, revoked_at: int | None = None) -> None:
        self.sql(
            "INSERT INTO shares (token_hash, title, address, made_at, made_by, via, groups, expires_at, password_hash,"
            " fixed, clusters, content, revoked_at, revoked_by, opened)"
            " VALUES (?, ?, '/', 1, '', 'none', '[]', 9e15, '', 0, '[]', '', ?, '', 0)",
            title,
            title,
            revoked_at,
        )

    @property
    def needs_sign_in(self) -> bool:
        return bool(self.sql("SELECT * FROM sign_in_setup"))


@pytest.fixture
def machine(tmp_path, monkeypatch, capsys) -> Machine:
    monkeypatch.setattr("zkdash.access.passwords.HASHER", PasswordHasher(time_cost=1, memory_cost=8, parallelism=1))
    monkeypatch.setattr(setup_address, "_resolve", lambda host: list(filter(None, [ADDRESS_BY_HOST.get(host)])))
    monkeypatch.setattr("socket.getfqdn", lambda: "laptop")
    monkeypatch.setattr("socket.gethostname", lambda: "laptop")
    monkeypatch.setattr("zkdash.common.system.ROUTING_TABLE", tmp_path / "routes")
    return Machine(tmp_path, monkeypatch, capsys)


def list_roles(config: Config) -> dict[str, set[str]]:
    """Return the users whom the grants give each role."""
    users_by_role: dict[str, set[str]] = {}
    for grant in config.access.grants:
        for name in list_users_of_grant(config, grant):
            users_by_role.setdefault(grant.role, set()).add(name)
    return users_by_role


@pytest.mark.gate
def test_first_run_turns_on_sign_in_https_and_saving(machine):
    assert f"2. Sign in at {URL}" in machine.set_up()
    machine.run("user", "add", "bob")

    config = machine.start()
    assert (config.access.sign_in, config.web.public_url, config.warnings) == ("basic", URL, ())
    assert config.web.listen == config.web.https_addresses == EVERYWHERE
    assert [user.name for user in config.access.users] == ["ada", "bob"]
    assert list_roles(config) == {"viewer": {"ada", "bob"}, "admin": {"ada"}}
    assert config.saved.is_writable
    assert {file.stat().st_mode & 0o077 for file in machine.folder.glob("zkdash.[su]*")} == {0}


def test_own_grants_are_not_widened(machine):
    machine.conf.write_text("[grant:ops]\nusers = ada\nrole = operator\n")
    machine.set_up()
    assert list_roles(machine.load()) == {"operator": {"ada"}, "admin": {"ada"}}


@pytest.mark.parametrize(
    ("conf", "arguments", "code", "message"),
    [
        ("", [], 2, "name the first admin"),
        ("", ["!ada"], 2, "a username must have"),
        ("", ["ada", "--url", "http://zk.example.com"], 2, "write https://"),
        ("", ["ada", "--url", "https://zk.example.com/path"], 2, "write https://"),
        ("", ["ada", "--url", "https://$HOME"], 2, "write https://"),
        ("", ["ada", "--url", "https://0.0.0.0:2180"], 2, "write https://"),
        ("", ["ada", "--url", "https://zk.example.com:99999"], 2, "write https://"),
        ("", ["ada"], 1, "reach this one. Add the URL"),
        ("", ["--undo"], 1, "nothing to undo"),
        ("[web]\nlisten = nonsense\n", ["ada"], 1, "1 error in the configuration"),
        ("[store]\nurl = postgresql://db/zkdash\n", ["ada"], 1, "needs SQLite"),
        ("[access]\nsign_in = proxy\n", ["ada"], 1, "already has sign_in = proxy"),
        ("[web]\npublic_url = https://zk.example.com\n", ["ada"], 1, "behind a proxy"),
        ("[web]\nbase_path = /zkdash\n", ["ada"], 1, "behind a proxy"),
        ("[web]\npublic_url = http://zk.example.com/zkdash\n", ["ada"], 1, "behind a proxy"),
        ("[access]\nproxy_addresses = 127.0.0.1\n", ["ada"], 1, "behind a proxy"),
    ],
)
def test_refusal_comes_before_the_password_and_writes_nothing(machine, conf, arguments, code, message):
    machine.conf.write_text(conf)
    assert message in machine.run("setup", *arguments, code=code)
    assert (machine.stdin.tell(), list(machine.folder.iterdir())) == (0, [machine.conf])


@pytest.mark.parametrize(("cert", "is_first_run"), [("own.crt", True), (None, False)])
def test_https_url_is_no_sign_of_a_proxy_with_a_certificate_or_after_setup(cert, is_first_run):
    web = WebConfig(public_url=URL, cert=cert)
    assert not explain_why_unavailable((), "sqlite:///db", web, AccessConfig(), is_first_run=is_first_run)


def test_helm_is_sent_to_its_values(machine):
    name = re.search(r"\S+-chart\.conf", (REPO / "etc/helm/templates/configmap.yaml").read_text())[0]
    (machine.folder / name).write_text("[web]\nhosts =\n")
    machine.conf.write_text(f"[general]\ninclude = {name}\n")
    assert "/help/kubernetes#set-up-sign-in" in machine.run("setup", "ada", "--url", URL, code=1)


@pytest.mark.gate
@pytest.mark.parametrize(
    ("url", "doubt"),
    [
        ("https://typo.example.com:2180", "typo.example.com wasn't found in DNS"),
        ("https://laptop:2180", "laptop resolves to 127.0.1.1"),
        ("https://localhost:2180", "Only this machine can open localhost"),
        ("https://zk.example.com", "listens on port 2180, so port 443 must be forwarded"),
    ],
)
def test_doubtful_url_is_explained_before_the_password(machine, url, doubt):
    assert doubt in machine.run("setup", "ada", "--url", url).partition("Choose a password")[0]
    assert (machine.load().web.public_url, machine.load().web.listen) == (url, EVERYWHERE)


@pytest.mark.parametrize(
    ("web", "url", "listen"),
    [
        (WebConfig(listen=(("127.0.0.1", 9000),)), "https://zk.example.com:9000", "0.0.0.0:9000 ssl"),
        (WebConfig(listen=(("::1", 9000),)), "https://zk.example.com:9000", "0.0.0.0:9000 ssl, [::]:9000 ssl"),
        (WebConfig(listen=(("other.example.com", 1),)), "https://other.example.com:1", "other.example.com:1 ssl"),
        (WebConfig(public_url="http://other.example.com:81"), "https://other.example.com:81", "0.0.0.0:2180 ssl"),
    ],
)
def test_url_and_addresses_follow_the_configuration(machine, monkeypatch, web, url, listen):
    monkeypatch.setattr("socket.getfqdn", lambda: "zk.example.com")
    assert (setup_address.choose_url(web, is_image=False), setup_address.choose_listen(web, url)) == (url, listen)


def test_only_address_stands_in_for_a_name_that_others_may_not_find(machine):
    def set_addresses(*addresses: str) -> None:
        routes = [f"  |-- {address}\n     /32 host LOCAL\n" for address in addresses]
        (machine.folder / "routes").write_text("".join([*routes, "  |-- 192.0.2.255\n     /32 link BROADCAST\n"] * 2))

    set_addresses("127.0.0.1", "192.0.2.7", "172.17.0.1")
    assert "has the addresses 192.0.2.7 and 172.17.0.1" in machine.run("setup", "ada", code=1)
    set_addresses("127.0.0.1", "192.0.2.7")
    assert "Colleagues will open https://192.0.2.7:2180\n" in machine.run("setup", "ada")


def test_image_does_not_guess_its_url():
    with pytest.raises(StartError, match="a container doesn't know"):
        setup_address.choose_url(WebConfig(), is_image=True)


@pytest.mark.gate
def test_second_run_keeps_what_is_there(machine):
    machine.set_up()
    machine.run("user", "add", "Bob", "--groups", "ops")
    machine.sign_in.write_text(machine.sign_in.read_text().replace("users = *", "groups = ops"))
    before, certificate = machine.load().access.users, machine.certificate.read_text()

    machine.run("setup", "bob", typed="\n")
    before = (before[0], replace(before[1], groups=("ops", "role:admin")))
    assert machine.load().access.users == before
    assert list_roles(machine.load()) == {"viewer": {"Bob"}, "admin": {"ada", "Bob"}}

    machine.run("setup", "ada", typed="another password\n")
    ada, bob = machine.load().access.users
    assert (ada != before[0], bob, machine.certificate.read_text()) == (True, before[1], certificate)


def test_file_with_the_certificates_of_two_installations_accepts_both(tmp_path):
    pairs = [(tmp_path / f"{name}.crt", tmp_path / f"{name}.key") for name in ("a", "b")]
    for certificate, key in pairs:
        setup_certificate.ensure_certificate(certificate, key, "localhost")
    (tmp_path / "both").write_text("".join(certificate.read_text() for certificate, _ in pairs))
    subprocess.run(["openssl", "verify", "-CAfile", tmp_path / "both", pairs[0][0], pairs[1][0]], check=True)


@pytest.mark.gate
def test_certificate_follows_the_url_and_is_renewed_with_the_same_key(machine, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(setup_certificate, "LIFETIME", timedelta(hours=25))
        machine.set_up()
    assert "renew it with zkdash setup NAME" in machine.load().warnings[0]
    key = (machine.folder / "zkdash.setup.key").read_text()
    machine.set_up()
    assert machine.load().warnings == ()

    machine.run("setup", "ada", "--url", "https://[2001:db8::1]:2180")
    extensions = x509.load_pem_x509_certificate(machine.certificate.read_bytes()).extensions
    assert "2001:db8::1" in str(extensions.get_extension_for_class(x509.SubjectAlternativeName))
    assert (machine.folder / "zkdash.setup.key").read_text() == key


def test_certificate_that_somebody_put_there_stays(machine, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(setup_certificate, "_SUBJECT", x509.Name.from_rfc4514_string("CN=Our CA"))
        setup_certificate.ensure_certificate(machine.certificate, machine.folder / "its.key", "other.example.com")
    certificate = machine.certificate.read_text()
    assert "needs its unencrypted key" in machine.run("setup", "ada", "--url", URL, code=1)

    (machine.folder / "its.key").rename(machine.folder / "zkdash.setup.key")
    assert "self-signed" not in machine.set_up()
    assert machine.certificate.read_text() == certificate


@pytest.mark.gate
@pytest.mark.parametrize("failing_write", ["key", "crt", "users", "sign-in", "store", "saved"])
def test_interrupted_run_leaves_a_zkdash_that_starts_and_a_second_one_completes(machine, monkeypatch, failing_write):
    machine.conf.write_text("[zookeeper:prod]\nservers = zk1\n")
    machine.start()
    machine.add_link("Team")
    mkstemp = tempfile.mkstemp

    def fill_disk(*_arguments, prefix=".store.", **options):
        if f".{failing_write}." in prefix:
            raise OSError(errno.ENOSPC, "No space left on device")
        return mkstemp(prefix=prefix, **options)

    with monkeypatch.context() as patch:
        patch.setattr(tempfile, "mkstemp", fill_disk)
        if failing_write == "store":
            patch.setattr(setup, "_note_setup", fill_disk)
        assert "no space left on device" in machine.run("setup", "ada", "--url", URL, code=1)

    config = machine.start()
    assert not config.saved.is_writable
    assert machine.needs_sign_in == (config.access.sign_in == "basic") == (failing_write in ("store", "saved"))
    machine.set_up()
    assert machine.start().saved.is_writable
    assert machine.sql("SELECT made_by FROM shares") == [("ada",)]


@pytest.mark.gate
@pytest.mark.parametrize(
    ("conf", "arguments", "is_taken_over"),
    [
        ("", [], True),
        (IMAGE, [], False),
        (IMAGE, ["--keep-links"], True),
        ("[web]\nhosts = zk.example.com\n", [], False),
    ],
)
def test_links_change_hands_at_the_next_start(machine, conf, arguments, is_taken_over):
    machine.conf.write_text(conf)
    machine.start()
    machine.add_link("Before")
    machine.add_link("Revoked", revoked_at=1)
    output = machine.set_up(*arguments)
    assert ("  Before\n" in output, "Revoked" in output, "--keep-links" in output) == (True, False, not is_taken_over)
    assert ("ends 1 share link" in machine.run("check")) is not is_taken_over
    machine.add_link("Meanwhile")
    assert machine.sql("SELECT DISTINCT via FROM shares") == [("none",)]

    machine.start()
    taken = machine.sql("SELECT title FROM shares WHERE made_by = 'ada' AND via = 'basic'")
    audited = machine.sql("SELECT what FROM audit WHERE action = 'share-take-over' ORDER BY what")
    assert taken == ([("Before",), ("Meanwhile",)] if is_taken_over else [])
    assert audited == ([("share 1: Before",), ("share 3: Meanwhile",)] if is_taken_over else [])
    assert "Restart" not in machine.run("setup", "ada")


@pytest.mark.gate
@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("(?s).*", "", "sign_in = basic is missing"),
        ("= basic", "= none", "sign_in = basic is missing"),
        ("users_file.*", "", "users_file is missing"),
        (r"\[web\]", "[web", "line 5 is neither"),
        ("Format 1", "Format 2", "a newer zkdash"),
        (r"\Z", "[alert:x]\ncommand = true\n", "only for sign-in"),
        (r"\Z", "[general]\ninclude = other.conf\n", "only for sign-in"),
    ],
)
def test_damaged_file_stops_the_start(machine, old, new, message):
    machine.conf.write_text(IMAGE)
    machine.set_up()
    machine.sign_in.write_text(re.sub(old, new, machine.sign_in.read_text()))
    with pytest.raises(ConfigError, match=message):
        machine.load()
    assert message in machine.run("user", "list", code=1)


@pytest.mark.gate
def test_deleted_file_stops_a_reload_and_the_start_until_setup_runs_again(machine):
    machine.conf.write_text(IMAGE)
    machine.set_up()
    running = {}
    machine.load(last_valid=running)
    machine.sign_in.unlink()

    with pytest.raises(ConfigError, match="sign-in stays on"):
        machine.load(last_valid=running)
    with pytest.raises(StartError, match=f"{machine.sign_in} is missing"):
        machine.start()
    assert "is missing" in machine.run("check", code=1)
    machine.set_up()
    assert machine.start().access.sign_in == "basic"


def test_reload_before_the_restart_changes_nothing(machine):
    running = {}
    before = machine.load(last_valid=running)
    assert not is_restart_due(before.store.url, before.access)
    machine.set_up()
    assert is_restart_due(before.store.url, before.access)
    assert list_own_files(machine.load().files) == [machine.conf]
    after = machine.load(last_valid=running)
    assert (after, after.saved.is_writable) == (before, False)


def test_own_sign_in_replaces_the_file_with_a_warning(machine):
    machine.set_up()
    machine.conf.write_text("[access]\nsign_in = proxy\nproxy_addresses = 127.0.0.1\n[grant:all]\nusers = *\n")
    config = machine.start()
    assert (config.access.sign_in, config.web.public_url) == ("proxy", "")
    assert "this replaces all of" in config.warnings[0]

    running = {}
    machine.load(last_valid=running)
    machine.sign_in.unlink()
    assert machine.load(last_valid=running).warnings == ()


@pytest.mark.gate
@pytest.mark.parametrize(("listen", "warning_count"), [("0.0.0.0:9000", 0), ("[::]:9000 ssl", 0), ("9000", 1)])
def test_listen_on_the_command_line_keeps_https(machine, listen, warning_count):
    machine.set_up()
    config = machine.load(listen=listen)
    assert config.web.https_addresses == config.web.listen
    assert (config.web.listen[0][1], len(config.warnings)) == (9000, warning_count)


def test_listen_on_the_command_line_does_not_warn_of_a_local_url_or_turn_https_on(machine):
    machine.set_up()
    machine.sign_in.write_text(machine.sign_in.read_text().replace(URL, "https://localhost:2180"))
    assert machine.load(listen="9000").warnings == ()

    machine.sign_in.write_text(re.sub(r"(?m)^(cert|key) =.*\n| ssl$", "", machine.sign_in.read_text()))
    assert not machine.load(listen="9000").web.https_addresses


def test_sign_in_file_is_found_beside_a_store_that_is_named(machine):
    machine.set_up()
    elsewhere = {"STATE_DIRECTORY": str(machine.folder / "other")}
    url = f"sqlite:///{machine.folder}/zkdash.sqlite"
    assert load([], elsewhere, store_url=url).access.sign_in == "basic"
    machine.conf.write_text(f"[store]\nurl = {url}\n")
    assert load([machine.conf], elsewhere).access.sign_in == "basic"


def test_empty_sign_in_file_is_written_anew_but_a_directory_is_an_error(tmp_path):
    (tmp_path / "empty").touch()
    assert read_sections(tmp_path / "empty") == {}
    with pytest.raises(ConfigError):
        read_sections(tmp_path)


@pytest.mark.gate
def test_store_needs_sign_in_until_the_setup_is_undone(machine):
    machine.start()
    assert not machine.needs_sign_in
    machine.run("backup", str(machine.folder / "before"))
    machine.set_up()
    assert machine.needs_sign_in

    files = "includes zkdash.saved.ini, zkdash.users, zkdash.setup.crt, zkdash.setup.key, zkdash.sign-in.ini"
    assert files in machine.run("backup", str(machine.folder / "after"))
    for backup in ("before", "after"):
        machine.run("restore", str(machine.folder / backup))
        assert machine.needs_sign_in

    machine.run("setup", "--undo")
    config = machine.start()
    assert (machine.needs_sign_in, config.access.sign_in, config.saved.is_writable) == (False, "none", False)
    assert load([machine.folder / "zkdash.sign-in.undone"], {"HOME": "/none"}).access.sign_in == "basic"


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can act as another user")
def test_root_acts_as_the_owner_of_the_state_directory(machine, monkeypatch):
    machine.set_up()  # imports everything, because the other user may be unable to
    with tempfile.TemporaryDirectory(dir="/tmp") as name:
        state = Path(name)
        os.chown(state, 65534, 65534)
        monkeypatch.setenv("STATE_DIRECTORY", name)
        machine.set_up()
        assert {(file.stat().st_uid, file.stat().st_gid) for file in state.iterdir()} == {(65534, 65534)}

        users_of_root = (machine.folder / "zkdash.users").read_text()
        (state / "zkdash.users").unlink()
        (state / "zkdash.users").symlink_to(machine.folder / "zkdash.users")
        assert "denied" in machine.run("user", "add", "bob", code=1)
        assert ((machine.folder / "zkdash.users").read_text(), os.geteuid()) == (users_of_root, 0)


def test_advice_has_the_command_for_the_installation():
    conf = Path("/etc/zkdash/zkdash.conf")
    variables = re.findall(r"(\w+)=(\S*)", re.search(r"(?s)\nENV (.*?)\nUSER", (REPO / "Dockerfile").read_text())[1])
    assert Installation(dict(variables), [conf]).format_command("setup") == "docker exec -it CONTAINER zkdash setup"
    program = Path(sys.executable).with_name("zkdash")
    assert Installation({}, [conf]).format_command("setup") == f"sudo {program} setup -c {conf}"
    own = Installation({}, [Path("/my files/a.conf")], "sqlite:////b")
    assert own.format_command("setup") == "zkdash setup -c '/my files/a.conf' --store sqlite:////b"


@pytest.mark.parametrize(("web", "names_command"), [(WebConfig(), True), (WebConfig(public_url="https://a.b"), False)])
async def test_share_names_the_command_where_it_works(tmp_path, web, names_command):
    async with running_site(tmp_path, "prod", web=web) as site:
        page = await site.text("/shares/new?of=/timeline")
    assert "enable sign-in" in page
    assert ("<code>zkdash setup YOUR_NAME</code>" in page) is names_command


def test_mistyped_password_is_asked_for_again(monkeypatch, capsys):
    typed = iter(["correct horse", "correct hose", "short", "short", "correct horse", "correct horse"])
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    monkeypatch.setattr("getpass.getpass", lambda _prompt: next(typed))
    monkeypatch.setattr("zkdash.access.passwords.hash_password", str.upper)
    assert setup.read_password_hash() == "CORRECT HORSE"
    assert capsys.readouterr().err.count("Try again.") == 2


@pytest.mark.parametrize(("may_be_empty", "typed"), [(True, ["correct horse", "correct hose"]), (False, ["", "other"])])
def test_only_keeping_the_old_password_needs_no_repetition(monkeypatch, may_be_empty, typed):
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    monkeypatch.setattr("getpass.getpass", Mock(side_effect=[*typed, ""]))
    with pytest.raises(StartError, match="don't match"):
        _read_password_hash_once(may_be_empty=may_be_empty)
    assert _read_password_hash_once(may_be_empty=True) == ""


def test_only_root_acts_as_another_user_and_the_directory_may_be_missing(tmp_path, monkeypatch):
    monkeypatch.setattr("zkdash.common.files._ROOT_ID", os.geteuid() + 1)
    monkeypatch.setattr("os.setgroups", pytest.fail)
    with acting_as_owner_of(tmp_path):
        pass

    monkeypatch.setattr("zkdash.common.files._ROOT_ID", os.geteuid())
    with acting_as_owner_of(tmp_path / "new/state"):
        pass


# Roles


@pytest.mark.gate
def test_role_ends_with_its_user_and_outlasts_other_changes(machine):
    machine.set_up()
    machine.run("setup", "bob")
    machine.run("user", "groups", "bob", "--groups", "ops")
    machine.run("user", "password", "bob")
    assert list_roles(machine.load())["admin"] == {"ada", "bob"}

    machine.run("user", "remove", "bob")
    machine.run("user", "add", "bob")
    assert list_roles(machine.load()) == {"viewer": {"ada", "bob"}, "admin": {"ada"}}

    machine.run("user", "role", "bob", "operator")
    assert "that was the last admin" in machine.run("user", "role", "ada", "viewer")
    assert list_roles(machine.load()) == {"viewer": {"ada", "bob"}, "operator": {"bob"}}
    (warning,) = machine.load().warnings
    assert "nobody is an admin: run zkdash user role NAME admin" in warning


def test_command_only_says_the_role_that_the_grants_give(machine):
    machine.set_up()
    assert "eve is a viewer" in machine.run("user", "add", "eve")

    machine.sign_in.write_text(machine.sign_in.read_text().replace("role = viewer", "role = operator"))
    for output in (machine.run("user", "add", "bob"), machine.run("user", "role", "bob", "viewer")):
        assert ("is a viewer" in output, "your own grants may give another role" in output) == (False, True)


def test_last_admin_is_whom_the_grants_make_one(machine):
    machine.set_up()
    machine.run("user", "add", "bob")
    machine.conf.write_text("[grant:boss]\nusers = bob\nrole = admin\n")

    assert "last admin" not in machine.run("user", "role", "ada", "viewer")
    assert "last admin" in machine.run("user", "remove", "bob")


@pytest.mark.gate
def test_admins_whom_the_sign_in_file_names_pass_their_role_to_nobody(machine):
    machine.set_up()
    machine.run("user", "add", "eve")
    machine.run("user", "role", "ada", "viewer")
    named = re.sub(r"\[grant:setup-operators\][^[]*", "", machine.sign_in.read_text())
    machine.sign_in.write_text(named.replace("groups = role:admin", "users = ada, bob, Eve\nunmask = yes"))

    assert "makes anybody called Bob an admin" in machine.run("user", "add", "Bob", code=1)
    machine.run("user", "add", "fay")
    assert "no grant gives this role" in machine.run("user", "role", "fay", "operator", code=1)

    machine.run("setup", "ada", typed="\n")
    machine.run("user", "add", "bob")
    config = machine.load()
    assert (list_roles(config)["admin"], config.warnings) == ({"ada", "eve"}, ())
    assert [grant.name for grant in config.access.grants if grant.unmask] == ["setup-admins"]


@pytest.mark.gate
@pytest.mark.parametrize(
    "command", [("user", "add", "fay"), ("user", "password", "ada"), ("setup", "fay"), ("setup", "bob")]
)
def test_command_that_waits_for_a_password_revives_nobody(machine, monkeypatch, command):
    machine.set_up()
    machine.run("user", "add", "bob")

    def remove_bob(password):
        main(["user", "remove", "bob"])
        return hash_password(password)

    monkeypatch.setattr("zkdash.access.passwords.hash_password", remove_bob)
    machine.run(*command, code=int("bob" in command))
    assert {user.name for user in machine.load().access.users} == {"ada", command[-1]} - {"bob"}


def test_port_of_the_last_run_is_used_and_can_be_changed(machine):
    note_listen_argument(machine.folder / "zkdash.sqlite", "127.0.0.1:31880")
    machine.conf.write_text("[web]\npublic_url = http://zk.example.com\n")
    output = machine.run("setup", "ada")
    assert ("Sign in at https://zk.example.com:31880\n" in output, "without --listen" in output) == (True, True)
    assert [port for _, port in machine.load().web.listen] == [31880]

    machine.run("setup", "ada", "--listen", "9443")
    web = machine.load().web
    assert (web.public_url, web.listen) == ("https://zk.example.com:9443", (("0.0.0.0", 9443),))  # noqa: S104 - nothing listens


def test_sign_in_file_is_read_as_the_loader_reads_it(machine):
    machine.set_up()
    text = machine.sign_in.read_text().replace("sign_in = basic", "sign_in = Basic")
    text = text.replace("groups = role:admin", "groups = ops  # not role:admin").replace(".users", ".users  # ours")
    machine.sign_in.write_text(text)

    assert "bob is an admin" in machine.run("setup", "bob")
    assert list_roles(machine.load())["admin"] == {"ada", "bob"}
