"""The rule about lost data. Servers look healthy afterwards, so only an acknowledgement resolves it."""

from __future__ import annotations

from dataclasses import dataclass

from zkdash.common.events import Severity
from zkdash.config.rules import RuleConfig
from zkdash.features.data_loss.positions import DataLoss
from zkdash.rules.rule import UNKNOWN, Evaluation, Evaluations, Impact, Rule

WHOLE_CLUSTER = ""
"""The subject of an evaluation that is about no single server."""
ADVICE = (
    "the dataDir and dataLogDir volumes. If the old data still exists, stop all servers and restore it first. "
    "Otherwise, restart the clients. Then acknowledge this alert to resolve it"
)


@dataclass(frozen=True, slots=True)
class LossStatus:
    """The `loss` that this process has seen, and whether somebody has acknowledged the last incident."""

    loss: DataLoss | None = None
    is_acknowledged: bool = False


def _evaluate_data_lost(status: LossStatus, _settings: RuleConfig) -> Evaluations:
    if status.is_acknowledged:
        summary = "the data loss was acknowledged; zkdash doesn't check whether the data was restored"
        return {WHOLE_CLUSTER: Evaluation(is_true=False, severity=Severity.CRITICAL, summary=summary)}
    if status.loss is None:
        return {WHOLE_CLUSTER: UNKNOWN}  # an earlier process may have seen one
    summary = _describe_loss(status.loss)
    return {WHOLE_CLUSTER: Evaluation(is_true=True, severity=Severity.CRITICAL, summary=summary, advice=ADVICE)}


def _describe_loss(loss: DataLoss) -> str:
    before = loss.before
    after = loss.after
    if loss.is_tree_replaced:
        return (
            f"the znode count on {loss.server} fell from {before.znode_count:,} to {after.znode_count:,} without a "
            "deletion: the servers began a new epoch with an empty tree, so all earlier znodes are lost"
        )

    text = f"the last zxid on {loss.server} went back from {before.zxid:#x} to {after.zxid:#x}"
    if before.znode_count is not None and after.znode_count is not None and before.znode_count != after.znode_count:
        text += f", and its znode count from {before.znode_count:,} to {after.znode_count:,}"
    return f"{text}, so later changes are lost"


DATA_LOST = Rule(
    name="data-lost",
    title="data loss",
    description=(
        "The servers have [gone back to an earlier transaction or an empty tree](rules.md#lost-data), for example "
        "after starting without their volumes. Resolves when acknowledged."
    ),
    severity="critical",
    default="on",
    condition=_evaluate_data_lost,
    firing="has lost data",
    resolved="has lost data (acknowledged)",
    impact=Impact.DATA_LOST,
    affected=(
        "Clients are missing data. The servers reject clients that have seen a later zxid. Java clients may keep "
        "retrying until restarted."
    ),
)
RULES = (DATA_LOST,)
