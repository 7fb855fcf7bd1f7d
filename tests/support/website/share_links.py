"""Share links of a site that runs within the test's process."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch

from sqlalchemy import update

from tests.support.website.site import Site
from zkdash.access.policies import FIRST_EDITION, SECOND_EDITION
from zkdash.features.sharing.pages import find_shared_page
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


@contextmanager
def creating_links_of_edition(edition: int) -> Iterator[None]:
    """Create links and snapshots with the policy of an earlier version in the meantime."""
    with (
        patch("zkdash.access.sharing.CURRENT_EDITION", edition),
        patch.object(find_shared_page, "__defaults__", (edition,)),
    ):
        yield


async def share_as_of_1_3(site: Site, of: str, kind: str = "live") -> str:
    """Like `share`, for a link that zkdash 1.3 has created."""
    with creating_links_of_edition(SECOND_EDITION):
        return await share(site, of, kind)


async def date_back_links(site: Site) -> None:
    """Turn all links into those of a version up to 1.2. Call it before they are opened."""
    async with site.platform.store.begin() as connection:
        await connection.execute(update(shares).values(edition=FIRST_EDITION))
