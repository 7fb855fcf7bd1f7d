"""Metrics of servers, and that the rules and dashboards in etc/ use only existing ones."""

from __future__ import annotations

import asyncio
import json
import re
import shutil
import subprocess
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families

from tests.support.builders.verdicts import NOW, view_of
from tests.support.deadlines import patience_s
from tests.support.fakes.ensembles import HEALTHY, dead, serving
from tests.support.services.stores import sqlite_store
from tests.support.website.site import READS, Site, config_of, running_site
from zkdash.common.clock import now_ms
from zkdash.ensemble.samples import ServerRole
from zkdash.features.metrics.families import MAX_SAMPLE_AGE_MS, METRIC_KINDS, build_server_families
from zkdash.store import Store
from zkdash.store.server_history import add_state_changes
from zkdash.zookeeper.admin import Command, CommandFailure, FailureReason
from zkdash.zookeeper.states import CheckStatus, WriteStatus

ROOT = Path(__file__).parents[3]
RULES = ROOT / "etc/prometheus/zkdash.rules.yml"
DASHBOARD = ROOT / "etc/grafana/zkdash.json"
EVERYTHING = {kind.sources[0]: 4000.0 for kind in METRIC_KINDS.values() if kind.sources}
UP = "zkdash_server_up"
NAME = re.compile(r"\bzkdash_[a-z_]+")


@pytest.fixture(scope="module")
async def site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("site")) as running:
        yield running


@pytest.fixture
def promtool() -> str:
    promtool = shutil.which("promtool")
    if promtool is None:
        pytest.skip("there is no promtool here: it is in Debian's package prometheus")
    return promtool


def tell(site: Site, cluster: str, *, at: int | None = None) -> None:
    """Publish complete samples of two servers, one of them the leader."""
    leader = serving("zk1:2181", ServerRole.LEADER, at=at, cluster=cluster, **EVERYTHING)
    follower = serving("zk2:2181", at=at, cluster=cluster, **EVERYTHING)
    site.platform.ensemble.told(leader, follower)
    site.platform.ensemble.judged(cluster, replace(HEALTHY, may_fail=1, servers=2, serving=2))


async def samples(site: Site) -> dict[tuple[str, ...], float]:
    """Return {(name, label value, …): value}, with the label values sorted by label name."""
    return {
        (sample.name, *(sample.labels[key] for key in sorted(sample.labels))): sample.value
        for family in text_string_to_metric_families(await site.text("/metrics"))
        for sample in family.samples
    }


@READS
async def test_every_server_has_its_metrics_in_base_units(site: Site, cluster: str) -> None:
    tell(site, cluster)

    values = await samples(site)

    assert values["zkdash_server_up", cluster, "zk1:2181"] == 1
    assert values["zkdash_server_role", cluster, "leader", "zk1:2181"] == 1
    assert values["zkdash_server_role", cluster, "leader", "zk2:2181"] == 0
    assert values["zkdash_server_latency_average_seconds", cluster, "zk2:2181"] == 4
    assert values["zkdash_server_fsync_seconds_total", cluster, "zk2:2181"] == 4
    assert values["zkdash_server_packets_received_total", cluster, "zk2:2181"] == 4000
    assert values["zkdash_cluster_may_fail", cluster] == 1
    assert values["zkdash_cluster_health", cluster, "healthy"] == 1
    assert values["zkdash_server_history_trouble",] == 0


@pytest.mark.parametrize(("known", "is_up"), [("", 0), ("zk3 isn't configured", None)])
def test_server_that_never_responded_is_only_down_as_a_missing_voter(known: str, is_up: int | None) -> None:
    up = next(build_server_families([view_of("leader, follower, not reachable", known)], NOW, ()))
    assert {sample.labels["server"]: sample.value for sample in up.samples}.get("zk3:2181") == is_up


async def test_servers_that_were_reached_before_a_restart_stay_down(tmp_path: Path) -> None:
    store = Store(sqlite_store(tmp_path))
    await store.open()
    was = {"at": 1, "restarted": False, "version": "", "why": "", "cluster": "a"}
    states = [("zk1:2181", "leader"), ("zk1:2181", "down"), ("zk2:2181", "follower"), ("old:2181", "follower")]
    states += [("old:2181", "not probed"), ("zk3:2181", "not reachable")]
    async with store.begin() as connection:
        await add_state_changes(connection, [was | {"server": server, "now": now} for server, now in states])
    await store.close()
    async with running_site(tmp_path, "a") as site:
        refusal = CommandFailure("zk1:2181", Command.SRVR, FailureReason.NEVER_REACHED, "connection refused")
        site.platform.ensemble.told(replace(dead("zk1:2181"), refusal=refusal))
        async with asyncio.timeout(patience_s()):
            while not (up := {key[2]: value for key, value in (await samples(site)).items() if key[0] == UP}):
                pass
        assert up == {"zk1:2181": 0, "zk2:2181": 0}


@READS
async def test_a_server_that_was_not_probed_for_long_disappears(site: Site, cluster: str) -> None:
    tell(site, cluster, at=now_ms() - MAX_SAMPLE_AGE_MS - 1000)

    assert not [key for key in await samples(site) if cluster in key and "zk1:2181" in key]


@READS
async def test_unknown_server_metrics_are_omitted(site: Site, cluster: str) -> None:
    site.platform.ensemble.told(replace(serving("zk1:2181", cluster=cluster), metrics={}, uptime_ms=None, zxid=None))

    found = {key[0] for key in await samples(site) if cluster in key and "zk1:2181" in key}

    assert found == {"zkdash_server_up", "zkdash_server_role", "zkdash_server_probe_seconds"}


@READS
async def test_dashboard_and_alert_rules_use_existing_metrics(site: Site, cluster: str) -> None:
    site[cluster].drop()
    site[cluster].writes = WriteStatus(CheckStatus().confirmed(now_ms(), 4.0), CheckStatus().confirmed(now_ms(), 6.0))
    tell(site, cluster)

    there = {key[0] for key in await samples(site)}
    panels = json.loads(DASHBOARD.read_text())["panels"]
    asked = {name for panel in panels for target in panel["targets"] for name in NAME.findall(target["expr"])}
    asked |= {name for line in RULES.read_text().split("\n") if "expr:" in line for name in NAME.findall(line)}

    assert len(asked) > 20
    assert asked <= there


@READS
async def test_start_can_be_told_from_a_loss(site: Site) -> None:
    cluster = "starting"
    site.add(config_of(cluster))
    starting = await samples(site)
    site[cluster].time_out()
    never_connected = await samples(site)

    assert [starting["zkdash_cluster_state", cluster, state] for state in ("CONNECTED", "SUSPENDED", "LOST")] == [0] * 3
    assert never_connected["zkdash_cluster_state", cluster, "LOST"] == 1
    assert starting["zkdash_cluster_status", cluster, "connecting"] == 1
    assert never_connected["zkdash_cluster_status", cluster, "connecting"] == 0

    await site.settled()
    site.add(config_of(cluster))
    assert (await samples(site))["zkdash_cluster_state", cluster, "LOST"] == 1, "connecting anew ends no outage"


@READS
async def test_status_and_impact_follow_the_cluster(site: Site, cluster: str) -> None:
    site[cluster].connect()
    healthy = await samples(site)
    site[cluster].drop()
    site[cluster].time_out()
    lost = await samples(site)

    assert healthy["zkdash_cluster_status", cluster, "ok"] == healthy["zkdash_cluster_impact", cluster, "none"] == 1
    assert lost["zkdash_cluster_status", cluster, "ok"] == lost["zkdash_cluster_impact", cluster, "none"] == 0
    assert (
        lost["zkdash_cluster_status", cluster, "critical"] == lost["zkdash_cluster_impact", cluster, "unavailable"] == 1
    )


@READS
async def test_promtool_finds_nothing_wrong_with_the_answer(site: Site, cluster: str, promtool: str) -> None:
    tell(site, cluster)
    site.add(config_of("one", tags=(("env", "prod"),)), config_of("other", tags=(("cost.center", "Zürich/7"),)))

    text = await site.text("/metrics")
    site.remove("one")
    site.remove("other")
    assert 'tag_cost_center="Zürich/7"' in text
    done = await asyncio.to_thread(
        subprocess.run, [promtool, "check", "metrics"], input=text, capture_output=True, text=True, check=False
    )

    said = [line for line in done.stderr.split("\n") if line.startswith("zkdash_")]
    assert said == []
    assert "error" not in done.stderr


def test_every_range_has_several_samples_with_one_scrape_a_minute() -> None:
    assert set(re.findall(r"\[(\d+\w+)\]", RULES.read_text())) == {"5m"}

    # Grafana makes $__rate_interval four times a query's interval, for which it would otherwise assume 15 s.
    targets = [target for panel in json.loads(DASHBOARD.read_text())["panels"] for target in panel["targets"]]
    assert {target.get("interval") for target in targets if "[" in target["expr"]} == {"1m"}


def test_promtool_accepts_the_alert_rules(promtool: str) -> None:
    subprocess.run([promtool, "check", "rules", RULES], check=True, capture_output=True)


def test_the_alert_rules_fire_when_they_should_and_only_then(promtool: str) -> None:
    test = ROOT / "tests/data/zkdash.rules.test.yml"
    done = subprocess.run([promtool, "test", "rules", test], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
