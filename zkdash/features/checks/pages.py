"""The section "What zkdash can see" on a cluster's page."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from aiohttp import web
from markupsafe import Markup

from zkdash.common.checks import CheckResult
from zkdash.features.checks.service import ServerChecks
from zkdash.web.components.checks import CHECKS, find_oldest_count_time, group_by_reason, list_checked
from zkdash.web.core import ZKDASH
from zkdash.web.core.rendering import fragment
from zkdash.znodes.reader import ClusterReader
from zkdash.zookeeper.admin.whitelist import REGULAR_WORDS, advise_on_whitelist

SERVER_CHECKS: web.AppKey[ServerChecks] = web.AppKey("server checks")


async def read_server_checks(request: web.Request, cluster: ClusterReader) -> Sequence[CheckResult]:
    return request.app[SERVER_CHECKS].update_results(cluster.name)


async def read_all_checks(request: web.Request, cluster: ClusterReader) -> list[CheckResult]:
    """Return the results of all features."""
    results: list[CheckResult] = []
    for read_checks_of_feature in request.app[CHECKS]:
        results += await read_checks_of_feature(request, cluster)
    return results


def suggest_whitelist(results: Iterable[CheckResult]) -> str:
    """Return the one change of the whitelist that adds all checks that it can add; "" if there are none."""
    missing_commands: list[str] = []
    for result in results:
        missing_commands += result.missing_words
    if not missing_commands:
        return ""
    return advise_on_whitelist(missing_commands, allowed=set(REGULAR_WORDS).difference(missing_commands))


async def render_section(request: web.Request, cluster: ClusterReader) -> Markup:
    results = await read_all_checks(request, cluster)
    status = request.app[ZKDASH].ensemble.latest(cluster.name)
    return fragment(
        "checks/_section.html",
        checked=list_checked(results),
        znodes_counted_at=find_oldest_count_time(results),
        skipped_checks=group_by_reason(results),
        whitelist_advice=suggest_whitelist(results),
        is_standalone=status is not None and bool(status.verdict.standalone),
    )
