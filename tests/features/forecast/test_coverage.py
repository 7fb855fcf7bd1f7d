"""An all-clear of the forecast says what was checked, and a check that can't be made resolves nothing."""

from __future__ import annotations

import json
import re
from dataclasses import replace
from datetime import date
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from tests.support.fakes.ensembles import HEALTHY, dead, serving
from tests.support.website.html import Page
from tests.support.website.site import running_site
from zkdash.common.checks import CheckResult, Outcome
from zkdash.common.clock import now_ms
from zkdash.common.spans import DAY_MS
from zkdash.config.releases import Releases
from zkdash.config.rules import RuleConfig, default_rule_settings
from zkdash.ensemble.facts import ServerConfig
from zkdash.ensemble.samples import Sample, Server
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.features.forecast import coverage, service
from zkdash.features.forecast.checks import (
    GIB,
    MAX_BUFFER,
    MAX_SEQUENCE_NUMBER,
    REPLY_OVERHEAD_BYTES,
    compute_forecasts,
)
from zkdash.features.forecast.coverage import Evidence, ZnodeCount, check_coverage, hide_znode_checks
from zkdash.features.forecast.history import History
from zkdash.features.forecast.rules import BREAKS_SOON, Outlook
from zkdash.features.forecast.service import ForecastService
from zkdash.web.components.checks import find_oldest_count_time
from zkdash.znodes.usage import CrowdedParent
from zkdash.zookeeper.admin import CommandTarget, Members
from zkdash.zookeeper.admin.election_port import NoAnswer

NOW = 2_000_000_000_000
SERVER = "zk1:2181"
NO_RELEASES = Releases(date(2026, 1, 1), {}, ())


def status_of(*samples: Sample) -> EnsembleStatus:
    by_server = {sample.server: sample for sample in samples}
    servers = tuple(Server(name, name.partition(":")[0], 2181) for name in by_server)
    return EnsembleStatus("a", servers, by_server, by_server, HEALTHY)


def results_of(evidence: Evidence) -> dict[str, CheckResult]:
    return {result.check: result for result in check_coverage(evidence)}


EVIDENCE = Evidence(status=status_of(serving(SERVER)), history=History(), now=NOW, disk_limit_bytes=GIB)


@pytest.mark.parametrize(
    ("whole_count", "reason"),
    [
        (None, "haven't been scanned"),
        (ZnodeCount(NOW - 8 * DAY_MS, unread=0), "more than a week old"),
        (ZnodeCount(NOW, unread=1), "couldn't read 1 znode"),
    ],
)
def test_lists_are_only_checked_by_a_recent_count_of_all_znodes(whole_count: ZnodeCount | None, reason: str) -> None:
    assert reason in results_of(replace(EVIDENCE, last_znode_count=whole_count))["list"].reason
    assert results_of(replace(EVIDENCE, last_znode_count=ZnodeCount(NOW, unread=0)))["list"].outcome is Outcome.FINE


def test_checks_of_znodes_are_as_old_as_their_count() -> None:
    results = check_coverage(replace(EVIDENCE, last_znode_count=ZnodeCount(NOW - DAY_MS, unread=0)))
    assert find_oldest_count_time(results) == NOW - DAY_MS
    assert find_oldest_count_time(hide_znode_checks(results)) is None


def test_limited_visitor_learns_nothing_about_hidden_znodes() -> None:
    results = [coverage.LONG_LISTS_CHECK, replace(coverage.LONG_LISTS_CHECK, outcome=Outcome.FINDING, since=1)]
    fine, finding = hide_znode_checks(results)
    assert fine == finding
    assert fine.outcome is Outcome.NOT_CHECKED


def test_server_without_data_is_named() -> None:
    results = results_of(replace(EVIDENCE, status=status_of(serving(SERVER), dead("zk2:2181"))))
    assert results["absent-servers"].reason == "no data from zk2:2181"


def test_disk_above_its_limit_is_a_finding_without_any_history() -> None:
    status = status_of(serving(SERVER, disk_bytes=2.0 * GIB))
    (disk,) = compute_forecasts(status, History(), NO_RELEASES, GIB, NOW)
    assert (disk.check, disk.at) == ("disk", None)
    assert results_of(replace(EVIDENCE, status=status))["disk-growth"].outcome is Outcome.NOT_CHECKED


def test_znode_that_java_clients_refuse_is_named_with_an_option_of_the_jvm() -> None:
    sizes = {"/far": 800_000, "/near": MAX_BUFFER - 257, "/large": MAX_BUFFER - REPLY_OVERHEAD_BYTES + 1}
    found = compute_forecasts(EVIDENCE.status, History(), NO_RELEASES, None, NOW, large_znode_bytes_by_path=sizes)
    assert {each.path: each.text[:19] for each in found} == {
        "/near": "If it grows further",
        "/large": "Java clients (3.6+)",
    }
    assert {each.setting for each in found} == {"-Djute.maxbuffer=4194304"}


def test_used_up_numbers_let_everybody_hold_the_lock() -> None:
    lock = CrowdedParent("/lock", MAX_SEQUENCE_NUMBER, NOW - 300 * DAY_MS, numbered=True, newest_at=NOW)
    (sequence,) = compute_forecasts(EVIDENCE.status, History(), NO_RELEASES, None, NOW, crowded_parents=[lock])
    assert "has overflowed: all clients of a lock here can hold it at once" in sequence.text


NOT_COUNTED = results_of(EVIDENCE)["sequence"]


@pytest.mark.parametrize(
    ("fired", "result", "resolves"),
    [
        ("disk", coverage.DISK_CHECK, True),
        ("disk", coverage.DISK_CHECK.not_checked("no sizes"), False),
        ("disk", coverage.ABSENT_SERVERS_CHECK.not_checked("zk2 is down"), False),
        ("disk", coverage.ALL_FORECASTS_CHECK.not_checked("all are down"), False),
        ("disk", coverage.HEAP_CHECK.not_checked("never possible"), True),
        ("disk", NOT_COUNTED, True),
        ("sequence", NOT_COUNTED, True),  # its parent was counted again
        (None, NOT_COUNTED, False),  # zkdash has restarted
        (None, coverage.SEQUENCE_CHECK.not_checked("an ACL"), True),
    ],
)
def test_rule_resolves_only_if_the_check_that_made_it_fire_was_made(
    fired: str | None, result: CheckResult, resolves: bool
) -> None:
    outlook = Outlook([], NOW, checks=[result], predicted_at_by_check={fired: NOW + DAY_MS} if fired else {})
    settings: RuleConfig = replace(default_rule_settings()["disk-use"], warning=7, critical=None)
    assert BREAKS_SOON.condition(outlook, settings)[""].is_true is (False if resolves else None)


async def test_all_clear_says_what_was_and_was_not_checked(tmp_path: Path) -> None:
    async with running_site(tmp_path, "a") as site:
        site["a"].members = Members(())  # type: ignore[attr-defined]  # nobody can be asked for connections
        assert "Not checked: no metrics from any server" in await site.text("/clusters/a")

        site.platform.ensemble.told(replace(serving(SERVER, disk_bytes=1.0), version="3.99.0"))
        assert "None found by the checks that ran" in await site.text("/clusters/a")

        site.platform.ensemble.told(serving(SERVER, disk_bytes=1.0))
        summary = await site.text("/clusters/a")
        assert ("known CVEs" in summary, "None found by" in summary) == (True, False)
        assert re.search(r"\d+ of \d+ checks ran", summary)
        for path in ("/next", "/clusters/a/next"):
            checked, _, skipped = " ".join(Page(await site.text(path)).text.split()).partition("Not checked")
            assert re.search(r"\d+ of \d+ checks ran", checked)
            assert "Disk usage" in checked
            assert "High child counts" in skipped
        checks = json.loads(await site.text("/api/v1/forecasts"))["checks"]
        assert {one["check"]: one["outcome"] for one in checks}["list"] == "not checked"


async def test_election_port_that_did_not_answer_is_asked_again_soon(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = now_ms()
    expiry = now + DAY_MS
    monkeypatch.setattr(service, "fetch_certificate_expiry", AsyncMock(side_effect=[NoAnswer, expiry, NoAnswer]))
    monkeypatch.setattr(service, "now_ms", lambda: now)
    async with running_site(tmp_path, "a") as site:
        server = CommandTarget(SERVER, "zk1", 2181, "192.0.2.1")
        site["a"].members = Members((server,))  # type: ignore[attr-defined]  # the fake cluster has no members
        site.platform.ensemble.told(serving(SERVER))
        site.platform.ensemble.judged("a", HEALTHY, server_configs={SERVER: ServerConfig(election_port=3888)})
        forecaster = site.service(ForecastService)

        assert [await forecaster.read_certificate_expiries("a") for _ in range(2)] == [{}, {}]
        assert "An election port didn't respond." in Page(await site.text("/clusters/a")).text
        now += 2 * service.PORT_RETRY_DELAY_MS
        assert await forecaster.read_certificate_expiries("a") == {SERVER: expiry}
        now += 2 * service.CERTIFICATE_TTL_MS
        assert await forecaster.read_certificate_expiries("a") == {SERVER: expiry}, (
            "a failure doesn't remove what is known"
        )
