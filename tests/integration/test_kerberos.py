"""Signing in with Kerberos, with a real key distribution centre (KDC)."""

from __future__ import annotations

import contextlib
import os
import shutil
import socket
import subprocess
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

import pytest

from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.until import block_until
from zkdash.demo import free_port, spawn

pytest.importorskip("kerberos", reason="Kerberos is an extra: pip install kerberos")
SBIN = os.pathsep.join((os.environ["PATH"], "/usr/sbin"))
REALM = """\
[libdefaults]
default_realm = ZKDASH.TEST
dns_canonicalize_hostname = false
rdns = false
udp_preference_limit = 1
[realms]
ZKDASH.TEST = {{
  kdc = 127.0.0.1:{port}
  database_name = {folder}/principals
  key_stash_file = {folder}/stash
  acl_file = {folder}/acl
  kdc_listen = 127.0.0.1:{port}
  kdc_tcp_listen = 127.0.0.1:{port}
}}
"""
JAAS = """\
Server {{
  com.sun.security.auth.module.Krb5LoginModule required
  useKeyTab=true storeKey=true useTicketCache=false keyTab="{keytab}" principal="zookeeper/localhost@ZKDASH.TEST";
}};
"""


def listens(port: int) -> bool:
    """Return whether a server accepts connections on this loopback port."""
    with contextlib.suppress(ConnectionRefusedError), socket.create_connection(("127.0.0.1", port)):
        return True
    return False


@pytest.fixture
def realm(tmp_path: Path) -> Iterator[Mapping[str, str]]:
    """A realm with the principals zookeeper/localhost and zkdash, and the environment to use it."""
    if shutil.which("krb5kdc", path=SBIN) is None:
        pytest.skip("this test needs a KDC (Debian: apt-get install krb5-kdc krb5-admin-server)")
    port = free_port()
    config = tmp_path / "krb5.conf"
    config.write_text(REALM.format(port=port, folder=tmp_path))
    environment = {**os.environ, "PATH": SBIN, "KRB5_CONFIG": str(config), "KRB5_KDC_PROFILE": str(config)}

    def run(*command: str) -> None:
        subprocess.run(command, env=environment, check=True, capture_output=True)

    run("kdb5_util", "create", "-s", "-P", "master")
    for principal, keytab in (("zookeeper/localhost", "server.keytab"), ("zkdash", "zkdash.keytab")):
        run("kadmin.local", "-q", f"addprinc -randkey {principal}")
        run("kadmin.local", "-q", f"ktadd -k {tmp_path / keytab} {principal}")
    with (tmp_path / "kdc.log").open("wb") as log:
        process = spawn(["krb5kdc", "-n"], folder=tmp_path, output=log, environment=environment)
    block_until(lambda: listens(port), "the KDC to listen")  # a server signs in as soon as it starts
    yield environment
    process.kill()
    process.wait()


@pytest.fixture
def server(realm: Mapping[str, str], tmp_path: Path) -> Iterator[ZooKeeperServer]:
    """A server that serves only clients with a ticket."""
    jaas = tmp_path / "jaas.conf"
    jaas.write_text(JAAS.format(keytab=tmp_path / "server.keytab"))
    properties = {
        "java.security.auth.login.config": str(jaas),
        "java.security.krb5.conf": realm["KRB5_CONFIG"],
        "zookeeper.sessionRequireClientSASLAuth": "true",
    }
    config = {"authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"}
    with ZooKeeperServer(tmp_path / "server", config=config, properties=properties) as server:
        yield server


def test_zkdash_signs_in_with_its_keytab(
    realm: Mapping[str, str], server: ZooKeeperServer, zkdash: Callable[..., ZkDashProcess], tmp_path: Path
) -> None:
    config = f"[zookeeper:prod]\nservers = localhost:{server.client_port}\nsasl = kerberos\n"
    of_realm = {"KRB5_CONFIG": realm["KRB5_CONFIG"], "KRB5CCNAME": f"FILE:{tmp_path / 'tickets'}"}
    without = zkdash(config=config, environment=of_realm).start()
    assert "kerberos credentials" in without.wait_cause("prod", "auth-failed", 10)["reason"].lower()
    dash = zkdash(
        config=config, environment={**of_realm, "KRB5_CLIENT_KTNAME": str(tmp_path / "zkdash.keytab")}
    ).start()
    dash.wait_state("prod", "CONNECTED", 10)
    assert dash.get("/api/v1/clusters/prod/znodes?path=/").status == 200
