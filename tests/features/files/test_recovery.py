"""Three real servers' files are damaged at random, and somebody follows the printed steps word for word.

RECOVERIES=200 tries more combinations.
"""

from __future__ import annotations

import json
import os
import random
import re
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.servers.server_files import (
    SESSION_TIMEOUT_S,
    connect,
    find_record_offsets,
    flip_bit,
    make_server_from,
    overwrite,
    read_everything,
    read_version,
)
from tests.support.servers.zookeeper import Ensemble
from zkdash.cli import main
from zkdash.common import StartError
from zkdash.features.files.errors import NoFiles
from zkdash.features.files.folders import find_server_files

pytestmark = pytest.mark.zookeeper

NAMES = ["zk1", "zk2", "zk3"]
COMMITTED = {f"/app/part-{number // 50}/{number}": b"%d" % number for number in range(500)}
DAMAGES = [
    *("emptied", "emptied-and-used", "no-logs", "no-snapshots", "missing-log", "cut-snapshot", "flipped-snapshot"),
    *("cut-log", "flipped-log", "zeroed-page", "empty-log", "renamed-log", "copied-log", "old-epoch"),
]


def make_ensemble(folder):
    config = {"maxSessionTimeout": f"{SESSION_TIMEOUT_S * 1000}", "syncLimit": "100"}
    return Ensemble(folder=folder, config=config, properties={"zookeeper.snapCount": "400"})


def write_while_a_queue_is_busy(ensemble, znodes):
    with connect(ensemble.leader().address) as client:
        for parent in sorted({"/queue", *(path.rpartition("/")[0] for path in znodes)}):
            client.ensure_path(parent)
        results = []
        for number, (path, data) in enumerate(znodes.items()):
            results.append(client.create_async(path, data))
            if number % 2:
                results.append(client.delete_async(f"/queue/{number - 1}"))
            else:
                results.append(client.create_async(f"/queue/{number}"))
        for result in results:
            result.get()


def record(folder, *epochs):
    """Write some znodes in each epoch, keep the servers' files, and return their version."""
    with make_ensemble(folder / "ensemble") as ensemble:
        version = read_version(ensemble.leader())
        for znodes in epochs:
            if znodes is not epochs[0]:
                ensemble.start()
            write_while_a_queue_is_busy(ensemble, znodes)
            ensemble.kill()
        for name, server in zip(NAMES, ensemble.servers, strict=True):
            shutil.copytree(server.data_folder / "version-2", folder / name / "version-2")
    return ".".join(map(str, version))


@pytest.fixture(scope="module")
def originals(tmp_path_factory):
    """Has the files with the data, and those of emptied servers that have reached a higher zxid."""
    folder = tmp_path_factory.mktemp("originals")
    items = list(COMMITTED.items())
    version = record(folder / "committed", dict(items[:200]), dict(items[200:]))
    record(folder / "emptied", {}, {}, {"/app/new": b""})
    (folder / "version").write_text(version)
    return folder


def damage_folder(name, kind, originals, dice):
    try:
        files = find_server_files(Path(name))
    except NoFiles:
        return

    match kind:
        case "emptied":
            shutil.rmtree(files.folder)
            files.folder.mkdir()
        case "emptied-and-used":
            shutil.rmtree(name)
            shutil.copytree(originals / "emptied" / name, name)
        case "no-logs" | "no-snapshots":
            for file in files.logs if kind == "no-logs" else files.snapshots:
                file.path.unlink()
        case "old-epoch":
            (files.folder / "currentEpoch").write_text("0")
        case "cut-snapshot" if files.snapshots:
            os.truncate(files.snapshots[-1].path, files.snapshots[-1].size // 2)
        case "flipped-snapshot" if files.snapshots and files.snapshots[-1].size > 16:
            flip_bit(files.snapshots[-1].path, 12)
        case _ if files.logs:
            damage_log(dice.choice(files.logs[-2:]), kind, dice)


def damage_log(log, kind, dice):
    offsets = find_record_offsets(log.path)
    if not offsets:
        return

    offset = dice.choice(offsets)
    match kind:
        case "missing-log":
            log.path.unlink()
        case "cut-log":
            os.truncate(log.path, offset + dice.choice([0, 20]))
        case "flipped-log":
            flip_bit(log.path, offset + 36)
        case "zeroed-page":
            overwrite(log.path, offset, bytes(512))
        case "empty-log":
            log.path.with_name(f"log.{log.zxid + len(offsets):x}").write_bytes(b"")
        case "renamed-log":
            log.path.rename(f"{log.path}.old")
        case "copied-log":
            shutil.copy(log.path, f"{log.path}.bak")


def read_data(server):
    with connect(server.address) as client:
        return {path: znode.data for path, znode in read_everything(client).znodes.items()}


def count_committed(data):
    return len(data.items() & COMMITTED.items())


def start_alone(name):
    """Return what a server has from a copy of one directory; nothing if it refuses to start."""
    try:
        with make_server_from(Path(f"{name}-alone").absolute(), Path(name, "version-2")) as server:
            return read_data(server)
    except StartError:
        return {}


def replace_files(names, source):
    for name in names:
        Path(name, "version-2").rename(f"{name}-kept")
        shutil.copytree(source, Path(name, "version-2"))


def follow(step, ensemble):
    """Do what a step says while all servers are down. Of several options, take the first."""
    if step.startswith("Copy the files"):
        subprocess.run(["sh", "-ec", step.partition("\n")[2]], check=True)
    elif found := re.search(r"zkdash (files snapshot .* --output (\S+).*)", step):
        assert main(shlex.split(found[1])) == 0
        replace_files(NAMES, found[2])
    elif found := re.match(r"On (\w+), move (\S+) out of", step):
        Path(found[1], "version-2", found[2]).rename(found[2])
    elif found := re.match(r"On (\w+), write (\d+) into (\w+)", step):
        Path(found[1], "version-2", found[3]).write_text(found[2])
    elif "set snapshot.trust.empty=true" in step:
        for server in ensemble.servers:
            server.config["snapshot.trust.empty"] = "true"
    elif found := re.search(r"move the version-2 of (.*) aside, and put a copy of the one from (\w+)", step):
        replace_files(re.findall(r"zk\d", found[1]), Path(found[2], "version-2"))
    else:
        assert re.match("Look |Stop all|Start the|Don't start|If .* are serving", step), step


def recover_and_compare(originals, capsys):
    """Check the damaged directories, follow the steps, and return how much committed data the ensemble has."""
    main(["files", "check", "--json", "--zookeeper", (originals / "version").read_text(), *NAMES])
    report = json.loads(capsys.readouterr().out)
    alone = [start_alone(name) for name in NAMES]
    for checked, data in zip(report["servers"], alone, strict=True):
        if data and checked.get("loaded"):
            assert checked["loaded"]["znodes"] - len(data) in (2, 3), checked  # /zookeeper and its children

    best_alone = max(map(count_committed, alone))
    if any(step.startswith("Don't start") for step in report["steps"]):
        assert best_alone == 0, report
        return 0

    ensemble = make_ensemble(Path("ensemble").absolute())
    for step in report["steps"]:
        follow(step, ensemble)
    for name, server in zip(NAMES, ensemble.servers, strict=True):
        shutil.copytree(Path(name, "version-2"), server.data_folder / "version-2")
    with ensemble:
        recovered = min(count_committed(read_data(server)) for server in ensemble.servers)

    assert recovered >= best_alone, report
    return recovered


@pytest.fixture(autouse=True)
def among_copies(originals, tmp_path, monkeypatch):
    monkeypatch.chdir(shutil.copytree(originals / "committed", tmp_path / "servers"))


@pytest.mark.parametrize("seed", range(int(os.environ.get("RECOVERIES", "8"))))
def test_steps_never_leave_less_than_the_best_directory_gives_alone(originals, capsys, seed):
    dice = random.Random(seed)
    for name in NAMES:
        for kind in dice.sample(DAMAGES, dice.randint(1, 3)):
            damage_folder(name, kind, originals, dice)

    recover_and_compare(originals, capsys)


def test_data_survives_two_emptied_servers_that_have_formed_a_quorum(originals, capsys):
    for name in ("zk1", "zk2"):
        damage_folder(name, "emptied-and-used", originals, dice=None)

    assert recover_and_compare(originals, capsys) > 0
