"""The next step follows from why zkdash can't connect, and is the same wherever it's shown."""

import re
import ssl
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.fakes.ensembles import dead
from tests.support.website.html import Page
from tests.support.website.overview import find_card
from tests.support.website.site import config_of, running_site
from zkdash.alerts.wording import find_advice
from zkdash.common.events import Diagnosis
from zkdash.config.clusters import ClusterConfig, SaslConfig
from zkdash.ensemble import connection_advice
from zkdash.ensemble.connection_advice import advise_on_connecting, advise_on_refused_znode
from zkdash.ensemble.verdict import Health, Verdict
from zkdash.zookeeper import handshake
from zkdash.zookeeper.states import AuthFailed, Unreachable

GUIDE = Path(__file__).parents[2] / "docs/guides/troubleshooting.md"


def at(*hosts):
    return ClusterConfig("c", tuple((host, 2181) for host in hosts))


@pytest.mark.parametrize("diagnosis", [None, *Diagnosis])
def test_each_diagnosis_leads_to_a_section_of_the_guide(diagnosis):
    sections = [f"/help/troubleshooting#{title.lower()}" for title in re.findall("## (.+)", GUIDE.read_text())]
    assert advise_on_connecting(at("zk1"), diagnosis).help_path in sections


@pytest.mark.parametrize(
    ("host", "diagnosis", "in_container", "is_blamed"),
    [
        ("localhost", Diagnosis.REFUSED, True, True),
        ("::1", Diagnosis.REFUSED, True, True),
        ("localhost", Diagnosis.REFUSED, False, False),
        ("localhost", Diagnosis.UNKNOWN_CA, True, False),
        ("zk1", Diagnosis.REFUSED, True, False),
    ],
)
def test_container_is_only_blamed_if_its_localhost_refuses(monkeypatch, host, diagnosis, in_container, is_blamed):
    monkeypatch.setattr(connection_advice, "is_in_container", lambda: in_container)
    assert ("container" in advise_on_connecting(at(host), diagnosis).text) is is_blamed


@pytest.mark.parametrize("host", ["localhost", "zk1"])
@pytest.mark.parametrize("diagnosis", [None, Diagnosis.REFUSED, Diagnosis.NO_RESPONSE])
def test_port_is_questioned_if_nothing_responds(monkeypatch, host, diagnosis):
    monkeypatch.setattr(connection_advice, "is_in_container", lambda: True)
    assert " port" in advise_on_connecting(at(host), diagnosis).what


def test_host_is_quoted_in_the_command():
    assert advise_on_connecting(at("a;reboot"), Diagnosis.REFUSED).command == "nc -vz 'a;reboot' 2181"


def test_refused_znode_points_to_the_option_that_is_not_set():
    assert "sasl option" in advise_on_refused_znode(replace(at("zk1"), auth=(("digest", "ada:secret"),)))
    assert "auth option" in advise_on_refused_znode(replace(at("zk1"), sasl=SaslConfig("ada", "secret")))


@pytest.mark.parametrize(
    ("name", "signal", "step", "is_shown"),
    [
        ("new", Unreachable("failed", Diagnosis.NAME_NOT_FOUND), "Use a name that resolves", True),
        ("old", Unreachable("failed", Diagnosis.NAME_NOT_FOUND), "Use a name that resolves", False),
        ("old", Unreachable("failed", Diagnosis.CERTIFICATE_DATES), "renew the server's certificate", True),
        ("old", AuthFailed("failed"), "Set user:password", True),
    ],
)
async def test_settings_are_questioned_everywhere_but_not_in_an_outage(tmp_path, name, signal, step, is_shown):
    async with running_site(tmp_path, "old") as site:
        site.add(config_of("new"))
        site[name].signal(signal)
        site[name].time_out()
        await site.settled()

        for path in ("/", f"/clusters/{name}"):
            page = await site.text(path)
            assert Page(page).text.count(step) == is_shown
            assert ('href="/help/troubleshooting#' in page) is is_shown
        alerts = site.platform.alerts
        assert (step in find_advice(alerts.current.get(name).groups[0].first, alerts.names)) is is_shown
        assert (step in Page(await site.text("/alerts/incidents/1")).text) is is_shown


async def test_paths_with_different_mistakes_have_their_own_steps(tmp_path):
    async with running_site(tmp_path) as site:
        for name, diagnosis in (("a", Diagnosis.UNKNOWN_CA), ("b", Diagnosis.CLIENT_CERTIFICATE)):
            site.add(replace(config_of(name), servers=(("zk1", 2281),), path=f"/{name}"))
            site[name].signal(Unreachable("failed", diagnosis))
            site[name].time_out()
        await site.settled()

        overview = await site.text("/")
        assert "Set ca to" in overview
        assert "Set cert and key to" in overview


@pytest.mark.parametrize("diagnosis", [Diagnosis.UNKNOWN_CA, Diagnosis.NOT_ZOOKEEPER, Diagnosis.NO_RESPONSE])
async def test_network_is_only_blamed_if_no_server_responds(tmp_path, diagnosis):
    async with running_site(tmp_path) as site:
        for name in "abcdefghijklm":
            site.add(replace(config_of(name), servers=((f"zk-{name}", 2281),)))
            site[name].signal(Unreachable("failed", diagnosis))
            site[name].time_out()
        await site.settled()

        is_silent = diagnosis is Diagnosis.NO_RESPONSE
        for path in ("/", "/?view=wall"):
            text = Page(await site.text(path)).text
            assert "13 clusters" in text
            assert ("own network first" in text) is is_silent
            assert text.count(advise_on_connecting(at("zk-a"), diagnosis).what) == (not is_silent)
        summary = Page(await site.text("/clusters/a")).text
        assert advise_on_connecting(at("zk-a"), diagnosis).what in summary
        assert " responding." not in summary


def test_reasons_leave_the_advice_to_the_next_step():
    """Team views show reasons, but no advice."""
    reasons = [*handshake.TLS_REASONS.values(), handshake.EXPECTS_TLS, handshake.EXPECTS_NO_TLS]
    for code in (9, 10, 20, 62):
        error = ssl.SSLCertVerificationError()
        error.verify_code, error.verify_message = code, ""
        reasons.append(handshake.describe_tls_error(error))
    assert [reason for reason in reasons if re.search(r"\b(set|check|renew|cert)\b", reason)] == []


@pytest.mark.parametrize(
    ("signal", "probe_reason"),
    [
        (Unreachable("TLS failed: unknown authority", Diagnosis.UNKNOWN_CA), "TLS failed: unknown authority"),
        (AuthFailed("wrong password"), "not in the whitelist"),
    ],
)
async def test_card_has_the_reason_of_the_session_and_the_table_that_of_the_probe(tmp_path, signal, probe_reason):
    async with running_site(tmp_path) as site:
        site.add(config_of("a"))
        site.platform.ensemble.told(dead("zk1:2281", probe_reason))
        site.platform.ensemble.judged("a", Verdict(Health.UNKNOWN, f"zk1 can't be probed: {probe_reason}", servers=1))
        site["a"].signal(signal)
        site["a"].time_out()
        await site.settled()

        page = await site.text("/clusters/a")
        assert find_card(page, "a").count(signal.reason) == 1
        assert page.partition('id="servers"')[2].partition("</table>")[0].count(probe_reason) == 1


@pytest.mark.parametrize(
    ("ports", "diagnosis", "is_questioned"),
    [
        ((2888, 2888), Diagnosis.REFUSED, True),
        ((3888, 3888), Diagnosis.NOT_SERVING, True),
        ((3888, 3888), Diagnosis.ACCESS_DENIED, False),
        ((2887, 2888), Diagnosis.NOT_SERVING, False),
    ],
)
def test_ports_between_the_servers_are_questioned(
    ports: tuple[int, int], diagnosis: Diagnosis, is_questioned: bool
) -> None:
    cluster = ClusterConfig("c", (("zk1", ports[0]), ("zk2", ports[1])))
    assert ("between the servers" in advise_on_connecting(cluster, diagnosis).text) is is_questioned
