"""The list of what zkdash can and can't see, and the one advice that adds the rest."""

from __future__ import annotations

import json
import re
from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from tests.support.fakes.ensembles import HEALTHY, serving
from tests.support.website.html import Page
from tests.support.website.site import READS, Site, running_site
from zkdash.common.checks import CheckResult, Outcome, carry_over_since
from zkdash.common.clock import now_ms
from zkdash.ensemble.facts import ServerConfig, add_conf_answer
from zkdash.ensemble.samples import ServerRole
from zkdash.ensemble.verdict import NOT_PROBED, EnsembleStatus
from zkdash.features.checks.pages import suggest_whitelist
from zkdash.features.checks.servers import check_servers
from zkdash.web.components.checks import summarize_coverage
from zkdash.zookeeper.admin import (
    Command,
    CommandError,
    CommandFailure,
    CommandTarget,
    FailureReason,
    LateAnswer,
    Members,
    to_command_failure,
)

SERVER = "zk1:2181"
DISK = CheckResult(check="disk", title="Disk", outcome=Outcome.FINE)
ONLY_SRVR = replace(serving(SERVER), metrics={"znode_count": 5.0})


@pytest.fixture(scope="module")
async def site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("site")) as running:
        yield running


def refusal(trouble: FailureReason, reason: str = "") -> CommandFailure:
    return CommandFailure(SERVER, Command.MNTR, trouble, reason)


def test_time_of_a_result_stays_until_its_outcome_changes() -> None:
    first = carry_over_since([DISK.not_checked("no answer")], (), 1)
    second = carry_over_since([DISK.not_checked("refused")], first, 2)
    third = carry_over_since([DISK], second, 3)
    assert [results[0].since for results in (first, second, third)] == [1, 1, 3]
    assert [results[0].has_finding for results in (second, third)] == [None, False]


def test_advice_of_the_api_names_all_missing_words_at_once_and_is_no_line_to_paste() -> None:
    results = [DISK.needs_word(word, [SERVER]) for word in ("dump", "conf", "dump")]
    assert (
        suggest_whitelist(results) == "append srvr,mntr,conf,cons,dump to 4lw.commands.whitelist, unless already listed"
    )
    assert suggest_whitelist([DISK, DISK.not_checked("timed out")]) == ""


@pytest.mark.parametrize(("trouble", "words"), [(FailureReason.NOT_ALLOWED, ("mntr",)), (FailureReason.NONSENSE, ())])
def test_only_a_refusal_is_taken_for_a_setting(trouble: FailureReason, words: tuple[str, ...]) -> None:
    samples = {SERVER: ONLY_SRVR}
    status = EnsembleStatus(
        "a", samples=samples, full_samples=samples, verdict=HEALTHY, refusals={SERVER: (refusal(trouble),)}
    )
    metrics = next(result for result in check_servers(status) if result.check == "metrics")
    assert (metrics.outcome, metrics.missing_words) == (Outcome.NOT_CHECKED, words)


@pytest.mark.parametrize("status", [EnsembleStatus("a"), EnsembleStatus("a", verdict=NOT_PROBED)])
def test_nothing_is_fine_without_probes(status: EnsembleStatus) -> None:
    assert {result.outcome for result in check_servers(status)} == {Outcome.NOT_CHECKED}


@pytest.mark.parametrize(
    ("answer", "disk_bytes", "election_port"),
    [
        (b"dataDir=/a\ndataDirSize=5\ndataLogDir=/a\ndataLogSize=5\nelectionPort=3888\n", 5, 3888),
        (b"dataDir=/a\ndataDirSize=5\ndataLogDir=/b\ndataLogSize=7\nelectionPort=3888|3889\n", 12, 3888),
        (b"dataDir=/a\ndataLogDir=/a\nelectionPort=99999\n", None, None),
        (b"dataDirSize=" + b"9" * 5000 + b"\ndataLogSize=1\n", None, None),
    ],
    ids=["one folder", "two folders", "no sizes", "nonsense"],
)
def test_conf_has_the_sizes_and_the_election_port(answer: bytes, disk_bytes: int, election_port: int) -> None:
    facts = add_conf_answer(ServerConfig(refuses_conf=True), answer)
    assert (facts.disk_bytes, facts.election_port, facts.refuses_conf) == (disk_bytes, election_port, False)


@pytest.mark.main_way
@READS
async def test_summary_and_api_say_why_and_give_one_advice(site: Site, cluster: str) -> None:
    refusals = (refusal(FailureReason.NOT_ALLOWED), refusal(FailureReason.NO_ADMIN_SERVER, "connection refused"))
    site.platform.ensemble.told(replace(ONLY_SRVR, cluster=cluster))
    facts = {SERVER: ServerConfig(refuses_conf=True)}
    site.platform.ensemble.judged(cluster, HEALTHY, refusals={SERVER: refusals}, server_configs=facts)

    text = Page(await site.text(f"/clusters/{cluster}")).text
    answer = json.loads(await site.text(f"/api/v1/clusters/{cluster}/checks"))

    assert answer["advice"].startswith("append srvr,mntr,conf,cons,dump to")
    assert text.count("4lw.commands.whitelist") == 1
    assert f"The command mntr isn't allowed on {SERVER}." in text
    assert "Connection refused. If yours is elsewhere" in text
    assert text.count("admin.enableServer=true") == 1
    disk = next(result for result in answer["checks"] if result["check"] == "disk")
    assert (disk["outcome"], disk["missing_words"]) == ("not checked", ["conf"])
    assert disk["since"] is not None
    restarts = next(result for result in answer["checks"] if result["check"] == "restarts")
    assert (restarts["outcome"], restarts["missing_words"]) == ("not checked", ["mntr"])


def test_check_says_why_admin_server_fails_unless_the_advice_on_commands_does() -> None:
    samples = {SERVER: serving(SERVER, watch_count=1)}
    refusals = {SERVER: (refusal(FailureReason.NO_ADMIN_SERVER, "connection refused"),)}
    status = EnsembleStatus("a", samples=samples, full_samples=samples, verdict=HEALTHY, refusals=refusals)
    digests = next(result for result in check_servers(status) if result.check == "digests")
    assert digests.reason.endswith(": connection refused")
    assert "admin.enableServer=true" in digests.remedy


def test_check_counts_only_for_the_clusters_that_report_it() -> None:
    states, disk = (CheckResult(check=title, title=title, outcome=Outcome.FINE) for title in ("States", "Disk"))
    skipped = CheckResult(check="forecasts", title="Forecasts", outcome=Outcome.NOT_CHECKED, reason="no metrics")
    coverage = summarize_coverage({"up": [disk, states], "down": [states, skipped]}, lambda _cluster: None)

    assert coverage.checked_titles_by_cluster_count == {2: ["States"], 1: ["Disk"]}
    assert coverage.incomplete_cluster_count == 1


@READS
async def test_advice_warns_that_restarting_the_only_server_disconnects_clients(site: Site, cluster: str) -> None:
    site.platform.ensemble.told(replace(ONLY_SRVR, cluster=cluster))
    facts = {SERVER: ServerConfig(refuses_conf=True)}
    site.platform.ensemble.judged(cluster, replace(HEALTHY, standalone=(SERVER,)), server_configs=facts)

    text = Page(await site.text(f"/clusters/{cluster}")).text

    assert "Restart the server. Clients will be disconnected briefly." in text
    assert "rolling restart" not in text


@READS
@pytest.mark.parametrize("may_fail", [0, 1])
async def test_advice_warns_if_a_restart_may_cost_the_quorum(site: Site, cluster: str, may_fail: int) -> None:
    site.platform.ensemble.told(replace(ONLY_SRVR, cluster=cluster))
    facts = {SERVER: ServerConfig(refuses_conf=True)}
    site.platform.ensemble.judged(cluster, replace(HEALTHY, may_fail=may_fail), server_configs=facts)

    assert ("can cause an outage" in await site.text(f"/clusters/{cluster}")) is (may_fail == 0)


@pytest.fixture(scope="module")
async def refused_site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    """A site whose only server refuses mntr and conf."""
    async with running_site(tmp_path_factory.mktemp("refused"), "a") as running:
        running["a"].members = Members(())  # type: ignore[attr-defined]  # nobody can be asked for connections
        running.platform.ensemble.told(ONLY_SRVR)
        facts = {SERVER: ServerConfig(refuses_conf=True)}
        refusals = {SERVER: (refusal(FailureReason.NOT_ALLOWED),)}
        running.platform.ensemble.judged("a", HEALTHY, refusals=refusals, server_configs=facts)
        yield running


@READS
@pytest.mark.parametrize("path", ["/clusters/a", "/clusters/a/next", "/next"])
async def test_skipped_checks_take_one_folded_row_with_the_line_to_copy(refused_site: Site, path: str) -> None:
    page = await refused_site.text(path)

    before, _, block = page.partition('<details class="option" id="check-results">')
    row, _, folded = block.partition("</summary>")
    assert " ".join(Page(row).text.split()) == "More risk checks Requires one line in zoo.cfg"
    assert Page(folded).attribute("data-copy")[0] == "4lw.commands.whitelist=srvr,ruok,mntr,conf,cons,dump"
    assert "keep the commands that it lists" in folded
    assert re.search(r"\d+ of \d+ checks ran", " ".join(Page(folded).text.split()))
    assert "Not checked:" in folded
    assert "Not checked:" not in before


@READS
@pytest.mark.parametrize(
    ("role", "counts", "outcome"),
    [
        (ServerRole.STANDALONE, (10, 500, 900), "fine"),
        (ServerRole.STANDALONE, (500, 3, 900), "finding"),
        (ServerRole.STANDALONE, (500, 504, 502), "fine"),  # after a freeze, it answers waiting probes in any order
        (ServerRole.FOLLOWER, (500, 3, 900), "not checked"),  # an election resets its count too
    ],
)
async def test_packet_counts_of_srvr_show_restarts(
    site: Site, cluster: str, role: ServerRole, counts: tuple[int, ...], outcome: str
) -> None:
    for packets in counts:
        sample = replace(ONLY_SRVR, role=role, at=now_ms(), uptime_ms=None, metrics={"packets_received": packets})
        site.platform.ensemble.told(replace(sample, cluster=cluster))

    checks = json.loads(await site.text(f"/api/v1/clusters/{cluster}/checks"))["checks"]
    summary = await site.text(f"/clusters/{cluster}")

    outcomes = {result["check"]: result["outcome"] for result in checks}
    assert (outcomes["restarts"], outcomes["basic-metrics"], outcomes["metrics"]) == (outcome, "fine", "not checked")
    assert ("Possible restart" in summary) is (outcome == "finding")


def test_late_admin_server_is_no_setting_though_the_word_is_refused() -> None:
    target = CommandTarget(SERVER, "zk1", 2181, "192.0.2.1")
    refused = CommandError(FailureReason.NOT_ALLOWED, "not allowed")
    for late in (CommandError(FailureReason.SILENT, "late"), LateAnswer(FailureReason.NO_ADMIN_SERVER, "late")):
        failure = to_command_failure(target, Command.DUMP, [late, refused])
        assert (failure.kind, failure.settings) == (FailureReason.SILENT, ())
