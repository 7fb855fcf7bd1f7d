"""Testing a cluster before it is added to the configuration."""

from __future__ import annotations

import os
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import urlencode

import pytest
from kazoo.security import make_digest_acl

from tests.support.network.faults import Proxy
from tests.support.network.http import OUR_FORM, request
from tests.support.processes.forked import run_zkdash
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.trees import Tree
from tests.support.until import block_until
from tests.support.website.html import Page
from tests.support.website.site import running_site
from zkdash.cli.program import main
from zkdash.common.system import is_in_container
from zkdash.config import load, values
from zkdash.config.clusters import ClusterConfig
from zkdash.config.web import WebConfig
from zkdash.demo import free_port
from zkdash.ensemble import trial


@pytest.mark.main_way
def test_cluster_is_tested_and_added_to_the_file(tree: Tree, tmp_path: Path) -> None:
    tree.make("/a")
    file = tmp_path / "zkdash.conf"
    file.write_text("[web]\nlisten = 2180")
    done = run_zkdash(
        "add", f"prod={tree.server.address}{tree.root}", "--label", "Production", "-c", str(file), "--yes"
    )
    assert (done.returncode, done.stderr) == (0, "")
    assert f"Connected to {tree.server.address}." in done.stdout
    assert f"{tree.server.address}: standalone\n" in done.stdout
    assert f"{tree.root} has 1 child." in done.stdout
    assert "Ensemble: standalone server, serving." in done.stdout
    assert file.read_text() == (
        f"[web]\nlisten = 2180\n\n[zookeeper:prod]\nservers = {tree.server.address}\npath = {tree.root}\n"
        "label = Production\n"
    )
    again = run_zkdash("add", f"prod={tree.server.address}", "-c", str(file), "--yes")
    assert again.returncode == 1
    assert "a cluster with this name already exists" in again.stderr


@pytest.mark.parametrize("line", ["[zookeeper]\nservers = ", "# from the environment: "])
def test_nothing_is_added_that_would_end_the_monitoring_of_another_cluster(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], line: str
) -> None:
    file, first = tmp_path / "zkdash.conf", f"127.0.0.1:{free_port()}"
    file.write_text(line + first)
    monkeypatch.setenv("ASAB_ZOOKEEPER_SERVERS", first)
    monkeypatch.setenv("HOME", str(tmp_path))

    assert main(["add", f"second={first}/kafka", "-c", str(file), "--yes"]) == 1
    assert file.read_text() == line + first
    assert "add [zookeeper:zookeeper], and move its servers" in capsys.readouterr().err

    main(["add", f"second=127.0.0.1:{free_port()}", "-c", str(file), "--yes"])
    assert {cluster.name for cluster in load([file], os.environ).clusters} == {"zookeeper", "second"}


def test_failed_connection_says_what_to_check() -> None:
    port = free_port()
    done = run_zkdash("add", f"prod=127.0.0.1:{port}")
    assert done.returncode == 1
    assert "Connection failed: " in done.stdout
    assert ("the container itself" if is_in_container() else f"nc -vz 127.0.0.1 {port}") in done.stdout
    assert "sasl" not in done.stdout
    assert "/help/troubleshooting#connecting" in done.stdout
    assert f"[zookeeper:prod]\nservers = 127.0.0.1:{port}\n" in done.stdout


@pytest.mark.long
async def test_dead_host_that_is_tried_first_does_not_hide_the_live_one(zookeeper, link: Proxy, monkeypatch) -> None:
    monkeypatch.setattr("zkdash.zookeeper.connection.random.shuffle", lambda _servers: None)
    monkeypatch.setattr(trial, "PROBE_TIMEOUT_S", 0.1)
    link.black_hole()
    servers = values.servers(f"{link.address},{zookeeper.address}")
    assert (await trial.try_cluster(ClusterConfig("c", servers, admin=()))).connected


def test_port_of_an_http_server_is_answered_with_the_usual_port() -> None:
    with ThreadingHTTPServer(("127.0.0.1", 0), BaseHTTPRequestHandler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()

        def said() -> str | None:
            text = run_zkdash("add", f"prod=127.0.0.1:{server.server_port}").stdout
            return text if "an HTTP server is listening on this port" in text else None  # else it answered too late

        try:
            text = block_until(said, "the HTTP server to be recognised")
        finally:
            server.shutdown()
    assert "usually 2181" in text
    assert "nc -vz" not in text


@pytest.mark.main_way
def test_missing_path_is_reported_as_a_problem(tree: Tree) -> None:
    done = run_zkdash("add", f"prod={tree.server.address}/nothing/here")
    assert "/nothing/here doesn't exist in this cluster. zkdash never creates it: check the path." in done.stdout


def form(dash: ZkDashProcess, body: str) -> tuple[int, str]:
    """Submit the form of the page. Returns the status and the page's text."""
    headers = {"Content-Type": "application/x-www-form-urlencoded", "Origin": dash.url("")}
    answer = request(dash.port, "POST", "/add-cluster", headers=headers, body=body.encode())
    return answer.status, Page(answer.body.decode()).text


def test_add_cluster_page_tests_the_address_and_shows_the_configuration(shared_dash: ZkDashProcess, tree: Tree) -> None:
    tree.make("/a")
    status, text = form(shared_dash, f"name=new&label=New&servers={tree.server.address}{tree.root}")
    assert status == 200
    assert "zkdash can read the znodes." in text
    assert f"[zookeeper:new] servers = {tree.server.address}{tree.root} label = New" in " ".join(text.split())
    assert "new" not in [cluster["name"] for cluster in shared_dash.api("/clusters")["clusters"]]


@pytest.mark.gate
def test_the_page_names_the_invalid_field(shared_dash: ZkDashProcess) -> None:
    status, text = form(shared_dash, "name=new&servers=zk1:99999999")
    assert status == 400
    assert "port" in text
    assert "[zookeeper:new]" not in text


async def test_strangers_on_the_network_cannot_make_zkdash_connect_to_addresses(tmp_path: Path, link: Proxy) -> None:
    async with running_site(tmp_path, web=WebConfig(listen=(("0.0.0.0", 2180),))) as site:  # noqa: S104 - not opened
        assert "only allowed if zkdash listens on localhost" in await site.text("/add-cluster", 403)
        form = {"name": "new", "servers": link.address}
        async with site.client.post("/add-cluster", data=form, headers=OUR_FORM) as answer:
            assert answer.status == 403
    assert link.accepted == 0


def test_form_uses_the_defaults_of_clusters_but_sends_no_password(zkdash, proxy, tree: Tree) -> None:
    tree.make("/secret", acl=[make_digest_acl("me", "password", all=True)])
    admin_server = proxy()
    form = urlencode({"name": "new", "servers": f"{tree.server.address}{tree.root}/secret"}).encode()
    headers = OUR_FORM | {"Content-Type": "application/x-www-form-urlencoded"}
    defaults = (
        f"[zookeeper]\nadmin = http://{{host}}:{admin_server.port}/commands\n"
        "auth = me:password\n[zookeeper:old]\nservers = 127.0.0.1:1\nadmin = off\n"
    )
    dash = zkdash(config=defaults).start()

    page = Page(request(dash.port, "POST", "/add-cluster", headers=headers, body=form).text).text

    assert admin_server.accepted > 0
    assert f"The ACL of {tree.root}/secret doesn't allow zkdash to read it" in page
    tree.client.delete(f"{tree.root}/secret")
