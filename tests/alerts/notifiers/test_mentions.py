"""Whom a chat notifies, and what a phone shows."""

import pytest

from tests.support.builders.config import Configured
from tests.support.builders.outages import LOST_AT, outage, told
from zkdash.alerts.deliveries import DeliveryKind
from zkdash.alerts.notifiers import send
from zkdash.common.events import Severity

pytestmark = pytest.mark.slow

SLACK = "https://hooks.slack.com/services/T00000000/B00000000/" + "a" * 24
DISCORD = "https://discord.com/api/webhooks/417429632418316298/token?verify=no"
MATTERMOST = "mmosts://chat.example.com/" + "a" * 26
ROLE = "417429632418316299"
LOUD_NAME = "a <!channel> @everyone @channel <@U0999999999> <@&417429632418316200>"


def read_route(tmp_path, url, mention):
    return Configured(tmp_path)(f"[alert:ops]\nurl = {url}\nmention = {mention}\n").alerts[0]


@pytest.mark.gate
@pytest.mark.parametrize(
    ("name", "url", "mention", "notified"),
    [
        ("slack", SLACK, "@here, @S0123ABCDEF <@U0123ABCDEF>", ["here", "subteam^S0123ABCDEF", "U0123ABCDEF"]),
        ("slack", f"{SLACK}?blocks=yes", "@here", ["here"]),
        ("slack", SLACK, "", []),
        ("mattermost", MATTERMOST, "@here", ["here"]),
        ("discord", DISCORD, f"@here, @&{ROLE}", ["here", ROLE]),
    ],
)
async def test_outage_mentions_only_whom_the_route_names(services, tmp_path, name, url, mention, notified):
    route = read_route(tmp_path, url, mention)
    for kind in (DeliveryKind.FIRING, DeliveryKind.RESOLVED):
        await send(told(kind, outage(LOUD_NAME, reason=LOUD_NAME)), route, LOST_AT)

    assert [seen["mentions"] for seen in services[name].messages] == [notified, []]


@pytest.mark.parametrize(
    ("kind", "severity", "is_already_resolved", "notified"),
    [
        (DeliveryKind.ESCALATION, Severity.CRITICAL, False, ["here"]),
        (DeliveryKind.FIRING, Severity.WARNING, False, []),
        (DeliveryKind.FIRING, Severity.CRITICAL, True, []),
        (DeliveryKind.REPEAT, Severity.CRITICAL, False, []),
        (DeliveryKind.FLAPPING, Severity.CRITICAL, False, []),
        (DeliveryKind.TEST, Severity.CRITICAL, False, []),
    ],
)
async def test_only_critical_news_mentions(services, tmp_path, kind, severity, is_already_resolved, notified):
    delivery = told(kind, outage("orders", severity=severity))
    await send(delivery, read_route(tmp_path, SLACK, "@here"), LOST_AT, is_already_resolved=is_already_resolved)

    assert [seen["mentions"] for seen in services["slack"].messages] == [notified]


@pytest.mark.parametrize("mention", ["", "@here"])
async def test_slack_previews_the_title(services, tmp_path, mention):
    result = await send(told(DeliveryKind.FIRING, outage("R&D <eu>")), read_route(tmp_path, SLACK, mention), LOST_AT)

    assert services["slack"].messages[0]["preview"] == f"{mention} Critical: R&D <eu> is unreachable".strip()
    assert (result.status, result.response_body) == (200, "ok")


@pytest.mark.parametrize(
    ("url", "mention", "error"),
    [
        (SLACK, "@oncall", "the ID from a group's or member's profile"),
        (SLACK, "@SUPPORTTEAM", "the ID from a group's or member's profile"),
        (DISCORD, ROLE, "@&ROLE_ID or @USER_ID"),
        (MATTERMOST, "<!here>", "for Mattermost, write @here"),
        ("https://hooks.slack.com/triggers/T0123/456/abcdef", "@here", "mentions only work with"),
        ("https://chat.example.com/hooks/key", "@here", "url = mmosts://HOST/KEY"),
        ("jira://key", "@here", "mentions only work with"),
    ],
)
def test_mention_that_would_notify_nobody_is_an_error(tmp_path, url, mention, error):
    assert error in Configured(tmp_path).error(f"[alert:ops]\nurl = {url}\nmention = {mention}\n")
