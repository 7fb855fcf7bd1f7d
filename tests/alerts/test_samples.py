"""A test tells whether an outage will arrive, and gives scripts nothing to act on."""

import json
import re
from pathlib import Path

import pytest
from aiohttp import web

from tests.support.builders.config import Configured
from tests.support.builders.outages import LOST_AT, PUBLIC_URL, outage, told
from tests.support.fakes.webhook import receiver, status
from tests.support.services.alerting import route
from zkdash.alerts.deliveries import DeliveryKind, new_delivery
from zkdash.alerts.message import build_announcement
from zkdash.alerts.notifiers.next_steps import NextStep, split_next_step
from zkdash.alerts.notifiers.webhook import render
from zkdash.alerts.samples import SAMPLE_CLUSTER, build_test_delivery, send_test
from zkdash.config import values

pytestmark = pytest.mark.slow

TEST = told(DeliveryKind.TEST, [])
NOTICE = build_announcement(route("ops"), LOST_AT, title="Can't record", text='a\n"b"', public_url=PUBLIC_URL, path="/")
TWO_CLUSTERS = "\n[zookeeper:a]\nservers = a\n[zookeeper:b]\nservers = b"
MANUAL = Path(__file__).parents[2] / "docs/reference/notifiers.md"


async def try_webhook(tmp_path, lines, respond=None):
    """Return the result of a test, and the only request."""
    async with receiver() as there:
        there.otherwise = respond or status(200)
        config = Configured(tmp_path)(f"[alert:ops]\nurl = {there.url}\n{lines}\n")
        (route,) = config.alerts
        result = await send_test(
            build_test_delivery(route, "Ann", LOST_AT, PUBLIC_URL), route, LOST_AT, config.clusters
        )
    (hit,) = there.hits
    return result, hit


@pytest.mark.gate
async def test_template_gets_a_sample_that_is_marked_as_a_test(tmp_path):
    result, hit = await try_webhook(tmp_path, "time_zone = Asia/Tokyo\ntemplate = {{ [type, data] | tojson }}")

    message_type, data = hit.json()
    (incident,) = data["incidents"]
    assert (result.error, result.note) == ("", "")
    assert (message_type, data["kind"], incident["severity"]) == ("test", "test", "info")
    assert data["title"] == incident["headline"] == "Test notification from zkdash (ops)"
    assert data["text"].startswith("This is a test from Ann. No action is needed.")
    assert "23:13:20 JST" in data["text"]
    assert (data["cluster"], incident["url"]) == (SAMPLE_CLUSTER, f"{PUBLIC_URL}/alerts")


def test_no_cluster_can_have_the_name_of_the_sample():
    with pytest.raises(ValueError, match="letters"):
        values.name(SAMPLE_CLUSTER)


@pytest.mark.parametrize(
    ("template", "reason", "step"),
    [
        ('{"text": "{{ title }}: {{ text }}"}', "isn't JSON", NextStep.QUOTE_WITH_TOJSON),
        ('{"text": "{{ data.incidents[0].reason }}"}', "isn't JSON", NextStep.QUOTE_WITH_TOJSON),
        ('{"text": "{{ title if type == "test" else text }}"}', "isn't JSON", NextStep.QUOTE_WITH_TOJSON),
        ("{{ data.cluster | tojson }}" + TWO_CLUSTERS, "cluster", NextStep.ALLOW_MISSING_FIELD),
        ("{{ data.clutser | tojson }}", "clutser", NextStep.ALLOW_MISSING_FIELD),
        ('{{ 1 / (data.kind != "resolved") }}', "ZeroDivisionError", NextStep.CORRECT_TEMPLATE),
    ],
)
async def test_template_that_fails_for_an_outage_or_its_end_is_named(tmp_path, template, reason, step):
    result, hit = await try_webhook(tmp_path, f"template = {template}", status(400))

    assert hit.body.decode() == TEST.payload
    assert result.error.startswith("HTTP 400 Bad Request; the template failed")
    assert reason in result.error
    assert split_next_step(result.error)[1] is step


@pytest.mark.parametrize(
    ("lines", "warning"),
    [
        (
            "clusters = a\ntemplate = {{ data.cluster | tojson }}" + TWO_CLUSTERS,
            "the template will fail for other alerts than one lost cluster",
        ),
        ('template = {"text": "{{ title }}"}', "the template will fail for labels with quotes"),
        ("template = {{ data.incidents[0].url | tojson }}", "the template will fail for zkdash's own notices"),
        ('on = LOST\ntemplate = {{ 1 / (data.kind != "resolved") }}', ""),
    ],
)
async def test_template_that_only_fails_for_other_messages_gets_a_warning(tmp_path, lines, warning):
    result, _hit = await try_webhook(tmp_path, lines)
    assert (result.error, result.note.partition(":")[0]) == ("", warning)


@pytest.mark.parametrize("lines", ["", "cloudevents = structured", "cloudevents = binary\ntemplate = {{ broken }}"])
async def test_default_json_has_no_sample(tmp_path, lines):
    _result, hit = await try_webhook(tmp_path, lines)
    assert "sample" not in hit.body.decode() + str(hit.headers)


@pytest.mark.parametrize(
    ("lines", "code", "remark", "step"),
    [
        ("", 204, "sent as JSON", NextStep.USE_OWN_FORMAT),
        ("", 400, "HTTP 400 Bad Request; sent as JSON", NextStep.USE_OWN_FORMAT),
        ("", 401, "HTTP 401 Unauthorized", NextStep.CHECK_CREDENTIALS),
        ("cloudevents = structured", 204, "", None),
    ],
)
async def test_generic_webhook_says_that_it_got_zkdashs_own_json(tmp_path, lines, code, remark, step):
    result, _hit = await try_webhook(tmp_path, lines, status(code))
    assert split_next_step(result.error or result.note, result.status) == (remark, step)


async def test_command_gets_no_sample(tmp_path):
    (route,) = Configured(tmp_path)("[alert:ops]\ntype = command\ncommand = /bin/cat\n").alerts
    result = await send_test(build_test_delivery(route, "Ann", LOST_AT, PUBLIC_URL), route, LOST_AT)
    assert json.loads(result.response) == json.loads(TEST.payload)


async def test_error_code_in_the_body_of_another_service_stays_delivered(tmp_path):
    async def respond(_request):
        return web.json_response({"errcode": 310000, "code": 200})

    result, _hit = await try_webhook(tmp_path, "", respond)
    assert result.error == ""


def test_notice_that_is_sent_again_is_no_test():
    assert TEST.is_requested_test
    assert not new_delivery(2, DeliveryKind.TEST, "ops", NOTICE, LOST_AT).is_requested_test


async def test_templates_of_the_manual_work_for_every_message():
    templates = re.findall(r"^template = (.*)", MANUAL.read_text(), re.M)
    expressions = re.findall(r"`(\{\{ .*? \}\})`", MANUAL.read_text())
    assert templates
    assert expressions

    for payload in [NOTICE, *(told(kind, outage('"a"', "b")).payload for kind in DeliveryKind)]:
        for template in [*templates, *expressions]:
            assert json.loads(await render(template, json.loads(payload))) is not None
