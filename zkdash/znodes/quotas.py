"""Quotas of znodes."""

from __future__ import annotations

import re
from dataclasses import dataclass, replace

from zkdash.znodes.reader import ClusterReader
from zkdash.zookeeper import paths
from zkdash.zookeeper.bulk_reads import BulkReads, DataAnswer

QUOTA_ROOT = "/zookeeper/quota"
FIELD = re.compile(r"(\w+)=(-?\d{1,19})(?!\d)", re.ASCII)
NOT_SET = -1
MAX_PARSED_BYTES = 1000
ROUNDED_BYTES = 1024
"""If secrets are masked, the used bytes are shown in whole KiB, because exact numbers reveal a secret's length."""


@dataclass(frozen=True, slots=True)
class Limit:
    """A quota limit and its usage in znodes or bytes. Since 3.7, servers refuse writes that exceed a hard limit.

    With `is_rounded`, the actual usage may be higher than `used`.
    """

    unit: str
    used: int
    allowed: int
    is_hard: bool
    is_rounded: bool = False

    @property
    def percent(self) -> int:
        """The percentage in use; more than 100 if the limit is exceeded."""
        return self.used * 100 // self.allowed if self.allowed else 100

    def round_down(self) -> Limit:
        """Return the limit with `used` rounded down to whole KiB. It still shows whether the limit is reached."""
        used = self.used // ROUNDED_BYTES * ROUNDED_BYTES
        return replace(self, used=max(used, self.allowed) if self.used >= self.allowed else used, is_rounded=True)


@dataclass(frozen=True, slots=True)
class Quota:
    """The quota limits for `path` and its subtree."""

    path: str
    limits: tuple[Limit, ...]


def parse_quota(path: str, limits_value: bytes, stats_value: bytes) -> Quota | None:
    """Parse the two znodes of a quota. Returns None if it has no limits."""
    allowed = _parse_fields(limits_value)
    used = _parse_fields(stats_value)

    limits = []
    for unit, counter_field, hard_limit_field in (
        ("znodes", "count", "countHardLimit"),
        ("bytes", "bytes", "byteHardLimit"),
    ):
        if used.get(counter_field, NOT_SET) < 0:
            continue
        for limit_field in (counter_field, hard_limit_field):  # the soft limit has the counter's name
            if allowed.get(limit_field, NOT_SET) >= 0:
                limits.append(
                    Limit(
                        unit=unit,
                        used=used[counter_field],
                        allowed=allowed[limit_field],
                        is_hard=limit_field == hard_limit_field,
                    )
                )
    return Quota(path, tuple(limits)) if limits else None


async def read_quotas(cluster: ClusterReader, path: str) -> tuple[Quota, ...] | None:
    """Return the quotas that apply to `path`, from the top down; None if zkdash can't read them because it only
    monitors a subtree.

    Raises ClusterUnavailable.
    """
    if cluster.config.path != "/":
        return None

    subtrees = [subtree for subtree in (*paths.ancestors(path), path) if cluster.may_see_all(subtree)]
    quota_paths = []
    for subtree in subtrees:
        folder = QUOTA_ROOT if subtree == "/" else QUOTA_ROOT + subtree
        quota_paths += [f"{folder}/zookeeper_limits", f"{folder}/zookeeper_stats"]
    answers = await BulkReads(cluster._cluster, beside_crawls=True).data(quota_paths)
    values = [_get_value_or_empty(answer) for answer in answers]

    quotas = []
    for subtree, limits_value, stats_value in zip(subtrees, values[::2], values[1::2], strict=True):
        quota = parse_quota(subtree, limits_value, stats_value)
        if quota is not None:
            quotas.append(_round_if_masked(cluster, quota))
    return tuple(quotas)


def _get_value_or_empty(answer: DataAnswer) -> bytes:
    if isinstance(answer, Exception):
        return b""
    value, _stat = answer
    return value or b""


def _round_if_masked(cluster: ClusterReader, quota: Quota) -> Quota:
    if not cluster.masks(quota.path):
        return quota
    return replace(
        quota, limits=tuple(limit.round_down() if limit.unit == "bytes" else limit for limit in quota.limits)
    )


def _parse_fields(value: bytes) -> dict[str, int]:
    return {name: int(number) for name, number in FIELD.findall(value[:MAX_PARSED_BYTES].decode(errors="replace"))}
