"""In a container, the processes that decode data run out of memory before the container does."""

import gzip
import operator
from pathlib import Path

import lz4.frame
import pytest
import yaml

from tests.support.linux import ONLY_ON_LINUX
from tests.support.processes.limited import unpack_without_free_memory
from zkdash.common import cgroup, worker
from zkdash.common.cgroup import MemoryLimit, read_memory_limit
from zkdash.common.worker import Failed, run_limited
from zkdash.features.files.limits import BASE_MEMORY_BYTES, choose_memory_bytes
from zkdash.znodes.data_view import TOO_COSTLY_NOTE, TextPosition, build_data_view_async
from zkdash.znodes.formats.registry import unpack_layers

MIB = 1 << 20
CHART = yaml.safe_load((Path(__file__).parents[2] / "etc/helm/values.yaml").read_text())
CHART_LIMIT = int(CHART["resources"]["limits"]["memory"].removesuffix("Gi")) << 30
ZSTD_WITH_LARGE_WINDOW = bytes.fromhex("28b52ffd 00 68 510000") + b"password=x"
_LZ4 = lz4.frame.LZ4FrameCompressor(block_size=lz4.frame.BLOCKSIZE_MAX4MB)
LZ4_WITH_LARGE_BLOCKS = _LZ4.begin() + _LZ4.compress(b"password=x") + _LZ4.flush()


def version_2(directory, limit):
    return {f"{directory}/memory.max": f"{limit}\n", f"{directory}/memory.stat": f"anon {200 * MIB}\nfile 999999999\n"}


def version_1(directory, limit):
    return {f"memory/{directory}/memory.stat": f"rss 1\nhierarchical_memory_limit {limit}\ntotal_rss {200 * MIB}\n"}


@pytest.fixture
def enter_cgroup(tmp_path, monkeypatch):
    def enter(memberships, files):
        for name, text in files.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(text)
        monkeypatch.setattr(cgroup, "read_cgroup_memberships", memberships.splitlines)
        worker._stop_idle_workers()

    monkeypatch.setattr(cgroup, "MOUNT_POINT", tmp_path)
    yield enter
    worker._stop_idle_workers()


@pytest.mark.parametrize(
    ("memberships", "files"),
    [
        ("0::/\n", version_2(".", 512 * MIB)),
        ("0::/system.slice/zkdash.service\n", version_2("system.slice/zkdash.service", 512 * MIB)),
        ("0::/pod/a:b\n", version_2("pod/a:b", "max") | version_2("pod", 512 * MIB) | version_2(".", 900 * MIB)),
        ("5:cpu,cpuacct:/docker/1\n4:memory:/docker/1\n0::/\n", version_1(".", 512 * MIB)),
        ("4:memory:/unit\n", version_1("unit", 512 * MIB) | version_1(".", 2**63 - 4096)),
    ],
    ids=["container", "systemd", "limit of a parent", "container with v1", "host with v1"],
)
def test_lowest_limit_is_found(enter_cgroup, memberships, files):
    enter_cgroup(memberships, files)
    assert read_memory_limit() == MemoryLimit(limit_bytes=512 * MIB, used_bytes=200 * MIB)


def test_without_a_limit_nothing_is_lowered(enter_cgroup):
    assert read_memory_limit() is None
    enter_cgroup("0::/\n", version_2(".", "max"))
    assert read_memory_limit() is None
    assert choose_memory_bytes(0) == BASE_MEMORY_BYTES


def test_file_reader_gets_most_of_what_is_free(enter_cgroup):
    enter_cgroup("0::/\n", version_2(".", 1000 * MIB))
    assert choose_memory_bytes(10_000 * MIB) == 600 * MIB


@ONLY_ON_LINUX
@pytest.mark.slow
def test_all_decoders_together_stay_within_half_of_the_charts_limit(enter_cgroup):
    enter_cgroup("0::/\n", version_2(".", CHART_LIMIT))
    with pytest.raises(Failed):
        run_limited(exec, f"bytearray({CHART_LIMIT // 2 // worker.PROCESSES})")
    assert run_limited(operator.add, 1, 2) == 3


@pytest.mark.gate
@ONLY_ON_LINUX
async def test_znode_that_is_too_large_for_the_container_says_so_and_others_are_shown(enter_cgroup, monkeypatch):
    monkeypatch.setattr(worker, "MIN_DATA_BYTES", 0)
    enter_cgroup("0::/\n", version_2(".", 400 * MIB))
    demanding = gzip.compress(b"<a>" + b"<b c='1'/>" * 400_000 + b"</a>", compresslevel=1)
    ordinary = gzip.compress(b'{"state": "active"}')

    assert (await build_data_view_async(demanding, None, TextPosition())).note == TOO_COSTLY_NOTE
    assert (await build_data_view_async(ordinary, None, TextPosition())).view == "json"


@ONLY_ON_LINUX
@pytest.mark.slow
@pytest.mark.parametrize("frame", [ZSTD_WITH_LARGE_WINDOW, LZ4_WITH_LARGE_BLOCKS], ids=["zstd", "lz4"])
def test_data_is_not_taken_for_damaged_if_its_decompressor_gets_no_memory(frame):
    assert run_limited(unpack_layers, frame)[1] == b"password=x"
    worker._stop_idle_workers()
    with pytest.raises(Failed):
        run_limited(unpack_without_free_memory, frame)
