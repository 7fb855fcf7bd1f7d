"""Share links, created with the form."""

from __future__ import annotations

import re
from urllib.parse import urlencode

from tests.support.network.http import OUR_FORM, request
from tests.support.website.team_views import team_form


def share(port: int, of: str, *, cookie: str = "", **fields: str) -> str:
    """Create a link to a page of the zkdash on this port, as the owner of the cookie. Returns its path."""
    form = urlencode({"of": of, "title": "What I see", "lasts": "7d", "kind": "live"} | fields)
    made = request(
        port, "POST", "/shares", headers=OUR_FORM | ({"Cookie": cookie} if cookie else {}), body=form.encode()
    )
    found = re.search(r'value="http://[^"]*(/s/[\w-]{43})"', made.text)
    assert found is not None, made.text
    return found[1]


def create_team_view(port: int, cluster: str) -> str:
    """Create a team view of a cluster, and return its id."""
    share(port, **team_form(cluster))
    return max(re.findall(r"/shares/(\d+)/edit", request(port, "GET", "/shares").text), key=int)
