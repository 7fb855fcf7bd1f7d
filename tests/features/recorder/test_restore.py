"""Differences from an earlier state, and the scripts that restore it."""

from __future__ import annotations

import json
from dataclasses import replace

from zkdash.common.storable import fit_key
from zkdash.features.recorder.changes import Change, Operation
from zkdash.features.recorder.restore import (
    build_change_commands,
    build_python_script,
    build_shell_script,
    find_differences,
    to_exported_znodes,
)
from zkdash.znodes.export import ExportOptions, export_known
from zkdash.znodes.mark import MARK_BYTES


def change(id: int, path: str, value: bytes | None = b"old", **more: object) -> Change:
    made = Change("prod", path, Operation.SET, id, version=id, value=value, size=len(value or b""), id=id)
    return replace(made, **more)  # type: ignore[arg-type]  # the test's own


def gone(id: int, path: str) -> Change:
    return change(id, path, None, operation=Operation.DELETE, size=None, version=None)


THEN = [change(1, "/a"), change(2, "/a/b", b"it's"), change(3, "/a-b"), change(4, "/same"), change(5, "/e", owner=7)]
NOW = [
    gone(11, "/a"),
    gone(12, "/a/b"),
    change(13, "/a-b", b"new"),
    change(4, "/same"),
    gone(14, "/e"),
    change(15, "/n"),
]


def test_restore_lists_parents_first() -> None:
    found = [(one.path, str(one.kind)) for one in find_differences(THEN, NOW)]
    assert found == [
        ("/a", "deleted"), ("/a/b", "deleted"), ("/a-b", "changed"), ("/e", "deleted"), ("/n", "created"),
    ]  # fmt: skip


def test_scripts_check_versions_and_name_what_they_leave_out() -> None:
    wanted = [*find_differences(THEN, NOW), *find_differences([change(1, "/s", "x=••••••".encode())], [])]
    shell, python = (script(wanted, "zk1:2181", "/base") for script in (build_shell_script, build_python_script))
    assert "zkCli.sh -server zk1:2181 create /base/a/b 'it'\"'\"'s' \"$ACL\"" in shell
    assert "zkCli.sh -server zk1:2181 set -v 13 /base/a-b old" in shell
    assert "change.set_data('/base/a-b', b'old', version=13)" in python
    for text in (shell, python):
        assert "# /e: it was ephemeral, and only its client can create it" in text
        assert "# /s: parts of its data are masked" in text
        assert "# /n: it didn't exist then, and scripts never delete znodes" in text
        assert "/s was not restored: parts of its data are masked." in text
    compile(python, "script", "exec")


def test_scripts_never_create_a_znode_under_its_shortened_path() -> None:
    whole = "/a" + "b" * 3_000
    differences = find_differences([change(1, whole), change(2, fit_key(whole + "c"))], [])
    assert [znode.path for znode in differences if not znode.skip_reason] == [whole]


def test_a_parent_whose_data_is_lost_is_created_for_its_children() -> None:
    masked = "password=••••••".encode()
    then = [change(1, "/a", masked), change(2, "/a/b"), change(3, "/a/b/c", masked), change(4, "/kept", masked)]
    differences = find_differences([*then, change(5, "/kept/d")], [change(6, "/kept", b"new")])
    assert {one.path: (one.skip_reason, one.no_data_reason) for one in differences} == {
        "/a": ("", "parts of its data are masked"),
        "/a/b": ("", ""),
        "/a/b/c": ("parts of its data are masked", ""),
        "/kept": ("parts of its data are masked", ""),
        "/kept/d": ("", ""),
    }
    shell, python = (script(differences, "zk1:2181", "/") for script in (build_shell_script, build_python_script))
    assert "create /a '' \"$ACL\"" in shell
    assert "change.create('/a', b'', ACL)" in python
    for text in (shell, python):
        assert "/a was created without data: set it manually (parts of its data are masked)." in text
        assert "/kept was not restored" in text


def test_a_parent_that_was_only_counted_is_created_for_its_children() -> None:
    then = [change(1, "/top/a"), change(2, "/top/a/counted/b/c"), gone(3, "/top/a/gone")]
    differences = find_differences(then, [gone(4, "/top/a"), gone(5, "/top/a/counted/b/c")])
    assert [(one.path, one.skip_reason, one.no_data_reason) for one in differences] == [
        ("/top/a", "", ""),
        ("/top/a/counted", "", "its data is unknown"),
        ("/top/a/counted/b", "", "its data is unknown"),
        ("/top/a/counted/b/c", "", ""),
    ]
    assert [one.path for one in to_exported_znodes(then)] == [one.path for one in differences]
    assert find_differences(then, then) == []


def test_zkcli_never_empties_a_znode_whose_data_it_cannot_write() -> None:
    then = [change(1, "/a", b"\xff"), change(2, "/a/b"), change(3, "/gone", b"\xff"), change(4, "/gone/b")]
    script = build_shell_script(find_differences(then, [change(5, "/a", b"new")]), "zk1:2181", "/")
    assert "# /a: zkCli.sh can't write this data" in script
    assert " set -v " not in script
    assert "create /gone '' " in script


def test_transactions_of_many_small_znodes_stay_below_the_limit_of_servers() -> None:
    script = build_python_script(
        find_differences([change(1, f"/{number:0200}") for number in range(3000)], []), "zk1:2181", "/"
    )
    assert script.count("zk.transaction()") == 3


def test_python_script_closes_its_session_although_a_transaction_fails() -> None:
    script = build_python_script(find_differences([change(1, "/a")], []), "zk1:2181", "/")
    assert script.index("atexit.register(zk.stop)") < script.index("zk.transaction()")


def test_znode_paths_in_script_comments_are_escaped() -> None:
    script = build_shell_script(find_differences([change(1, "/a\nrm -r /", owner=1)], []), "zk1", "/")
    assert "\nrm" not in script


async def test_export_of_a_past_subtree_counts_masked_and_unknown_data() -> None:
    async def export(*changes: Change) -> dict:
        pieces = export_known(to_exported_znodes(changes), ExportOptions("prod", "/"))
        return json.loads(b"".join([piece async for piece in pieces]))

    secrets = change(6, "/db", b"password=%s\ntoken=%s" % (MARK_BYTES, MARK_BYTES))
    exported = await export(*THEN, secrets, change(7, "/cut", MARK_BYTES, hash="x"))
    assert (exported["masking"]["secrets"], exported["missing"]) == (2, {"without_data": 1})

    exported = await export(*THEN)
    assert ("masking" in exported, exported["missing"]) == (False, {})


def test_past_subtree_marks_incomplete_data() -> None:
    found = to_exported_znodes([*THEN, change(6, "/cut", hash="x"), change(7, "/unknown", None, size=None)])
    assert [one.path for one in found][:3] == ["/a", "/a/b", "/a-b"]
    assert {one.path: one.read_error for one in found if one.read_error} == {
        "/cut": "its recorded data is truncated", "/unknown": "its data is unknown",
    }  # fmt: skip


def test_commands_undo_a_change_unless_it_has_changed_since() -> None:
    def undo(one: Change, before: Change | None) -> list[str]:
        found = [command.text for command in build_change_commands(one, before, "zk1:2181", "/base")]
        return [text for text in found if " get " not in text and "zk.get" not in text]

    kazoo = "from kazoo.client import KazooClient; zk = KazooClient('zk1:2181'); zk.start(); "
    old = change(1, "/a", b"it's")
    assert undo(change(2, "/a"), old) == [
        "zkCli.sh -server zk1:2181 set -v 2 /base/a 'it'\"'\"'s'",
        f"""{kazoo}zk.set('/base/a', b"it's", version=2)""",
    ]
    assert undo(gone(3, "/a"), change(1, "/a", b"\xff")) == [f"{kazoo}zk.create('/base/a', b'\\xff')"]
    assert undo(gone(3, "/a"), change(1, "/a", "ü".encode())) == [f"{kazoo}zk.create('/base/a', b'\\xc3\\xbc')"]
    assert undo(change(1, "/a", operation=Operation.CREATE), None)[0] == "zkCli.sh -server zk1:2181 delete -v 1 /base/a"
    for unknown in (
        None,
        change(1, "/a", None, size=None),
        change(1, "/a", "••••••".encode()),
        change(1, "/a", b"x" * 300),
    ):
        assert undo(change(2, "/a"), unknown) == undo(gone(2, "/a"), unknown) == []


def test_the_acl_of_a_changed_znode_can_be_read() -> None:
    found = build_change_commands(change(4, "/a", operation=Operation.ACL), None, "zk1:2181", "/base")
    assert found[0].text == "zkCli.sh -server zk1:2181 getAcl /base/a"
    assert "zk.get_acls('/base/a')" in found[1].text


def test_scripts_never_write_a_value_of_which_only_the_beginning_was_kept() -> None:
    truncated = change(1, "/large", b"first bytes", size=500_000, hash="abc")
    differences = find_differences([truncated], [change(2, "/large", b"new")])

    for build_script in (build_shell_script, build_python_script):
        script = build_script(differences, "zk1:2181", "/")
        assert "first bytes" not in script
        assert "/large was not restored: its recorded data is truncated (full size: 500,000 bytes)." in script
