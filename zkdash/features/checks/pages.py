"""The folded row about skipped checks on a cluster's page."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from aiohttp import web
from markupsafe import Markup

from zkdash.common.checks import CheckResult
from zkdash.features.checks.servers import RESTARTS_CHECK
from zkdash.features.checks.service import ServerChecks
from zkdash.web.components.checks import read_all_checks, summarize_coverage
from zkdash.web.core import ZKDASH
from zkdash.web.core.rendering import fragment
from zkdash.znodes.reader import ClusterReader
from zkdash.zookeeper.admin.whitelist import advise_on_whitelist

SERVER_CHECKS: web.AppKey[ServerChecks] = web.AppKey("server checks")


async def read_server_checks(request: web.Request, cluster: ClusterReader) -> Sequence[CheckResult]:
    return request.app[SERVER_CHECKS].update_results(cluster.name)


def suggest_whitelist(results: Iterable[CheckResult]) -> str:
    """Return the one change of the whitelist that adds all checks that it can add; "" if there are none."""
    missing_commands: list[str] = []
    for result in results:
        missing_commands += result.missing_words
    if not missing_commands:
        return ""
    return advise_on_whitelist(missing_commands)


async def render_section(request: web.Request, cluster: ClusterReader) -> Markup:
    results = await read_all_checks(request, cluster)
    return fragment(
        "checks/_section.html",
        coverage=summarize_coverage({cluster.name: results}, request.app[ZKDASH].ensemble.latest),
        restarts=[result for result in results if result.check == RESTARTS_CHECK.check and result.has_finding],
    )
