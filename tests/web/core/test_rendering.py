"""Templates, URLs and static files."""

from __future__ import annotations

import gzip
import re
from collections.abc import AsyncIterator
from functools import cache
from pathlib import Path
from urllib.parse import unquote, urlsplit

import jinja2
import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.website.site import READS, Site, running_site
from zkdash.common import StartError
from zkdash.common.clock import format_iso_time
from zkdash.web.core import formatting, urls
from zkdash.web.core.assets import Assets, find_assets_root, get_assets
from zkdash.web.core.rendering import environment, icon

HTMX = {"HX-Request": "true", "HX-Request-Type": "partial"}


@pytest.fixture(scope="module")
async def site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("site"), "a") as running:
        yield running


def test_templates_escape_values_and_reject_undefined_names() -> None:
    template = environment().from_string('{{ text }}<a title="{{ text }}">')
    assert template.render(text="<b>'\"&") == '&lt;b&gt;&#39;&#34;&amp;<a title="&lt;b&gt;&#39;&#34;&amp;">'
    with pytest.raises(jinja2.UndefinedError):
        template.render()


@pytest.mark.slow
def test_every_template_compiles() -> None:
    names = environment().list_templates()
    assert len(names) > 20
    for name in names:
        environment().get_template(name)


def test_lines_of_templates_can_be_read() -> None:
    for path in (find_assets_root() / "templates").rglob("*.*"):
        for number, line in enumerate(path.read_text().splitlines(), 1):
            assert len(line) <= 160, f"{path}:{number} has {len(line)} characters"


def test_cells_on_narrow_screens_are_labelled_with_the_titles_of_their_columns() -> None:
    for path in (find_assets_root() / "templates").rglob("*.html"):
        labels = set(re.findall(r'data-label="([^"{]+)"', path.read_text()))
        # A table's rows may be in another template of the same directory.
        assert labels <= find_titles(path.parent), path


@cache
def find_titles(directory: Path) -> set[str]:
    templates = "".join(path.read_text() for path in directory.glob("*.html"))
    return set(re.findall(r'(?<!data-label=)"#?([A-Za-z][^"<>]*)"', templates))


def test_no_template_has_inline_script_or_style() -> None:
    for path in (find_assets_root() / "templates").rglob("*.html"):
        text = path.read_text()
        for forbidden in ("<style", " style=", "<script>", " onclick=", " onload=", "hx-on", "javascript:", "|safe"):
            assert forbidden not in text, f"{path} has {forbidden}"


@given(st.text(st.characters(exclude_categories=["Cs"], exclude_characters="/"), min_size=1))
def test_url_of_a_znode_can_be_decoded(name: str) -> None:
    url = urls.url_for_znode("prod", f"/a/{name}")
    assert url.isascii()
    assert urlsplit(f"http://h{url}").path == url
    assert [unquote(part) for part in url.split("/")] == ["", "clusters", "prod", "znodes", "a", name]


def test_urls_omit_empty_filters() -> None:
    assert urls.url_for_timeline() == "/timeline"
    assert urls.url_for_timeline(cluster=["a", "b"], state=(), range="6h", before=None) == (
        "/timeline?cluster=a&cluster=b&range=6h"
    )


def test_times_are_utc_and_never_fail() -> None:
    assert formatting.render_time(1_750_000_000_123) == (
        '<time datetime="2025-06-15T15:06:40.123Z">2025-06-15 15:06:40 UTC</time>'
    )
    assert formatting.render_time(None) == "–"
    assert format_iso_time(-1) == "1969-12-31T23:59:59.999Z"
    assert format_iso_time(2**63) == str(2**63)
    assert format_iso_time(-62_135_596_800_000) == "0001-01-01T00:00:00.000Z"
    assert format_iso_time(253_402_300_799_999) == "9999-12-31T23:59:59.999Z"
    assert format_iso_time(253_402_300_800_000) == "253402300800000"


def test_timestamps_in_sentences_become_time_elements() -> None:
    assert formatting.mark_times("<b> since 2026-11-26T01:31:34.667Z, 2026-11-26T01:31:34Z.") == (
        '&lt;b&gt; since <time datetime="2026-11-26T01:31:34.667Z" data-as="clock">2026-11-26 01:31:34 UTC</time>, '
        '<time datetime="2026-11-26T01:31:34.000Z" data-as="clock">2026-11-26 01:31:34 UTC</time>.'
    )
    assert formatting.mark_times("no time") == "no time"
    assert formatting.mark_times("2026-19-39T29:00:00Z is none") == "2026-19-39T29:00:00Z is none"


def test_ids_are_formatted_like_in_zookeepers_tools() -> None:
    assert formatting.hex_id(-2) == "0xfffffffffffffffe"
    assert formatting.hex_id(0x100010001) == "0x100010001"


@READS
async def test_htmx_receives_only_the_content_of_a_page(site: Site) -> None:
    whole = await site.text("/timeline")
    assert whole.startswith("<!doctype html>")
    piece = await site.text("/timeline", headers=HTMX)
    assert 'id="filters"' in piece
    assert "<html" not in piece
    for headers in ({**HTMX, "HX-Boosted": "true"}, {**HTMX, "HX-Request-Type": "full"}):
        assert (await site.text("/timeline", headers=headers)).startswith("<!doctype html>")


@READS
async def test_static_files_are_cached_for_ever_with_versioned_urls(site: Site) -> None:
    url = get_assets().url("css/base.css")
    async with site.client.get(url, headers={"Accept-Encoding": "identity"}) as answer:
        assert "immutable" in answer.headers["Cache-Control"]
        assert await answer.read() == (find_assets_root() / "static/css/base.css").read_bytes()
    async with site.client.get(url, auto_decompress=False) as answer:
        assert answer.headers["Content-Encoding"] == "gzip"
        assert gzip.decompress(await answer.read()) == (find_assets_root() / "static/css/base.css").read_bytes()
    async with site.client.get("/static/older/css/base.css") as answer:
        assert answer.status == 200
        assert answer.headers["Cache-Control"] == "no-store"


@READS
async def test_only_files_of_static_are_served(site: Site) -> None:
    for name in ["css/none.css", "../pyproject.toml", "%2e%2e/pyproject.toml", "vendor/.lock", ""]:
        await site.text(f"/static/{get_assets().version}/{name}", 404)


def test_changed_file_changes_the_url(tmp_path: Path) -> None:
    (tmp_path / "vendor").mkdir()
    style = tmp_path / "a.css"
    style.write_text("a {}")
    first = Assets(tmp_path).url("a.css")
    style.write_text("b {}")
    assert Assets(tmp_path).url("a.css") != first
    with pytest.raises(KeyError):
        Assets(tmp_path).url("b.css")


def test_missing_static_files_are_reported_in_one_line(tmp_path: Path) -> None:
    with pytest.raises(StartError, match="make setup"):
        Assets(tmp_path)


def test_icons_are_hidden_from_screen_readers() -> None:
    assert 'aria-hidden="true"' in icon("copy")
    assert "<!--" not in icon("copy")
