"""Compare the servers' last transactions with those that they had before. Pure.

A server's zxid never falls, not even after a restart: it only serves once it has all committed transactions.
But it may rise although data is lost, if empty servers elect a leader: a new epoch is later than all before it.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from zkdash.ensemble.samples import Sample, ServerRole
from zkdash.ensemble.verdict import EnsembleStatus

ZXIDS_PER_EPOCH = 1 << 32
"""A zxid is its epoch times this, plus the number of transactions in that epoch."""
BUILT_IN_ZNODE_COUNT = 5
"""What servers report for an empty tree. Before 3.5, it's 4."""
LEADING_ROLES = (ServerRole.LEADER, ServerRole.STANDALONE)
FOLLOWING_ROLES = (ServerRole.FOLLOWER, ServerRole.OBSERVER)


@dataclass(frozen=True, slots=True)
class Position:
    """A server's last transaction, and its number of znodes (None if unknown)."""

    zxid: int
    znode_count: int | None = None

    @property
    def epoch(self) -> int:
        return self.zxid >> 32


@dataclass(frozen=True, slots=True)
class DataLoss:
    """A server has gone back to an earlier transaction that no other one is beyond, or its tree was replaced."""

    server: str
    before: Position
    after: Position
    is_tree_replaced: bool = False


Positions = Mapping[str, Position]
"""Positions by server."""


def find_loss(furthest_positions: Positions, status: EnsembleStatus) -> DataLoss | None:
    """Return the loss if no serving server has a transaction that one of them had before."""
    current_positions = read_positions(status)
    newest_zxid = max((position.zxid for position in current_positions.values()), default=0)

    for server, position in current_positions.items():
        before = furthest_positions.get(server)
        if before is not None and before.zxid > newest_zxid and _is_real_transaction(before.zxid):
            return DataLoss(server, before, position)
    return None


def suspect_replaced_tree(furthest_positions: Positions, status: EnsembleStatus) -> DataLoss | None:
    """Return the possible loss if a server has fewer znodes in a new epoch. Only the tree shows whether it's one."""
    current_positions = read_positions(status)
    newest_epoch = max((position.epoch for position in current_positions.values()), default=0)

    for server, position in current_positions.items():
        before = furthest_positions.get(server)
        if before is None or before.znode_count is None or position.znode_count is None:
            continue
        has_shrunk = before.znode_count > max(position.znode_count, BUILT_IN_ZNODE_COUNT)
        if has_shrunk and newest_epoch > before.epoch:
            return DataLoss(server, before, position, is_tree_replaced=True)
    return None


def advance_positions(previous_positions: Positions, status: EnsembleStatus) -> Positions:
    """Return the furthest position that each of the ensemble's servers has reached."""
    furthest_by_server = {
        server.name: previous_positions[server.name] for server in status.servers if server.name in previous_positions
    }
    for server, position in read_positions(status, may_lag=True).items():
        is_further = server not in furthest_by_server or position.zxid >= furthest_by_server[server].zxid
        if is_further and _is_real_transaction(position.zxid):
            furthest_by_server[server] = position
    return furthest_by_server


def read_positions(status: EnsembleStatus, *, may_lag: bool = False) -> Positions:
    """Return the positions of the ensemble's serving servers; with `may_lag`, also of those that are catching up."""
    positions = {}
    measured_samples = status.measured_samples
    for server in status.servers:
        sample = status.samples.get(server.name)
        if server.other_ensemble or sample is None or sample.zxid is None:
            continue
        if not _has_caught_up(sample) and not (may_lag and sample.is_from_keeper):
            continue
        znode_count = measured_samples[server.name].metrics.get("znode_count")
        positions[server.name] = Position(sample.zxid, None if znode_count is None else round(znode_count))
    return positions


def _has_caught_up(sample: Sample) -> bool:
    """Return whether a server has only committed transactions, and all that it had before a restart."""
    if not sample.ok:
        return False
    is_zookeeper = sample.version.startswith("3.")  # a follower of ClickHouse Keeper may still be catching up
    return sample.role in LEADING_ROLES or (sample.role in FOLLOWING_ROLES and is_zookeeper)


def _is_real_transaction(zxid: int) -> bool:
    """Return False for the start of an epoch, which a new leader reports but never writes to its log."""
    counter = zxid % ZXIDS_PER_EPOCH
    return counter != 0  # a new leader reports the counter 0, which is no transaction
