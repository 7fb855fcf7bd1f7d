"""A server with which TLS fails counts like a silent one, but no text calls it silent or blames the network."""

import re
import ssl
from dataclasses import replace

import pytest

from tests.support.builders.stories import LEADING, LOST, SUSPENDED, T0, change, evidence
from tests.support.builders.verdicts import NOW, TLS_ERROR, incidents, readings, sample, view_of
from tests.support.network.serving import serving_tcp
from tests.support.servers.certificates import self_signed, server_context
from zkdash.ensemble.failures import choose_first_step
from zkdash.ensemble.prober import is_host_reachable
from zkdash.ensemble.samples import Counters
from zkdash.ensemble.server_states import ServerState, advance_server_status, build_state_periods
from zkdash.features.clusters.servers import determine_server_state
from zkdash.status.server_wording import describe_answering_servers, describe_connected_cluster, explain_servers
from zkdash.status.story import FaultLocation, explain_outage, list_past_failures
from zkdash.web.components.chronology import list_entries
from zkdash.web.components.cluster_status import list_server_marks
from zkdash.zookeeper import EXPECTS_TLS
from zkdash.zookeeper.admin import Command, CommandError, CommandTarget, to_command_failure
from zkdash.zookeeper.admin.commands import ProbeClient

MISLEADING = re.compile(r"n't respond|not respond|stopped respond|No server is respond|reach|network", re.IGNORECASE)
SILENT, DOWN = ServerState.SILENT, ServerState.DOWN


def describe_everywhere(status):
    down_alerts = [one for (rule, _), one in readings(status, Counters(()), NOW).items() if rule == "server-down"]
    texts = [
        status.verdict.sentence,
        "".join(explain_servers(status)),
        describe_connected_cluster(status).sentence if status.verdict.serving else describe_answering_servers(status),
        choose_first_step(status, "", ("zk1", 2181)).text,
        *(mark.description for mark in list_server_marks(status)),
        *(f"{alert.summary} {alert.advice}" for alert in down_alerts if alert.is_true),
    ]
    return "\n".join(texts)


@pytest.mark.parametrize("servers", ["{}", "3 × {}", "leader, follower, {}"])
@pytest.mark.parametrize(("failing", "alike"), [("TLS error", "silent"), ("TLS error from the start", "not reachable")])
def test_only_the_words_differ_from_those_for_a_timeout(servers, failing, alike):
    known = "zk3 isn't configured" if alike == "not reachable" else ""  # or only the timeout would be a missing voter
    status, after_timeout = view_of(servers.format(failing), known), view_of(servers.format(alike), known)

    assert not MISLEADING.search(describe_everywhere(status))
    assert "TLS" in status.verdict.sentence
    assert MISLEADING.search(describe_everywhere(after_timeout))
    assert "TLS" not in describe_everywhere(after_timeout)
    assert replace(status.verdict, sentence="", tls_failed=()) == replace(after_timeout.verdict, sentence="")
    assert incidents(status) == incidents(after_timeout)
    name = status.servers[-1].name
    assert determine_server_state(name, status.samples[name], status.verdict) == "not told"


@pytest.mark.gate
async def test_failed_handshake_is_recorded_and_proves_that_zkdash_is_online(tmp_path):
    async def ignore(_reader, _writer):
        pass

    client = ProbeClient()
    async with serving_tcp(ignore, tls=server_context(*self_signed(tmp_path))) as port:
        target = CommandTarget(
            "zk1", "127.0.0.1", port, "127.0.0.1", tls=lambda: ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        )
        with pytest.raises(CommandError) as raised:
            await client.send_four_letter_word(target, Command.SRVR)
    await client.close()
    timed_out = sample("zk1", "silent")
    failed = replace(timed_out, refusal=to_command_failure(target, Command.SRVR, [raised.value]))

    assert (is_host_reachable(failed), is_host_reachable(timed_out)) == (True, False)
    status, recorded = None, []
    for one in (timed_out, failed, failed, timed_out):
        status, change = advance_server_status(status, one)
        recorded.append(change and (change.now, change.is_tls_failure))
    assert recorded == [(SILENT, False), (SILENT, True), None, (SILENT, False)]


def fail_tls(at_s, *servers, was=None):
    return [change(at_s, server, was or LEADING[server], SILENT, why=TLS_ERROR) for server in servers]


def time_out(at_s, *servers, was=None):
    return [change(at_s, server, was or LEADING[server], SILENT, why="timed out") for server in servers]


@pytest.mark.parametrize(
    ("changes", "whose"),
    [
        (fail_tls(-30, *LEADING), FaultLocation.LINK),
        ([*time_out(0, *LEADING), *fail_tls(5, *LEADING, was=SILENT)], FaultLocation.LINK),
        ([*time_out(0, "zk1"), *fail_tls(-30, "zk2", "zk3")], FaultLocation.LINK),
        ([*fail_tls(-30, *LEADING), *time_out(0, *LEADING, was=SILENT)], FaultLocation.UNREACHABLE),
        ([*fail_tls(-30, "zk3"), *time_out(0, "zk1", "zk2")], FaultLocation.UNREACHABLE),
    ],
)
def test_report_blames_tls_instead_of_the_network_if_it_fails_with_most_servers(changes, whose):
    story = explain_outage(evidence(*changes, transitions=(SUSPENDED, LOST)))

    assert story.whose is whose
    assert (story.sentence == "zkdash can't connect because of a TLS error.") is (whose is FaultLocation.LINK)


@pytest.mark.parametrize(("state", "error"), [(ServerState.NOT_REACHABLE, TLS_ERROR), (ServerState.ODD, EXPECTS_TLS)])
def test_report_names_tls_for_servers_that_never_worked(state, error):
    failures = [change(9, server, ServerState.NOT_REACHABLE, state, why=error) for server in LEADING]

    story = explain_outage(evidence(*failures, first=dict.fromkeys(LEADING, ServerState.NOT_REACHABLE)))

    assert story.sentence == "zkdash couldn't connect because of a TLS error."
    assert story.why == (f"zk1, zk2 and zk3: {error}.",)


def test_report_names_tls_after_a_restart_with_a_bad_certificate():
    changes = [change(0, "zk1", ServerState.STANDALONE, DOWN), *fail_tls(5, "zk1", was=DOWN)]

    story = explain_outage(evidence(*changes, first={"zk1": ServerState.STANDALONE}, transitions=(SUSPENDED, LOST)))

    assert (story.sentence, story.why) == ("zk1 has a TLS error.", (f"zk1: {TLS_ERROR}.",))


def test_history_tells_a_tls_error_from_the_timeouts_around_it():
    changes = [*time_out(1, "zk1"), *fail_tls(2, "zk1", was=SILENT), *time_out(3, "zk1", was=SILENT)]
    end = T0 + 4_000

    texts = [entry.text for entry in list_entries([], changes, T0)]
    assert texts == ["zk1 isn't responding", "zk1 has a TLS error", "zk1 isn't responding"]
    periods = build_state_periods(changes, [(T0, end)], T0, end)["zk1"]
    assert [period.state for period in periods] == [SILENT, ServerState.ODD, SILENT]
    assert list_past_failures(changes[:2], T0, end) == ("zk1 had a TLS error.",)
