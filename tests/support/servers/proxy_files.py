"""zkdash, nginx, Caddy and oauth2-proxy with the files in etc/proxy. Only hosts, ports and paths are replaced."""

from __future__ import annotations

import re
import secrets
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from tests.support.network.https_client import HttpsClient
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.keycloak import CLIENT_SECRET, Keycloak
from tests.support.servers.nginx import listens, running_nginx
from tests.support.servers.programs import program
from tests.support.servers.software import Programs
from zkdash.demo import free_port

FILES = Path(__file__).parents[3] / "etc/proxy"
PROXIES = ("nginx", "caddy")
WATCHED = """
[zookeeper:prod]
servers = {servers}
app = off
[status:shop]
clusters = prod
public = yes
[status:internal]
title = For staff
clusters = prod
"""
CADDY_OPTIONS = "{\n\tadmin off\n\tauto_https off\n\tdefault_bind 127.0.0.1\n}\n"
"""Caddy opens no other port, and asks no certificate authority."""


class ProxiedSite:
    """The addresses of one installation, and the means to run its parts."""

    def __init__(self, folder: Path, certificate: Path, key: Path) -> None:
        self.folder = folder
        self.certificate = certificate
        self.port = free_port()
        self.zkdash_port = free_port()
        self.sign_in_port = free_port()
        self.origin = f"https://127.0.0.1:{self.port}"
        self._replacements = {
            "127.0.0.1:2180": f"127.0.0.1:{self.zkdash_port}",
            "127.0.0.1:4180": f"127.0.0.1:{self.sign_in_port}",
            "listen 443": f"listen 127.0.0.1:{self.port}",
            "server_name zkdash.example.com": "server_name 127.0.0.1",
            "zkdash.example.com": f"127.0.0.1:{self.port}",
            "/etc/ssl/zkdash.crt": str(certificate),
            "/etc/ssl/zkdash.key": str(key),
            "/etc/oauth2-proxy": str(folder),
        }

    def visitor(self, *headers: tuple[str, str]) -> HttpsClient:
        return HttpsClient(self.origin, self.certificate, headers)

    def read(self, name: str) -> str:
        """Return a shipped file with this installation's hosts, ports and paths."""
        pattern = "|".join(map(re.escape, self._replacements))
        return re.sub(pattern, lambda match: self._replacements[match[0]], (FILES / name).read_text())

    @contextmanager
    def running(self, proxy: str, servers: str) -> Iterator[None]:
        """Run a zkdash that watches these servers as prod, and nginx or Caddy."""
        executable = program(proxy)
        config = self.read("zkdash.conf") + WATCHED.format(servers=servers)
        with ExitStack() as stack:
            stack.enter_context(closing(ZkDashProcess(self.folder / "zkdash", config))).start()
            if proxy == "nginx":
                stack.enter_context(running_nginx(self.folder / "nginx", self.port, self.read("nginx.conf")))
            else:
                (self.folder / "Caddyfile").write_text(CADDY_OPTIONS + self.read("Caddyfile"))
                programs = stack.enter_context(closing(Programs(self.folder)))
                own_folders = dict.fromkeys(("HOME", "XDG_DATA_HOME", "XDG_CONFIG_HOME"), str(self.folder))
                programs.start("caddy", [executable, "run", "--config", "Caddyfile"], own_folders)
                programs.wait(lambda: listens(self.port), "Caddy to listen")
            yield

    @contextmanager
    def running_oauth2_proxy(self, keycloak: Keycloak) -> Iterator[None]:
        command = [program("oauth2-proxy"), "--config", "oauth2-proxy.cfg"]
        keycloak.allow_redirect_to(f"{self.origin}/oauth2/callback")
        config = self.read("oauth2-proxy.cfg").replace("sso.example.com", keycloak.host)
        (self.folder / "oauth2-proxy.cfg").write_text(config)
        (self.folder / "client_secret").write_text(CLIENT_SECRET)
        (self.folder / "cookie_secret").write_text(secrets.token_hex(16))

        with closing(Programs(self.folder)) as programs:
            programs.start("oauth2-proxy", [*command, f"--provider-ca-file={keycloak.certificate}"])
            programs.wait(lambda: listens(self.sign_in_port), "oauth2-proxy to listen")
            yield
