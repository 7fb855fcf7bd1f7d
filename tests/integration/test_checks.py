"""What zkdash says that it can see, with servers as people configure them, and what Compare sees in a copy."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

from tests.support.deadlines import patience_s
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.server_settings import ServerSettings, admin_url
from tests.support.servers.trees import Tree
from tests.support.servers.zookeeper import Ensemble, ZooKeeperServer
from tests.support.website.html import Page
from tests.support.website.people import grant, may
from tests.support.website.watching import looking_at
from zkdash.zookeeper.admin.election_port import fetch_certificate_expiry

SEES_EVERYTHING = dict.fromkeys(("metrics", "restarts", "settings", "digests", "list"), "fine") | {"disk": "finding"}
OUTCOMES = {
    ServerSettings.DEFAULTS: SEES_EVERYTHING,
    ServerSettings.CHART: SEES_EVERYTHING | dict.fromkeys(("settings", "digests", "disk"), "not checked"),
    ServerSettings.EVERYTHING: SEES_EVERYTHING,
}


def watch(zkdash: Callable[..., ZkDashProcess], server: ZooKeeperServer, admin: str) -> ZkDashProcess:
    cluster = f"servers = {server.address}\nadmin = {admin}\nprobe_every = 1s\nprobe_full_every = 1s\n"
    dash = zkdash(config=f"[rules]\ndisk_use = 100\n[zookeeper:prod]\n{cluster}").start()
    dash.wait_state("prod", "CONNECTED")
    dash.api("/clusters/prod/usage")
    return dash


def wait_for_outcomes(dash: ZkDashProcess, expected: dict[str, str]) -> None:
    def has_outcomes() -> bool:
        outcomes = {result["check"]: result["outcome"] for result in dash.api("/clusters/prod/checks")["checks"]}
        return expected.items() <= outcomes.items()

    dash.wait_for(has_outcomes, patience_s(), f"the outcomes {expected}")


def test_checks_follow_the_settings_of_the_server(
    configured_server: ZooKeeperServer, server_settings: ServerSettings, zkdash: Callable[..., ZkDashProcess]
) -> None:
    dash = watch(zkdash, configured_server, admin_url(configured_server))
    wait_for_outcomes(dash, OUTCOMES[server_settings])

    if server_settings is ServerSettings.CHART:

        def read_missing_words() -> set[str]:
            return {word for check in dash.api("/clusters/prod/checks")["checks"] for word in check["missing_words"]}

        dash.wait_for(lambda: "conf" in read_missing_words(), patience_s(), "the refusal of conf")
        assert "mntr" not in read_missing_words()
        assert "srvr,mntr,conf,cons,dump" in dash.api("/clusters/prod/checks")["advice"]
    for page in ("", "/clients", "/next"):
        text = Page(dash.get(f"/clusters/prod{page}").text).text
        if server_settings is not ServerSettings.DEFAULTS:  # a few checks need conf even with AdminServer
            assert ("4lw.commands.whitelist=" in text) is (server_settings is ServerSettings.CHART)
        assert text.count("4lw.commands.whitelist=") == text.count("keep the commands that it lists") <= 1


def test_disk_is_checked_without_admin_server(zookeeper: ZooKeeperServer, zkdash: Callable[..., ZkDashProcess]) -> None:
    dash = watch(zkdash, zookeeper, "off")
    wait_for_outcomes(dash, {"disk": "finding", "settings": "fine", "digests": "not checked"})
    assert "exceed the disk-use threshold" in Page(dash.get("/next").text).text


async def test_election_port_without_tls_is_told_from_a_failure(own_ensemble: Ensemble) -> None:
    assert await fetch_certificate_expiry("127.0.0.1", own_ensemble.leader().election_port) is None


async def test_compare_finds_what_a_copy_loses(tmp_path: Path, tree: Tree) -> None:
    for parent in ("/log", "/emptied", "/plain"):
        tree.make(f"/old{parent}/gone")
        tree.client.delete(f"{tree.root}/old{parent}/gone")
    tree.make("/old/log/log-", sequence=True)
    tree.make("/old/plain/kept")
    tree.make("/old/leader", ephemeral=True)
    for path in ("/log/log-0000000001", "/emptied", "/plain/kept", "/leader"):
        tree.make(f"/new{path}")

    async with looking_at(tmp_path, tree) as site:

        async def compare() -> list[dict[str, object]]:
            lines = (await site.text("/api/v1/compare?left=prod:/old&right=prod:/new")).splitlines()
            return [json.loads(line) for line in lines[:-1]]

        assert await compare() == [
            {"path": "/emptied", "what": "changed", "sequence": {"left": 1, "right": 0}},
            {"path": "/leader", "what": "changed", "type": {"left": "ephemeral", "right": "persistent"}},
            {"path": "/log", "what": "changed", "sequence": {"left": 2, "right": 1}},
        ]
        text = " ".join(Page(await site.text("/compare?left=prod:/old&right=prod:/new")).text.split())
        assert "Type: ephemeral on the left, persistent on the right" in text
        assert "Next sequence number: 2 on the left, 1 on the right" in text

        plain = "compare?left=prod:/old/plain&right=prod:/new/plain&acl=0"
        await site.text(f"/api/v1/{plain}")
        compared, _, skipped = Page(await site.text(f"/{plain}")).text.partition("Not compared:")
        assert "Scope of this comparison Compared: names, data, types" in " ".join(compared.split())
        assert "ACLs" in skipped

        site.platform.access.person = may(grant(), grant(None, "/old/log/log-0000000001"))
        assert "/log" not in [difference["path"] for difference in await compare()]
