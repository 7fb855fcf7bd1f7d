"""What zkdash can and can't see in a cluster, as JSON."""

from __future__ import annotations

from aiohttp import web

from zkdash.common.checks import CheckResult
from zkdash.features.checks.pages import read_all_checks, suggest_whitelist
from zkdash.web.api import Fields, Time, get
from zkdash.web.core.visibility import require_cluster


class CheckResultJson(Fields, source=CheckResult):
    """The result of one check.

    check: The check's name, such as metrics or disk.
    title: What is checked.
    outcome: What it has shown. For metrics, restarts, settings and digests, fine means that zkdash can read them:
        rules judge the values.
    reason: Why it wasn't checked, or what was found; may be null.
    since: Since when zkdash has seen this outcome; null if that isn't known.
    missing_words: The four-letter words that the servers must allow for it.
    remedy: What else would make the check possible; null for nothing.
    """

    reason: str | None
    since: Time | None
    missing_words: list[str]
    remedy: str | None


class Checks(Fields):
    """What zkdash can and can't see in a cluster.

    checks: The result of each check.
    advice: Which words to add to the servers' list of four-letter words; null if none is missing.
    """

    checks: list[CheckResultJson]
    advice: str | None


@get("/api/v1/clusters/{name}/checks", tag="clusters")
async def list_checks(request: web.Request) -> Checks:
    """List what zkdash can and can't check in a cluster, and what would add the rest."""
    results = await read_all_checks(request, require_cluster(request))
    return Checks(
        checks=[CheckResultJson.from_object(result) for result in results], advice=suggest_whitelist(results) or None
    )
