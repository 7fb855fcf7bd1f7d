"""A site whose pages can show all of their states.

prod is connected and has a znode that zkdash has no permission to read, away hasn't answered yet, and gone can't be
reached. ada is an admin; vera can only see /apps/shop of prod. A second zkdash has no clusters.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from urllib.parse import urlencode

from kazoo.security import make_digest_acl

from tests.conftest import kazoo_client
from tests.support.builders.config import QUIET
from tests.support.builders.znode_data import HOSTILE_ZNODES
from tests.support.network.faults import Proxy
from tests.support.network.http import OUR_FORM, request
from tests.support.processes.share_links import share
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.website.signed import PASSWORD, user
from zkdash.config.access import write_users
from zkdash.demo import free_port, sample_data

WIDE = {f"/wide/child-{number:03}": b"" for number in range(250)}
BIG = {"/big": b"much " * 180_000}
ACCESS = """\
[web]
listen = 127.0.0.1:0
components = yes
[access]
sign_in = basic
users_file = {folder}/users
[grant:admins]
users = ada
role = admin
[grant:some]
users = vera
clusters = prod
paths = /apps/shop
"""


@dataclass(frozen=True, slots=True)
class World:
    """Sites with a signed-in user. `words` are the values of the placeholders in URLs."""

    site: ZkDashProcess
    empty: ZkDashProcess
    cookies: dict[str, str]
    words: dict[str, str]

    def page(self, who: str, path: str) -> str:
        """Return a page's HTML as seen by `who`: ada, vera, or "empty" for ada on the site without clusters."""
        path = re.sub(r"[A-Z]{4,}", lambda word: self.words.get(word[0], word[0]), path)
        site = self.empty if who == "empty" else self.site
        answer = site.get(path, Cookie=self.cookies[who])
        return (
            site.get(answer.headers["location"], Cookie=self.cookies[who]).text if answer.status == 302 else answer.text
        )


@contextmanager
def all_states(zookeeper: ZooKeeperServer, folder: Path) -> Iterator[World]:
    """Start the sites, with a tree of their own on a server. prod's session outlasts pauses of that server."""
    with ExitStack() as stack:
        client = stack.enter_context(kazoo_client(zookeeper.address))
        sample_data.create_znodes(
            client,
            {
                f"/states{path}": value
                for path, value in {**sample_data.build_orders_znodes(), **HOSTILE_ZNODES, **WIDE, **BIG}.items()
            },
        )
        stack.callback(client.delete, "/states", recursive=True)
        client.add_auth("digest", "ada:right")
        client.create("/states/secret", b"1", acl=[make_digest_acl("ada", "right", all=True)])
        away, gone = stack.enter_context(Proxy()).address, f"127.0.0.1:{free_port()}"
        write_users(folder / "users", [user("ada"), user("vera")])
        config = f"""{ACCESS.format(folder=folder)}
{QUIET}
[zookeeper]
admin = off
[zookeeper:prod]
z_path = zookeeper://{zookeeper.address}/states
label = Production
session_timeout = 40s
[zookeeper:away]
servers = {away}
session_timeout = 1h
[zookeeper:gone]
servers = {gone}
session_timeout = 1s
[status:house]
clusters = *
public = yes
[alert:nobody]
type = webhook
url = http://127.0.0.1:{free_port()}/
"""
        site = ZkDashProcess(folder / "site", config).start(ZKDASH_TEST_PATIENCE="1")
        stack.callback(site.close)
        empty = ZkDashProcess(folder / "empty", ACCESS.format(folder=folder)).start()
        stack.callback(empty.close)
        cookies = {"ada": _sign_in(site, "ada"), "vera": _sign_in(site, "vera"), "empty": _sign_in(empty, "ada")}
        words = {"AWAY": away, "GONE": gone, "PROD": zookeeper.address, **_made(site, cookies["ada"])}
        yield World(site, empty, cookies, words)


def _sign_in(site: ZkDashProcess, who: str) -> str:
    form = urlencode({"user": who, "password": PASSWORD, "next": "/"}).encode()
    answer = request(site.port, "POST", "/sign-in", headers=OUR_FORM, body=form)
    assert answer.status == 303, answer.text
    return answer.headers["set-cookie"].partition(";")[0]


def _first(site: ZkDashProcess, cookie: str, path: str, **wanted: str) -> str:
    """Return the id of the newest entry with these values in a list of the API, as soon as there is one."""

    def found() -> str | None:
        (rows,) = (rows for rows in site.get(f"/api/v1{path}", Cookie=cookie).json().values() if type(rows) is list)
        return next((str(row["id"]) for row in rows if row.items() >= wanted.items()), None)

    return site.wait_for(found, 20, f"{wanted} in {path}")


def _made(site: ZkDashProcess, cookie: str) -> dict[str, str]:
    """Create a silence, a note and share links. Returns ids, also those of an incident, events and a delivery."""
    first = partial(_first, site, cookie)
    delivery = first("/deliveries")  # before the silence, which would suppress it
    form = b"reason=a+new+kernel&by=ada&lasts=1h&clusters=gone"
    headers = OUR_FORM | {"Cookie": cookie}
    silence = request(site.port, "POST", "/alerts/silences", headers=headers, body=form).headers["location"]
    shares = {each: share(site.port, f"/clusters/{each.lower()}", cookie=cookie) for each in ("PROD", "AWAY", "GONE")}
    share(site.port, "/", cookie=cookie, kind="team", name="Orders team", clusters="prod")
    incident = first("/incidents", cluster="gone", rule="never-connected")
    request(site.port, "POST", f"/alerts/incidents/{incident}/note", headers=headers, body=b"text=We+are+on+it")
    return {
        "SILENCE": silence.rpartition("/")[2],
        "INCIDENT": incident,
        "TEAMVIEW": str(len(shares) + 1),
        "DELIVERY": delivery,
        "STARTED": first("/events?cluster=away"),
        "NEVER": first("/events?cluster=gone", cause="never-connected"),
        **{f"{name}SHARE": path.removeprefix("/s/") for name, path in shares.items()},
    }
