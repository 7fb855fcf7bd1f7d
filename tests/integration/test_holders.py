"""Which clients own or watch a znode, with real servers."""

from __future__ import annotations

import urllib.request
from collections.abc import Callable, Iterator
from typing import Any
from urllib.parse import quote

import pytest
from kazoo.client import KazooClient

from tests.conftest import kazoo_client
from tests.support.deadlines import IMPATIENT, patience_s
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.trees import delete_tree
from tests.support.servers.txnlog import written_since
from tests.support.servers.zookeeper import Ensemble
from tests.support.until import block_until
from zkdash.demo import free_port
from zkdash.znodes.stat import hex_id
from zkdash.zookeeper.admin.whitelist import advise_on_whitelist

ROOT = "/holders"


def session_of(client: KazooClient) -> str:
    return hex_id(client.client_id[0])


def holder(zkdash: ZkDashProcess, cluster: str, path: str) -> dict[str, Any]:
    found: dict[str, Any] = zkdash.api(f"/clusters/{cluster}/holder?path={quote(path)}")
    return found


def watchers(zkdash: ZkDashProcess, cluster: str, path: str) -> dict[str, Any]:
    found: dict[str, Any] = zkdash.api(f"/clusters/{cluster}/watchers?path={quote(path)}")
    return found


def from_all(ask: Callable[[], dict[str, Any]]) -> dict[str, Any]:
    """Repeat the request until every server has answered: on a busy machine, one may exceed zkdash's timeout."""

    def complete() -> dict[str, Any] | None:
        found = ask()
        return None if found["not_told"] else found

    return block_until(complete, "the answers of all servers")


def refused(ask: Callable[[], dict[str, Any]]) -> dict[str, Any]:
    """Repeat the request until no server has exceeded zkdash's timeout instead of refusing the command."""
    why = ("not in 4lw.commands.whitelist", "no AdminServer at")

    def complete() -> dict[str, Any] | None:
        found = ask()
        return found if all(text in one["reason"] for one in found["not_told"] for text in why) else None

    return block_until(complete, f"refusals: {why}")


def page_with(zkdash: ZkDashProcess, path: str, *texts: str, **headers: str) -> str:
    """Return a page as soon as it has these texts from the servers."""

    def complete() -> str | None:
        page = zkdash.get(path, **headers).text
        return page if all(text in page for text in texts) else None

    return block_until(complete, f"{texts} on {path}")


def address_of(client: KazooClient) -> str:
    """Return the client's address and port."""
    host, port = client._connection._socket.getsockname()
    return f"{host}:{port}"


class Scene:
    """An ensemble with one client on its first and one on its last server."""

    def __init__(self, ensemble: Ensemble, zkdash: ZkDashProcess, first: KazooClient, last: KazooClient) -> None:
        self.ensemble, self.zkdash, self.first, self.last = ensemble, zkdash, first, last


def admin_urls(ensemble: Ensemble) -> str:
    return " ".join(f"http://127.0.0.1:{server.admin_port}/commands" for server in ensemble.servers)


def warm_up(ensemble: Ensemble) -> None:
    """Query each AdminServer once: while Java loads classes on a busy machine, zkdash's requests may time out."""
    for server in ensemble.servers:
        for command in ("connections", "dump", "watches_by_path"):
            with urllib.request.urlopen(f"{server.admin_url}/{command}", timeout=60) as answer:  # noqa: S310 - loopback
                answer.read()


@pytest.fixture(scope="module")
def admin_ensemble(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ensemble]:
    """Two servers with AdminServer, which allow no four-letter word but srvr, as is the default."""
    config = {"syncLimit": "120"}  # after an election, clients would have other addresses and no watches
    with Ensemble(2, tmp_path_factory.mktemp("admin-ensemble"), admin=True, whitelist="srvr", config=config) as servers:
        yield servers


@pytest.fixture(scope="module", params=["AdminServer", "four-letter words"])
def scene(
    request: pytest.FixtureRequest,
    ensemble_of_file: Ensemble,
    admin_ensemble: Ensemble,
    tmp_path_factory: pytest.TempPathFactory,
) -> Iterator[Scene]:
    if request.param == "AdminServer" and "version: 3.4." in ensemble_of_file.servers[0].send_four_letter_word("srvr"):
        pytest.skip("AdminServer came with ZooKeeper 3.5")
    if request.param == "AdminServer":
        warm_up(admin_ensemble)
    servers, admin = (
        (admin_ensemble, admin_urls(admin_ensemble)) if request.param == "AdminServer" else (ensemble_of_file, "off")
    )
    with kazoo_client(servers.servers[0].address) as first, kazoo_client(servers.servers[-1].address) as last:
        first.create(ROOT, b"")
        first.create(f"{ROOT}/mine", b"", ephemeral=True)
        first.create(f"{ROOT}/é <b>", b"", ephemeral=True)
        first.create("/holders-outside", b"", ephemeral=True)
        last.create(f"{ROOT}/yours", b"", ephemeral=True)
        last.sync(f"{ROOT}/mine")
        last.get(f"{ROOT}/mine", watch=lambda _event: None)
        config = f"[zookeeper]\nadmin = {admin}\n[zookeeper:up]\nservers = {servers.hosts}\npath = {ROOT}\n"
        process = ZkDashProcess(tmp_path_factory.mktemp("zkdash"), config).start()
        try:
            process.wait_state("up", "CONNECTED", 10)
            yield Scene(servers, process, first, last)
        finally:
            process.close()
            with kazoo_client(servers.hosts) as client:  # a test may have frozen the server of the others
                client.retry(delete_tree, client, ROOT)


def test_holder_shows_session_server_client_and_other_znodes(scene: Scene) -> None:
    ours, yours = (from_all(lambda path=path: holder(scene.zkdash, "up", path)) for path in ("/mine", "/yours"))
    for answer, client, server in ((ours, scene.first, 0), (yours, scene.last, -1)):
        (connection,) = answer["connections"]
        assert answer["session_id"] == session_of(client)
        assert (connection["server"], connection["client"]) == (
            scene.ensemble.servers[server].address,
            address_of(client),
        )
        assert connection["session_timeout_ms"] == 10_000
        assert connection["received"] > 0
        assert connection["since"] is not None
        assert answer["not_told"] == []
        assert sorted(answer["servers"]) == sorted(server.address for server in scene.ensemble.servers)
    assert (ours["others"], ours["others_total"], ours["others_outside"]) == (["/é <b>"], 1, 1)
    assert (yours["others"], yours["others_total"], yours["others_outside"]) == ([], 0, 0)


def test_watchers_of_a_znode_are_listed(scene: Scene) -> None:
    watching = from_all(lambda: watchers(scene.zkdash, "up", "/mine"))
    (watcher,) = [one for one in watching["watchers"] if one["session_id"] == session_of(scene.last)]
    assert (watcher["server"], watcher["client"]) == (scene.ensemble.servers[-1].address, address_of(scene.last))
    assert (watching["exists"], watching["not_told"]) == (True, [])
    nobody = watchers(scene.zkdash, "up", "/not/there")
    assert (nobody["exists"], nobody["watchers"], nobody["total"]) == (False, [], 0)


def test_clients_page_lists_connections_with_their_ephemerals(scene: Scene) -> None:
    listed = from_all(lambda: scene.zkdash.api("/clusters/up/clients?watches=1"))
    (client,) = [one for one in listed["clients"] if one["address"] == "127.0.0.1"]
    sessions = {one["session_id"]: one for one in client["sessions"]}
    mine, yours = sessions[session_of(scene.first)], sessions[session_of(scene.last)]
    assert (mine["client"], mine["server"], mine["ephemerals"]) == (
        address_of(scene.first),
        scene.ensemble.servers[0].address,
        3,
    )
    assert (yours["ephemerals"], yours["watches"]) == (1, 1)
    assert {one["limit"] for one in client["servers"]} == {0}
    assert (listed["not_told"], sorted(listed["servers"])) == (
        [],
        sorted(server.address for server in scene.ensemble.servers),
    )
    page_with(scene.zkdash, "/clusters/up/clients/127.0.0.1", session_of(scene.first))
    page_with(scene.zkdash, "/clusters/up/clients?find=127&sort=oldest", "127.0.0.1")
    page_with(scene.zkdash, "/clusters/up/clients?find=nobody", "No addresses match")
    assert scene.zkdash.get("/clusters/up/clients?sort=size").status == 400


def test_persistent_znode_has_no_holder(scene: Scene) -> None:
    found = holder(scene.zkdash, "up", "/")
    assert (found["kind"], found["session_id"], found["connections"]) == ("persistent", None, [])


def test_holder_of_a_missing_znode_is_a_404(scene: Scene) -> None:
    assert scene.zkdash.get("/clusters/up/holder?path=/not/there").status == 404


def test_holder_tab_links_to_a_page_that_works_without_javascript(scene: Scene) -> None:
    tab = scene.zkdash.get("/clusters/up/znodes/mine?tab=holder").text
    assert 'href="/clusters/up/holder?path=%2Fmine"' in tab
    address, other = address_of(scene.first), "/clusters/up/znodes/%C3%A9%20%3Cb%3E"
    page = page_with(scene.zkdash, "/clusters/up/holder?path=%2Fmine", address, other)
    assert "<!doctype html>" in page
    assert scene.ensemble.servers[0].address in page
    assert 'href="/clusters/up/watchers?path=%2Fmine"' in page
    assert "<b>" not in page.partition("<main")[2]
    piece = page_with(scene.zkdash, "/clusters/up/holder?path=%2Fmine", address, **{"HX-Request": "true"})
    assert piece.lstrip().startswith("<section")
    page_with(scene.zkdash, "/clusters/up/watchers?path=%2Fmine", address_of(scene.last))
    assert "Watchers" in scene.zkdash.get("/clusters/up/znodes/?tab=holder").text


def test_listing_holders_writes_and_resets_nothing(scene: Scene) -> None:
    def counts() -> list[int]:
        said = [server.send_four_letter_word("srvr") for server in scene.ensemble.servers]
        return [int(next(line for line in one.split("\n") if line.startswith("Received:"))[10:]) for one in said]

    before, received = scene.ensemble.zxid(), counts()
    for path in ("/mine", "/yours", "/"):
        holder(scene.zkdash, "up", path)
        watchers(scene.zkdash, "up", path)
    assert written_since(scene.ensemble.servers[0], before) == []
    assert all(now >= then for now, then in zip(counts(), received, strict=True))


def test_forbidden_command_names_the_setting_that_allows_it(admin_ensemble: Ensemble, zkdash: Any) -> None:
    config = f"""
[zookeeper:shy]
servers = {admin_ensemble.hosts}
admin = http://{{host}}:{free_port()}/commands
"""
    process = zkdash(config=config).start()
    process.wait_state("shy", "CONNECTED", 10)
    with kazoo_client(admin_ensemble.hosts) as client:
        client.create("/mine", b"", ephemeral=True)
        page = "/clusters/shy/holder?path=/mine"
        block_until(lambda: process.get(page).status == 200, "the znode on the server that zkdash reads from")
        answer = refused(lambda: holder(process, "shy", "/mine"))
        assert answer["session_id"] == session_of(client)
        assert (answer["connections"], answer["others_total"], answer["servers"]) == ([], None, [])
        assert sorted((one["server"], one["command"]) for one in answer["not_told"]) == sorted(
            (server.address, command) for server in admin_ensemble.servers for command in ("cons", "dump")
        )
        assert answer["settings"] == [advise_on_whitelist(), "admin.enableServer=true"]
        advice = 'data-copy="4lw.commands.whitelist=srvr,ruok,mntr,conf,cons,dump"'
        page_with(
            process,
            page,
            "See which client owns this znode",
            session_of(client),
            advice,
            'data-copy="admin.enableServer=true"',
        )
        answer = refused(lambda: watchers(process, "shy", "/mine"))
        assert answer["settings"] == [advise_on_whitelist(["wchp"]), "admin.enableServer=true"]
        page_with(process, "/clusters/shy/watchers?path=/mine", "See which clients watch", "cons,dump,wchp<")


def test_silent_server_delays_the_answer_until_its_deadline_and_is_named(own_ensemble: Ensemble, zkdash: Any) -> None:
    process = zkdash(
        config=f"[zookeeper:c]\nservers = {own_ensemble.hosts}\nadmin = off\nsession_timeout = 20s\n",
        environment=IMPATIENT,
    ).start()
    process.wait_state("c", "CONNECTED", 10)

    def all_serve() -> bool:
        return [one["state"] for one in process.api("/clusters/c/ensemble")["servers"]] == ["serving"] * 3

    block_until(all_serve, "an answer from each server, or zkdash would call the frozen one unreachable")
    own = process.api("/clusters/c")["server"]
    frozen = next(server for server in own_ensemble.followers() if server.address != own)
    for server in own_ensemble.servers:
        assert server.send_four_letter_word("cons", patience_s())  # as in warm_up
    seat = own_ensemble.server_at(own)
    with kazoo_client(seat.address) as client:
        client.create("/mine", b"", ephemeral=True)

        def without_frozen() -> dict[str, Any] | None:
            answer = process.get("/api/v1/clusters/c/holder?path=/mine")
            if answer.status == 503:
                return None  # its own server is slow, too
            assert answer.status == 200, answer.text
            found: dict[str, Any] = answer.json()
            asked = all(one["command"] for one in found["not_told"])  # not yet, if it has missed its first probe
            return found if asked and {one["server"] for one in found["not_told"]} == {frozen.address} else None

        frozen.freeze()
        try:
            listed = block_until(without_frozen, "the answers of the others")
        finally:
            frozen.thaw()
        assert [one["server"] for one in listed["connections"]] == [seat.address]
        assert [(one["server"], one["command"]) for one in listed["not_told"]] == [(frozen.address, "cons")]
        assert listed["not_told"][0]["reason"] == "timed out after 2 s"
        assert listed["settings"] == []
