"""DingTalk, Feishu and WeCom: security settings, refusals with HTTP 200, and rate limits."""

from types import SimpleNamespace

import pytest

from tests.support.builders.config import Configured
from tests.support.builders.outages import outage, told
from tests.support.fakes.receivers import Robot
from zkdash.alerts.deliveries import DeliveryKind
from zkdash.alerts.notifiers import SendResult, robots, send
from zkdash.alerts.notifiers.next_steps import NextStep, split_next_step
from zkdash.alerts.samples import send_test
from zkdash.common.clock import now_ms

pytestmark = pytest.mark.slow

DINGTALK = "https://oapi.dingtalk.com/robot/send?access_token=tsignedkeyword"
INTERNATIONAL_DINGTALK = DINGTALK.replace(".com", ".io")
FEISHU = "https://open.feishu.cn/open-apis/bot/v2/hook/tsignedkeyword"
WECOM = "https://qyapi.weixin.qq.com/cgi-bin/webhook/send?key=sesame"
SECRET = f"secret = {Robot.secret}"
KEYWORD = f"keyword = {Robot.keyword}"
TEXT = f'{{{{ ("{Robot.keyword} " ~ text) | tojson }}}}'
SECURED = [
    ("dingtalk", DINGTALK),
    ("internationaldingtalk", INTERNATIONAL_DINGTALK),
    ("feishu", FEISHU),
    ("dingtalk", "dingtalk://tsignedkeyword"),
    ("lark", "lark://tsignedkeyword"),
]


@pytest.fixture
def send_outage(services, tmp_path):
    async def send_it(url, *lines, reason="refused"):
        (route,) = Configured(tmp_path)("\n".join(["[alert:ops]", f"url = {url}", *lines, ""])).alerts
        return await send(told(DeliveryKind.FIRING, outage("orders", reason=reason)), route, now_ms())

    return send_it


@pytest.mark.parametrize(("name", "url"), SECURED)
async def test_signature_and_keyword_survive_a_long_message(services, send_outage, name, url):
    result = await send_outage(url, SECRET, KEYWORD, reason='注文"<@' * 9000)

    assert result.error == ""
    (seen,) = services[name].messages
    assert seen["text"].startswith("Critical: orders is unreachable\n")


@pytest.mark.parametrize("url", [url for _name, url in SECURED])
@pytest.mark.parametrize(
    ("lines", "reason"), [([SECRET], "the keyword is missing"), ([KEYWORD, "secret = SECother"], "wrong sign")]
)
async def test_refusal_fails_with_its_reason(send_outage, url, lines, reason):
    result = await send_outage(url, *lines)

    error, step = split_next_step(result.error)
    assert error.endswith(reason)
    assert (step, result.permanent) == (NextStep.MATCH_ROBOT_SECURITY, True)
    assert "tsigned" not in repr(result)


@pytest.mark.gate
@pytest.mark.parametrize(
    ("name", "url", "template"),
    [
        ("dingtalk", DINGTALK, '{"msgtype": "text", "text": {"content": TEXT } }'),
        ("internationaldingtalk", INTERNATIONAL_DINGTALK, '{"msgtype": "text", "text": {"content": TEXT } }'),
        ("feishu", FEISHU, '{"msg_type": "text", "content": {"text": TEXT } }'),
    ],
)
async def test_template_is_signed_and_its_refusal_is_noticed(services, send_outage, tmp_path, name, url, template):
    (tmp_path / "robot.j2").write_text(template.replace("TEXT", TEXT))
    lines = ("template_file = robot.j2", "verify = no")

    assert "invalid timestamp" in (await send_outage(url, *lines)).error
    result = await send_outage(url, *lines, SECRET)

    assert result.error == ""
    assert '="' not in result.request  # how a signature would end
    (seen,) = services[name].messages
    assert seen["text"].startswith(Robot.keyword)


async def test_options_of_apprise_still_apply(services, send_outage):
    await send_outage("dingtalk://token/13800000000?format=markdown", "type = apprise")

    (seen,) = services["dingtalk"].messages
    assert "# Critical: orders" in seen["text"]
    assert seen["mentions"] == ["13800000000"]


@pytest.mark.parametrize(("line", "is_warned"), [("", True), (KEYWORD, False)])
async def test_test_warns_that_it_may_have_the_keyword_by_chance(services, tmp_path, line, is_warned):
    (route,) = Configured(tmp_path)(f"[alert:ops]\nurl = dingtalk://token\n{line}\n").alerts
    result = await send_test(told(DeliveryKind.TEST, []), route, now_ms())
    assert ("set keyword" in result.note) == is_warned


@pytest.mark.parametrize(
    ("line", "warning"), [("proxy = http://sesame:1", "rejects"), ("secret = sesame", "no signatures")]
)
def test_option_that_cannot_work_is_a_warning(tmp_path, line, warning):
    (said,) = Configured(tmp_path)(f"[zookeeper:a]\nservers = a\n[alert:ops]\nurl = {WECOM}\n{line}\n").warnings
    assert warning in said
    assert "sesame" not in said


async def respond(url, body):
    async def post():
        return SendResult(200, response=f"200 OK\n\n{body}")

    return await robots.send_to_robot(robots.find_robot(url), url, post)


@pytest.mark.parametrize(
    ("body", "error", "retry_after_s"),
    [
        ('{"errcode":410100,"errmsg":"too fast"}', "DingTalk returned error 410100: too fast", 60),
        ('{"errcode":"-1","errmsg":"系统繁忙"}', "DingTalk returned error -1: 系统繁忙", None),
        ("<html>Sign in to the proxy", "the response has no confirmation from DingTalk", None),
    ],
)
async def test_other_refusals_are_retried(services, body, error, retry_after_s):
    result = await respond(DINGTALK, body)
    assert (result.error, result.retry_after_s, result.permanent) == (error, retry_after_s, False)


async def test_message_beyond_the_rate_limit_waits(services, monkeypatch):
    clock = SimpleNamespace(monotonic=lambda: 0)
    monkeypatch.setattr(robots, "time", clock)
    results = [await respond(DINGTALK, '{"errcode": 0}') for _ in range(21)]

    assert [result.status for result in results] == [200] * 20 + [None]
    assert results[-1].retry_after_s == 60
    assert (await respond(f"{DINGTALK}2", '{"errcode": 0}')).error == ""
    clock.monotonic = lambda: 60
    assert (await respond(DINGTALK, '{"errcode": 0}')).error == ""
