"""Authentication at ZooKeeper servers: SASL, TLS, and the messages when they refuse."""

from __future__ import annotations

import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from kazoo.security import make_digest_acl

from tests.conftest import kazoo_client
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.website.html import Page
from zkdash.demo import free_port

MakeProcess = Callable[..., ZkDashProcess]

JAAS = """\
Server {
  org.apache.zookeeper.server.auth.DigestLoginModule required
  user_ada="right";
};
"""


EC_KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes")
RSA_KEY = ("-newkey", "rsa:2048", "-nodes")
CHECK_WRITES = "sync_every = 500ms\ncommit_every = 500ms\n"


def wait_for_writes(dash: ZkDashProcess) -> None:
    """Wait until both write checks have received an answer."""

    def are_confirmed() -> bool:
        writes = dash.api("/clusters/prod")["writes"]
        return writes["sync"]["answered"] is writes["commits"]["answered"] is True

    dash.wait_for(are_confirmed, 20, "writes to be confirmed")


@pytest.fixture(scope="module")
def sasl_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ZooKeeperServer]:
    """A server with one user, ada, whose password is "right". Everybody else is rejected."""
    folder = tmp_path_factory.mktemp("sasl")
    jaas = folder / "jaas.conf"
    jaas.write_text(JAAS)
    properties = {"java.security.auth.login.config": str(jaas), "zookeeper.sessionRequireClientSASLAuth": "true"}
    properties["zookeeper.fips-mode"] = "false"  # it excludes DIGEST-MD5
    config = {"authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"}
    with ZooKeeperServer(folder / "server", config=config, properties=properties) as server:
        yield server


@pytest.mark.gate
def test_cluster_is_lost_while_sasl_credentials_are_rejected_or_missing(
    sasl_server: ZooKeeperServer, zkdash: MakeProcess
) -> None:
    missing = f"[zookeeper:missing]\nservers = {sasl_server.address}\nauth = ada:right\n"
    section = f"[zookeeper:prod]\nservers = {sasl_server.address}\nsasl = ada:"
    dash = zkdash(config=missing + section + "wrong").start()
    reason = dash.wait_cause("missing", "auth-failed", 10)["reason"]
    assert reason == "authentication required: the server doesn't accept digest credentials"
    failed = dash.wait_cause("prod", "auth-failed", 10)
    assert (failed["kind"], failed["to"]) == ("notice", None)  # no change: it was LOST from the start
    status = dash.cluster("prod")
    assert (status["state"], status["cause"], status["health"]) == ("LOST", "auth-failed", "lost")
    assert "refused" in status["reason"]
    assert "wrong" not in dash.log

    dash.configure(section + f"right\n{CHECK_WRITES}")
    dash.sighup()
    dash.wait_state("prod", "CONNECTED", 6)
    assert dash.get("/api/v1/clusters/prod/znodes?path=/").status == 200
    wait_for_writes(dash)


def test_rotated_password_revives_a_cluster_and_interrupts_none(
    sasl_server: ZooKeeperServer, zkdash: MakeProcess, tmp_path: Path
) -> None:
    revived, connected = tmp_path / "revived", tmp_path / "connected"
    revived.write_text("ada:wrong")
    connected.write_text("ada:right")
    clusters = f"[zookeeper:revived]\nsasl_file = {revived}\n[zookeeper:prod]\nsasl_file = {connected}\n"
    dash = zkdash(config=f"[zookeeper]\nservers = {sasl_server.address}\n{clusters}").start()
    dash.wait_cause("revived", "auth-failed", 10)
    dash.wait_state("prod", "CONNECTED", 10)
    dash.configure("[broken")
    dash.sighup()

    connected.write_text("ada:unknown-to-the-server-so-far")
    revived.write_text("ada:right")
    dash.wait_cause("revived", "connected", 15)
    assert dash.causes("revived") == ["starting", "auth-failed", "connected"]
    assert dash.causes("prod") == ["starting", "connected"]
    assert "the ] is missing" in Page(dash.get("/").text).text

    connected.write_text("")
    dash.wait_for(lambda: "keeps the previous value" in dash.get("/").text, 15, "the warning")


@pytest.fixture(scope="module")
def strict_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ZooKeeperServer]:
    """A server that grants sessions to everybody, and rejects the first request without digest credentials."""
    properties = {"zookeeper.enforce.auth.enabled": "true", "zookeeper.enforce.auth.schemes": "digest"}
    with ZooKeeperServer(tmp_path_factory.mktemp("strict"), properties=properties) as server:
        yield server


def test_rotated_digest_changes_permissions_without_a_change_of_state(
    strict_server: ZooKeeperServer, zkdash: MakeProcess, tmp_path: Path
) -> None:
    with kazoo_client(strict_server.address, auth_data=[("digest", "ada:first")]) as client:
        for password in ("first", "second"):
            client.create(f"/{password}", b"readable-now", acl=[make_digest_acl("ada", password, all=True)])
    file = tmp_path / "auth"
    file.write_text("ada:first")
    dash = zkdash(config=f"[zookeeper:prod]\nservers = {strict_server.address}\nauth_file = {file}\n").start()
    dash.wait_state("prod", "CONNECTED", 10)

    file.write_text("ada:second")
    dash.wait_for(lambda: "readable-now" in dash.get("/clusters/prod/znodes/second").text, 15, "the new password")
    refused = dash.get("/clusters/prod/znodes/first").text
    assert "readable-now" not in refused
    assert "move them to the sasl option" in refused
    assert 'href="/help/troubleshooting#credentials"' in refused
    assert dash.causes("prod") == ["starting", "connected"]


def test_a_server_that_enforces_authentication_was_never_connected(
    strict_server: ZooKeeperServer, zkdash: MakeProcess
) -> None:
    # The session timeout is long, so that the cluster isn't reported as never connected before the server answers.
    section = f"[zookeeper:prod]\nservers = {strict_server.address}\nsession_timeout = 1m\n"
    dash = zkdash(config=section).start()
    assert dash.wait_cause("prod", "auth-failed", 10)["reason"] == "authentication required: zkdash has no credentials"
    for path in ("/", "/clusters/prod", "/clusters/prod/znodes"):
        text = Page(dash.get(path).text).text.lower()
        assert "authentication required: zkdash has no credentials" in text
        assert "set user:password in the cluster's sasl or auth option" in text
    assert dash.causes("prod") == ["starting", "auth-failed"]
    with kazoo_client(strict_server.address, auth_data=[("digest", "ada:right")]) as client:
        client.create("/private", b"", acl=[make_digest_acl("ada", "right", all=True)])
    dash.configure(section + f"path = /private\nauth = ada:right\n{CHECK_WRITES}")
    dash.sighup()
    dash.wait_state("prod", "CONNECTED", 10)
    assert dash.get("/api/v1/clusters/prod/znodes?path=/").status == 200
    wait_for_writes(dash)


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with an authority (ca.pem), a server's and a client's certificate, and another authority's."""
    folder = tmp_path_factory.mktemp("certificates")

    def openssl(*arguments: str) -> None:
        subprocess.run(["openssl", *arguments], cwd=folder, check=True, capture_output=True)

    for name in ("ca", "other"):
        openssl(
            *("req", "-x509", *EC_KEY, "-days", "2", "-subj", f"/CN=zkdash test {name}"),
            *("-keyout", f"{name}.key", "-out", f"{name}.pem"),
        )
    for name, new_key in (("server", RSA_KEY), ("client", EC_KEY)):
        (folder / f"{name}.ext").write_text("subjectAltName=IP:127.0.0.1,DNS:localhost\n")
        openssl("req", *new_key, "-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", "csr")
        openssl(
            *("x509", "-req", "-in", "csr", "-CA", "ca.pem", "-CAkey", "ca.key", "-CAcreateserial", "-days", "2"),
            *("-extfile", f"{name}.ext", "-out", f"{name}.pem"),
        )
    openssl(
        *("pkcs12", "-export", "-in", "server.pem", "-inkey", "server.key", "-passout", "pass:secret"),
        *("-out", "server.p12"),
    )
    return folder


@pytest.fixture(scope="module")
def tls_server(certificates: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[ZooKeeperServer, str]]:
    """A server that uses TLS, and only accepts clients with a certificate of the authority."""
    port = free_port()
    config = {
        "secureClientPort": str(port),
        "secureClientPortAddress": "127.0.0.1",
        "ssl.keyStore.location": str(certificates / "server.p12"),
        "ssl.keyStore.password": "secret",
        "ssl.trustStore.location": str(certificates / "ca.pem"),
        "ssl.clientAuth": "need",
    }
    properties = {"zookeeper.serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory"}
    with ZooKeeperServer(tmp_path_factory.mktemp("tls"), config=config, properties=properties) as server:
        yield server, f"127.0.0.1:{port}"


@pytest.fixture(scope="module")
def tls_client(tls_server: tuple[ZooKeeperServer, str], certificates: Path) -> Iterator[KazooClient]:
    """A client that uses TLS."""
    with kazoo_client(
        tls_server[1],
        use_ssl=True,
        ca=str(certificates / "ca.pem"),
        certfile=str(certificates / "client.pem"),
        keyfile=str(certificates / "client.key"),
    ) as client:
        yield client


@pytest.fixture(scope="module")
def tls_dash(
    tls_server: tuple[ZooKeeperServer, str],
    tls_client: KazooClient,
    certificates: Path,
    tmp_path_factory: pytest.TempPathFactory,
) -> Iterator[ZkDashProcess]:
    """A zkdash that watches the server with the right options as "prod", and with wrong ones.

    It starts after `tls_client` has connected: while Java loads classes for its first TLS connection, zkdash's check
    whether a port uses TLS may time out.
    """

    def section(name: str, address: str, authority: str) -> str:
        return f"""\
[zookeeper:{name}]
servers = {address}
tls = yes
ca = {certificates / authority}
cert = {certificates / "client.pem"}
key = {certificates / "client.key"}
"""

    server, secure = tls_server
    config = (
        f"{section('prod', secure, 'ca.pem')}{CHECK_WRITES}probe_full_every = 2s\n"
        f"{section('untrusted', secure, 'other.pem')}"
        f"{section('encrypted', server.address, 'ca.pem')}"
        f"[zookeeper:plain]\nservers = {secure}\n"
        f"[zookeeper:anonymous]\nservers = {secure}\ntls = yes\nca = {certificates / 'ca.pem'}\n"
    )
    dash = ZkDashProcess(tmp_path_factory.mktemp("zkdash"), config).start()
    try:
        dash.wait_state("prod", "CONNECTED", 10)
        yield dash
    finally:
        dash.close()


def wait_advice(dash: ZkDashProcess, cluster: str, advice: str) -> None:
    """Wait until a cluster was never connected, with this advice. If the server is slow, it comes after the event."""
    dash.wait_cause(cluster, "never-connected", 10)
    dash.wait_for(lambda: dash.cluster(cluster)["reason"].endswith(advice), 10, advice)


def test_tls_with_a_client_certificate_works(tls_dash: ZkDashProcess) -> None:
    assert tls_dash.get("/api/v1/clusters/prod/znodes?path=/zookeeper").json()["path"] == "/zookeeper"
    wait_for_writes(tls_dash)


def test_server_with_untrusted_certificate_is_refused(tls_dash: ZkDashProcess) -> None:
    wait_advice(tls_dash, "untrusted", "TLS failed: the server's certificate is signed by an unknown authority")
    tls_dash.wait_for(lambda: "that the ca file has" in tls_dash.get("/clusters/untrusted").text, 10, "the next step")


def test_missing_client_certificate_is_named(tls_dash: ZkDashProcess) -> None:
    tls_dash.wait_for(lambda: "client certificate" in tls_dash.cluster("anonymous")["reason"], 20, "the reason")
    tls_dash.wait_for(lambda: "troubleshooting#tls" in tls_dash.get("/clusters/anonymous").text, 20, "the next step")
    assert "(maxClientCnxns)" not in tls_dash.log


def test_a_certificate_that_expires_soon_is_an_incident(
    tls_dash: ZkDashProcess, tls_server: tuple[ZooKeeperServer, str]
) -> None:
    ensemble = tls_dash.wait_for(
        lambda: tls_dash.api("/incidents", rule="certificate", cluster="prod")["incidents"], 30, "an incident"
    )
    assert [(one["severity"], one["subject"]) for one in ensemble] == [("critical", tls_server[1])]  # valid for 2 days


def test_tls_mismatch_names_the_option_to_set(tls_dash: ZkDashProcess) -> None:
    wait_advice(tls_dash, "plain", "this port expects TLS")
    assert "Set tls = yes" in tls_dash.get("/clusters/plain").text
    wait_advice(tls_dash, "encrypted", "this port doesn't use TLS")
    assert "Set tls = no" in tls_dash.get("/clusters/encrypted").text


def test_holder_of_a_znode_is_found_over_tls(
    tls_dash: ZkDashProcess, tls_server: tuple[ZooKeeperServer, str], tls_client: KazooClient
) -> None:
    tls_client.create("/held", b"", ephemeral=True)
    found = tls_dash.api("/clusters/prod/holder?path=/held")
    assert (found["not_told"], found["servers"]) == ([], [tls_server[1]])
    assert [one["server"] for one in found["connections"]] == [tls_server[1]]


def test_client_on_another_port_is_not_reported_as_disconnected(
    tls_dash: ZkDashProcess, tls_server: tuple[ZooKeeperServer, str]
) -> None:
    """In answer to a four-letter word, a server lists only connections to the port that received it."""
    with kazoo_client(tls_server[0].address) as client:
        client.create("/plain", b"", ephemeral=True)
        found = tls_dash.api("/clusters/prod/holder?path=/plain")
        page = tls_dash.get("/clusters/prod/holder?path=/plain").text
    assert (found["not_told"], found["connections"], found["one_port"]) == ([], [], True)
    assert "No connection found for this session" in page
