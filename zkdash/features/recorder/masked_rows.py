"""Convert changes to rows. Secrets are masked here, so that they never reach the store."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

from zkdash.features.recorder.changes import ChangeWithData, Operation, change_to_row, value_to_columns
from zkdash.znodes.masking import NOT_CHECKED, list_applied_rules
from zkdash.znodes.masking.cache import MASKING_CACHE, run_on_masking_thread
from zkdash.znodes.masking.rules import MaskingRules

MASKING_BATCH_SIZE = 50
"""How many values are searched for secrets at once, which is faster because few values contain one."""


class _ZnodeValue(NamedTuple):
    path: str
    value: bytes


async def to_masked_rows(changes: Sequence[ChangeWithData], rules: MaskingRules) -> list[dict[str, Any]]:
    """Return the changes as rows, with secrets masked in their values."""
    unmasked_by_index = await run_on_masking_thread(_find_values_to_mask, changes, rules)
    masked_values = await MASKING_CACHE.mask_all(list(unmasked_by_index.values()), rules)
    masked_by_index = dict(zip(unmasked_by_index, masked_values, strict=True))
    return await run_on_masking_thread(_to_rows, changes, masked_by_index)


def _find_values_to_mask(changes: Sequence[ChangeWithData], rules: MaskingRules) -> dict[int, _ZnodeValue]:
    """Return the values that may contain secrets, by the index of their change."""
    values_by_index: dict[int, _ZnodeValue] = {}
    for start in range(0, len(changes), MASKING_BATCH_SIZE):
        batch = {}
        for index, (change, znode) in enumerate(changes[start : start + MASKING_BATCH_SIZE], start):
            if znode is not None and znode.value and change.operation is not Operation.ACL:  # an ACL has no secrets
                batch[index] = _ZnodeValue(change.path, znode.value)
        if rules.may_any_have_secrets(list(batch.values())):  # one search rules out most batches as a whole
            values_by_index |= batch
    return values_by_index


def _to_rows(changes: Sequence[ChangeWithData], masked_by_index: dict[int, bytes]) -> list[dict[str, Any]]:
    rows = []
    for index, (change, znode) in enumerate(changes):
        row = change_to_row(change)
        if znode is not None:
            value = masked_by_index.get(index, znode.value)
            was_checked_for_secrets = NOT_CHECKED not in list_applied_rules(value)
            if was_checked_for_secrets:  # otherwise it's stored as unknown, not as a value that was all secret
                row |= value_to_columns(value)
        rows.append(row)
    return rows
