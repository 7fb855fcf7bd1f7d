"""A path or a search that finds nothing leads to what was probably meant."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from zkdash.features.znodes.pages import _list_links_from_missing_znode, _list_links_to_encoded_names
from zkdash.features.znodes.search import SearchQuery
from zkdash.web.core.rendering import fragment
from zkdash.znodes.pages import find_page_after
from zkdash.znodes.search import parse_search

PROVIDERS = ("tri%3A%2F%2Fvm%3A50051%2FStock%3Fv%3D1", "tri%3A%2F%2Fvm%3A50051%2FStock%3Fv%3D2")


@pytest.mark.parametrize(
    ("typed", "expected_urls"),
    [
        ("tri:/vm:50051/Stock?v=2", ["/clusters/c/znodes/p/tri%253A%252F%252Fvm%253A50051%252FStock%253Fv%253D2"]),
        ("tri:/vm:50051/Stock?v=3", []),
        ("ordinary", []),
    ],
)
async def test_name_typed_as_it_is_shown_leads_to_its_znode(typed: str, expected_urls: list[str]) -> None:
    async def page(_cluster: object, _path: str, prefix: str) -> tuple[object, None]:
        return find_page_after(PROVIDERS, prefix=prefix), None

    children: Any = SimpleNamespace(page=page)
    cluster: Any = SimpleNamespace(name="c")
    links = await _list_links_to_encoded_names(children, cluster, f"/p/{typed}", "/p")
    assert [url for _, url in links] == expected_urls


@pytest.mark.parametrize(
    ("typed", "advice"),
    [
        ({"name": "lock*"}, "name_as=glob"),
        ({"data": "db*"}, "data_as=regex"),
        ({"name": "lock "}, "?name=lock&amp;run=again"),
        ({"name": "lock"}, "Search the data for"),
        ({"name": "lock*", "name_as": "glob"}, "Try fewer criteria"),
    ],
)
def test_search_for_wildcards_as_text_offers_the_pattern(typed: dict[str, str], advice: str) -> None:
    query = SearchQuery(parse_search(typed), clusters=())
    job = SimpleNamespace(phase="done", parts=[])
    assert advice in fragment("znodes/_search_results.html", query=query, job=job, hits=[], page=1, pages=1)


def test_missing_znode_offers_a_search_for_its_name() -> None:
    cluster: Any = SimpleNamespace(name="c", label="C", config=SimpleNamespace(record=()))
    links = dict(_list_links_from_missing_znode(cluster, "/shop/Config ", "/shop"))
    assert links["Search for this name"] == "/search?name=Config&cluster=c&run=again"
