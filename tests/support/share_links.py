"""Share links of a site that runs within the test's process."""

from __future__ import annotations

import re

from tests.support.site import Site

LINK = re.compile(r'value="http://[^"]*(/s/[A-Za-z0-9_-]{43})"')


async def share(site: Site, of: str, kind: str = "live", **fields: str) -> str:
    """Create a link as the current person, sign out, and return the link's path."""
    form = {"of": of, "title": "the view", "lasts": "7d", "kind": kind, **fields}
    made = await site.client.post("/shares", data=form, headers={"Sec-Fetch-Site": "same-origin"})
    text = await made.text()
    assert made.status == 200, text
    match = LINK.search(text)
    assert match is not None
    site.platform.access.person = None
    return match[1]
