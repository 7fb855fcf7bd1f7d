"""Which files zkdash recommends among several servers', and which steps it prints. test_recovery.py follows them."""

from __future__ import annotations

import copy
import json
import re
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.builders.made_up_log import MadeUpLog, write_with_snapshots
from zkdash.cli import main
from zkdash.features.files import candidates, limits
from zkdash.features.files.archive import Archive
from zkdash.features.files.folders import find_server_files
from zkdash.features.files.writer import write_snapshot

FIRST = 0x100000001
CHOICE = "These files have different histories"
LEADER_REPAIRS = "let their leader repair"


@pytest.fixture
def check(tmp_path, monkeypatch, capsys):
    """Returns the report with the exit code. The files are read in this process, which is much faster."""
    monkeypatch.chdir(tmp_path)
    for module in (limits, candidates):
        monkeypatch.setattr(module, "run_in_worker", lambda function, *arguments: function(*arguments))

    def run(*arguments):
        exit_code = main(["files", "check", *arguments])
        return f"{capsys.readouterr().out}exit {exit_code}"

    return run


def make_log():
    log = MadeUpLog(epoch=1)
    for number in range(5):
        log.create(f"/app/{number}")
    return log


def make_emptied_log(epoch):
    """Return the log of an emptied server, on which the application has created its root again."""
    log = MadeUpLog(epoch=1)
    log.time += 3_600_000
    log.create("/app")
    log.zxid = max(log.zxid, epoch << 32)
    log.create("/health-check")
    log.delete("/health-check")
    return log


def write(log, *names, snapshot=FIRST):
    for name in names:
        write_with_snapshots(log, Path(name), snapshot)


def write_ids(**ids):
    for name, myid in ids.items():
        Path(name, "myid").write_text(f"{myid}\n")


def remove_logs(name):
    Path(name, f"version-2/log.{FIRST:x}").unlink()


def break_epoch(name):
    Path(name, "version-2/currentEpoch").write_text("0")


@pytest.mark.parametrize("epoch", [1, 5])
def test_emptied_majority_that_was_used_leads_to_a_choice(check, epoch):
    emptied = make_emptied_log(epoch)
    write(emptied, "zk1", "zk2", snapshot=emptied.zxid)
    write(make_log(), "zk3")
    break_epoch("zk3")

    said = check("zk1", "zk2", "zk3")

    assert CHOICE in said
    assert "Option 1, zk3: 9 znodes, last transaction 0x100000006" in said
    assert "Option 2, zk1: 4 znodes" in said
    assert LEADER_REPAIRS not in said
    assert "Use the files" not in said


def test_emptied_majority_with_only_sessions_is_never_recommended(check):
    emptied = MadeUpLog(epoch=1)
    for _ in range(20):
        emptied.close_session()
    write(emptied, "zk1", "zk2")
    write(make_log(), "zk3")

    said = check("zk1", "zk2", "zk3")

    assert "zkdash files snapshot zk3/version-2" in said
    assert LEADER_REPAIRS not in said
    assert said.endswith("exit 1")


def test_empty_directories_get_the_data_before_they_can_form_a_quorum(check):
    Path("zk1").mkdir()
    Path("zk2/version-2").mkdir(parents=True)
    write(make_log(), "zk3")

    said = check("zk1", "zk2", "zk3")

    assert "zk1  an empty tree" in said
    assert "zkdash files snapshot zk3/version-2" in said


def test_only_checked_server_is_never_emptied(check):
    write(make_log(), "zk3")
    break_epoch("zk3")

    said = check("zk3")

    assert LEADER_REPAIRS not in said
    assert "these files may be the only copy" in said


def test_leader_repairs_a_server_whose_data_a_majority_has(check):
    write(make_log(), "zk1", "zk2", "zk3")
    break_epoch("zk3")

    said = check("zk1", "zk2", "zk3")

    assert f"If zk1 and zk2 are serving with these files, {LEADER_REPAIRS} zk3." in said
    assert "zk3  won't start; its files have 9 znodes, last transaction 0x100000006" in said
    assert "After the steps below:\n  from zk1: 9 znodes, last transaction 0x100000006" in said


def test_leader_does_not_repair_a_server_that_is_ahead(check):
    log = make_log()
    write(log, "zk1", "zk2")
    log.create("/app/last")
    write(log, "zk3")
    break_epoch("zk3")

    said = check("zk1", "zk2", "zk3")

    assert LEADER_REPAIRS not in said
    assert "put a copy of the one from zk3" in said


@pytest.mark.parametrize("has_later_snapshot", [False, True])
def test_later_deletions_are_not_another_history(check, has_later_snapshot):
    log = make_log()
    write(log, "zk1")
    log.delete("/app/1")
    log.set("/app/2", b"later")
    write(log, "zk2", "zk3", snapshot=log.zxid if has_later_snapshot else FIRST)

    said = check("zk1", "zk2", "zk3")

    assert "No server needs repair. Use the files of zk2 if you need a copy." in said
    assert "Next steps" not in said
    assert said.endswith("exit 0")


@pytest.mark.gate
@pytest.mark.parametrize("has_later_snapshot", [False, True])
@pytest.mark.parametrize("change", [("create", "/app/9"), ("set", "/app/1", b"new"), ("delete", "/app/1")], ids=str)
def test_servers_that_went_on_from_an_old_backup_have_another_history(check, change, has_later_snapshot):
    log = make_log()
    restored = copy.deepcopy(log)
    log.open_session()
    getattr(log, change[0])(*change[1:])
    write(log, "zk3")
    restored.zxid = 2 << 32
    restored.create("/app/after-restore")
    write(restored, "zk1", "zk2", snapshot=restored.zxid if has_later_snapshot else FIRST)

    said = check("zk1", "zk2", "zk3")

    assert f"Compared with zk3 at 0x100000008, it's missing changes to {change[1]}." in said
    assert "Compared with zk1 at 0x200000001, it's missing changes to /app/after-restore." in said
    assert said.endswith("exit 1")


def test_data_that_an_emptied_leader_has_overwritten_is_offered(check):
    write(make_log(), "zk3")
    emptied = make_emptied_log(epoch=5)
    write(emptied, "zk1", snapshot=emptied.zxid)
    shutil.copy(f"zk1/version-2/snapshot.{emptied.zxid:x}", "zk3/version-2")

    said = check("zk3")

    assert "a later snapshot has none of the znodes that it had at 0x100000006" in said
    assert "--output restored --at 0x100000006" in said


def test_lagging_majority_gets_the_newest_files(check):
    log = make_log()
    write(log, "zk1", "zk2")
    log.create("/app/last")
    write(log, "zk3")

    assert "move the version-2 of zk1 and zk2 aside" in check("zk1", "zk2", "zk3")


def test_unreadable_directory_is_not_replaced(check):
    write(make_log(), "zk1", "zk2")
    remove_logs("zk2")

    said = check("zk1", "zk2", "typo")

    assert "Fix the error with typo and check again" in said
    assert "move the version-2 of zk2 aside" in said


def test_backup_of_a_follower_without_its_logs_fails(check):
    write(make_log(), "backup")
    Path(f"backup/version-2/snapshot.{FIRST:x}").rename("backup/version-2/snapshot.200000000")
    remove_logs("backup")

    said = check("backup")

    assert "it has no logs" in said
    assert said.endswith("exit 1")


def test_written_snapshot_passes_until_a_server_has_used_it(check):
    write(make_log(), "zk1")
    main(["files", "snapshot", "zk1", "--output", "restored"])
    assert check("restored").endswith("exit 0")

    Path("restored/currentEpoch").write_text("1002")
    assert check("restored").endswith("exit 1")


def test_second_attempt_keeps_the_first_copy(check):
    write(make_log(), "zk1")
    break_epoch("zk1")
    Path("zk1/version-2.copy").mkdir()

    assert "zk1/version-2.copy-2\n" in check("zk1")


@pytest.mark.parametrize(
    ("arguments", "summary"),
    [
        ("zk/data --logs zk/datalog", "won't start: there are logs among its snapshots"),
        ("zk", "won't start if its dataLogDir is zk/datalog"),
        ("zk/data zk/datalog", "exit 1"),
        ("zk/data --logs zk/data", "is complete"),
        ("zk/datalog --logs zk/data", "won't start: there are snapshots in its dataLogDir"),
    ],
)
def test_newly_set_log_directory(check, arguments, summary):
    write(make_log(), "zk/data")
    Path("zk/datalog/version-2").mkdir(parents=True)

    assert summary in check(*arguments.split())


def test_lost_data_directory_with_kept_logs(check):
    make_log().write_to(Path("datalog"))
    Path("data").mkdir()

    assert "it has logs, but no intact snapshot. Nothing is lost." in check("data", "--logs", "datalog")


@pytest.mark.parametrize(("value", "summary"), [("0x400000", "is complete"), ("1200000", "jute.maxbuffer=1200000")])
def test_raised_jute_maxbuffer_can_be_named(check, value, summary):
    log = make_log()
    log.set("/app", bytes(3 << 20))
    write(log, "zk1")

    assert summary in check("zk1", "--jute-maxbuffer", value)


@pytest.mark.parametrize(
    ("neighbour", "exit_code"), [("zk1-txnlog", 1), ("dataLogDir", 1), ("zk2-logs", 0), ("catalog", 0), ("logstash", 0)]
)
def test_only_a_fitting_name_makes_a_neighbour_the_log_directory(check, neighbour, exit_code):
    write(make_log(), "zk1")
    make_log().write_to(Path(neighbour))

    assert check("zk1").endswith(f"exit {exit_code}")


def test_advised_copy_is_read_with_its_logs(check):
    write(make_log(), "zk/data")
    remove_logs("zk/data")
    make_log().write_to(Path("zk/datalog"))
    break_epoch("zk/data")

    for command in re.findall("cp -a .*", check("zk")):
        subprocess.run(shlex.split(command), check=True)
    shutil.rmtree("zk/datalog/version-2")

    assert "its files have 9 znodes" in check("zk/data/version-2.copy")


def test_servers_whose_files_were_moved_aside_count_as_emptied(check):
    write(make_log(), "zk1", "zk2", "zk3")
    for name in ("zk1", "zk2"):
        Path(name, "version-2").rename(f"{name}/version-2.bak")
    Path("zk1/myid").write_text("1")
    Path("zk2/version-2").mkdir()

    said = check("zk1", "zk2", "zk3")

    assert "zk1  an empty tree\n  zk2  an empty tree" in said
    assert "a server doesn't read zk1/version-2.bak" in said
    assert check("zk1/version-2.bak").endswith("exit 0")


def test_log_under_a_name_that_servers_ignore_is_found(check):
    log = make_log()
    write(log, "zk1", "zk2", "zk3")
    for zxid in range(FIRST, log.create("/app/last")):
        log.lose(zxid)
    next(log.write_to(Path("later")).rglob("log.*")).rename("zk1/version-2/old-log")

    said = check("zk1", "zk2", "zk3")

    assert "On zk1, with the server stopped, rename old-log to log.100000007." in said
    assert LEADER_REPAIRS not in said
    assert said.endswith("exit 1")


def test_snapshots_of_one_server_are_combined_with_logs_of_another(check, capsys):
    log = make_log()
    write(log, "zk1", snapshot=FIRST + 1)
    remove_logs("zk1")
    log.lose(FIRST)
    log.write_to(Path("zk2"))

    said = check("zk1", "zk2")
    main(shlex.split(re.search("files snapshot .*", said)[0]))

    assert "from zk1 with the logs of zk2: 9 znodes" in said
    assert "9 znodes as of 0x100000006" in capsys.readouterr().out
    assert '"best": null' in check("zk1", "zk2", "--json")


def test_logs_of_another_history_are_not_combined(check):
    write(make_emptied_log(epoch=1), "zk1", snapshot=FIRST + 1)
    remove_logs("zk1")
    log = make_log()
    log.lose(FIRST)
    log.write_to(Path("zk2"))

    assert "with the logs of" not in check("zk1", "zk2")


def test_options_are_opened_with_their_named_logs(check):
    write(make_emptied_log(epoch=5), "zk1")
    write(make_log(), "zk2")
    remove_logs("zk2")
    make_log().write_to(Path("ssd"))
    write_ids(zk1=1, zk2=2)

    said = check("zk1", "zk2", "--logs", "zk1", "--logs", "ssd")

    assert "zkdash files open zk2/version-2 --logs ssd/version-2\n" in said


@pytest.mark.parametrize(("lag", "exit_code"), [(0, 0), (1, 1)])
def test_server_without_logs_passes_if_it_has_the_tree_of_a_complete_one(check, lag, exit_code):
    log = make_log()
    write(log, "zk1", "zk2", "zk3", snapshot=log.zxid - lag)
    remove_logs("zk1")

    assert check("zk1", "zk2", "zk3").endswith(f"exit {exit_code}")


def test_equal_servers_keep_their_own_files(check):
    write(make_log(), "zk1", "zk2", "zk3")
    break_epoch("zk1")
    break_epoch("zk2")

    said = check("zk1", "zk2", "zk3")

    assert re.findall(r"On (zk\d), write 1 into currentEpoch", said) == ["zk1", "zk2"]
    assert "put a copy" not in said


def test_second_restore_from_the_copy_is_later_than_the_first(check):
    write(make_log(), "zk1")
    Path("zk1/version-2").rename("zk1/version-2.copy")
    main(["files", "snapshot", "zk1/version-2.copy", "--output", "zk1/version-2"])
    Path("zk1/version-2/currentEpoch").write_text("1002")

    main(["files", "snapshot", "zk1/version-2.copy", "--output", "second"])

    assert Path(f"second/snapshot.{2002 << 32:x}").exists()


@pytest.mark.parametrize("options", [[], ["--subtree", "/app"]], ids=str)
def test_restore_without_logs_warns(check, capsys, options):
    write(make_log(), "zk1")
    remove_logs("zk1")

    main(["files", "snapshot", "zk1", "--output", "restored", *options])

    assert "Warning: This server's files may be missing data: it has no logs" in capsys.readouterr().out


@pytest.mark.parametrize("stale_names", [["zk1"], ["zk1", "zk2"]], ids=str)
def test_stale_servers_with_a_later_epoch_do_not_get_to_lead(check, stale_names):
    log = make_log()
    write(log, *stale_names)
    log.open_session()
    log.create("/app/last")
    write(log, *{"zk2", "zk3"}.difference(stale_names))
    for name in stale_names:
        Path(name, "version-2/currentEpoch").write_text("9")
        Path(name, "version-2/acceptedEpoch").write_text("9")

    said = check("zk1", "zk2", "zk3")

    assert said.count("As leader, it would erase that data.") == len(stale_names)
    assert "move the version-2 of zk1 and" in said
    assert "do nothing" not in said
    assert said.endswith("exit 1")


@pytest.mark.parametrize("place", ["version-2.bak", "version-2/version-2", "old/version-2"])
def test_misplaced_files_that_go_furthest_are_restored(check, place):
    log = make_log()
    write(log, "zk2", "zk3")
    log.create("/app/last")
    write(log, "newest")
    Path("zk1/version-2").mkdir(parents=True)
    shutil.copytree("newest/version-2", f"zk1/{place}")

    said = check("zk1", "zk2", "zk3")

    assert "zk1  an empty tree" in said
    assert f"zkdash files snapshot zk1/{place} " in said


def test_files_set_aside_are_found_after_the_emptied_server_has_run(check):
    write(make_log(), "zk1")
    Path("zk1/version-2").rename("zk1/version-2.old")
    emptied = MadeUpLog(epoch=1)
    emptied.close_session()
    write(emptied, "zk1")

    assert "zkdash files snapshot zk1/version-2.old " in check("zk1")


@pytest.mark.parametrize(("epoch", "may_leader_repair"), [(1, False), (5, True)])
def test_logs_without_a_snapshot_may_be_the_only_copy(check, epoch, may_leader_repair):
    write(make_emptied_log(epoch), "zk1", "zk2")
    log = make_log()
    log.lose(FIRST)
    log.write_to(Path("zk3"))

    said = check("zk1", "zk2", "zk3")

    warning, _, later_steps = said.partition("zkdash files check BACKUP --logs zk3/version-2")
    assert "the logs of zk3, up to 0x100000006, may be the only copy" in warning
    assert (LEADER_REPAIRS in later_steps) == may_leader_repair


def test_compressed_log_is_unpacked_and_not_given_up(check):
    write(make_log(), "zk1")
    subprocess.run(["gzip", f"zk1/version-2/log.{FIRST:x}"], check=True)

    said = check("zk1")

    assert "unpack log.100000001.gz with gunzip" in said
    assert "files snapshot" not in said
    assert "lost" not in said


def test_files_beside_myid_are_a_finding(check):
    write(make_log(), "written")
    Path("written/version-2").rename("zk1")
    Path("zk1/myid").write_text("1")

    (finding,) = json.loads(check("zk1", "--json").removesuffix("exit 0"))["servers"][0]["findings"]

    assert (finding["kind"], finding["remedy"]) == ("beside-myid", "move these files into version-2")
    assert check("zk1").count("move these files into version-2") == 1


@pytest.fixture(params=["has run", "has not run"])
def set_aside(check, request):
    """The old files of zk1, which was emptied."""
    write(make_log(), "zk1")
    folder = Path("zk1/version-2").rename("zk1/version-2.bak")
    if request.param == "has run":
        emptied = MadeUpLog(epoch=1)
        emptied.close_session()
        write(emptied, "zk1")
    Path("zk1/version-2").mkdir(exist_ok=True)
    return folder


def test_unreadable_copy_of_an_emptied_server_is_reported(check, set_aside, monkeypatch):
    list_entries = Path.iterdir

    def list_unless_set_aside(path):  # root could read it whatever its mode is
        if path.name == set_aside.name:
            raise PermissionError(13, "Permission denied", str(path))
        return list_entries(path)

    monkeypatch.setattr(Path, "iterdir", list_unless_set_aside)
    monkeypatch.setattr("os.access", lambda path, _mode: Path(path).name != set_aside.name)
    said = check("zk1")

    assert "can't read zk1/version-2.bak: Permission denied" in said
    assert "Fix the error with zk1/version-2.bak and check again" in said
    assert not said.endswith("exit 0")


def test_compressed_log_in_a_copy_gets_a_step(check, set_aside):
    subprocess.run(["gzip", set_aside / f"log.{FIRST:x}"], check=True)

    said = check("zk1")

    assert "On zk1/version-2.bak, with the server stopped, unpack log.100000001.gz" in said
    assert "files snapshot" not in said
    assert not said.endswith("exit 0")


# A leader that failed with uncommitted writes


def write_after_election(log, *names, **options):
    write(log, *names, **options)
    for name in names:
        Path(name, "version-2/currentEpoch").write_text("2")
        Path(name, "version-2/acceptedEpoch").write_text("2")


def make_next_epoch():
    log = make_log()
    log.zxid = 2 << 32
    log.set("/app/2", b"acknowledged")
    return log


@pytest.mark.gate
@pytest.mark.parametrize("others", ["have written", "have purged", "are idle"])
@pytest.mark.parametrize("change", [("create", "/ghost"), ("set", "/app/1", b"new"), ("delete", "/app/1")], ids=str)
def test_later_epoch_beats_uncommitted_writes(check, change, others):
    old = make_log()
    getattr(old, change[0])(*change[1:])
    write(old, "zk1")
    new = make_log() if others == "are idle" else make_next_epoch()
    write_after_election(new, "zk2", "zk3", snapshot=new.zxid)
    if others == "have purged":
        for zxid in range(FIRST, old.zxid):
            new.lose(zxid)
        for name in ("zk2", "zk3"):
            remove_logs(name)
            new.write_to(Path(name))

    said = check("zk1", "zk2", "zk3")

    assert "Use the files of zk2 if you need a copy.\nStart the servers as they are" in said
    assert f"without its last changes to {change[1]}." in said
    assert said.endswith("exit 0")


def test_damaged_servers_of_the_later_epoch_are_repaired_and_not_replaced(check):
    old = make_log()
    old.create("/ghost")
    write(old, "zk1")
    write_after_election(make_next_epoch(), "zk2", "zk3")
    break_epoch("zk2")
    break_epoch("zk3")

    assert "put a copy of the one from zk2" in check("zk1", "zk2", "zk3")


@pytest.mark.parametrize("evidence", ["snapshot", "time", "majority"])
def test_later_epoch_does_not_beat_committed_writes(check, evidence):
    old = make_log()
    old.create("/committed")
    if evidence == "time":
        old.time += 3_600_000
        old.close_session()
    write(old, "zk1", snapshot=old.zxid if evidence == "snapshot" else FIRST)
    write(old if evidence == "majority" else make_next_epoch(), "zk2")
    write(make_next_epoch(), "zk3")

    said = check("zk1", "zk2", "zk3")

    assert CHOICE in said
    assert said.endswith("exit 1")


def test_confirmed_tree_beats_a_larger_one_that_the_digest_contradicts(check):
    log = make_log()
    write(log, "zk1", "zk2", "zk3")
    tree = Archive(find_server_files(Path("zk2"))).moment_at(FIRST).tree
    other = MadeUpLog()
    other.create("/stray")
    tree.apply(next(Archive(find_server_files(other.write_to(Path("other")))).read_transactions()))
    tree.zxid = FIRST
    with Path(f"zk1/version-2/snapshot.{FIRST:x}").open("wb") as file:
        write_snapshot(tree, file, members=b"")

    said = check("zk1", "zk2", "zk3")

    assert "zk1  starts, but with wrong data" in said
    assert "Use the files of zk2." in said


def test_digests_of_a_leader_that_has_lost_data_do_not_decide(check):
    log = make_log()
    write(log, "zk1", snapshot=log.create("/committed"))
    leader = make_next_epoch()
    write(leader, "zk2", "zk3")
    for zxid in range(FIRST, log.zxid):
        leader.lose(zxid)
    leader.write_to(Path("zk1"))

    assert "Option 1, zk1: 10 znodes, last transaction 0x200000001" in check("zk1", "zk2", "zk3")


# Different clusters


def write_cluster(ids, *, begins_after_ms=0, member=""):
    log = MadeUpLog(epoch=1)
    log.time += begins_after_ms
    log.create("/zookeeper/config")
    log.create("/app/a/b")
    for name, myid in ids.items():
        tree = Archive(find_server_files(log.write_to(Path(name)))).last_moment().tree
        with Path(name, f"version-2/snapshot.{log.zxid:x}").open("wb") as file:
            write_snapshot(tree, file, members=f"server.1={member}:2888:3888:participant".encode() if member else b"")
        if myid:
            write_ids(**{name: myid})


@pytest.mark.gate
@pytest.mark.parametrize(
    ("ids", "other_ids", "begins_after_ms", "other_member", "is_one_ensemble"),
    [
        ({"a": 1}, {"b": 2, "c": 3}, 500, "other", True),
        ({"a": 1}, {"b": 2}, 500, "zoo1", False),
        ({"a": None}, {"b": None}, 60_000, "zoo1", True),
        ({"a": 1}, {"b": 1, "c": 2}, 60_000, "", False),
        ({"a": None}, {"b": None, "c": None}, 60_000, "", True),
        ({"a": 1}, {"b": 2}, 60_000, "other", False),
        ({"a": 1}, {"b": 2}, 60_000, "", True),
        (dict.fromkeys("abc"), dict.fromkeys("def"), 60_000, "", False),
    ],
    ids=str,
)
def test_clusters_are_told_from_histories(check, ids, other_ids, begins_after_ms, other_member, is_one_ensemble):
    write_cluster(ids, member="zoo1")
    write_cluster(other_ids, begins_after_ms=begins_after_ms, member=other_member)

    said = check(*ids, *other_ids)

    assert (CHOICE if is_one_ensemble else "don't start them together") in said
    assert said.endswith("exit 1" if is_one_ensemble else "exit 0")


def test_damaged_backup_is_not_repaired_from_another_cluster(check):
    write_cluster({"orders1": 1, "orders2": 2})
    write_cluster({"search1": 1}, begins_after_ms=500)
    break_epoch("search1")

    report = json.loads(check("--json", "orders1", "search1", "orders2").removesuffix("exit 1"))

    assert [server["folder"] for server in report["servers"]] == ["orders1", "search1", "orders2"]
    assert report["clusters"] == [["orders1", "orders2"], ["search1"]]
    assert "write 1 into currentEpoch" in str(report["steps"])
    assert "orders" not in str(report["steps"])


# A running server


@pytest.fixture
def after_listing(check, monkeypatch):
    """Takes what the server does once zkdash has listed its files."""
    actions = []

    def act_and_read(function, *arguments):
        while actions:
            actions.pop()()
        return function(*arguments)

    monkeypatch.setattr(limits, "run_in_worker", act_and_read)
    return actions.append


@pytest.mark.parametrize("is_damaged", [False, True])
@pytest.mark.parametrize("action", ["begins a log", "finishes a snapshot", "purges"])
def test_what_a_server_does_during_the_check_changes_no_result(check, after_listing, action, is_damaged):
    log = make_log()
    write(log, "zk1")
    snapshot = Path(f"zk1/version-2/snapshot.{log.zxid:x}")
    write(log, "later", snapshot=log.create("/app/last"))
    for zxid in range(FIRST, log.zxid):
        log.lose(zxid)
    if is_damaged:
        break_epoch("zk1")

    after_listing(lambda: log.write_to(Path("zk1")))
    if action != "begins a log":
        snapshot.touch()
        after_listing(lambda: shutil.copy(f"later/version-2/snapshot.{log.zxid:x}", snapshot))
    if action == "purges":
        after_listing(Path(f"zk1/version-2/snapshot.{FIRST:x}").unlink)
    said = check("zk1")

    assert "rename" not in said
    assert said.endswith("exit 1" if is_damaged else "exit 0")
