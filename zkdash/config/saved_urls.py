"""Which URLs a receiver may have that is saved in the browser."""

from __future__ import annotations

import re
from urllib.parse import unquote

_SCHEMES = (
    "http", "https", "mailto", "mailtos", "pagerduty", "opsgenie", "jira", "slack", "discord", "tgram", "mmost",
    "mmosts", "rocket", "rockets", "ntfy", "ntfys", "goalert", "goalerts",
)  # fmt: skip
"""Other services of Apprise run programs, or read key files."""
_URL_OPTIONS = (
    "to", "cc", "bcc", "from", "smtp", "mode", "user", "pass", "region", "channel", "priority", "key", "token",
    "thread_id", "api-version", "sp", "sv", "sig", "tenantid",
)  # fmt: skip
"""With others, such as template= and pgpkey=, Apprise reads files."""


def find_url_problem(url: str) -> str:
    """Return why a URL can't be saved; "" if it can."""
    if url.partition("://")[0].lower() not in _SCHEMES or " " in url:
        return "this kind of URL needs a configuration file"
    options = filter(None, re.split("[?&;]", url.partition("?")[2]))
    if not all(unquote(each.partition("=")[0]).lower() in _URL_OPTIONS for each in options):
        return "an option after the ? needs a configuration file"
    return ""
