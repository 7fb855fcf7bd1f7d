"""A znode's data in several representations, with links to lines and a search."""

from __future__ import annotations

import gzip
import re
from urllib.parse import urlencode

import pytest
from kazoo.client import KazooClient

from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.website.znode_pages import ROOT, SCRIPT, links, page, value

SCRIPT_IN_JSON = b'{"a":"<script>"}'
LINES = b"".join(b"line %d\n" % number for number in range(1, 5001))


@pytest.fixture(scope="module", autouse=True)
def _readings(client: KazooClient) -> None:
    for name, data in (
        ("packed", gzip.compress(SCRIPT_IN_JSON)),
        ("bomb", gzip.compress(bytes(64 << 20))),
        ("time", b"1700000000000"),
        ("lines", LINES),
        ("chinese/a", "配置".encode("gbk")),
        ("chinese/b", "密钥无".encode("gbk")),
        ("chinese/json", b'{"a": 1}'),
    ):
        client.create(f"{ROOT}/readings/{name}", data, makepath=True)


@pytest.mark.gate
def test_compressed_data_can_be_viewed_and_downloaded_in_both_forms(zkdash: ZkDashProcess) -> None:
    answer = page(zkdash, "/readings/packed")
    assert value(answer) == '{\n  "a": "<script>"\n}'
    assert "gzip → JSON" in answer.text
    assert gzip.decompress(page(zkdash, "/readings/packed", query="?raw=1").body) == SCRIPT_IN_JSON
    assert page(zkdash, "/readings/packed", query="?raw=1&opened=1").body == SCRIPT_IN_JSON
    assert value(page(zkdash, "/readings/packed", query="?view=stored")).startswith("1f 8b 08")


def test_zip_bomb_is_shown_only_up_to_the_limit(zkdash: ZkDashProcess) -> None:
    assert "1 value masked" in page(zkdash, "/readings/bomb").text  # the rest could contain secrets
    answer = page(zkdash, "/readings/bomb", query="?unmask=1")
    assert "decompressed up to 4,194,304 bytes; there is more." in answer.text
    assert len(answer.text) < 700_000


def test_other_views_are_tabs_with_stable_names(zkdash: ZkDashProcess) -> None:
    answer = page(zkdash, "/readings/time")
    assert "2023-11-14 22:13:20" in answer.text
    views = [re.search(r"\?view=(\w+)$", link) for link in links(answer, "view=")]
    assert [view[1] for view in views if view] == ["time", "number", "text", "hex"]
    assert value(page(zkdash, "/readings/time", query="?view=text")) == "1700000000000"


def test_link_to_a_line_opens_its_page(zkdash: ZkDashProcess) -> None:
    answer = page(zkdash, "/readings/lines", query="?line=4501")
    assert re.search(
        r'<span class="line" id="L4501"><a class="line__no" href="#L4501"[^>]*></a>line 4501\n', answer.text
    )
    assert "Lines 4,001–5,000 of 5,000" in answer.text


def test_matches_are_highlighted_and_linked(zkdash: ZkDashProcess) -> None:
    answer = page(zkdash, "/readings/lines", query="?find=LINE%2045&wrap=no")
    assert "1 of 111" in answer.text
    assert '<span class="found found--current">line 45</span>\n' in answer.text
    (following,) = links(answer, "hit=2$")
    assert "wrap=no" in following
    second = zkdash.get(following)
    assert "2 of 111" in second.text
    assert '<span class="found found--current">line 45</span>0' in second.text
    assert "No matches" in page(zkdash, "/readings/lines", query="?find=%3Cscript%3E").text


def test_match_in_the_stored_text_is_shown_unless_another_view_is_requested(zkdash: ZkDashProcess) -> None:
    query = "?" + urlencode({"find": '{"a"'})
    assert "1 of 1" in page(zkdash, "/readings/packed", query=query).text
    assert "No matches" in page(zkdash, "/readings/packed", query=f"{query}&view=json").text


def test_whole_format_view_is_available_as_plain_text(zkdash: ZkDashProcess) -> None:
    answer = page(zkdash, "/data/script", query="?text=1")
    assert (answer.body, answer.headers["content-type"]) == (SCRIPT, "text/plain; charset=utf-8")
    assert answer.headers["x-content-type-options"] == "nosniff"
    assert page(zkdash, "/readings/packed", query="?text=1&view=json").text == '{\n  "a": "<script>"\n}'
    page(zkdash, "/data/null", 404, "?text=1")


def test_a_charset_can_be_chosen_and_is_remembered_for_the_subtree(zkdash: ZkDashProcess) -> None:
    unread = page(zkdash, "/readings/chinese/a").text
    assert ("This data isn't UTF-8." in unread, unread.count('name="charset"')) == (True, 1)
    assert page(zkdash, "/readings/chinese/a", query="?text=1&view=text").text == r"\xc5\xe4\xd6\xc3"
    assert 'name="charset"' not in page(zkdash, "/readings/chinese/json").text  # all charsets show the same text
    chosen = page(zkdash, "/readings/chinese/a", query="?charset=gb18030")
    assert value(chosen) == "配置"
    assert all("charset=gb18030" in link for link in links(chosen, "view="))
    assert page(zkdash, "/readings/chinese/a", query="?text=1&charset=gb18030").text == "配置"
    cookie, _, attributes = chosen.headers["set-cookie"].partition("; ")
    assert "Path=/clusters/up/znodes/readings/chinese;" in f"{attributes};"

    assert value(page(zkdash, "/readings/chinese/b", cookie=cookie)) == "密钥无"
    assert value(page(zkdash, "/readings/chinese/json", cookie=cookie)) == '{\n  "a": 1\n}'
    # Browsers send the cookie of the longest path first.
    assert value(page(zkdash, "/readings/chinese/b", cookie=f"{cookie}; zkdash-charset=koi8-r")) == "密钥无"
    assert value(page(zkdash, "/readings/chinese/b", query="?charset=koi8-r", cookie=cookie)) != "密钥无"
    assert page(zkdash, "/readings/chinese/b", 400, query="?charset=cp037").status == 400


def test_comparison_offers_the_charsets_for_text_that_is_not_utf8(zkdash: ZkDashProcess) -> None:
    sides = "left=up:/readings/chinese/a&right=up:/readings/chinese/b"
    assert "-配置" in zkdash.get(f"/api/v1/compare?{sides}&charset=gb18030").text
    assert "-配置" not in zkdash.get(f"/api/v1/compare?{sides}").text
    assert "Some data isn't UTF-8." in zkdash.get(f"/compare?{sides}").text
    assert zkdash.get(f"/api/v1/compare?{sides}&charset=cp037").status == 400


def test_value_over_a_limit_keeps_its_size_and_names_the_limit(zkdash):
    stored_kib = round(len(gzip.compress(bytes(64 << 20))) / 1024)
    text = page(zkdash, "/readings/bomb").text
    assert "(over the limit of 4 MiB when decompressed)" in text
    assert f"about {stored_kib} KiB" in text

    found = zkdash.get("/api/v1/search?cluster=up&root=/readings&larger=60k").text
    assert "/readings/bomb" in found
    assert "/readings/packed" not in found


def test_export_is_offered_with_and_without_acls(zkdash):
    dialog = page(zkdash, "/readings/time").text.partition('id="node-export"')[2].partition("</form>")[0]
    fields = re.findall(r'type="hidden" name="(\w+)" value="([^"]*)"', dialog)
    checkbox = re.findall(r'type="checkbox" name="(\w+)" value="([^"]*)"', dialog)

    urls = [f"/clusters/up/export?{urlencode(sent)}" for sent in (fields + checkbox, fields)]
    assert ["acl" in zkdash.get(url).json()["znodes"][0] for url in urls] == [True, False]
