"""zkdash's container in a plain asab application, beside asab's own."""

from __future__ import annotations

import contextlib
import json
import re
import subprocess
import sys

import pytest

from tests.support.deadlines import SESSION_TIMEOUT_S, patience_s
from tests.support.processes.forked import REPO
from tests.support.until import block_until
from zkdash.demo import python_environment, spawn, stop_process

IMPORTS = {
    "asab": "from asab.zookeeper import ZooKeeperContainer as Container",
    "zkdash": "from zkdash.zookeeper.container import ClusterContainer as Container",
}
PROGRAM = """
import asyncio, sys, asab, asab.zookeeper

def say(*words):
    # One write for each line. Watches run in kazoo's threads, and `print` would mix their words with the others.
    sys.stdout.write(" ".join(map(str, words)) + "\\n")

class Service(asab.Application):
    def __init__(self):
        super().__init__()
        self.add_module(asab.zookeeper.Module)
        self.service = self.get_service("asab.ZooKeeperService")
        self.container = Container(self.service)
        self.is_watching = False
        for state in ("CONNECTED", "SUSPENDED", "LOST"):
            self.PubSub.subscribe(f"ZooKeeperContainer.state/{state}!", self.on_state)
        self.PubSub.subscribe("ZooKeeperContainer.state/CONNECTED!", self.on_connected)

    def on_state(self, message, container):
        say("state:", message.partition("/")[2])

    async def on_connected(self, message, container):
        if self.is_watching:
            return
        self.is_watching = True
        say("read:", container in self.service.Containers, await container.get_children())
        say("read:", await container.get_data("settings"), await container.get_raw_data("missing"))
        client, execute = container.ZooKeeper.Client, container.ProactorService.execute
        await execute(client.ChildrenWatch, container.Path, lambda names: say("children:", sorted(names)))
        await execute(client.DataWatch, container.Path + "/settings", lambda data, stat: say("data:", data))

asyncio.set_event_loop(asyncio.new_event_loop())
Service().run()
"""
SETTINGS_PROGRAM = """
import asyncio, json, os, sys, asab, asab.zookeeper
asyncio.set_event_loop(asyncio.new_event_loop())
app = asab.Application(args=[])
app.add_module(asab.zookeeper.Module)
service = app.get_service("asab.ZooKeeperService")
service.ProactorService.schedule = lambda start: None  # nothing connects
for sections, arguments, options in json.loads(sys.argv[1]):
    for name in ("zookeeper", "my:zk"):
        asab.Config.remove_section(name)
    asab.Config.read_dict(sections)
    container = Container(service, *arguments, **options)
    print(container.ZooKeeper.Client.hosts[0][0], repr(container.Path), container.ConfigSectionName, flush=True)
os._exit(0)
"""


@contextlib.contextmanager
def running(program, config, tmp_path):
    """Run an asab application. Yields a function that waits for a text in its output."""
    (tmp_path / "service.py").write_text(program)
    (tmp_path / "service.conf").write_text(config)
    output = tmp_path / "output"
    with output.open("wb") as file:
        command = [sys.executable, "service.py", "-c", "service.conf"]
        process = spawn(command, folder=tmp_path, output=file, environment=python_environment(PYTHONPATH=str(REPO)))

    def wait_for(text):
        block_until(lambda: text in output.read_text() or process.poll() is not None, text)
        assert text in output.read_text()

    try:
        yield wait_for
    finally:
        stop_process(process, deadline_s=patience_s())
    assert process.returncode == 0, output.read_text()


@pytest.mark.parametrize("container", [pytest.param("zkdash", marks=pytest.mark.main_way), "asab"])
def test_same_program_gives_the_same_results_with_both_containers(container, tree, link, tmp_path):
    settings = tree.root + tree.make("/settings", b'{"a": 1}')
    config = f"[zookeeper]\nservers = {link.address}\npath = {tree.root}\ntimeout = 30\n"

    with running(IMPORTS[container] + PROGRAM, config, tmp_path) as wait_for:
        wait_for("data:")
        tree.client.set(settings, b"2")
        wait_for("data: b'2'")

        link.refuse()
        wait_for("state: SUSPENDED")
        tree.make("/new")
        link.heal()
        wait_for("children: ['new', 'settings']")
        tree.client.set(settings, b"3")
        wait_for("data: b'3'")

    output = (tmp_path / "output").read_text()
    assert re.findall("state: (.*)!", output) == ["CONNECTED", "SUSPENDED", "CONNECTED", "LOST"]
    assert re.findall("read: (.*)", output) == ["True ['settings']", "{'a': 1} None"]
    assert re.findall("data: (.*)", output) == ["""b'{"a": 1}'""", "b'2'", "b'3'"]


@pytest.mark.parametrize("container", IMPORTS)
def test_url_section_and_environment_have_asabs_precedence(container):
    default = {"zookeeper": {"servers": "default:1", "path": "/default"}}
    both = default | {"my:zk": {"servers": "own:1", "path": "own", "other_option": "1"}}
    cases = [
        ({}, [], {}, "environment 'asab' zookeeper"),
        (default, [], {}, "default 'default' zookeeper"),
        ({"zookeeper": {"path": "/"}}, [], {}, "environment '' zookeeper"),
        (default, ["my:zk"], {}, "default 'default' my:zk"),
        (both, [], {"config_section_name": "my:zk"}, "own 'own' my:zk"),
        (both, ["my:zk", {"servers": "argument:1"}], {}, "argument 'own' my:zk"),
        (both, ["my:zk"], {"z_path": "zookeeper://url:1/a/b"}, "url 'a/b' my:zk"),
        (both, ["my:zk"], {"z_path": "zookeeper://url:1"}, "url 'own' my:zk"),
        (default, [], {"z_path": "zookeepers:///a"}, "default 'a' zookeeper"),
    ]
    inputs = json.dumps([case[:-1] for case in cases])
    environment = python_environment(PYTHONPATH=str(REPO), ASAB_ZOOKEEPER_SERVERS="environment:1")

    command = [sys.executable, "-c", IMPORTS[container] + SETTINGS_PROGRAM, inputs]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)

    assert done.stdout.splitlines() == [case[-1] for case in cases], done.stderr


def test_service_of_the_guide_hears_of_lost_while_the_servers_are_still_away(tree, link, tmp_path):
    (program,) = re.findall("```python\n(.*?)```", (REPO / "docs/guides/asab-container.md").read_text(), re.DOTALL)
    config = f"[zookeeper]\nservers = {link.address}\npath = {tree.root}/missing\ntimeout = {SESSION_TIMEOUT_S}\n"

    with running(program, config, tmp_path) as wait_for:
        wait_for("Connected: None")
        link.refuse()
        wait_for("Session lost: session-timeout")

    assert tree.client.get_children(tree.root) == []
