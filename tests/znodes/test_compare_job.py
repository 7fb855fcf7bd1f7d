"""A comparison finds no differences only if it has compared everything."""

from __future__ import annotations

from html import unescape
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest
from kazoo.protocol.states import ZnodeStat

from zkdash.features.znodes.compare import CompareQuery, Subtree
from zkdash.features.znodes.crawls_api import summarize_comparison
from zkdash.web.core.rendering import fragment
from zkdash.znodes.compare import IgnoreRules
from zkdash.znodes.jobs import Phase
from zkdash.znodes.mark import MARK_BYTES
from zkdash.znodes.masking import MaskedValue
from zkdash.znodes.walk import WalkedZnode

SECRET = MaskedValue(b"password=" + MARK_BYTES, ["password"])


async def compare(left: WalkedZnode, right: WalkedZnode, children: list[str]) -> tuple[dict[str, Any], str]:
    """Compare two znodes, and return the result in the API and on the page."""
    reads = SimpleNamespace(children=AsyncMock(return_value=[children]))
    cluster: Any = SimpleNamespace(name="prod", label="prod", hides_a_child=lambda _: False, bulk=lambda **_: reads)
    cluster.is_huge = lambda _: False
    query = CompareQuery(Subtree(cluster, left.path), Subtree(cluster, right.path), IgnoreRules())
    job = query.create_job()
    await job._compare_znodes("/", left, right)
    job.phase = Phase.DONE
    job.close()
    return summarize_comparison(job), unescape(fragment("znodes/_compare_run.html", query=query, job=job, total=0))


@pytest.mark.parametrize(("value", "masked"), [(SECRET, 1), (b"port=1", 0)])
async def test_masked_secrets_are_counted_as_not_compared(value: bytes, masked: int) -> None:
    result, html = await compare(WalkedZnode("/a", value), WalkedZnode("/b", value), [])

    assert (result["same"], result["masked"]) == (1, masked)
    assert html.count("Masked parts of 1 znode weren't compared") == masked
    assert f"<strong>{1 - masked}</strong> identical" in html
    assert html.count("<strong>1</strong> may differ where masked") == masked
    assert html.count("No differences") == 1 - masked


@pytest.mark.parametrize(("last_child", "changed"), [("lock-0000000007", 1), ("lock", 0)])
async def test_one_sequential_child_among_many_makes_the_next_number_matter(last_child: str, changed: int) -> None:
    children = [*(f"n{number}" for number in range(1500)), last_child]
    stat = ZnodeStat(*[0] * 11)._replace(numChildren=len(children), cversion=len(children))

    result, _ = await compare(
        WalkedZnode("/a", stat=stat), WalkedZnode("/b", stat=stat._replace(cversion=9001)), children
    )
    assert result["changed"] == changed
