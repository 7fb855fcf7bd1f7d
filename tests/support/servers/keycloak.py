"""A real Keycloak with HTTPS, set up as docs/guides/proxy.md says."""

from __future__ import annotations

import json
import re
import secrets
from collections.abc import Sequence
from html import unescape
from typing import Any

from tests.support.network.http import Answer
from tests.support.network.https_client import HttpsClient
from tests.support.servers.certificates import self_signed
from tests.support.servers.maven import distribution
from tests.support.servers.software import Programs
from zkdash.demo import free_port

VERSION = "26.4.7"
PASSWORD = "correct horse"
CLIENT_SECRET = "known to both"
TOKEN_LIFETIME_S = 30
"""Instead of 5 minutes. Before 7.15.2, oauth2-proxy admits a disabled user until their tokens expire."""
GROUPS = ("ops", "admins", *(f"team-{secrets.token_hex(16)}" for _ in range(100)))
"""For a member of all of them, oauth2-proxy needs several cookies."""
GROUPS_MAPPER = {
    "name": "groups",
    "protocol": "openid-connect",
    "protocolMapper": "oidc-group-membership-mapper",
    "config": {"claim.name": "groups", "full.path": "true", "id.token.claim": "true", "userinfo.token.claim": "true"},
}


class Keycloak:
    """A Keycloak with the realm ops. Its certificate is valid for every server on 127.0.0.1."""

    def __init__(self, programs: Programs) -> None:
        home = distribution(f"keycloak-{VERSION}", f"org.keycloak:keycloak-quarkus-dist:{VERSION}")
        self.certificate, self.key = self_signed(programs.folder)
        port = free_port()
        self.host = f"127.0.0.1:{port}"
        self.issuer = f"https://{self.host}/realms/ops"
        self._client = HttpsClient(f"https://{self.host}", self.certificate)

        programs.start(
            "keycloak",
            [f"{home}/bin/kc.sh", "start-dev", "--db=dev-mem", "--http-host=127.0.0.1", f"--http-port={free_port()}",
             f"--https-port={port}", f"--https-certificate-file={self.certificate}",
             f"--https-certificate-key-file={self.key}"],
            {"KC_BOOTSTRAP_ADMIN_USERNAME": "admin", "KC_BOOTSTRAP_ADMIN_PASSWORD": PASSWORD,
             "JAVA_OPTS": "-Xmx512m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Dfile.encoding=UTF-8"},
        )  # fmt: skip
        programs.wait(self._fetch_admin_token, "Keycloak to start")

        groups = [{"name": name} for name in GROUPS]
        realm = {"realm": "ops", "enabled": True, "accessTokenLifespan": TOKEN_LIFETIME_S, "groups": groups}
        self._administer("POST", "", realm)
        client = {"clientId": "zkdash", "secret": CLIENT_SECRET, "protocolMappers": [GROUPS_MAPPER]}
        self._client_id = self._create("/ops/clients", client)
        self._redirect_uris: list[str] = []

    def allow_redirect_to(self, uri: str) -> None:
        self._redirect_uris.append(uri)
        self._administer("PUT", f"/ops/clients/{self._client_id}", {"redirectUris": self._redirect_uris})

    def add_user(self, name: str, groups: Sequence[str] = ("ops",)) -> str:
        """Add a user whose email address isn't verified, like one from LDAP. Returns their ID."""
        profile = {"username": name, "email": f"{name}@example.com", "firstName": name, "lastName": "Test"}
        credentials = [{"type": "password", "value": PASSWORD}]
        return self._create("/ops/users", profile | {"enabled": True, "groups": groups, "credentials": credentials})

    def disable(self, user_id: str) -> None:
        self._administer("PUT", f"/ops/users/{user_id}", {"enabled": False})

    def count_sessions(self, user_id: str) -> int:
        return len(self._administer("GET", f"/ops/users/{user_id}/sessions").json())

    def sign_in(self, visitor: HttpsClient, name: str, path: str = "/") -> Answer:
        """Open a page that leads to Keycloak, and fill in its form. Returns the page on which the visitor ends."""
        page = visitor.follow(visitor.get(path))
        form = re.search(r'<form id="kc-form-login"[^>]* action="([^"]+)"', page.text)
        assert form is not None, page.text
        return visitor.follow(visitor.post(unescape(form[1]), {"username": name, "password": PASSWORD}))

    def _create(self, path: str, description: dict[str, Any]) -> str:
        return self._administer("POST", path, description).headers["location"].rpartition("/")[2]

    def _administer(self, method: str, path: str, body: object = None) -> Answer:
        headers = {"Authorization": f"Bearer {self._fetch_admin_token()}", "Content-Type": "application/json"}
        answer = self._client.send(method, f"/admin/realms{path}", headers, json.dumps(body).encode() if body else b"")
        assert answer.status < 300, answer.text
        return answer

    def _fetch_admin_token(self) -> str:
        form = {"grant_type": "password", "client_id": "admin-cli", "username": "admin", "password": PASSWORD}
        answer = self._client.post("/realms/master/protocol/openid-connect/token", form)
        return str(answer.json().get("access_token", ""))
