"""A cluster's page says why the cluster is slow."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from tests.support.builders.probe_rounds import EVERY_MS, SERVERS, rounds
from tests.support.fakes.scripted_server import Wire, scripted_server
from tests.support.until import until
from tests.support.website.api import fits_document
from tests.support.website.html import Page
from tests.support.website.site import READS, Site, running_site
from zkdash.alerts.wording import build_wording_from_rule
from zkdash.common.clock import now_ms
from zkdash.config.rules import RuleConfig, RulesConfig
from zkdash.ensemble.samples import Sample
from zkdash.features.slowness.pages import SLOWNESS
from zkdash.features.znodes.usage import UsageQuery
from zkdash.znodes.usage import UsageJob
from zkdash.zookeeper.admin import CommandTarget, Members, PathLoad
from zkdash.zookeeper.admin.stats import parse_mntr

pytestmark = READS


@pytest.fixture(scope="module")
async def site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("site")) as running:
        yield running


def rounds_of(cluster: str, number: int, began: int, **rates: float) -> list[list[Sample]]:
    return [[replace(sample, cluster=cluster) for sample in samples] for samples in rounds(number, began, **rates)]


async def page_after(site: Site, expected: str, *samples: list[Sample]) -> str:
    """Publish rounds of samples, and return the text of their cluster's page as soon as it contains something."""
    for of_round in samples:
        site.platform.ensemble.told(*of_round)
    cluster = samples[0][0].cluster
    texts: list[str] = []

    async def shown() -> Any:
        texts[:] = [Page(await site.text(f"/clusters/{cluster}")).text]
        return expected in texts[0]

    await until(shown, what=f"“{expected}” on the page")
    return texts[0]


async def write_history(site: Site, cluster: str) -> None:
    """Let the servers have had 33 requests per second."""
    for samples in rounds_of(cluster, 8, now_ms() - 1_800_000, packets_received=33.0):
        site.platform.history.record(samples)
    await site.platform.history.stop()  # which writes the samples at once
    await site.platform.history.start()


@pytest.mark.main_way
async def test_slow_disk_is_explained(site: Site, cluster: str) -> None:
    disk = {"sum_fsynctime": 900.0, "cnt_fsynctime": 20.0, "sum_quorum_ack_latency": 960.0}

    text = await page_after(
        site,
        "fsync is taking",
        *rounds_of(cluster, 4, now_ms() - 60_000, **disk, cnt_quorum_ack_latency=20.0, packets_received=30.0),
    )

    assert "Slow disks on zk1:2181, zk2:2181 and zk3:2181: fsync is taking 45 ms" in text
    assert "every write is waiting 48 ms" in text
    assert "Next step: check what else is writing to the dataLogDir disk." in text
    assert "Busiest clients" not in text, "they don't make the disk slow"

    site.platform.ensemble.told(*(Sample(cluster, server, now_ms(), ok=False) for server in SERVERS))

    async def gone() -> Any:
        return "fsync is taking" not in await site.text(f"/clusters/{cluster}")

    await until(gone, what="no old cause while no server answers")


async def test_unusual_load_is_compared_with_the_history(site: Site, cluster: str) -> None:
    await write_history(site, cluster)
    load = {"packets_received": 2081.0, "cnt_readlatency": 2080.0, "cnt_updatelatency": 1.0}

    text = await page_after(site, "reads/s", *rounds_of(cluster, 4, now_ms() - 60_000, **load))

    assert "is receiving 2,081 reads/s (server baseline: 33 requests/s)" in text
    assert "who owns it. Busiest clients" in " ".join(text.split())


async def test_slow_disks_come_before_a_load_and_neither_is_folded(site: Site, cluster: str) -> None:
    await write_history(site, cluster)
    disk = {"sum_fsynctime": 900.0, "cnt_fsynctime": 20.0}
    acks = {"sum_quorum_ack_latency": 960.0, "cnt_quorum_ack_latency": 20.0}
    load = {"packets_received": 8000.0, "cnt_readlatency": 8000.0}

    text = await page_after(site, "reads/s", *rounds_of(cluster, 4, now_ms() - 60_000, **disk, **acks, **load))

    assert text.index("Slow disks on") < text.index("reads/s")
    assert "other finding" not in text


async def test_load_that_has_ended_is_no_cause_any_more(site: Site, cluster: str) -> None:
    await write_history(site, cluster)
    heard = Explanations(site, cluster)
    requests = [0, 30_000, 60_000, 90_000, 120_000, 120_500, 121_000]

    for number, (samples, received) in enumerate(
        zip(rounds_of(cluster, 7, now_ms() - 120_000), requests, strict=True), 1
    ):
        site.platform.ensemble.told(*(replace(one, metrics={"packets_received": received}) for one in samples))
        await until(lambda number=number: len(heard.causes) == number, what="an explanation")

    assert [SERVERS[0] in (causes or {}) for causes in heard.causes] == [False] + [True] * 4 + [False] * 2


@pytest.mark.parametrize(("requests_per_s", "is_parsed"), [(3.0, False), (2081.0, True)])
async def test_load_by_path_is_only_parsed_with_load(
    site: Site, cluster: str, requests_per_s: float, is_parsed: bool
) -> None:
    paths = parse_mntr(b"zk_server_state\tleader\nzk_cnt_app_read_per_namespace\t10\n").paths
    heard = Explanations(site, cluster)

    for number, samples in enumerate(rounds_of(cluster, 4, now_ms() - 60_000, packets_received=requests_per_s), 1):
        site.platform.ensemble.told(*(replace(sample, paths=paths) for sample in samples))
        await until(lambda number=number: len(heard.causes) == number, what="an explanation")

    assert (paths._loads is not None) == is_parsed


async def test_single_write_that_took_long_is_no_slow_disk(site: Site, cluster: str) -> None:
    """It makes the average of a minute high if hardly anybody writes."""
    heard = Explanations(site, cluster)

    for number, samples in enumerate(
        rounds_of(cluster, 8, now_ms() - 120_000, cnt_fsynctime=1.0, packets_received=3.0), 1
    ):
        took_ms = {"sum_fsynctime": 15.0 * number + (1900 if number > 5 else 0)}
        site.platform.ensemble.told(*(replace(one, metrics={**one.metrics, **took_ms}) for one in samples))
        await until(lambda number=number: len(heard.causes) == number, what="an explanation")

    assert not any(heard.causes)


async def test_client_behind_a_load_is_named(site: Site, cluster: str, monkeypatch) -> None:
    answers = 0

    async def talk(wire: Wire) -> None:
        nonlocal answers
        await wire.reader.readexactly(4)
        answers += 1
        lines = (
            f" /10.0.0.7:1[1](queued=0,recved={answers * 9000},sid=0x1)\n /10.0.0.8:1[1](queued=0,recved=5,sid=0x2)\n"
        )
        wire.writer.write(lines.encode())

    async with scripted_server(talk) as server:
        await write_history(site, cluster)
        target = CommandTarget(SERVERS[0], "127.0.0.1", server.port, "127.0.0.1")
        site[cluster].members = Members((target,))
        monkeypatch.setattr("zkdash.features.slowness.service.CLIENT_COUNT_DURATION_S", 0.05)
        load = {"packets_received": 2081.0, "cnt_readlatency": 2080.0, "cnt_updatelatency": 1.0}

        text = await page_after(site, "10.0.0.7 is sending", *rounds_of(cluster, 4, now_ms() - 60_000, **load))

        assert "reads/s to zk1:2181 (server baseline: 33 requests/s)" in text


async def test_nothing_is_reported_when_nothing_is_wrong(site: Site, cluster: str) -> None:
    for samples in rounds_of(
        cluster, 4, now_ms() - 60_000, packets_received=90.0, sum_fsynctime=30.0, cnt_fsynctime=20.0
    ):
        site.platform.ensemble.told(*samples)

    assert 'aria-label="Why it\'s slow"' not in await site.text(f"/clusters/{cluster}")


class Explanations:
    """Collects the published causes of a cluster."""

    def __init__(self, site: Site, cluster: str) -> None:
        self.causes: list[Any] = []
        self._cluster = cluster
        site.bus.PubSub.subscribe("Slowness.explained!", self._hear)

    def _hear(self, _message: str, cluster: str, causes: Any) -> None:
        if cluster == self._cluster:
            self.causes.append(causes)


async def test_slowness_is_only_ruled_out_after_enough_samples(site: Site, cluster: str) -> None:
    heard = Explanations(site, cluster)

    for number, samples in enumerate(rounds_of(cluster, 4, now_ms() - 60_000, packets_received=33.0), 1):
        site.platform.ensemble.told(*samples)
        await until(lambda number=number: len(heard.causes) == number, what="an explanation")

    assert heard.causes == [None, None, None, {}]


async def test_rates_are_not_counted_across_a_clock_change(tmp_path: Path) -> None:
    async with running_site(tmp_path, "a") as site:
        heard = Explanations(site, "a")
        assert site.client.server is not None
        clock = site.client.server.app[SLOWNESS]._clock_watch  # type: ignore[attr-defined]  # aiohttp's TestServer has it
        for number, samples in enumerate(rounds(8, now_ms() - 120_000, packets_received=33.0), 1):
            if number == 5:
                clock._offset_ms += 40_000  # as if the clock had been set back since then
            site.platform.ensemble.told(*samples)
            await until(lambda number=number: len(heard.causes) == number, what="an explanation")
        assert heard.causes == [None, None, None, {}] * 2


async def test_pauses_are_over_after_several_rounds_without_any(site: Site, cluster: str) -> None:
    """Regular pauses may miss all probes of a round."""
    late = [3, 3, 3, 3, 0, 0, 0, 1, 0, 0, 0, 0, 0]
    heard = Explanations(site, cluster)

    for number, samples in enumerate(rounds_of(cluster, len(late), now_ms() - 600_000, packets_received=33.0)):
        for probe in range(8):
            for sample in samples:
                took_ms = 150.0 if sample.server == SERVERS[1] and probe < late[number] else 2.0
                at = sample.at - EVERY_MS + 1800 * (probe + 1)
                site.platform.ensemble.told(replace(sample, at=at, full=False, took_ms=took_ms))
        site.platform.ensemble.told(*samples)
        await until(lambda number=number: len(heard.causes) == number + 1, what="an explanation")

    assert [SERVERS[1] in (causes or {}) for causes in heard.causes] == [False] * 3 + [True] * 8 + [False] * 2


async def test_late_answers_are_compared_at_the_same_time(site: Site, cluster: str) -> None:
    """zkdash was busy when it started, and had found only one of the servers by then."""
    heard = Explanations(site, cluster)

    for number, samples in enumerate(rounds_of(cluster, 5, now_ms() - 120_000, packets_received=33.0)):
        known = samples[: 1 if number < 2 else 3]
        for probe in range(10):
            at = samples[0].at - EVERY_MS + 1400 * (probe + 1)
            took_ms = 150.0 if number == 1 and probe % 2 else 2.0
            site.platform.ensemble.told(*(replace(one, at=at, full=False, took_ms=took_ms) for one in known))
        site.platform.ensemble.told(*known)
        await until(lambda number=number: len(heard.causes) == number + 1, what="an explanation")

    assert not any(heard.causes)


async def test_usage_shows_reads_of_all_servers_and_the_writes_that_each_counts(site: Site, cluster: str) -> None:
    for step, samples in enumerate(rounds_of(cluster, 2, now_ms() - 60_000, packets_received=1.0)):
        paths = {"/kafka": PathLoad(30.0 * step, 45.0 * step)}
        site.platform.ensemble.told(*(replace(sample, paths=paths) for sample in samples))

    loads = await site.find(SLOWNESS).measure_path_loads(cluster)
    assert loads == {"/kafka": PathLoad(6, 3)}

    reader: Any = SimpleNamespace(name=cluster, frontier=lambda root, data: None)
    job = UsageJob(reader, "/")
    job.usage.add_znode("/kafka", 5, 0, ephemeral=False)
    table = Page(UsageQuery(reader, load_by_path=loads).render_elements(job)["found"]).text

    assert re.search(r"Reads/s \(1 min\)\s*Writes/s \(1 min\)", table)
    assert re.search(r"/?kafka\s*5\s*1\s*0\s*6.0\s*3.0", table), table
    assert "Reads/s" not in UsageQuery(reader).render_elements(job)["found"]


async def test_cluster_that_is_not_slow_has_no_causes_in_the_api(site: Site, cluster: str) -> None:
    answer = await fits_document(site, f"/api/v1/clusters/{cluster}/slowness")

    assert answer["causes"] == []
    assert "Slowness causes: not enough probes yet." in answer["not_checked"]
    await fits_document(site, "/api/v1/clusters/nope/slowness", 404)


async def test_flood_that_began_before_zkdash_started_is_still_unusual(site: Site, cluster: str) -> None:
    for samples in rounds_of(cluster, 40, now_ms() - 1_200_000, packets_received=2081.0):
        site.platform.history.record(samples)
    await write_history(site, cluster)

    text = await page_after(site, "is receiving", *rounds_of(cluster, 4, now_ms() - 60_000, packets_received=2081.0))

    assert "is receiving 2,081 requests/s (server baseline: 33 requests/s)" in text


async def test_load_without_a_history_is_not_ruled_out(tmp_path: Path) -> None:
    async with running_site(tmp_path, "a") as site:
        heard = Explanations(site, "a")
        await site.platform.history.stop()
        for number, samples in enumerate(rounds(4, now_ms() - 60_000, packets_received=2081.0), 1):
            site.platform.ensemble.told(*samples)
            await until(lambda number=number: len(heard.causes) == number, what="an explanation")
        assert heard.causes == [None] * 4
        assert "no baseline yet" in await site.text("/api/v1/clusters/a/slowness")


@pytest.mark.gate
async def test_rule_about_fsync_says_what_the_page_says(tmp_path: Path) -> None:
    async with running_site(tmp_path, "a") as site:
        site.platform.config = replace(site.platform.config, rules=RulesConfig({"fsync": RuleConfig(100.0)}, {}))
        quick = rounds(6, now_ms() - 75_000, packets_received=30.0, cnt_fsynctime=20.0, sum_fsynctime=20.0)
        slow = rounds(6, now_ms() - 75_000, packets_received=30.0, cnt_fsynctime=20.0, sum_fsynctime=900.0)
        samples = [[*of_quick[:2], of_slow[2]] for of_quick, of_slow in zip(quick, slow, strict=True)]
        await page_after(site, "clients aren't affected", *samples[:4])
        await page_after(site, "clients aren't affected", *samples[4:])

        (incident,) = await until(site.platform.alerts.incidents, what="an incident")
        assert "clients aren't affected" in incident.reason
        assert "if there is no quorum of faster servers" in build_wording_from_rule(incident).affected


@pytest.mark.gate
async def test_stall_is_shown_instead_of_an_average_and_recorded_at_once(tmp_path: Path) -> None:
    async with running_site(tmp_path, "a") as site:
        site.platform.config = replace(site.platform.config, rules=RulesConfig({"disk-stall": RuleConfig()}, {}))
        *calm, (leader, *followers) = rounds(2, now_ms() - 15_000, packets_received=30.0, cnt_fsynctime=3.0)
        stalled = replace(leader, metrics={**leader.metrics, "sum_fsynctime": 5100.0, "max_fsynctime": 5000.0})
        text = await page_after(site, "a single fsync took up to 5 s", *calm, [stalled, *followers])
        assert "on average" not in text

        site.platform.ensemble.told(replace(leader, full=False))
        (incident,) = await until(site.platform.alerts.incidents, what="an incident")
        assert (incident.rule, incident.subject) == ("disk-stall", SERVERS[0])


@pytest.mark.gate
async def test_client_that_keeps_losing_its_connection_is_shown(site: Site, cluster: str) -> None:
    samples = rounds_of(cluster, 4, now_ms() - 60_000, packets_received=30.0, connection_revalidate_count=0.2)

    text = await page_after(site, "A client keeps losing its connection", *samples)

    assert "-Djute.maxbuffer" in text
