"""[web] embed_in: which responses other sites may show in a frame."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.builders.config import Configured
from tests.support.website.site import running_site
from zkdash.config import needs_restart
from zkdash.config.web import SharingConfig, StatusConfig, WebConfig

WIKI = "https://wiki.example.com"
IN_FRAME = {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "navigate", "Sec-Fetch-Dest": "iframe"}
STATUS_PAGES = (StatusConfig("shop", ("*",), public=True), StatusConfig("shop-internal", ("*",)))
LINK = f"/s/{'x' * 43}"
FRAMEABLE = ["/status/shop", "/status/shop/feed.atom", LINK, f"{LINK}/clusters/prod"]
OTHERS = ["/", "/shares", "/clusters/prod", "/status/shop-internal", "/status/unknown", "/api/v1/clusters", "/nowhere"]


@pytest.mark.parametrize(("embed_in", "expected"), [((WIKI,), FRAMEABLE), ((), [])])
async def test_only_links_and_public_status_pages_can_be_framed(
    tmp_path: Path, embed_in: tuple[str, ...], expected: list[str]
) -> None:
    async with running_site(tmp_path, "prod", web=WebConfig(embed_in=embed_in)) as site:
        site.platform.config = replace(site.platform.config, sharing=SharingConfig(statuses=STATUS_PAGES))
        for path in FRAMEABLE + OTHERS:
            async with site.client.get(path, headers=IN_FRAME) as response:
                ancestors = response.headers["Content-Security-Policy"].partition("frame-ancestors ")[2]
                assert ancestors == (WIKI if path in expected else "'none'"), path
                assert response.headers.get("X-Frame-Options") == (None if path in expected else "DENY"), path


async def test_other_sites_still_cannot_load_a_link_in_the_background(tmp_path: Path) -> None:
    as_image = {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "no-cors", "Sec-Fetch-Dest": "image"}
    async with running_site(tmp_path, "prod", web=WebConfig(embed_in=(WIKI,))) as site:
        await site.text(LINK, status=403, headers=as_image)


async def test_changed_sites_apply_without_a_restart(tmp_path: Path) -> None:
    async with running_site(tmp_path, "prod") as site:
        old = site.platform.config
        new = site.platform.config = replace(old, web=replace(old.web, embed_in=(WIKI,)))
        async with site.client.get(LINK, headers=IN_FRAME) as response:
            assert response.headers["Content-Security-Policy"].endswith(f"frame-ancestors {WIKI}")
    assert not needs_restart(old, new)
    assert needs_restart(old, replace(new, web=replace(new.web, base_path="/other"))) == ["web"]


def test_sites_are_normalised(tmp_path: Path) -> None:
    config = Configured(tmp_path)("[web]\nembed_in = https://Wiki.example.com/, http://10.0.0.1:3000\n")
    assert config.web.embed_in == (WIKI, "http://10.0.0.1:3000")


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("*", "list each site"),
        ("https://*.example.com", "list each site"),
        (f"{WIKI}/display/OPS", f"not the path: write {WIKI}"),
        ("wiki.example.com", "write each site like"),
        (f"{WIKI};sandbox", "write each site like"),
        (f"{WIKI}:70000", "write each site like"),
        ("https://ada@wiki.example.com", "write each site like"),
        ("https://[2001:db8::1]", "write each site like"),
    ],
)
def test_invalid_sites_are_reported(tmp_path: Path, text: str, advice: str) -> None:
    assert advice in Configured(tmp_path).error(f"[web]\nembed_in = {text}\n")


async def test_sandboxed_frame_gets_styles_and_fonts_but_nothing_else(tmp_path: Path) -> None:
    from_sandbox = {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "no-cors", "Sec-Fetch-Dest": "style"}
    async with running_site(tmp_path, "prod", web=WebConfig(embed_in=(WIKI,))) as site:
        await site.text("/static/0/css/all.css", headers=from_sandbox)
        font = await site.client.head("/static/0/vendor/inter/inter-latin-wght-normal.woff2", headers=from_sandbox)
        assert font.headers["Access-Control-Allow-Origin"] == "*"

        for path in ("/static/0/js/live.js", "/acts.css", f"{LINK}/clusters/prod/znodes/snapshot.css"):
            await site.text(path, 403, headers=from_sandbox)
