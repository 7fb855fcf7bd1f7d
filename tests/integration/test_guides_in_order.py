"""A team follows the guides from their own text. After each step, all that worked before still does."""

from __future__ import annotations

import configparser
import io
import json
import os
import re
import shlex
import subprocess
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from urllib.parse import urlencode, urlsplit

import pytest
from argon2 import PasswordHasher

from tests.conftest import kazoo_client
from tests.support.builders.config import load_here
from tests.support.deadlines import SESSION_TIMEOUT_S, patience_s
from tests.support.fakes.webhook import Hit, HookSink
from tests.support.network.http import OUR_FORM, Answer, request
from tests.support.network.https_client import HttpsClient
from tests.support.processes.forked import REPO
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.nginx import listens, nginx
from tests.support.servers.zookeeper import ZooKeeperServer
from zkdash.cli.program import main
from zkdash.demo import free_port

PASSWORD = "correct horse"
SECRET_URLS = ("/clusters/prod/znodes/secrets/payroll", "/api/v1/clusters/prod/znodes?path=/secrets/payroll")
PAGES = ("/?q=prod", "/clusters/prod", "/clusters/prod/znodes", "/timeline", "/alerts", "/alerts/receivers")
SERIES_OF_RULES = set(re.findall(r"zkdash_\w+", (REPO / "etc/prometheus/zkdash.rules.yml").read_text()))
UPGRADE = "#!/bin/sh\ntouch began\nuntil [ -e done ]; do sleep 0.1; done\n"


def read_block(page: str, language: str, containing: str) -> str:
    blocks = re.findall(rf"(?ms)^```{language}\n(.*?)^```", (REPO / "docs" / page).read_text())
    (block,) = (each for each in blocks if containing in each)
    return block


class Visitor:
    """A browser or a script that knows zkdash by one URL."""

    def __init__(self, url: str, certificate: Path | None = None, token: str = "") -> None:
        self.url = url
        headers = [("Authorization", f"Bearer {token}")] if token else []
        self._https = certificate and HttpsClient(f"https://{urlsplit(url).netloc}", certificate, headers)

    def get(self, path: str) -> Answer:
        return self._https.get(self.url + path) if self._https else request(urlsplit(self.url).port, "GET", path)

    def post(self, path: str, **form: str) -> Answer:
        if self._https:
            return self._https.post(self.url + path, form)
        return request(urlsplit(self.url).port, "POST", path, headers=OUR_FORM, body=urlencode(form).encode())

    def read(self, path: str) -> str:
        answer = self.get(path)
        assert answer.status == 200, (path, answer.status, answer.headers.get("location"))
        return answer.text


class Team:
    """Readers of the guides, whose own hosts are on loopback."""

    def __init__(self, dash: ZkDashProcess, servers: str, sink: HookSink) -> None:
        self.dash, self.servers, self.sink = dash, servers, sink
        self.port, self.nginx_port = free_port(), free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        self.certificate: Path | None = None
        self.ada = Visitor(self.url)
        self.token = ""
        self.series: set[str] = set()
        self._promises: list[Callable[[Team], None]] = []
        self.add("[web]\nlisten = 127.0.0.1:2180")

    def adapt(self, text: str) -> str:
        text = text.replace(":2180", f":{self.port}").replace("zk1:2181, zk2:2181, zk3:2181", self.servers)
        text = text.replace("//tools.example.com", f"//127.0.0.1:{self.nginx_port}").replace("DNS:", "IP:")
        text = re.sub(r"https://hooks\.slack\.com\S+", self.sink.url, text)
        return re.sub(r"0\.0\.0\.0|\w+\.example\.com", "127.0.0.1", text)

    def add(self, lines: str) -> None:
        """Add lines to the configuration. They replace the options that it already has."""
        parser = configparser.RawConfigParser()
        parser.read(self.dash.config_file)
        parser.read_string(self.adapt(lines))
        with self.dash.config_file.open("w") as file:
            parser.write(file)

    def start(self) -> None:
        self.dash.launch()
        self.dash.wait_for(lambda: listens(self.port), 2 * patience_s(), "zkdash to listen")

    def reload(self) -> None:
        assert self.ada.post("/reload").status == 303

    def move_to(self, certificate: Path) -> None:
        """Open `public_url` from now on, and sign in there."""
        self.url = load_here([self.dash.config_file], {}).web.public_url.rstrip("/")
        self.certificate = certificate
        self.ada = self.sign_in("ada")

    def sign_in(self, user: str) -> Visitor:
        visitor = Visitor(self.url, self.certificate)
        assert PASSWORD not in visitor.read("/sign-in")
        assert visitor.post("/sign-in", user=user, password=PASSWORD, next="").status == 303
        return visitor

    def create_token(self, role: str) -> str:
        page = self.ada.post("/account/tokens", name=role, role=role, clusters="", lasts="90").text
        return re.search(r"zkd_[\w-]{20,}", page)[0]

    def api(self, path: str) -> Any:
        return json.loads(self.ada.read(f"/api/v1{path}"))

    def list_alerts_sent(self) -> list[Hit]:
        return [hit for hit in self.sink.hits if hit.json()["type"] != "test"]

    def expect_from_now_on(self, *promises: Callable[[Team], None]) -> None:
        """Check these, and all earlier ones."""
        assert load_here([self.dash.config_file], {}).warnings == ()
        self._promises += promises
        for promise in self._promises:
            promise(self)


def test_each_guide_keeps_what_the_earlier_ones_gave(zkdash, own_server, monkeypatch):
    with kazoo_client(own_server.address) as client:
        client.create("/secrets/payroll", makepath=True)

    with HookSink().serving() as sink, ExitStack() as stack:
        team = Team(zkdash(config=f"[zookeeper]\nsession_timeout = {SESSION_TIMEOUT_S}s\n"), own_server.address, sink)

        team.add(read_block("get-started.md", "ini", "[zookeeper:"))
        team.start()
        team.expect_from_now_on(cluster_is_watched, pages_open)
        team.series = list_series_of_rules(team.ada)
        assert {"zkdash_build_info", "zkdash_cluster_status"} <= team.series

        team.add(read_block("get-started.md", "ini", "[alert:"))
        team.reload()
        team.expect_from_now_on(route_delivers)

        set_up_sign_in(team, monkeypatch)
        team.expect_from_now_on(outsiders_stay_out, colleague_may_look)

        team.token = team.create_token("viewer")
        team.expect_from_now_on(token_scrapes_what_the_rules_need)

        assert {team.ada.get(path).status for path in SECRET_URLS} == {200}
        assert "znodes/secrets" in team.ada.read("/clusters/prod/znodes")
        _grant_for_a_group, denial = read_block("guides/access.md", "ini", "role = none").split("\n\n")
        team.add(denial)
        team.reload()
        team.expect_from_now_on(secrets_stay_hidden)

        deploy_without_paging(team, own_server)

        stack.enter_context(nginx(team.dash.folder / "nginx", team.nginx_port, team.port))
        team.dash.sigterm()
        team.add(read_block("guides/proxy.md", "ini", "base_path"))
        team.start()
        team.move_to(team.dash.folder / "nginx/certificate.pem")
        team.expect_from_now_on()

        assert not team.list_alerts_sent()
        own_server.kill()
        lost = team.dash.wait_for(team.list_alerts_sent, 0, "the alert")
        assert f"{team.url}/" in lost[0].body.decode()


def set_up_sign_in(team: Team, monkeypatch: pytest.MonkeyPatch) -> None:
    folder = team.dash.folder
    monkeypatch.chdir(folder)
    monkeypatch.setattr("zkdash.access.passwords.HASHER", PasswordHasher(time_cost=1, memory_cost=8, parallelism=1))
    if os.geteuid() == 0:
        os.chown(folder, 0, 65534)  # like /etc/zkdash, it belongs to the service's group
    team.dash.sigterm()
    team.add(read_block("reference/sign-in.md", "ini", "users_file"))
    *commands, start = team.adapt(read_block("reference/sign-in.md", "sh", "openssl")).replace("\\\n", "").splitlines()
    for command in commands:
        program, *arguments = shlex.split(command, comments=True)
        if program == "zkdash":  # a process would take seconds
            monkeypatch.setattr("sys.stdin", io.StringIO(f"{PASSWORD}\n"))
            assert main(arguments) == 0
        else:
            subprocess.run([program, *arguments], check=True, timeout=patience_s())

    stats = [(folder / name).stat() for name in ("users", "zkdash.key", "zkdash.crt")]
    assert len({(each.st_uid, each.st_gid, each.st_mode) for each in stats}) == 1, "a service can't read them all"
    assert start == "zkdash -c zkdash.conf"
    team.start()
    team.move_to(folder / "zkdash.crt")


def deploy_without_paging(team: Team, server: ZooKeeperServer) -> None:
    """Run the deploy script, with an upgrade that switches the server off."""
    folder = team.dash.folder
    (folder / "upgrade-zookeeper.sh").write_text(UPGRADE)
    (folder / "upgrade-zookeeper.sh").chmod(0o755)
    token = team.create_token("operator")
    variables = {"ZKDASH_URL": team.url, "ZKDASH_TOKEN": token, "CURL_CA_BUNDLE": "zkdash.crt", "no_proxy": "*"}

    command = ["bash", "-c", read_block("guides/maintenance.md", "bash", "upgrade-zookeeper.sh")]
    with subprocess.Popen(command, cwd=folder, env=os.environ | variables) as deploy:
        try:
            team.dash.wait_for((folder / "began").exists, 0, "the upgrade")
            server.kill()
            team.dash.wait_for(lambda: team.api("/incidents?rule=lost")["incidents"], 0, "the alert")
            (folder / "done").touch()
            while_off = team.api("/clusters/prod")["status"]
            server.start()
            assert deploy.wait(patience_s()) == 0
        finally:
            (folder / "done").touch()
            deploy.kill()

    assert (while_off["level"], while_off["impact"]) == ("maintenance", "none")
    assert while_off["maintenance"][0]["public_message"] == "We are upgrading the order system."
    assert "ada" in team.api("/silences")["silences"][0]["ended_by"]
    team.dash.wait_for(lambda: team.api("/clusters/prod")["status"]["level"] == "ok", 30, "all alerts to resolve")
    route_delivers(team)  # the test arrives after all that was sent before
    assert not team.list_alerts_sent()
    assert team.api("/outages")["outages"] == []


def list_series_of_rules(visitor: Visitor) -> set[str]:
    return SERIES_OF_RULES.intersection(re.findall(r"(?m)^\w+", visitor.read("/metrics")))


def cluster_is_watched(team: Team) -> None:
    def is_healthy() -> bool:
        cluster = team.ada.get("/api/v1/clusters/prod").json()
        return (cluster.get("state"), cluster.get("health")) == ("CONNECTED", "healthy")

    team.dash.wait_for(is_healthy, 0, "a healthy cluster")


def pages_open(team: Team) -> None:
    for path in PAGES:
        assert "prod" in team.ada.read(path)


def route_delivers(team: Team) -> None:
    count = len(team.sink.taken)
    assert team.ada.post("/alerts/routes/team/test").status < 400
    team.dash.wait_for(lambda: len(team.sink.taken) > count, 0, "the test message")


def outsiders_stay_out(team: Team) -> None:
    outsider = Visitor(team.url, team.certificate)
    assert {outsider.get(path).status for path in ("/api/v1/clusters", "/metrics")} == {401}
    for path in PAGES:
        assert "/sign-in" in outsider.get(path).headers["location"]


def colleague_may_look(team: Team) -> None:
    bob = team.sign_in("bob")
    assert "prod" in bob.read("/clusters/prod")
    assert bob.get("/audit").status == 403


def token_scrapes_what_the_rules_need(team: Team) -> None:
    prometheus = Visitor(team.url, team.certificate, team.token)
    team.dash.wait_for(lambda: team.series <= list_series_of_rules(prometheus), 0, f"all of {sorted(team.series)}")


def secrets_stay_hidden(team: Team) -> None:
    for visitor in (team.ada, Visitor(team.url, team.certificate, team.token)):
        assert {visitor.get(path).status for path in SECRET_URLS} == {404}
    assert "znodes/secrets" not in team.ada.read("/clusters/prod/znodes")
    clients = team.ada.get("/clusters/prod/clients")
    assert (clients.status, "denied a path" in clients.text) == (403, True)
