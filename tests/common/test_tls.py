"""Every kind of outgoing connection trusts the same authorities."""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import ssl
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path

import pytest
from aiosmtpd.smtp import SMTP
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from tests.support.builders.config import Configured
from tests.support.builders.messages import NOW, delivery, message
from tests.support.deadlines import patience_s
from tests.support.fakes.webhook import receiver, status
from tests.support.servers.certificates import server_context
from zkdash.access.oidc import Provider, ProviderDown
from zkdash.alerts import heartbeat
from zkdash.alerts.notifiers.next_steps import NextStep, split_next_step
from zkdash.common.tls import (
    CertificateProblem,
    classify_certificate_error,
    create_client_context,
    get_default_context,
    get_https_context,
)
from zkdash.config.access import OidcConfig
from zkdash.config.clusters import TlsConfig, create_tls_context
from zkdash.zookeeper.admin import Command, CommandError, CommandTarget
from zkdash.zookeeper.admin.commands import ProbeClient

PATIENCE = f"cto={patience_s():.0f}&rto={patience_s():.0f}"
MAIL = f"mailtos://127.0.0.1:PORT?from=zkdash@example.com&to=ops@example.com&{PATIENCE}"
ROUTES = {
    "webhook": "url = https://127.0.0.1:PORT/hook",
    "alertmanager": "type = alertmanager\nurl = https://127.0.0.1:PORT",
    "teams": "type = teams\nurl = workflows://127.0.0.1:PORT/workflow1/signature1",
    "mattermost": f"type = apprise\nurl = mmosts://127.0.0.1:PORT/{'token' * 100}?{PATIENCE}",
    "mail-starttls": f"url = {MAIL}",
    "mail-ssl": f"url = {MAIL}&mode=ssl",
}
WITH_CA_OPTION = (*ROUTES, "cluster", "kubernetes")
CLIENTS = (*WITH_CA_OPTION, "admin-server", "heartbeat", "sign-in")


@dataclass
class Issued:
    name: x509.Name
    key: ec.EllipticCurvePrivateKey
    file: Path


class Company:
    """Authorities without keyUsage, like those from `openssl req -x509`, and connections to servers of theirs."""

    def __init__(self, folder: Path) -> None:
        self.configured = Configured(folder)
        self.ca = self.issue("company")
        self.server = self.issue("server", self.ca, "127.0.0.1")
        self.other_ca = self.issue("other")
        self.other_server = self.issue("other-server", self.other_ca, "127.0.0.1")
        self.error = ""

    def issue(self, name: str, issuer: Issued | None = None, ip: str = "", *, days_left: int = 1) -> Issued:
        key = ec.generate_private_key(ec.SECP256R1())
        issued = Issued(x509.Name.from_rfc4514_string(f"CN={name}"), key, self.configured.folder / f"{name}.pem")
        issuer = issuer or issued
        end = datetime.now(UTC) + timedelta(days=days_left)
        unsigned = x509.CertificateBuilder(
            issuer.name, issued.name, key.public_key(), x509.random_serial_number(), end - timedelta(days=2), end
        ).add_extension(x509.BasicConstraints(not ip, None), critical=True)
        if ip:
            names = x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address(ip))])
            unsigned = unsigned.add_extension(names, critical=False)
        certificate = unsigned.sign(issuer.key, SHA256()).public_bytes(Encoding.PEM)
        issued.file.write_bytes(certificate + key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
        return issued

    async def reaches(self, client: str, server: Issued, ca: Issued | None = None, query: str = "") -> bool:
        """Return whether a request of this client arrives at a server with this certificate."""
        serve = serving_mail if client.startswith("mail") else serving_https
        async with serve(client, server_context(server.file, server.file)) as (port, requests):
            await self._connect(client, port, f"{query}\nca = {ca.file if ca else ''}\n")
            return bool(requests)

    async def _connect(self, client: str, port: int, options: str) -> None:
        url = f"https://127.0.0.1:{port}"
        if client in ROUTES:
            lines = ROUTES[client].replace("PORT", str(port))
            (route,) = self.configured(f"[alert:a]\ntimeout = 1m\n{lines}{options}").alerts
            self.error = (await route.settings.send(delivery(message()), message(), NOW)).error
        elif client == "heartbeat":
            self.error = (await heartbeat._call("GET", url)).error
        elif client == "sign-in":
            with contextlib.suppress(ProviderDown):
                await Provider(OidcConfig(issuer=url)).can_add_groups_scope()
        elif client == "kubernetes":
            text = f"[kubernetes]\nlabels = app=zk\nnamespaces = a\ntoken_file =\nurl = {url}{options}"
            environ = {"HOME": str(self.configured.folder), "SSL_CERT_FILE": str(self.ca.file)}
            await asyncio.to_thread(self.configured, text, environ)
        elif client == "cluster":
            (cluster,) = self.configured(f"[zookeeper:a]\nservers = 127.0.0.1:{port}\ntls = yes{options}").clusters
            await ask_admin_server(url, partial(create_tls_context, cluster.tls))
        else:
            await ask_admin_server(url, None)


async def ask_admin_server(url, tls):
    probes = ProbeClient()
    with contextlib.suppress(CommandError):
        await probes.ask_admin_server(CommandTarget("a", "127.0.0.1", 0, "127.0.0.1", url, tls=tls), Command.CONF)
    await probes.close()


@contextlib.asynccontextmanager
async def serving_https(_client, context):
    async with receiver(tls=context) as there:
        there.otherwise = status(200, "{}")
        yield there.port, there.hits


@contextlib.asynccontextmanager
async def serving_mail(client, context):
    mails = []

    class Mailbox:
        async def handle_DATA(self, _server, _session, envelope):
            mails.append(envelope)
            return "250 OK"

    starttls, implicit = (None, context) if client == "mail-ssl" else (context, None)
    create_session = partial(SMTP, Mailbox(), hostname="mail", tls_context=starttls, require_starttls=True)
    server = await asyncio.get_running_loop().create_server(create_session, "127.0.0.1", 0, ssl=implicit)
    with contextlib.closing(server):
        yield server.sockets[0].getsockname()[1], mails


@pytest.fixture
def company(tmp_path, monkeypatch):
    """SSL_CERT_FILE has the company's CA. The system and certifi each have one authority of their own."""
    company = Company(tmp_path)
    company.system_ca, company.certifi_ca = company.issue("system"), company.issue("certifi")
    paths = ssl.get_default_verify_paths()._replace(openssl_cafile=str(company.system_ca.file))
    monkeypatch.setattr(ssl, "get_default_verify_paths", lambda: paths)
    monkeypatch.setattr("requests.adapters.DEFAULT_CA_BUNDLE_PATH", str(company.certifi_ca.file))
    monkeypatch.setattr("zkdash.config.kubernetes.TIMEOUT_S", patience_s())
    for name in ("SSL_CERT_DIR", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("SSL_CERT_FILE", str(company.ca.file))
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    return company


@pytest.mark.gate
@pytest.mark.parametrize("client", CLIENTS)
async def test_company_ca_is_trusted_besides_those_of_the_system(company, client):
    assert await company.reaches(client, company.server), company.error
    assert await company.reaches(client, company.issue("public", company.system_ca, "127.0.0.1")), company.error


@pytest.mark.gate
@pytest.mark.parametrize("client", CLIENTS)
async def test_chain_dates_and_host_name_are_verified(company, client):
    for server, step in (
        (company.other_server, NextStep.TRUST_CA),
        (company.issue("expired", company.ca, "127.0.0.1", days_left=-1), NextStep.RENEW_CERTIFICATE),
        (company.issue("future", company.ca, "127.0.0.1", days_left=3), NextStep.RENEW_CERTIFICATE),
        (company.issue("elsewhere", company.ca, "127.0.0.2"), NextStep.USE_CERTIFIED_NAME),
    ):
        assert not await company.reaches(client, server)
        if client in (*ROUTES, "heartbeat"):
            assert split_next_step(company.error)[1] is step, company.error


async def test_code_and_text_of_an_error_show_the_same_problem(company):
    context = create_client_context(company.ca.file)
    namesake = Issued(company.ca.name, company.other_ca.key, company.other_ca.file)
    for server, problem in (
        (company.other_server, CertificateProblem.UNKNOWN_CA),
        (company.issue("self-signed", ip="127.0.0.1"), CertificateProblem.UNKNOWN_CA),
        (company.issue("forged", namesake, "127.0.0.1"), CertificateProblem.UNKNOWN_CA),
        (company.issue("expired", company.ca, "127.0.0.1", days_left=-1), CertificateProblem.EXPIRED),
        (company.issue("future", company.ca, "127.0.0.1", days_left=3), CertificateProblem.NOT_YET_VALID),
        (company.issue("elsewhere", company.ca, "127.0.0.2"), CertificateProblem.WRONG_NAME),
    ):
        async with serving_https("webhook", server_context(server.file, server.file)) as (port, _):
            with pytest.raises(ssl.SSLCertVerificationError) as raised:
                await asyncio.open_connection("127.0.0.1", port, ssl=context)
        assert classify_certificate_error(raised.value) is classify_certificate_error(str(raised.value)) is problem


@pytest.mark.gate
@pytest.mark.parametrize("client", WITH_CA_OPTION)
async def test_ca_option_replaces_all_other_authorities_and_may_be_an_intermediate(company, client):
    ca = company.issue("intermediate", company.other_ca)
    assert await company.reaches(client, company.issue("good", ca, "127.0.0.1"), ca), company.error
    for server in (
        company.issue("elsewhere", ca, "127.0.0.2"),
        company.issue("expired", ca, "127.0.0.1", days_left=-1),
        company.issue("public", company.certifi_ca, "127.0.0.1"),
        company.server,
    ):
        assert not await company.reaches(client, server, ca)
    if client in ROUTES:
        assert split_next_step(company.error)[1] is NextStep.CORRECT_CA


@pytest.mark.gate
@pytest.mark.parametrize("client", ROUTES)
async def test_ca_of_one_route_does_not_apply_to_another(company, client):
    attempts = [company.reaches(client, company.other_server, ca) for ca in (company.other_ca, None) * 2]
    assert await asyncio.gather(*attempts) == [True, False, True, False]


@pytest.mark.filterwarnings("ignore:Unverified HTTPS request")
@pytest.mark.parametrize("client", ["mattermost", "mail-starttls"])
async def test_route_without_verification_does_not_affect_one_with_the_same_ca(company, client):
    serve = serving_mail if client.startswith("mail") else serving_https
    async with serve(client, server_context(company.other_server.file, company.other_server.file)) as (port, _):
        lines = f"ca = company.pem\n{ROUTES[client]}".replace("PORT", str(port))
        routes = company.configured(f"[alert:a]\n{lines}&verify=no\n[alert:b]\n{lines}").alerts
        errors = [(await route.settings.send(delivery(message()), message(), NOW)).error for route in routes]
    assert errors[0] == ""
    assert "unknown CA" in errors[1]


async def test_apprise_keeps_its_own_authorities(company, monkeypatch):
    assert await company.reaches("mattermost", company.issue("public", company.certifi_ca, "127.0.0.1"))
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(company.other_ca.file))
    assert await company.reaches("mattermost", company.other_server)
    assert await company.reaches("mattermost", company.server)


async def test_both_variables_together_replace_the_authorities_of_the_system(company, monkeypatch, tmp_path):
    monkeypatch.setenv("SSL_CERT_DIR", str(tmp_path))
    assert not await company.reaches("webhook", company.issue("public", company.system_ca, "127.0.0.1"))


@pytest.mark.parametrize("mode", ["ssl", "insecure"])
async def test_wrong_mode_for_a_port_with_starttls_is_recognised(company, mode):
    assert not await company.reaches("mail-starttls", company.server, query=f"&mode={mode}")
    assert split_next_step(company.error)[1] is NextStep.USE_STARTTLS, company.error


def test_authorities_of_the_system_are_not_loaded_for_each_connection() -> None:
    assert create_tls_context(TlsConfig()) is create_tls_context(TlsConfig())
    assert create_tls_context(TlsConfig()).verify_mode == ssl.CERT_REQUIRED
    assert create_tls_context(TlsConfig(verify=False)).verify_mode == ssl.CERT_NONE


async def test_https_has_a_shared_context_of_its_own() -> None:
    first, second = await asyncio.gather(get_https_context(), get_https_context())
    assert first is second is await get_https_context()
    assert first is not get_default_context()  # a ZooKeeper client must not offer HTTP
