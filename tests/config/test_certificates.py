"""zkdash prefers a valid certificate, and warns before it expires."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from unittest.mock import Mock

import pytest

from tests.config.test_named_files import Running
from tests.support.servers.certificates import write_dated
from tests.support.website.signed import by_password, sign_in, user
from tests.support.website.site import running_site
from zkdash.config import certificates, named_files
from zkdash.config.clusters import create_tls_context

FILES = "cert = both.pem\nkey = both.pem\n"
SECTIONS = {
    "web": f"[web]\nlisten = 2180 ssl\n{FILES}",
    "zookeeper": f"[zookeeper]\ntls = yes\n{FILES}[zookeeper:a]\nservers = a\n[zookeeper:b]\nservers = b\n",
    "alert:a": f"[alert:a]\nurl = https://hook.example/\n{FILES}",
}
EVERY_USE = pytest.mark.parametrize("section", SECTIONS)


@pytest.fixture
def running(tmp_path):
    return Running(tmp_path)


@pytest.fixture
def go_to_day(monkeypatch):
    def go(day):
        for module in (certificates, named_files):
            monkeypatch.setattr(module, "datetime", Mock(now=lambda zone: datetime.now(zone) + timedelta(day)))

    return go


def issue(running, first_day, last_day, name="both.pem"):
    now = datetime.now(UTC)
    write_dated(running.folder / name, now + timedelta(first_day), now + timedelta(last_day))


def context_of(config):
    if config.alerts:
        return create_tls_context(config.alerts[0].settings.connection.tls)
    return config.web.ssl_context or create_tls_context(config.clusters[1].tls)


@pytest.mark.gate
@EVERY_USE
async def test_expired_certificate_does_not_replace_a_valid_one(running, section):
    issue(running, -1, 100)
    valid = context_of(running.load(SECTIONS[section]))

    issue(running, -100, -1)
    assert context_of(await running.change()) is valid
    assert context_of(running.load(SECTIONS[section])) is valid
    assert "keeps the previous value: this certificate expired on" in running.warnings

    issue(running, -1, 50)
    assert context_of(await running.change()) is not valid
    assert (running.warnings, running.config.warnings) == ("", ())


def test_expired_certificate_in_another_file_does_not_replace_the_served_one(running):
    issue(running, -1, 100)
    issue(running, -100, -1, "old.pem")
    valid = context_of(running.load(SECTIONS["web"]))
    assert context_of(running.load(SECTIONS["web"].replace("both", "old"))) is valid


@EVERY_USE
async def test_future_certificate_is_used_once_it_is_valid(running, section, go_to_day):
    issue(running, -1, 100)
    first = context_of(running.load(SECTIONS[section]))
    issue(running, 1, 200)
    assert context_of(await running.change()) is first
    assert "only becomes valid on" in running.warnings

    go_to_day(2)
    assert context_of(await running.change()) is not first
    assert running.warnings == ""


@EVERY_USE
def test_expired_certificate_at_the_start_is_only_one_warning(running, section):
    issue(running, -100, -1)
    (warning,) = running.load(SECTIONS[section]).warnings
    assert f"[{section}] cert" in warning
    assert "expired on" in warning


@pytest.mark.parametrize(("lifetime", "quiet_day", "warning_day"), [(365, 334, 336), (90, 61, 68), (1, 0.7, 0.8)])
async def test_warning_appears_although_no_file_changes(running, go_to_day, lifetime, quiet_day, warning_day):
    issue(running, 0, lifetime)
    first = running.load(SECTIONS["web"])
    go_to_day(quiet_day)
    assert await running.change() is first
    assert first.warnings == ()

    go_to_day(warning_day)
    assert "expires on" in (await running.change()).warnings[0]
    go_to_day(lifetime + 1)
    last = await running.change()
    assert "expired on" in last.warnings[0]
    assert await running.change() is last


async def test_only_admins_see_the_warning_on_pages(running, tmp_path):
    issue(running, -360, 5)
    origin = running.load(SECTIONS["web"]).origin
    async with running_site(tmp_path, "prod", access=by_password(tmp_path, user("root"), user("ada"))) as site:
        site.platform.config = replace(site.platform.config, origin=origin)
        await sign_in(site, "root")
        assert "[web] cert: the certificate in use expires on" in await site.text("/")
        await sign_in(site, "ada")
        assert "banner-certificates" not in await site.text("/")
