"""The documentation at /help: every page and link works, and nothing in it can run."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from pathlib import Path
from urllib.parse import urldefrag

import pytest

from tests.support.site import Site, running_site
from zkdash.features.help.manual import manual


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    async with running_site(tmp_path, "prod") as running:
        yield running


async def test_every_link_between_pages_leads_to_its_anchor(site: Site) -> None:
    pages = {f"/help/{name}": await site.text(f"/help/{name}") for name in manual()}
    assert len(pages) > 15
    broken = []
    for path, text in pages.items():
        article = text.partition("<article")[2].partition("</article>")[0]
        assert not re.search(r"<(?:script|img|iframe)|\sstyle=|\son\w+=", article), path
        for href in re.findall(r'href="([^"]+)"', article):
            target, anchor = urldefrag(href)
            other = pages.get(target or path, "")
            if target.startswith("https://") or target == "/api/docs":
                continue
            if not other or (anchor and f'id="{anchor}"' not in other):
                broken.append((path, href))
    assert broken == []


async def test_documentation_is_found_by_its_headings(site: Site) -> None:
    assert 'href="/help/access"' in await site.text("/help")
    assert 'href="/help/access#tokens-for-scripts"' in await site.text("/go?q=tokens+scripts")
    assert "[zookeeper]" in await site.text("/help/options")
    async with site.client.get("/help/nothing") as answer:
        assert answer.status == 404


async def test_pages_that_cannot_be_shared_offer_no_share(site: Site) -> None:
    assert "bar__share" in await site.text("/")
    for path in ("/go", "/help", "/help/access", "/glossary", "/keys", "/about", "/add-cluster"):
        assert "bar__share" not in await site.text(path), path
