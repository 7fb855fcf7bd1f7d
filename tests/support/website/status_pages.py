"""Read the status page "shop"."""

from __future__ import annotations

import re

from tests.support.website.site import Site


async def read_section(site: Site, section_id: str) -> str:
    """Return the words in a section of the page."""
    html = re.search(f'id="{section_id}"[^>]*>(.*?)</section>', await site.text("/status/shop"), re.DOTALL)[1]
    return " ".join(re.sub("<[^>]+>", "", html).split())
