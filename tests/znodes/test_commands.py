"""Commands that people can copy."""

from __future__ import annotations

import shlex
import subprocess
import sys

from tests.support.servers.trees import Tree
from zkdash.znodes.commands import CONTROL_CHARACTERS, build_search_commands, commands
from zkdash.znodes.search import Search, parse_search


def test_paths_in_commands_are_quoted() -> None:
    path = "/a b/$(reboot)'; rm -rf ~ #"
    for command in commands("zk1:2181,zk2:2181", path, 7):
        if command.text.startswith("zkCli.sh"):
            words = shlex.split(command.text)
            assert words[:3] == ["zkCli.sh", "-server", "zk1:2181,zk2:2181"]
            assert path in words
        else:
            compile(command.text, "command", "exec")


def test_no_shell_command_contains_keystrokes() -> None:
    """A terminal acts on control characters within quotes, too: Ctrl+C ends the command, and the rest is a new one."""
    for keystroke in "\x03\x04\x1b\n\r\t\x7f\x9b":
        path = f"/a{keystroke}touch x"
        found = [*commands("zk1:2181", path, 7), *build_search_commands(Search(name=path), ["zk1"])]
        found += build_search_commands(Search(name="a", root=path), ["zk1"])
        assert [one.does for one in found] == ["Get data (Python)", *["Search with Python"] * 2]
        assert not any(CONTROL_CHARACTERS.search(one.text.replace("\n", "")) for one in found)


def test_commands_that_change_data_check_its_version() -> None:
    changing = [command.text for command in commands("zk1:2181", "/a", 7) if command.does in ("Set data", "Delete")]
    assert changing == [
        "zkCli.sh -server zk1:2181 set -v 7 /a 'NEW DATA'",
        "zkCli.sh -server zk1:2181 delete -v 7 /a",
    ]


ORDERS = {"/shop/Orders.1": b"on", "/shop/orders-2": "grün".encode(), "/shop/orders-2/x": b"", "/o": b""}


def commands_of(servers: str, **typed: str) -> list[str]:
    return [command.text for command in build_search_commands(parse_search(typed).search, [servers])]


def test_shell_command_finds_the_same_names() -> None:
    def found(**typed: str) -> list[str]:
        listing, _ = commands_of("zk1:2181/kafka", **typed)
        assert listing.startswith('for servers in zk1:2181/kafka; do zkCli.sh -server "$servers" ls -R / | grep ')
        grep = listing.partition("| ")[2].removesuffix("; done")
        run = subprocess.run(["/bin/sh", "-c", grep], input="\n".join(ORDERS), capture_output=True, text=True)
        return run.stdout.split()

    both = ["/shop/Orders.1", "/shop/orders-2"]
    assert found(name="orders") == found(name="o*s??", name_as="glob") == both
    assert found(name="s.1", case="1") == both[:1]
    assert found(name="p/orders-") == ["/shop/orders-2", "/shop/orders-2/x"]
    assert found(name="2 orders") == ["/shop/orders-2"]
    assert found(name="shop orders") == []
    assert found(name="-2 /x") == ["/shop/orders-2/x"]
    assert found(name="'; echo x #") == []


def test_python_script_finds_the_same_znodes(tree: Tree) -> None:
    for path, value in ORDERS.items():
        tree.make(path, value)

    def found(**typed: str) -> list[str]:
        script = commands_of(tree.address, **typed)[-1]
        run = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True)
        return sorted(line.rpartition(" ")[2] for line in run.stdout.splitlines())

    assert found(name="ORDERS", newer="1h", smaller="3") == ["/shop/Orders.1"]
    assert found(name="orders*", name_as="glob", data="gr.N", data_as="regex", larger="4") == ["/shop/orders-2"]
    assert found(name="p/orders-2", root="/shop", older="0s") == ["/shop/orders-2", "/shop/orders-2/x"]
    assert found(name="2 orders") == ["/shop/orders-2"]
    assert found(data="GRÜN", owner="0x1") == []
