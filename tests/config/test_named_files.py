"""Files that options name are read again when they change, each independently of everything else."""

from __future__ import annotations

import json
import shutil

import pytest

from tests.support.servers.certificates import self_signed
from zkdash.config import SourceWatch, load, needs_restart, reload_named_files
from zkdash.config.alerts import notifier_types
from zkdash.config.clusters import create_tls_context
from zkdash.config.ini import ConfigError
from zkdash.features.versions.releases import SHIPPED, follow_releases
from zkdash.replicas.comparison import hash_shared_config

SECTIONS = "[zookeeper:c]\nservers = zk\nauth_file = auth\n[alert:a]\nurl_file = url\nheaders_file = headers\n"
URL_BY_TYPE = {
    "webhook": "https://hook.example/{}",
    "alertmanager": "https://ada:{}@alerts.example",
    "apprise": "mailtos://ada:{}@mail.example.com?to=ops@example.com",
    "discord": "https://discord.com/api/webhooks/123/{}",
    "googlechat": "https://chat.googleapis.com/v1/spaces/s/messages?key=k&token={}",
    "jira": "jira://{}",
    "pagerduty": "pagerduty://{}@zkdash",
    "teams": "https://x.logic.azure.com/workflows/abc/triggers/manual/paths/invoke?sig={}",
}


class Running:
    """A configuration that follows its files."""

    def __init__(self, folder):
        self.folder = folder
        self.last_valid = {}
        self.write(auth="ada:first\n", url="https://hook.example/first\n", headers="Authorization: Bearer first\n")

    def write(self, **texts):
        for name, text in texts.items():
            (self.folder / "draft").write_text(text)
            (self.folder / "draft").rename(self.folder / name)

    def load(self, sections=SECTIONS):
        self.write(conf=sections)
        self.config = load([self.folder / "conf"], {"HOME": "/home/ada"}, last_valid=self.last_valid)
        self.watch = SourceWatch(lambda: self.config, pytest.fail, self._use)
        return self.config

    async def _use(self, contents):
        self.config = reload_named_files(self.config, contents)

    async def change(self, **texts):
        self.write(**texts)
        await self.watch.check_named_files()
        await self.watch.check_named_files()
        return self.config

    @property
    def credential(self):
        return self.config.clusters[0].auth[0][1]

    @property
    def warnings(self):
        return "\n".join(self.config.origin.ignored_changes)


@pytest.fixture
def running(tmp_path):
    return Running(tmp_path)


@pytest.mark.gate
@pytest.mark.parametrize("notifier", notifier_types())
async def test_route_differs_only_if_its_secret_has_changed(running, notifier):
    options = {"command": "command = true\nenvironment_file = key", "asab": "[asab:alert:opsgenie]\napi_key = k"}
    sections = f"[alert:b]\ntype = {notifier}\n{options.get(notifier, 'url_file = key')}\n{SECTIONS}"
    assert notifier in URL_BY_TYPE or notifier in options, f"add a URL of type {notifier} to URL_BY_TYPE"
    secret = URL_BY_TYPE.get(notifier, "TOKEN={}")
    running.write(key=secret.format("first"))
    route = running.load(sections).alerts[0]

    assert running.load(sections).alerts[0] == route
    assert (await running.change(auth="ada:second")).alerts[0] == route
    if notifier != "asab":  # it has no option for a file
        assert (await running.change(key=secret.format("second"))).alerts[0] != route


@pytest.mark.gate
@pytest.mark.parametrize("text", [None, "", "\n", "# rendered by an agent\n", "Authoriz", "Authorization: Bearer "])
async def test_unusable_file_keeps_its_value_and_holds_up_no_other(running, text):
    routes = running.load().alerts
    (running.folder / "headers").unlink()
    if text is not None:
        running.write(headers=text)

    assert (await running.change(auth="ada:second")).alerts == routes
    assert running.credential == "ada:second"
    assert "[alert:a] headers_file: zkdash keeps the previous value" in running.warnings
    assert running.load().alerts == routes  # as after SIGHUP

    assert (await running.change(headers="Authorization: Bearer second")).alerts != routes
    assert not running.warnings


async def test_route_stays_if_its_notifier_refuses_the_new_value(running):
    routes = running.load().alerts
    config = await running.change(url="https://api.telegram.org/bot1:second/sendMessage", auth="ada:second")
    assert (config.alerts, running.credential) == (routes, "ada:second")
    assert "[alert:a]" in running.warnings
    assert "second" not in running.warnings


@pytest.mark.parametrize("edit", ["[broken", "[zookeeper:other]\nservers = zk\n"])
async def test_edits_without_a_signal_are_neither_applied_nor_in_the_way(running, edit):
    running.load()
    config = await running.change(conf=edit, auth="ada:second")
    assert (config.clusters[0].name, running.credential) == ("c", "ada:second")


async def test_missing_users_file_holds_up_no_secret(running):
    (running.folder / "users").touch(mode=0o600)
    running.load(f"{SECTIONS}[access]\nsign_in = basic\nusers_file = users\n[grant:all]\nusers = *\n")
    (running.folder / "users").unlink()
    await running.change(auth="ada:second")
    assert running.credential == "ada:second"


async def test_file_that_is_still_being_written_waits_alone(running):
    routes = running.load().alerts
    for url in ("https://other.example/s", "https://other.example/sec"):
        running.write(url=url, auth="ada:second")
        await running.watch.check_named_files()
    assert (running.config.alerts, running.credential) == (routes, "ada:second")


async def test_client_secret_follows_the_links_of_a_kubernetes_volume(running, tmp_path):
    def mount(secret):
        (tmp_path / f"..{secret}").mkdir()
        (tmp_path / f"..{secret}/secret").write_text(secret)
        (tmp_path / "..data_tmp").symlink_to(f"..{secret}")
        (tmp_path / "..data_tmp").rename(tmp_path / "..data")

    mount("first")
    (tmp_path / "secret").symlink_to("..data/secret")
    oidc = "sign_in = oidc\nissuer = https://sso.example\nclient_id = z\nclient_secret_file = secret"
    running.load(f"[access]\n{oidc}\n[grant:all]\nusers = *\n")
    mount("second")
    assert (await running.change()).access.oidc.client_secret == "second"


async def test_certificate_is_replaced_once_its_key_matches(running, tmp_path):
    certificate, key = self_signed(tmp_path)
    (tmp_path / "new").mkdir()
    new_certificate, new_key = self_signed(tmp_path / "new")
    files = f"ca = {certificate}\ncert = {certificate}\nkey = {key}\n"
    before = running.load(f"{SECTIONS}{files}[zookeeper]\ntls = yes\n{files}")
    tls = before.clusters[0].tls
    context = create_tls_context(tls)

    certificate.unlink()
    await running.change()
    assert create_tls_context(tls) is context

    shutil.copy(new_certificate, certificate)
    await running.change()
    assert create_tls_context(tls) is context
    assert "don't match" in running.warnings

    shutil.copy(new_key, key)
    after = await running.change()
    assert create_tls_context(tls) is not context
    assert not running.warnings
    assert after.clusters == before.clusters  # so they stay connected
    assert after.alerts != before.alerts  # so waiting messages are tried again
    assert hash_shared_config(after) == hash_shared_config(before)


async def test_table_of_releases_follows_its_file(running):
    def table(latest):
        return json.dumps(json.loads(SHIPPED.read_text()) | {"branches": {"3.9": {"latest": latest, "ended": None}}})

    initial = running.load()
    releases = follow_releases(lambda: running.config)
    shipped = releases()
    running.write(releases=table("3.9.50"))
    assert not needs_restart(initial, running.load("[web]\nreleases = releases\n"))

    for text in ("", table("3.9.51")[:200], "{}", table("soon")):
        await running.change(releases=text)
        assert releases().get_status("3.9.1").upgrade == "3.9.50"
        assert "[web] releases: zkdash keeps the previous value" in running.warnings

    await running.change(releases=table("3.9.51"))
    assert releases().get_status("3.9.1").upgrade == "3.9.51"
    assert not running.warnings
    running.load()
    assert releases() == shipped


@pytest.mark.parametrize("removal", [None, "# none\n", "\n"])
async def test_truncated_include_keeps_its_clusters_until_they_are_really_removed(running, removal):
    def load_names(**texts):
        running.write(**texts)
        return [cluster.name for cluster in running.load("[general]\ninclude = part_*\n").clusters]

    assert load_names(part_1=SECTIONS, part_2="") == ["c"]
    assert not running.warnings
    with pytest.raises(ConfigError):
        load_names(part_1="[zookee")
    assert load_names(part_1="") == ["c"]
    assert load_names(part_2="[zookeeper:d]\nservers = other\n") == ["c", "d"]
    await running.change(auth="ada:second")
    assert running.credential == "ada:second"
    assert "write only a comment into it" in running.warnings

    (running.folder / "part_1").unlink()
    if removal is not None:
        running.write(part_1=removal)
    assert load_names() == ["d"]
    assert load_names(part_1="") == ["d"]
    assert not running.warnings
