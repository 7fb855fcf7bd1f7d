"""Pages are compressed for browsers that accept it."""

from __future__ import annotations

import gzip
import re
import threading
from collections.abc import AsyncIterator
from compression import zstd

import pytest
from aiohttp import ClientSession
from aiohttp.test_utils import make_mocked_request

from tests.support.website.site import READS, Site, running_site
from zkdash.web.core import middleware
from zkdash.web.core.assets import choose_encoding, compress

OPENED = {"zstd": zstd.decompress, "gzip": gzip.decompress, "": bytes}


@pytest.fixture(scope="module")
async def site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("site"), *(f"c{number}" for number in range(20))) as running:
        yield running


@pytest.mark.parametrize(
    ("header", "encoding"),
    [
        ("gzip, deflate, br, zstd", "zstd"),
        ("gzip, deflate", "gzip"),
        ("GZIP;q=0.1", "gzip"),
        ("zstd;q=0, gzip", "gzip"),
        ("zstd; q=0.000, gzip; q=0.", ""),
        ("zstd;q=0.001", "zstd"),
        ("br", ""),
        ("xzstd, gzip2", ""),
        ("identity", ""),
        ("*", ""),
        (";;,,q=0,\x7f", ""),
        ("", ""),
    ],
)
def test_best_accepted_encoding_is_chosen(header: str, encoding: str) -> None:
    assert choose_encoding(make_mocked_request("GET", "/", {"Accept-Encoding": header})) == encoding


@pytest.mark.parametrize("path", ["/", "/glossary"], ids=["kept", "drawn"])
@READS
async def test_a_page_is_the_same_in_each_encoding(site: Site, path: str) -> None:
    async with ClientSession(auto_decompress=False) as client:
        bodies = {}
        for encoding, opened in OPENED.items():
            headers = {"Accept-Encoding": encoding or "identity"}
            async with client.get(site.client.make_url(path), headers=headers) as answer:
                assert answer.headers.get("Content-Encoding", "") == encoding
                assert "Accept-Encoding" in answer.headers["Vary"].split(", ")
                body = await answer.read()
                assert int(answer.headers["Content-Length"]) == len(body)
                bodies[encoding] = (re.sub(rb"\d", b"", opened(body)), len(body))  # times differ between requests

    assert bodies["zstd"][0] == bodies["gzip"][0] == bodies[""][0]
    assert bodies["zstd"][1] < bodies[""][1] / 2


@READS
async def test_large_page_is_compressed_in_a_thread(site, monkeypatch):
    threads = []

    def note_thread(body, encoding):
        threads.append(threading.current_thread())
        return compress(body, encoding)

    monkeypatch.setattr(middleware, "compress", note_thread)
    monkeypatch.setattr(middleware, "MAX_COMPRESSED_ON_LOOP_BYTES", middleware.MIN_COMPRESSED_BYTES)

    async with site.client.get("/glossary") as answer:
        assert "</html>" in await answer.text()

    assert len(threads) == 1
    assert threads[0] is not threading.current_thread()
