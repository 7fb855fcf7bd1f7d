"""A reload: clusters are added, changed and removed without affecting others; an invalid file changes nothing."""

from __future__ import annotations

import contextlib
import sqlite3
from collections.abc import Callable

import pytest

from tests.support.deadlines import patience_s
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.trees import Tree
from tests.support.servers.zookeeper import ZooKeeperServer
from tests.support.website.html import Page

MakeProcess = Callable[..., ZkDashProcess]
LASTING = "session_timeout = 30s\n"
"""For a cluster whose session and events must stay the same, even if its server is paused."""


def names(dash: ZkDashProcess) -> list[str]:
    return [one["name"] for one in dash.api("/clusters")["clusters"]]


@pytest.mark.main_way
def test_clusters_are_added_changed_and_removed_without_touching_the_others(
    tree: Tree, own_server: ZooKeeperServer, zkdash: MakeProcess
) -> None:
    tree.make("/etc/x", b"1")
    kept = f"[zookeeper:kept]\nz_path = zookeeper://{tree.address}\n{LASTING}"
    changed = "[zookeeper:changed]\nz_path = zookeeper://{}\nlabel = {}\n"
    gone = f"[zookeeper:gone]\nservers = {own_server.address}\n"
    dash = zkdash(config=kept + changed.format(tree.address, "Old") + gone).start()
    for name in names(dash):
        dash.wait_state(name, "CONNECTED", 10)
    before = {one["name"]: one for one in dash.api("/clusters")["clusters"]}

    added = f"[zookeeper:added]\nservers = {own_server.address}\nauth = ops:cr$$h\n"
    dash.configure(added + kept + changed.format(f"{tree.address}/etc", "New"))
    with contextlib.closing(sqlite3.connect(dash.folder / "zkdash.sqlite", timeout=patience_s())) as other:
        other.execute("BEGIN IMMEDIATE")
        dash.sighup()
        dash.wait_for(lambda: names(dash) == ["added", "kept", "changed"], 10, "the new clusters, despite the lock")
        other.rollback()
    for name in names(dash):
        dash.wait_state(name, "CONNECTED", 10)
    after = {one["name"]: one for one in dash.api("/clusters")["clusters"]}
    from_probes = {"health": "", "status": ""}  # the first ones may arrive in between
    assert after["kept"] | from_probes == before["kept"] | from_probes
    dash.wait_cause("kept", "connected", 5)
    dash.wait_for(lambda: dash.causes("kept") == ["starting", "connected"], 5, "nothing but its start")
    assert after["changed"]["label"] == "New"
    assert after["changed"]["session_id"] != before["changed"]["session_id"]
    assert dash.api("/clusters/changed/znodes", path="/x")["data"] == "1"
    dash.wait_cause("gone", "stopped", 5)
    assert dash.get("/clusters/gone").status == 404
    assert dash.causes("gone")[:3] == ["starting", "connected", "stopped"]
    assert dash.get("/timeline?cluster=gone").status == 200


def test_reload_keeps_what_is_known_about_a_cluster(tree: Tree, zkdash: MakeProcess) -> None:
    config = f"[zookeeper:prod]\nz_path = zookeeper://{tree.address}\nprobe_every = 1s\n{LASTING}"

    def lane_runs_on() -> bool:
        tags = [
            tag
            for _, tag in Page(dash.get("/clusters/prod").text).tags
            if "lane__role" in tag.get("class", "") and "x" in tag
        ]
        return any(float(tag["x"].rstrip("%")) + float(tag["width"].rstrip("%")) > 100 for tag in tags)

    dash = zkdash(config=config).start()
    dash.wait_state("prod", "CONNECTED", 10)
    dash.wait_for(lane_runs_on, 10, "the server's state")
    session = dash.cluster("prod")["session_id"]

    dash.configure(f"{config}label = New\n")
    dash.sighup()
    dash.wait_for(lambda: dash.cluster("prod")["label"] == "New", 10, "the new label")
    assert dash.cluster("prod")["session_id"] == session
    dash.wait_for(lambda: dash.causes("prod") == ["starting", "connected"], 5, "nothing but its start")
    assert "New" in Page(dash.get("/").text).text

    dash.configure(f"{config}label = New\nsync_every = 5s\n")
    dash.sighup()
    dash.wait_for(lambda: dash.cluster("prod")["session_id"] not in (None, session), 10, "another session")
    dash.wait_for(lane_runs_on, 10, "the server's state to be continued")


def test_invalid_or_deleted_file_keeps_the_old_configuration_with_a_warning(tree: Tree, zkdash: MakeProcess) -> None:
    good = f"[zookeeper:prod]\nz_path = zookeeper://{tree.address}\n{LASTING}"
    dash = zkdash(config=good).start()
    dash.wait_state("prod", "CONNECTED", 10)
    session = dash.cluster("prod")["session_id"]

    dash.configure(good + "sesion_timeout = 3s\n[zookeeper:more]\nservers = x:1\n")
    dash.sighup()
    dash.wait_for(lambda: "sesion_timeout" in Page(dash.get("/").text).text, 10, "the overview to say it")
    assert "sesion_timeout" in dash.log
    assert names(dash) == ["prod"]
    assert dash.cluster("prod")["session_id"] == session

    dash.configure(good)
    dash.sighup()
    dash.wait_for(lambda: "sesion_timeout" not in Page(dash.get("/").text).text, 10, "the overview to be well")
    assert dash.cluster("prod")["session_id"] == session
    dash.wait_for(lambda: dash.causes("prod") == ["starting", "connected"], 5, "nothing but its start")

    dash.config_file.unlink()
    dash.sighup()
    dash.wait_for(lambda: "zkdash.conf" in Page(dash.get("/").text).text, 10, "the overview to name the missing file")
    assert dash.state("prod") == "CONNECTED"


def test_clusters_follow_the_files_in_an_included_folder(tree: Tree, zkdash: MakeProcess) -> None:
    cluster = f"[zookeeper:{{}}]\nz_path = zookeeper://{tree.address}\n"
    dash = zkdash(config=f"[general]\ninclude = conf.d/*.conf\n{cluster.format('fixed')}")
    folder = dash.config_file.parent / "conf.d"
    folder.mkdir()
    dash.start()
    (folder / "one.conf").write_text(cluster.format("one"))
    dash.wait_for(lambda: names(dash) == ["fixed", "one"], 10, "the cluster of a new file")

    (folder / "two.conf").write_text(cluster.format("two") + "servrs = x\n")
    dash.wait_for(lambda: "two.conf:3" in Page(dash.get("/").text).text, 10, "the overview to name the invalid file")
    assert "two.conf:3" in dash.log
    assert names(dash) == ["fixed", "one"]
    (folder / "two.conf").write_text(cluster.format("two"))
    dash.wait_for(lambda: names(dash) == ["fixed", "one", "two"], 10, "the corrected file")
    dash.wait_for(lambda: "two.conf" not in Page(dash.get("/").text).text, 10, "the overview to be well")

    (folder / "one.conf").unlink()
    dash.wait_for(lambda: names(dash) == ["fixed", "two"], 10, "the file's cluster to go")
    folder.rename(folder.with_name("elsewhere"))
    dash.wait_for(lambda: "directory of included files is missing" in dash.log, 10, "the log to say it")
    assert names(dash) == ["fixed", "two"]
