"""The title of a znode rule's message says what is wrong, to those who may read it."""

import json
from dataclasses import replace

import pytest

from tests.apps.test_missing_znodes import PAY, Watch
from tests.apps.test_znode_rules import NOW, znode
from tests.support.builders.observations import connected
from tests.support.fakes.clock import Clock
from tests.support.fakes.inboxes import Inbox
from tests.support.services.alerting import alerting
from tests.support.services.stores import ONE_ENGINE
from zkdash.alerts.deliveries import DeliveryKind
from zkdash.alerts.incidents import Incident
from zkdash.alerts.message import MessageContext, build_message
from zkdash.alerts.redaction import Redactor
from zkdash.common.sentences import Sentence

GENERAL_TITLE = f"Critical: {PAY} in prod matches the alert condition pay"


def fire(when, found, path=PAY):
    watch = Watch(when, path)
    watch.read(found)
    (event,) = watch.log
    fields = ("cluster", "rule", "subject", "severity", "cause", "reason", "reason_phrases", "paths")
    recorded = {name: getattr(event, name) for name in fields}
    return Incident(id=1, opened_at=NOW, opened_event_id=1, last_seen_at=NOW, **recorded)


def write(*alerts, kind=DeliveryKind.FIRING):
    return json.loads(build_message(kind, alerts, "ops", NOW, MessageContext()))["data"]


@pytest.mark.parametrize(
    ("when", "found", "predicate"),
    [
        ("children < 2", znode(children=1), "has 1 child, and needs 2"),
        ("children < 2", None, "doesn't exist"),
        ("children > 1000", znode(children=1200), "has more than 1,000 children"),
        ("missing", None, "doesn't exist"),
        ("znodes < 2", znode(), "matches 1 znode, and needs 2"),
        ("exists", znode(), "exists, and shouldn't"),
        ("changed", znode(changed=NOW), "has changed"),
        ("age > 1h", znode(), "hasn't changed for more than 1 h 1 min"),
        ("data matches secret", znode(value=b"secret"), "has data that matches the rule's expression"),
    ],
)
async def test_title_says_what_is_wrong_and_the_text_names_the_rule(when, found, predicate):
    message = write(fire(when, found))

    assert message["title"] == f"Critical: {PAY} in prod {predicate}"
    assert message["incidents"][0]["headline"] == f"{PAY} in prod {predicate}"
    assert "Rule: pay" in message["text"].splitlines()


async def test_title_keeps_from_a_receiver_what_its_text_does():
    alert = fire("children < 2", znode(children=1))

    message = write(Redactor(may_send_names=lambda _clusters, _path: False).redact_incident(alert))

    assert message["title"] == GENERAL_TITLE
    assert "child" not in json.dumps(message)
    assert "child" not in Sentence.from_json(alert.reason_phrases).for_reader(lambda _clusters, _path: False).to_json()


@pytest.mark.parametrize(("other_count", "is_alike"), [(1, True), (0, False)])
async def test_title_does_not_say_of_all_clusters_what_is_true_of_one(other_count, is_alike):
    other = replace(fire("children < 2", znode(children=other_count)), id=2, cluster="test")

    title = write(fire("children < 2", znode(children=1)), other)["title"]

    assert title.endswith("(also in test)")
    assert ("child" in title) is is_alike


async def test_resolution_does_not_repeat_what_was_wrong():
    ended = replace(fire("children < 2", znode(children=1)), firing=False, resolved_at=NOW, resolved_event_id=2)
    assert "no longer matches the alert condition pay" in write(ended, kind=DeliveryKind.RESOLVED)["title"]


@ONE_ENGINE
async def test_receiver_gets_the_title_through_the_stored_alert(store):
    watch, chat = Watch("children < 2"), Inbox()
    watch.read(znode(children=1))
    async with alerting(store, Clock(), chat.route(on=frozenset({"znode"}))) as services:
        await services.observe(connected("prod"), replace(watch.log[0], at=connected("prod").at))
        await services.wait(60)

    assert [message["data"]["title"] for message in chat.messages] == [
        f"Critical: {PAY} in prod has 1 child, and needs 2"
    ]
