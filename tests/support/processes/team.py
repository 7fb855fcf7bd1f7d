"""A zkdash after `zkdash setup ada`, and the browsers of its people."""

from __future__ import annotations

import html
import re
import subprocess
import sys
from contextlib import closing, contextmanager

from tests.support.network.https_client import HttpsClient
from tests.support.processes.zkdash_process import ZkDashProcess
from zkdash.demo import free_port, python_environment

PASSWORD = "correct horse"


class Team:
    def __init__(self, dash, url):
        self.dash, self.url, self.folder = dash, url, dash.folder
        (self.users_file,) = dash.folder.glob("*.users")
        (self.saved_file,) = dash.folder.glob("*.saved.ini")
        (self._certificate,) = dash.folder.glob("*.crt")
        self._config = dash.config_file.read_text()
        self.ada = self.sign_in("ada")

    def visitor(self, *headers):
        return HttpsClient(self.url, self._certificate, headers)

    def sign_in(self, name):
        visitor = self.visitor()
        assert visitor.post("/sign-in", {"user": name, "password": PASSWORD}).status == 303
        return visitor

    def read_link(self, answer):
        return html.unescape(re.search(r'data-copy="(https://[^"]+)"', answer.text)[1])

    def choose_password(self, visitor, link, password=PASSWORD):
        page, _, code = link.partition("#")
        return visitor.post(page, {"code": code, "password": password, "again": password})

    def invite(self, name, role):
        link = self.read_link(self.ada.post("/account/everybody", {"user": name, "role": role, "action": "add"}))
        visitor = self.visitor()
        assert self.choose_password(visitor, link).status == 303
        return visitor

    def create_token(self, owner, role):
        page = owner.post("/account/tokens", {"name": "script", "role": role, "lasts": "90"}).text
        return self.visitor(("Authorization", f"Bearer {re.search(r'zkd_[\w-]{20,}', page)[0]}"))

    def reload(self, more_config):
        reloads = self.dash.log.count("Configuration reloaded")
        self.dash.config_file.write_text(self._config + more_config)
        self.dash.sighup()
        self.dash.wait_for(lambda: self.dash.log.count("Configuration reloaded") > reloads, 0, "the reload")


@contextmanager
def running_team(folder, config=""):
    """Without a `config`, it watches prod, which doesn't respond."""
    port = free_port()
    url = f"https://127.0.0.1:{port}"
    config = config or f"[zookeeper:prod]\nservers = 127.0.0.1:{free_port()}\n"
    with closing(ZkDashProcess(folder, config, "--listen", f"127.0.0.1:{port}")) as dash:
        setup = [sys.executable, "-m", "zkdash", "setup", "ada", "--url", url, "-c", str(dash.config_file)]
        subprocess.run(setup, input=f"{PASSWORD}\n".encode(), env=python_environment(), check=True)
        yield Team(dash.start(), url)
