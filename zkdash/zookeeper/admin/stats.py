"""Parse a server's status and metrics: the answers to `srvr` and `mntr`, and their AdminServer counterparts. Pure.

Sources: ZooKeeper's SrvrCommand, MonitorCommand, Commands and ZooKeeperServer.dumpMonitorValues; ClickHouse Keeper's
ServerStatCommand and MonitorCommand.
"""

from __future__ import annotations

import functools
import heapq
import marshal
import math
import string
from collections.abc import Callable, Iterable, Iterator, Mapping
from compression import zstd
from dataclasses import dataclass, field
from typing import Any

import re2

from zkdash.zookeeper.admin import PathLoad
from zkdash.zookeeper.admin.answers import MAX_LINE_BYTES, is_integer, parse_hex, parse_integer
from zkdash.zookeeper.protocol import UNSIGNED_64

MAX_METRICS = 2000
"""The maximum number of metrics per server. Real servers have about 430, plus a few for each follower."""
MAX_METRIC_NAME_CHARS = 100
_MAX_LINE_CHARS = 200
_BLOCK_BYTES = 8192
_MAX_SRVR_LINES = 16
_MAX_DECIMAL_CHARS = 40
_MAX_EXACT_FLOAT = 1 << 53
# ZooKeeper has such metrics for each child of the root that has existed since the server started.
_PER_NAMESPACE = "_per_namespace"
_PROMETHEUS_COUNT_PREFIXES = (f"read{_PER_NAMESPACE}_count{{", f"write{_PER_NAMESPACE}_count{{")
_USED_PATH_METRIC_PREFIXES = (
    "zk_cnt_",
    "zk_sum_",
    "zk_read_",
    "zk_write_",
)  # averages since the server's start say nothing
MAX_PATHS = 1000
"""The maximum number of top-level znodes per server whose load is kept: those with the most requests."""
_HEAP_METRIC_NAMES = {
    'jvm_memory_bytes_used{area="heap"}': "heap_used",
    'jvm_memory_bytes_max{area="heap"}': "heap_max",
    'jvm_memory_used_bytes{area="heap"}': "heap_used",
    'jvm_memory_max_bytes{area="heap"}': "heap_max",
}
"""How servers with Prometheus as their metrics provider report the heap: until 3.9, and from 3.10 on."""
_NAME_CHARACTERS = frozenset(string.ascii_letters + string.digits + "_.:-")
"""Not a pattern: RE2 lets other threads run at each match, and the event loop would wait for them for each metric."""
_VERSION = re2.compile(r"\s*v?(\d{1,6}(?:\.\d{1,6}){1,3}(?:-(?:alpha|beta|rc)[\w.-]{0,8})?)")
_ZOOKEEPER_VERSION = re2.compile(r"(?m)^(?:Zookeeper version: |zk_version\t)(\d{1,6})\.(\d{1,6})(?:\.(\d{1,6}))?")


@dataclass(frozen=True, slots=True)
class ServerStats:
    """A server's statistics. `state` is "leader", "follower", "observer", "standalone", "read-only" or "".

    `metrics` use AdminServer's names. `zxid` is unsigned; None if unknown. `paths` has the load of top-level znodes.
    """

    state: str
    version: str = ""
    zxid: int | None = None
    uptime_ms: int | None = None
    metrics: Mapping[str, float] = field(default_factory=dict)
    paths: Mapping[str, PathLoad] = field(default_factory=dict, repr=False)


SERVING_STATES = frozenset({"leader", "follower", "observer", "standalone", "read-only"})


def parse_srvr(answer: bytes) -> ServerStats | None:
    """Parse an answer to `srvr`; None if it's invalid."""
    title, _, version = answer[:_MAX_LINE_CHARS].partition(b"\n")[0].decode("utf-8", "replace").partition(": ")
    if title not in ("Zookeeper version", "ClickHouse Keeper version"):
        return None
    value_by_label: dict[str, str] = {}
    for line in answer.decode("utf-8", "replace").split("\n", _MAX_SRVR_LINES)[:_MAX_SRVR_LINES]:
        key, _, value = line.partition(": ")
        value_by_label[key.strip()] = value
    state = value_by_label.get("Mode", "").strip()
    if state not in SERVING_STATES:
        return None

    metrics = {}
    for label, name in _METRIC_BY_SRVR_LABEL:
        if (number := _parse_decimal(value_by_label.get(label, ""))) is not None:
            metrics[name] = number

    latencies = value_by_label.get("Latency min/avg/max", "").split("/")
    if len(latencies) == 3:
        for name, text in zip(("min_latency", "avg_latency", "max_latency"), latencies, strict=True):
            if (number := _parse_decimal(text)) is not None:
                metrics[name] = number

    return ServerStats(state, parse_version(version), zxid=_parse_zxid(value_by_label.get("Zxid", "")), metrics=metrics)


_METRIC_BY_SRVR_LABEL = (
    ("Received", "packets_received"),
    ("Sent", "packets_sent"),
    ("Connections", "num_alive_connections"),
    ("Outstanding", "outstanding_requests"),
    ("Node count", "znode_count"),
)


def parse_mntr(answer: bytes) -> ServerStats | None:
    """Parse an answer to `mntr`, lines "zk_NAME<tab>VALUE"; None if it's invalid."""
    text_values: dict[str, str] = {}
    metrics: dict[str, float] = {}
    for line in _list_server_lines(answer):
        entry = _parse_mntr_line(line) if len(line) <= _MAX_LINE_CHARS else None
        if entry is None:
            continue
        name, value = entry
        if isinstance(value, str):
            text_values[name] = value
        elif len(metrics) < MAX_METRICS:
            metrics[name] = value
    return _build_stats(text_values, metrics, _PathLoads(answer, _read_path_lines))


def _list_server_lines(answer: bytes) -> Iterator[str]:
    """Yield the lines of `mntr` that aren't about znodes. Those come in thousands, and are skipped in blocks."""
    start = 0
    while start < len(answer):
        end = answer.find(b"\n", start + _BLOCK_BYTES) + 1 or len(answer)
        block = answer[start:end]
        if end == len(answer) or block.count(_PER_NAMESPACE.encode()) != block.count(b"\n"):
            yield from (line for line in block.decode("utf-8", "replace").split("\n") if _PER_NAMESPACE not in line)
        start = end


def _read_path_lines(answer: bytes) -> dict[str, str]:
    path_metrics = {}
    for line in answer.decode("utf-8", "replace").split("\n"):
        if _PER_NAMESPACE in line and line.startswith(_USED_PATH_METRIC_PREFIXES):
            key, _, text = line.rpartition("\t")
            path_metrics[key.removeprefix("zk_")] = text
    return path_metrics


@functools.lru_cache(maxsize=8 * MAX_METRICS)
def _parse_mntr_line(line: str) -> tuple[str, float | str] | None:
    """Parse a line of `mntr`; None if it isn't needed. Cached, because most lines repeat."""
    key, tab, value = line.partition("\t")
    if not tab or not key.startswith("zk_"):
        return None
    name = key.removeprefix("zk_")
    if name in ("version", "server_state"):
        return name, value
    number = _parse_decimal(value)
    metric_name = _normalize_metric_name(name) if len(name) <= MAX_METRIC_NAME_CHARS else ""
    return (metric_name, number) if metric_name and number is not None else None


def parse_monitor(answer: Mapping[str, Any]) -> ServerStats | None:
    """Parse AdminServer's answer to `monitor`; None if it's invalid."""
    metrics = _select_numeric_metrics([(name, answer[name]) for name in answer if _PER_NAMESPACE not in name])
    return _build_stats(answer, metrics, _PathLoads(marshal.dumps(dict(answer)), _read_path_entries))


def _read_path_entries(marshalled_answer: bytes) -> dict[str, Any]:
    answer = marshal.loads(marshalled_answer)  # noqa: S302 - zkdash has marshalled it itself
    return {name: value for name, value in answer.items() if _PER_NAMESPACE in name}


def parse_server_stats(answer: Mapping[str, Any]) -> ServerStats | None:
    """Parse AdminServer's answer to `server_stats`; None if it's invalid."""
    stats = answer.get("server_stats")
    if not isinstance(stats, dict):
        return None
    metrics = _select_numeric_metrics(
        (_RENAMED_SERVER_STATS.get(name, name), stats[name]) for name in _USED_SERVER_STATS if name in stats
    )
    metrics |= _select_numeric_metrics([("znode_count", answer.get("node_count"))])
    state = "read-only" if answer.get("read_only") is True else stats.get("server_state")
    if not isinstance(state, str) or state not in SERVING_STATES:
        return None
    zxid = stats.get("last_processed_zxid")
    return ServerStats(
        state=state,
        version=parse_version(answer.get("version")),
        zxid=zxid & UNSIGNED_64 if is_integer(zxid) else None,
        uptime_ms=_get_uptime_ms(metrics),
        metrics=metrics,
    )


_USED_SERVER_STATS = (
    *("packets_sent", "packets_received", "outstanding_requests", "min_latency", "avg_latency", "max_latency"),
    *("num_alive_client_connections", "uptime", "auth_failed_count", "fsync_threshold_exceed_count"),
)
_RENAMED_SERVER_STATS = {"num_alive_client_connections": "num_alive_connections"}


def parse_version(text: object) -> str:
    """Return "3.8.4" for "3.8.4-9316c2a7…, built on 2024-02-12 22:16 UTC"; "" if there is no version."""
    match = _VERSION.match(text[:_MAX_LINE_CHARS]) if isinstance(text, str) else None
    return match[1] if match else ""


def find_zookeeper_version(answer: str) -> tuple[int, int, int] | None:
    """Return the version from an answer to srvr or mntr. None if there is none: the server isn't serving, doesn't allow
    the command, or isn't Apache ZooKeeper.
    """
    match = _ZOOKEEPER_VERSION.search(answer)
    return (int(match[1]), int(match[2]), int(match[3] or 0)) if match else None


def _build_stats(
    text_values: Mapping[str, Any], metrics: dict[str, float], paths: Mapping[str, PathLoad]
) -> ServerStats | None:
    state = text_values.get("server_state")
    if not isinstance(state, str) or state.strip() not in SERVING_STATES:
        return None
    version = parse_version(text_values.get("version"))
    return ServerStats(
        state.strip(),
        version,
        uptime_ms=_get_uptime_ms(metrics),
        metrics=metrics,
        paths=paths,
    )


class _PathLoads(Mapping[str, PathLoad]):
    """Keeps an answer compressed until it's first used, because without load nobody asks. Use it in a thread."""

    def __init__(self, answer: bytes, read_path_metrics: Callable[[bytes], Mapping[str, Any]]) -> None:
        self._compressed_answer = zstd.compress(answer, level=1)
        self._read_path_metrics = read_path_metrics
        self._loads: dict[str, PathLoad] | None = None

    def _parse(self) -> dict[str, PathLoad]:
        if self._loads is None:
            self._loads = _parse_path_loads(self._read_path_metrics(zstd.decompress(self._compressed_answer)))
        return self._loads

    def __getitem__(self, path: str) -> PathLoad:
        return self._parse()[path]

    def __iter__(self) -> Iterator[str]:
        return iter(self._parse())

    def __len__(self) -> int:
        return len(self._parse())


def _parse_path_loads(path_metrics: Mapping[str, Any]) -> dict[str, PathLoad]:
    """Return the load by path from metrics such as `cnt_NAME_read_per_namespace`. Names may contain nearly anything."""
    requests_by_znode: dict[str, float] = {}
    for key, value in path_metrics.items():
        if key.startswith("cnt_"):  # cnt_NAME_read_per_namespace
            name = key.removeprefix("cnt_").rpartition(_PER_NAMESPACE)[0].rpartition("_")[0]
        elif key.startswith(_PROMETHEUS_COUNT_PREFIXES):  # read_per_namespace_count{key="NAME"}
            name = key.partition('"')[2][:-2]
        else:
            continue
        requests_by_znode[name] = requests_by_znode.get(name, 0.0) + _to_count(value)

    busiest = heapq.nlargest(MAX_PATHS, requests_by_znode, key=requests_by_znode.__getitem__)
    return {f"/{name}": _get_path_load(path_metrics, name) for name in busiest if len(name) <= MAX_LINE_BYTES}


def _get_path_load(path_metrics: Mapping[str, Any], name: str) -> PathLoad:
    def get_metric(operation: str, default_prefix: str, prometheus_suffix: str) -> float:
        value = _to_count(path_metrics.get(f"{default_prefix}_{name}_{operation}{_PER_NAMESPACE}"))
        return value or _to_count(path_metrics.get(f'{operation}{_PER_NAMESPACE}_{prometheus_suffix}{{key="{name}"}}'))

    return PathLoad(
        reads=get_metric("read", "cnt", "count"),
        writes=get_metric("write", "cnt", "count"),
        read_bytes=get_metric("read", "sum", "sum"),
        written_bytes=get_metric("write", "sum", "sum"),
    )


def _to_count(value: object) -> float:
    number = _parse_decimal(value) if isinstance(value, str) else value
    return float(number) if isinstance(number, int | float) else 0.0


def _get_uptime_ms(metrics: Mapping[str, float]) -> int | None:
    uptime = metrics.get("uptime")
    return int(uptime) if uptime is not None and 0 <= uptime < _MAX_EXACT_FLOAT else None


def _select_numeric_metrics(items: Iterable[tuple[str, Any]]) -> dict[str, float]:
    """Return all numeric values as floats, except negative ones, because -1 means unknown."""
    value_by_metric: dict[str, float] = {}
    for name, value in items:
        value_type = type(value)
        if (value_type is int or value_type is float) and value >= 0:
            if len(value_by_metric) >= MAX_METRICS:
                break
            if len(name) <= MAX_METRIC_NAME_CHARS and (metric_name := _normalize_metric_name(name)):
                value_by_metric[metric_name] = float(value)
    return value_by_metric


@functools.lru_cache(maxsize=4 * MAX_METRICS)
def _normalize_metric_name(name: str) -> str:
    """Return a metric's name, or "" if it's invalid. The cache lets all servers share the same string.

    Callers only pass short names, which limits the size of the cache.
    """
    if name in _HEAP_METRIC_NAMES:
        return _HEAP_METRIC_NAMES[name]
    return name if len(name) <= MAX_METRIC_NAME_CHARS and _NAME_CHARACTERS.issuperset(name) else ""


def _parse_decimal(text: str) -> float | None:
    """Parse a number; None if it's invalid, infinite, or negative, which means unknown."""
    if len(text) > _MAX_DECIMAL_CHARS:
        return None
    try:
        number = float(text)
    except ValueError:
        return None
    return number if math.isfinite(number) and number >= 0 else None


def _parse_zxid(text: str) -> int | None:
    """Parse a hexadecimal number, or ClickHouse Keeper's decimal one."""
    if text.startswith("0x"):
        return parse_hex(text.encode())
    zxid = parse_integer(text)
    return zxid if zxid is not None and 0 <= zxid <= UNSIGNED_64 else None
