"""Team views, created with the Share form, and the URLs that their pages and routes have."""

from __future__ import annotations

import re
from html import unescape
from urllib.parse import parse_qs, urlsplit

from tests.support.website.routes import ROUTES
from tests.support.website.signed import OURS

LINK = re.compile(r'value="http://[^"/]*(/[^"]*s/[\w-]{43})"')
_PATTERNS = [(re.compile(re.sub(r"\{\w+\}", "[^/]+", re.sub(r"\{\w+:.*\}", ".*", r.path))), r.name) for r in ROUTES]


def team_form(*clusters, **fields):
    """Return the fields of the form. With `pattern` or `paths`, it has the choices that belong to them."""
    form = {"of": "/", "kind": "team", "name": "Kafka team", "lasts": "7d", "clusters": ",".join(clusters)}
    form["choose"] = "pattern" if "pattern" in fields else "clusters"
    form["znodes"] = "yes" if "paths" in fields else ""
    return form | fields


async def share_team_view(session, *clusters, **fields):
    """Create a team view with an HTTP client. Returns its path."""
    async with session.post("/shares", data=team_form(*clusters, **fields), headers=OURS) as response:
        text = await response.text()
    assert response.status == 200, text
    return LINK.search(text)[1]


def find_urls(html):
    """Return the URLs on the same site that a page links to or loads, without fragments and static files."""
    urls = map(unescape, re.findall(r'(?:href|action|hx-get|hx-post|data-source|data-copy-from)="(/[^"#]*)', html))
    return [url for url in urls if not url.startswith(("/static/", "/favicon."))]


def find_route(url):
    """Return the route of a URL, "" if there is none."""
    path = urlsplit(url).path
    return next((name for pattern, name in _PATTERNS if pattern.fullmatch(path)), "")


def to_kind_of_url(url):
    """Return what URLs have in common that show the same kind of page: the route, the parameters, the tab or view."""
    query = parse_qs(urlsplit(url).query)
    return find_route(url), *sorted(query), *query.get("tab", ()), *query.get("view", ())
