"""The loss of a quorum is a critical incident, even while the leader and zkdash's session survive for a moment."""

from __future__ import annotations

import re
import sqlite3
from collections.abc import Callable
from contextlib import ExitStack, closing

import pytest

from tests.support.deadlines import SESSION_TIMEOUT_S, patience_s
from tests.support.fakes.webhook import HookSink
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.zookeeper import Ensemble
from zkdash.common.sentences import Sentence
from zkdash.features.alerts.receiver_form import _ON_BY_CHOICE

pytestmark = pytest.mark.zookeeper


@pytest.mark.gate
def test_lost_quorum_is_a_critical_incident(own_ensemble: Ensemble, zkdash: Callable[..., ZkDashProcess]) -> None:
    dash = zkdash(f"c={own_ensemble.hosts}", config="[zookeeper]\nadmin = off\n").start()
    dash.wait_for(lambda: dash.cluster("c")["health"] == "healthy", 60, "a healthy cluster")
    dash.wait_for(lambda: dash.api("/clusters/c/ensemble")["serving"] == 3, 60, "all servers to be known")
    leader = own_ensemble.leader().address
    for server in own_ensemble.servers:
        if server.address != leader:
            server.kill()
    dash.wait_for(lambda: dash.api("/clusters/c/ensemble")["quorum"] is False, 60, "a lost quorum")
    (incident,) = dash.wait_for(
        lambda: [one for one in dash.api("/incidents")["incidents"] if one["rule"] == "no-leader"],
        60,
        "the incident",
    )
    assert incident["severity"] == "critical"


def test_pager_that_asks_gets_one_early_page_and_one_recovery(
    own_ensemble: Ensemble, zkdash: Callable[..., ZkDashProcess]
) -> None:
    with HookSink().serving() as pager:
        config = (
            f"[zookeeper]\nadmin = off\nsession_timeout = {SESSION_TIMEOUT_S}s\n"
            f"[asab:alert:pagerduty]\nurl = {pager.url}\napi_key = k\nintegration_key = {'a' * 32}\n"
            "[alert:pager]\ntype = asab\non = LOST, CRITICAL, RECOVERED, no-leader\n"
        )
        dash = zkdash(f"c={own_ensemble.hosts}", config=config).start()
        dash.wait_for(lambda: dash.api("/clusters/c/ensemble")["serving"] == 3, patience_s(), "all servers")
        dash.wait_state("c", "CONNECTED")

        for server in (own_ensemble.leader(), own_ensemble.followers()[0]):
            server.kill()
        dash.wait_for(lambda: len(pager.hits) >= 2, patience_s(), "the page, and the loss of the session")
        own_ensemble.start(patience_s())
        dash.wait_for(lambda: pager.hits[-1].json()["event_action"] == "resolve", patience_s(), "the recovery")

    with closing(sqlite3.connect(dash.folder / "zkdash.sqlite")) as database:
        (reason,) = database.execute("SELECT reason_phrases FROM incidents WHERE rule = 'no-leader'").fetchone()
    assert Sentence.from_json(reason).usual_at is not None, "the rule has waited for its delay"

    events = [hit.json() for hit in pager.hits]
    assert [event["event_action"] for event in events[:3]] == ["trigger", "trigger", "resolve"]
    assert len({event["dedup_key"] for event in events}) == 1


def read_promise(dash: ZkDashProcess, rule: str) -> tuple[set[str], str]:
    """Return the receivers that Rules names on a rule's line, and the note beside them."""
    row = dash.get("/alerts/rules").text.partition(f'id="rule-{rule}"')[2].partition("</summary>")[0]
    cell = row.partition("Notifies </span>")[2].partition('<span class="rule__fired')[0]
    names, _, note = cell.partition('<span class="rule__note">')
    return set(
        re.findall(r"\w+", names.partition("<")[0])
    ), f"{names.rpartition(';')[2].strip()} {note.partition('<')[0]}"


def test_rules_page_says_what_each_choice_of_the_form_gets(
    own_ensemble: Ensemble, zkdash: Callable[..., ZkDashProcess]
) -> None:
    def list_notified(rule: str) -> set[str]:
        return {choice for choice in sinks for message in read(choice) if rule in list_rules(message)}

    def list_told_of_no_quorum() -> set[str]:
        return {choice for choice in sinks for message in read(choice) if "c has no quorum" in message["title"]}

    def read(choice: str) -> list[dict]:
        return [hit.json()["data"] for hit in sinks[choice].hits]

    def list_rules(message: dict) -> list[str]:
        return [incident["rule"] for incident in message["incidents"]]

    with ExitStack() as stack:
        sinks = {choice: stack.enter_context(HookSink().serving()) for choice in _ON_BY_CHOICE}
        config = f"[zookeeper]\nadmin = off\nsession_timeout = {SESSION_TIMEOUT_S}s\n"
        config += "[rules]\nserver_down = for 2s\nquorum_at_risk = for 1s\n"
        for choice, on in _ON_BY_CHOICE.items():
            config += f"[alert:{choice}]\nurl = {sinks[choice].url}\ngroup_wait = 0\n" + (f"on = {on}\n" if on else "")
        dash = zkdash(f"c={own_ensemble.hosts}", config=config).start()
        dash.wait_for(lambda: dash.api("/clusters/c/ensemble")["serving"] == 3, patience_s(), "all servers")
        dash.wait_state("c", "CONNECTED")
        promised = {rule: read_promise(dash, rule)[0] for rule in ("quorum-at-risk", "server-down", "lost")}
        promised_no_quorum, note = read_promise(dash, "no-leader")
        assert read_promise(dash, "quorum-at-risk")[1] == "critical via Server down"
        assert "critical" in promised["server-down"]
        promised["quorum-at-risk"].remove("critical")

        leader = own_ensemble.leader()
        own_ensemble.followers()[0].kill()
        for rule in ("quorum-at-risk", "server-down"):
            dash.wait_for(lambda rule=rule: list_notified(rule) >= promised[rule], patience_s(), f"messages on {rule}")
        leader.kill()
        dash.wait_for(lambda: list_notified("lost") >= promised["lost"], patience_s(), "messages on the outage")

    assert {rule: list_notified(rule) for rule in promised} == promised
    assert list_told_of_no_quorum() == promised_no_quorum == set(sinks)
    assert note == "lost once LOST"
    assert [message["state"] for message in read("lost")] == ["LOST"]
