"""What zkdash can and can't see in a cluster, as JSON."""

from __future__ import annotations

from aiohttp import web

from zkdash.common.checks import CheckResult
from zkdash.features.checks.pages import suggest_whitelist
from zkdash.web.api import Fields, Time, get
from zkdash.web.components.checks import read_all_checks
from zkdash.web.core.visibility import require_cluster


class CheckResultJson(Fields, source=CheckResult):
    """The result of one check.

    check: The check's name, such as metrics or disk.
    title: What is checked.
    outcome: Its result. For metrics, restarts, settings and digests, fine means that zkdash can read them;
        rules evaluate the values.
    reason: Why it wasn't checked, or what was found; may be null.
    since: When zkdash first saw this outcome; null if unknown.
    missing_words: The four-letter commands that the servers must allow for this check.
    remedy: Another way to enable the check; null if there is none.
    """

    reason: str | None
    since: Time | None
    missing_words: list[str]
    remedy: str | None


class Checks(Fields):
    """The checks of a cluster.

    checks: The result of each check.
    advice: What to append to 4lw.commands.whitelist; null if nothing is missing.
    """

    checks: list[CheckResultJson]
    advice: str | None


@get("/api/v1/clusters/{name}/checks", tag="clusters")
async def list_checks(request: web.Request) -> Checks:
    """List the checks that ran or were skipped in a cluster, and how to enable the skipped ones."""
    results = await read_all_checks(request, require_cluster(request))
    return Checks(
        checks=[CheckResultJson.from_object(result) for result in results], advice=suggest_whitelist(results) or None
    )
