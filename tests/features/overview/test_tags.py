"""Tags on pages: groups, the filters that take selectors, and what readers and links get to see."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from dataclasses import replace
from html import unescape
from pathlib import Path
from urllib.parse import urlencode

import pytest

from tests.support.website.fleet import add_connected, lose, set_tags
from tests.support.website.html import Page
from tests.support.website.signed import by_password, user
from tests.support.website.site import READS, Site, message_with, running_site
from tests.support.website.team_views import share_team_view
from tests.support.website.visitors import browser, share, sockets_of
from zkdash.common.tags import parse_tags
from zkdash.config.access import GrantConfig
from zkdash.features.overview.table import count_fitting_tags
from zkdash.web.components.page_filter import narrow_by_tag

TAGS = {
    "kafka-a": "env=prod, team=pay",
    "kafka-b": "env=staging, team=pay",
    "solr-a": "env=prod, team=find",
    "solr-b": "env=staging, team=find",
    "bare-a": "",
}
NAME = re.compile(r"\b(?:kafka|solr|bare)-[ab]\b")
PAGES = ("/?", "/?view=wall&", "/timeline?", "/timeline/uptime?", "/alerts?")


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    async with running_site(tmp_path, *TAGS) as running:
        set_tags(running, TAGS)
        yield running


@pytest.fixture(scope="module")
async def lost_site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    """All clusters have an alert."""
    async with running_site(tmp_path_factory.mktemp("site"), *TAGS) as running:
        set_tags(running, TAGS)
        await lose(running, *TAGS)
        await running.settled()
        yield running


def shown(html: str) -> set[str]:
    """Return the clusters that a page's content names, outside of its controls and hidden rows."""
    content = html.partition("<main")[2].partition("</main>")[0]
    controls = r"<form.*?</form>|<p class=\"selector-note.*?</p>|<(tr|article)[^>]* hidden.*?</\1>"
    return set(NAME.findall(re.sub(controls, "", content, flags=re.DOTALL)))


def group_titles(html: str) -> list[str]:
    return [Page(title).text.strip() for title in re.findall(r'rowgroup">(.*?)</th>', html, re.DOTALL)]


def rail_titles(html: str) -> list[str]:
    return re.findall(r'class="side__title"[^>]*>([^<]+)', html)


@READS
@pytest.mark.parametrize(
    ("text", "expected", "note"),
    [
        ("env=prod", {"kafka-a", "solr-a"}, ""),
        ("env = prod team in (pay, find)", {"kafka-a", "solr-a"}, ""),
        ("KAFKA env=prod", {"kafka-a"}, ""),
        ("env!=*", {"bare-a"}, ""),
        ("{env=prod, team=pay} or cluster=solr-b", {"kafka-a", "solr-b"}, ""),
        ("kafka-*, bare-a", {"kafka-a", "kafka-b", "bare-a"}, ""),
        ("solr *-b", {"solr-b"}, ""),
        ("*-a solr", set(), "Invalid selector: write words before a pattern"),
        ("env=prd", set(), "did you mean prod?"),
        ("zone=eu", set(), "no cluster has the tag zone"),
        ("env=", set(), "Invalid selector: a value of env is missing"),
        ("kafka, env=prod", set(), "Invalid selector: kafka may be a name"),
        ("kafka or env=prod", set(), "Invalid selector: kafka may be a name"),
        ("pay", set(), ""),  # or existing links would show more as soon as clusters get tags
    ],
)
async def test_all_pages_and_their_links_agree_on_a_filter(
    lost_site: Site, text: str, expected: set[str], note: str
) -> None:
    query = urlencode({"q": text})
    for page in PAGES:
        html = await lost_site.text(page + query)
        assert shown(html.partition("Recent activity")[0]) == expected, page  # words don't filter that
        assert note in unescape(html) if note else "the selector" not in html, page

        links = (await share(lost_site.client, [page + query]))[page + query]
        assert links, page
        for link in links:
            assert shown(await lost_site.text(link)) == expected, page

    is_invalid = note.startswith("Invalid")
    answer = await lost_site.text(f"/api/v1/uptime?{query}", 400 if is_invalid else 200)
    assert set(NAME.findall(answer)) == expected


@pytest.mark.parametrize(
    ("text", "narrowed"),
    [
        ("", "env=prod"),
        ("Kafka ", "Kafka env=prod"),
        ("kafka team=a", "kafka team=a, env=prod"),
        ("env=prod", "env=prod"),
        ("eu kafka-*, solr-a", "eu cluster in (kafka-*, solr-a), env=prod"),
        ("env in (prod, qa), team=a", "team=a, env=prod"),
        ("team=a or team=b or env=qa", "{team=a, env=prod} or {team=b, env=prod}"),
        ("kafka team=", "kafka env=prod"),
    ],
)
def test_a_click_on_a_tag_narrows_the_filter(text: str, narrowed: str) -> None:
    assert narrow_by_tag(text, "env", "prod") == narrowed


async def test_the_chosen_grouping_applies_to_overview_and_sidebar_and_follows_the_tags(site: Site) -> None:
    page = await site.text("/")
    assert group_titles(page) == rail_titles(page) == ["env=prod", "env=staging", "Other"]
    page = await site.text("/?group=tag:team")
    assert group_titles(page) == rail_titles(page) == ["team=find", "team=pay", "Other"]
    wall = await site.text("/?view=wall&group=tag:team")
    assert re.findall(r'id="cell-([^"]+)"', wall) == ["solr-a", "solr-b", "kafka-a", "kafka-b", "bare-a"]

    page = await site.text("/clusters/kafka-a")
    assert rail_titles(page) == ["team=find", "team=pay", "Other"]
    assert "/?q=team%3Dpay" in Page(page).attribute("href")
    async with site.client.ws_connect(*sockets_of([page])) as viewer:
        await message_with(viewer, 'id="side-nav"', "team=find")
        set_tags(site, {"kafka-a": "team=new"})
        await message_with(viewer, 'id="available"', "team=new")
    assert group_titles(await site.text("/")) == ["team=find", "team=new", "team=pay", "Other"]
    assert set(NAME.findall(await site.text("/go?q=team=find", headers={"HX-Request": "true"}))) == {"solr-a", "solr-b"}
    assert "Invalid tag" in await site.text("/?tag=env", 400)

    set_tags(site, dict.fromkeys(TAGS, ""))
    page = await site.text("/")
    assert group_titles(page) == rail_titles(page) == []
    assert 'id="find"' not in page


@pytest.mark.gate
async def test_many_clusters_are_summarised_by_tag_and_lost_together_by_tag(site: Site) -> None:
    names = [f"zk{number}" for number in range(10)]
    add_connected(site, *names)
    set_tags(site, {name: f"env=prod, rack=r{number // 3}" for number, name in enumerate(names)})
    assert re.findall(r'group__name">([^<]+)', await site.text("/?view=wall")) == ["prod", "staging", "Other"]
    assert group_titles(await site.text("/?group=label"))[:3] == ["bare", "kafka", "solr"]

    await lose(site, *names[:3])
    await site.settled()
    for page in ("/?group=tag:env", "/alerts", "/timeline"):
        html = await site.text(page)
        assert "3 clusters at once, all with env=prod, rack=r0" in Page(html).text, page
    summary = html.partition('id="side-groups"')[2].partition("</ul>")[0]
    assert Page(summary).attribute("href") == ["/?q=env%3Dprod", "/?q=env%3Dstaging", "/?q=env%21%3D%2A"]
    assert re.findall(r"(\d+)</span>[^:]*: (\w+)", summary) == [
        ("12", "unreachable"),
        ("2", "healthy"),
        ("1", "healthy"),
    ]


async def test_links_follow_only_trusted_tags_and_suggest_no_others(site: Site) -> None:
    await lose(site, "kafka-a", "kafka-b", "bare-a")
    urls = [f"{page}q=env%3Dprod" for page in PAGES]
    links = [live for live, *_ in (await share(site.client, urls)).values()]
    set_tags(site, {"bare-a": "env=prod"}, is_trusted=False)
    set_tags(site, {"kafka-a": "env=dev", "kafka-b": "env=prod"})
    await site.settled()

    for url, link in zip(urls, links, strict=True):
        assert shown(await site.text(url)) - {"solr-a"} == {"kafka-b", "bare-a"}, url
        assert shown(await site.text(link)) - {"solr-a"} == {"kafka-b"}, url
    for link, *_ in (await share(site.client, [f"{page}q=env%3Dstagin" for page in PAGES])).values():
        assert "staging" not in await site.text(link)


async def test_readers_see_only_the_tags_of_their_clusters(tmp_path: Path) -> None:
    grants = (
        GrantConfig("admins", role="admin", users=("root",)),
        GrantConfig("kafka", role="viewer", users=("ada",), clusters=("kafka-*",)),
    )
    access = replace(by_password(tmp_path, user("root"), user("ada")), grants=grants)
    async with (
        running_site(tmp_path, *TAGS, access=access) as site,
        browser(site, "root") as root,
        browser(site, "ada") as ada,
    ):
        set_tags(site, TAGS | {"solr-a": "env=secret1, secret2=x"})
        team_view = await share_team_view(root, "kafka-a", "kafka-b")
        for path in ("/", "/?view=wall", "/?q=env%3Dsecret", "/?q=secret%3Dx", "/timeline/uptime", "/go?q=solr+secret"):
            async with root.get(path) as response:
                assert re.search(r"secret\d|solr-a", await response.text()), path
            for url in (path, team_view + path):
                async with ada.get(url) as response:
                    assert response.status == 200, url
                    assert not re.search(r"secret\d|solr-a", await response.text()), url

        async with ada.get(f"{team_view}/?q=kafka&tag=env%3Dprod") as response:
            assert (response.url.path, dict(response.url.query)) == (f"{team_view}/", {"q": "kafka env=prod"})
            assert shown(await response.text()) == {"kafka-a"}


@pytest.mark.parametrize(
    ("tags", "shown_count"),
    [("", 0), ("region=eu, team=browse", 2), ("region=eu, team=browse, a=b", 1), (f"a={'b' * 40}, c=d", 1)],
)
def test_row_shows_the_tags_that_fit(tags, shown_count):
    assert count_fitting_tags(parse_tags(tags)) == shown_count


async def test_row_counts_its_other_tags(site):
    set_tags(site, {"bare-a": "region=europe-west, team=payments, tier=1"})
    cell = (await site.text("/")).partition('title="region=europe-west, team=payments, tier=1">')[2]
    assert Page(cell.partition("</div>")[0]).text.split() == ["region=europe-west", "+2"]
