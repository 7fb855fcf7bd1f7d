"""Share links of a site that runs within the test's process."""

from __future__ import annotations

import re

from sqlalchemy import update

from tests.support.website.site import Site
from zkdash.access.policies import FIRST_EDITION
from zkdash.store.schema import shares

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


async def date_back_links(site: Site) -> None:
    """Turn all links into those of a version up to 1.2. Call it before they are opened."""
    async with site.platform.store.begin() as connection:
        await connection.execute(update(shares).values(edition=FIRST_EDITION))
