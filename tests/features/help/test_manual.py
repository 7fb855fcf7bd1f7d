"""The documentation at /help: every page and link works, and nothing in it can run."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator
from html import unescape
from pathlib import Path
from urllib.parse import urldefrag

import pytest

from tests.support.website.site import READS, Site, running_site
from zkdash.features.help.manual import load_manual_pages, render_manual_page

ROOT = Path(__file__).parents[3]


@pytest.fixture(scope="module")
async def site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("site"), "prod") as running:
        yield running


@pytest.fixture(scope="module")
async def pages(site: Site) -> dict[str, str]:
    """The markup of each page of the manual, by its path."""
    return {f"/help/{name}": await site.text(f"/help/{name}") for name in load_manual_pages()}


@pytest.mark.main_way
@READS
async def test_every_link_between_pages_leads_to_its_anchor(pages: dict[str, str]) -> None:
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


def is_in_the_text(link: str, pages: dict[str, str]) -> bool:
    """Return whether a link leads to a page, or to one of its headings."""
    path, anchor = urldefrag(link)
    return path in pages and (not anchor or f' id="{anchor}"' in pages[path].partition("<article")[2])


@READS
async def test_own_links_lead_directly_to_their_sections(pages: dict[str, str]) -> None:
    files = [*ROOT.glob("templates/**/*.html"), *ROOT.glob("zkdash/**/*.py"), *ROOT.glob("etc/**/*.yml")]
    found = (re.findall(r'(/help/[a-z-]+)(?:"\) }})?(#[\w-]+)?', file.read_text()) for file in files)

    links = {path + anchor for in_file in found for path, anchor in in_file}
    assert len(links) > 2
    assert [link for link in links if not is_in_the_text(link, pages)] == []


@pytest.mark.main_way
@READS
async def test_contents_show_the_four_parts_and_every_page(site: Site) -> None:
    contents = (await site.text("/help")).partition("<main")[2]
    parts = re.findall(r'<h2 id="[\w-]+" tabindex="-1">([^<]+)', contents)
    assert parts == ["Get started", "Guides", "Reference", "How it works"]
    assert re.findall(r'href="/help/([\w-]+)"', contents) == list(load_manual_pages())


@READS
async def test_page_marks_its_place_in_the_menu(site: Site) -> None:
    page = await site.text("/help/backup")
    assert re.findall(r"<details open><summary>([^<]+)", page) == ["Guides"]
    assert 'href="/help/backup" aria-current="page"' in page


def test_pictures_and_comments_are_left_out() -> None:
    pages = load_manual_pages().values()
    assert [page.name for page in pages if re.search(r"&lt;!--|\.png", render_manual_page(page))] == []


def test_headings_for_searching_are_those_of_the_rendered_pages() -> None:
    for page in load_manual_pages().values():
        rendered = re.findall(r'<h[2-6] id="([^"]*)"[^>]*>(.*?)</h', render_manual_page(page))
        assert page.headings == tuple((anchor, unescape(re.sub("</?code>", "", html))) for anchor, html in rendered), (
            page.name
        )


@READS
async def test_search_renders_no_page_and_a_visit_only_its_own(site: Site) -> None:
    load_manual_pages.cache_clear()
    render_manual_page.cache_clear()

    results = await asyncio.gather(*(site.text(f"/go?q={typed}") for typed in ("siz", "sizi", "sizing")))
    assert all('href="/help/operations#sizing"' in result for result in results)
    assert render_manual_page.cache_info().currsize == 0

    assert 'id="sizing"' in await site.text("/help/operations")
    assert render_manual_page.cache_info().currsize == 1


@READS
async def test_documentation_is_found_by_its_headings(site: Site) -> None:
    assert 'href="/help/access"' in await site.text("/help")
    assert 'href="/help/assistants#tokens-for-scripts"' in await site.text("/go?q=tokens+scripts")
    assert "[zookeeper]" in await site.text("/help/options")
    async with site.client.get("/help/nothing") as answer:
        assert answer.status == 404


@READS
async def test_pages_that_cannot_be_shared_offer_no_share(site: Site) -> None:
    assert "bar__share" in await site.text("/")
    for path in ("/go", "/help", "/help/access", "/glossary", "/keys", "/about", "/add-cluster"):
        assert "bar__share" not in await site.text(path), path
