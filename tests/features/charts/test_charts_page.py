"""The charts across clusters: their figures, who is drawn, and what readers of links get."""

from __future__ import annotations

import json
import re
from itertools import product
from statistics import fmean

import pytest

from tests.support.builders.samples import delete_blocks_of_whole_clusters, sample
from tests.support.until import until
from tests.support.website.charted import SERVERS, SINCE, UNTIL, between, read_legend, record_history
from tests.support.website.fleet import lose, set_tags
from tests.support.website.html import Page
from tests.support.website.people import Door, person
from tests.support.website.share_links import share
from tests.support.website.site import READS, running_site
from tests.support.website.team_views import team_form
from zkdash.access.permissions import Role
from zkdash.common.clock import now_ms
from zkdash.common.spans import DAY_MS, HOUR_MS
from zkdash.features.charts.address import CHARTS
from zkdash.features.clusters.chart_panel import Band
from zkdash.web.core.query import format_datetime_local

NAMES = [f"c{size}" for size in range(1, 9)]
URL = f"/charts?{between()}"


@pytest.fixture(scope="module")
async def shared_site(tmp_path_factory):
    """The figures of c1 to c8 grow with their numbers. c2 and c8 only allow srvr."""
    async with running_site(tmp_path_factory.mktemp("site"), *NAMES) as site:
        for size, name in enumerate(NAMES, 1):
            await record_history(site, name, size, has_only_srvr=size in (2, 8))
        set_tags(site, {"c1": "env=prod", "c3": "env=prod"})
        yield site


@pytest.fixture
async def own_site(tmp_path):
    async with running_site(tmp_path, "a", "b", "zqout") as site:
        for name, size in (("a", 1), ("b", 2), ("zqout", 900)):
            await record_history(site, name, size)
        yield site


def to_number(text):
    return float(re.match(r"[\d,.]+", text)[0].replace(",", ""))


def combine_own_series(answer, metric):
    """Return the average and the peak of a cluster, from the points that its own charts draw for each server."""
    combine = sum if metric in ("packets_received", "num_alive_connections") else max
    servers = [series for series in answer["series"] if series["metric"] == metric]

    def combine_servers(column):
        points = zip(*(series.get(column) or series["avg"] for series in servers), strict=True)
        return [combine(known) for point in points if (known := [value for value in point if value is not None])]

    return fmean(combine_servers("avg")), max(combine_servers("max"))  # its servers have their peaks together


@pytest.mark.parametrize(
    "since", [SINCE, UNTIL - 9 * HOUR_MS, UNTIL - 6 * DAY_MS], ids=["samples", "minutes", "quarters"]
)
async def test_figures_equal_those_of_each_clusters_own_charts(own_site, since):
    await own_site.platform.history.run_upkeep()
    page = await own_site.text(f"/charts?{between(since)}")

    for name in ("a", "b", "zqout"):
        own_page = await own_site.text(f"/clusters/{name}/charts?{between(since)}")
        answer = json.loads(await own_site.text(f"/clusters/{name}/series.json?since={since}&until={UNTIL}"))
        for metric, chart in CHARTS.items():
            average, peak = read_legend(page, metric)[name]
            own_average, own_peak = combine_own_series(answer, metric)
            assert peak == chart.format(own_peak), metric
            assert to_number(average) == pytest.approx(to_number(chart.format(own_average)), rel=0.005), metric
            printed = re.search(rf'<p class="chart__figures" id="figures-{metric}".*?</p>', own_page)[0]
            assert Page(printed).line == f"Average {average} Peak {peak}"


async def test_storm_ranks_its_cluster_first_and_is_a_lower_bound_without_the_clusters_blocks(tmp_path):
    async def read_peaks():
        period = between(UNTIL - 9 * DAY_MS)
        legend = read_legend(await site.text(f"/charts?{period}"), "num_alive_connections")
        own_page = await site.text(f"/clusters/c1/charts?{period}&metric=num_alive_connections")
        return [(name, peak) for name, (_, peak) in legend.items()], re.search(
            r"Peak [a-z ]*[\d,]+", Page(own_page).line
        )[0]

    at = UNTIL - 3 * DAY_MS
    samples = [sample(at + 15_000 * step, "zk1:2181", "c2", num_alive_connections=2000) for step in range(60)]
    for step, server in product(range(60), SERVERS):
        samples.append(sample(at + 15_000 * step, server, "c1", num_alive_connections=3000 if step == 9 else 1))

    async with running_site(tmp_path, "c1", "c2") as site:
        site.platform.ensemble.told(*samples[-len(SERVERS) :])
        await site.platform.history._save([(each.cluster, each) for each in samples])
        await site.platform.history.run_upkeep()
        assert await read_peaks() == ([("c1", "9,000"), ("c2", "2,000")], "Peak 9,000")

        await site.platform.store.write(delete_blocks_of_whole_clusters)
        assert await read_peaks() == ([("c1", "at least 3,000"), ("c2", "2,000")], "Peak at least 3,000")


@pytest.mark.main_way
@READS
async def test_same_top_five_are_in_every_chart_and_the_others_are_a_band(shared_site):
    page = await shared_site.text(URL)
    assert "8 clusters" in Page(page).line
    assert read_legend(page, "sync_latency")["c8"][1] == "40 ms"
    assert list(read_legend(page, "znode_count")) == ["c8", "c7", "c6", "c5", "c4", "3 others"]
    assert read_legend(page, "znode_count")["3 others"][1] == "3,082"

    assert list(read_legend(page, "approximate_data_size")) == ["c7", "c6", "c5", "c4", "c8", "2 others"]
    assert read_legend(page, "approximate_data_size")["c8"] == ["Only allows srvr"]
    assert "Without 1 cluster that only allows srvr" in Page(page).line


@READS
async def test_url_keeps_the_ranking_and_the_list_of_the_others(shared_site):
    page = await shared_site.text(f"{URL}&by=approximate_data_size&others=znode_count")
    assert list(read_legend(page, "znode_count")) == ["c7", "c6", "c5", "c4", "c3", "3 others", "c8", "c2", "c1"]
    assert "/charts?by=approximate_data_size&others=znode_count&range=7d" in Page(page).links
    assert any(link.startswith("/clusters/c7/charts?range=own&from=") for link in Page(page).links)


@READS
@pytest.mark.parametrize(("search", "names"), [("env%3Dprod", ["c3", "c1"]), ("C4", ["c4"])])
async def test_filter_is_that_of_the_overview(shared_site, search, names):
    page = await shared_site.text(f"{URL}&q={search}")
    assert list(read_legend(page, "znode_count")) == names
    assert f"{len(names)} of 8 clusters" in Page(page).line


@READS
async def test_stock_servers_lack_only_the_data_size(shared_site):
    page = await shared_site.text(f"{URL}&q=c2")
    assert re.findall(r'class="compared" id="chart-(\w+)"', page) == list(CHARTS)[:-1]
    assert "See data size" in page


@READS
async def test_invalid_parameters_are_explained_and_extreme_ranges_work(shared_site):
    assert "Unknown metric" in await shared_site.text("/charts?by=zzz", 400)
    assert "c8" in read_legend(
        await shared_site.text("/charts?from=1970-01-02T00:00&to=9000-01-01T00:00"), "znode_count"
    )


async def test_clusters_on_the_same_servers_are_one_line_with_one_band_for_an_outage(own_site):
    own_site.platform.clusters.paths = ["a", "b"]
    await lose(own_site, "a", "b")
    url = f"/charts?{between().partition('&to=')[0]}"

    async def list_bands():
        return re.findall(r'data-label="([^":]+):', await own_site.text(url))

    assert await until(list_bands) == ["a, b"]
    assert list(read_legend(await own_site.text(url), "znode_count")) == ["zqout", "a, b"]


async def test_range_without_data_names_the_outage_that_it_lies_in(own_site):
    await lose(own_site, "a")
    url = f"/charts?q=cluster%3Da&range=own&from={format_datetime_local(now_ms() - 1000)}"

    async def names_outage():
        return re.search(r"No data in this time range.*\ba: [^<]*ongoing", await own_site.text(url), re.DOTALL)

    await until(names_outage)


async def test_ongoing_outage_is_named_and_no_maintenance_hides_it(own_site, monkeypatch):
    bands = [
        Band(start=1, end=2, x=0, width=60, label="a: over", is_planned=False),
        Band(start=3, end=None, x=70, width=30, label="a: ongoing", is_planned=False),
        Band(start=4, end=None, x=80, width=20, label="b: maintenance", is_planned=True),
    ]
    monkeypatch.setattr("zkdash.features.charts.pages.list_named_bands", lambda *_, **__: bands)

    page = await own_site.text(f"/charts?{between()}")

    assert re.findall(r'<rect class="chart-band[^"]*" x="(\d+)%"', page)[:3] == ["80", "0", "70"]
    assert re.findall(r">([^<]+)</text>", page.partition("compared__label")[2])[0] == "a: ongoing"


@pytest.mark.parametrize("reader", ["viewer", "live", "fixed", "team"])
async def test_reader_gets_nothing_of_other_clusters(own_site, reader):
    own_site.platform.clusters.paths = ["b", "zqout"]
    await lose(own_site, "zqout")
    url = f"/charts?{between().partition('&to=')[0]}"

    async def has_band():
        return "zqout: " in await own_site.text(url)

    await until(has_band)
    own_site.platform.access = Door(own_site.platform.access)
    own_site.platform.access.person = person(Role.ADMIN)
    if reader == "viewer":
        own_site.platform.access.person = person(Role.VIEWER, clusters=("a", "b"))
    elif reader == "team":
        url = await share(own_site, **team_form("a", "b")) + url
    else:
        url = await share(own_site, f"{url}&q=cluster+in+(a,b)", reader)

    page = await own_site.text(url)
    assert "zqout" not in page
    assert '<rect class="chart-band' not in page
    assert 'id="cluster-count">2 clusters<' in page
    assert list(read_legend(page, "znode_count")) == ["b", "a"]
    assert 'aria-label="From 0 to 4,000"' in page
