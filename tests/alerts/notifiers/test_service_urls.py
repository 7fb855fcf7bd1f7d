"""The URL that a service shows gets the service's format, and an ordinary webhook keeps zkdash's JSON."""

import inspect

import pytest
from apprise.manager_plugins import NotificationManager

from tests.support.builders.config import Configured
from tests.support.builders.messages import NOW, delivery, message
from tests.support.builders.outages import outage, told
from tests.support.fakes.webhook import receiver, status
from tests.support.network.http_proxy import http_proxy
from tests.support.servers.certificates import self_signed
from zkdash.alerts.deliveries import DeliveryKind
from zkdash.alerts.notifiers import send, service_urls
from zkdash.alerts.notifiers.service_urls import advise_on_dead_end, find_own_format, recognise_pasted_url
from zkdash.alerts.roles import CHAT, PAGER, get_role
from zkdash.config.saving import Edit, Refused, try_edit
from zkdash.features.alerts.receiver_types import name_receiver_type

KEY = "5e5a3e00-0000-4000-8000-000000000001"
TOKEN = "5e5a3e" * 8
ID = TOKEN[:24]
MATTERMOST_PATH = f"/hooks/{TOKEN[:26]}"
GOALERT_PATH = f"/api/v2/generic/incoming?token={KEY}"
GOALERT = f"https://oncall.example.com{GOALERT_PATH}"


@pytest.fixture
def load(tmp_path):
    """Return a function that returns the route with these lines, and the warnings."""

    def load_route(*lines):
        config = Configured(tmp_path)("\n".join(["[zookeeper:a]", "servers = a", "[alert:ops]", *lines, ""]))
        return config.alerts[0], config.warnings

    return load_route


@pytest.mark.gate
@pytest.mark.parametrize(
    ("url", "service", "role"),
    [
        (GOALERT, "GoAlert", PAGER),
        (f"http://ada:{ID}@goalert:8081/goalert{GOALERT_PATH}", "GoAlert", PAGER),
        (f"https://chat.example.com/hooks/{ID}/{TOKEN}", "Rocket.Chat", CHAT),
        (f"http://10.0.0.1:3000/chat/hooks/{TOKEN[:17]}/{TOKEN}/", "Rocket.Chat", CHAT),
        (f"https://chat.example.com{MATTERMOST_PATH}", "Mattermost", CHAT),
        (f"http://[::1]:8065/team/chat{MATTERMOST_PATH}", "Mattermost", CHAT),
        (f"https://ntfy.example.com/{ID}?priority=high", "ntfy", CHAT),
        (f"http://ntfy/{ID}", "ntfy", CHAT),
        (f"https://api.pagertree.com/integration/int_{ID[:10]}", "PagerTree", PAGER),
        (f"https://connect.signl4.com/webhook/{ID}", "SIGNL4", PAGER),
        (f"https://api.incident.io/v2/alert_events/http/{ID}?token={TOKEN}", "incident.io", PAGER),
        (f"https://alert.victorops.com/integrations/generic/20131114/alert/{KEY}", "Splunk On-Call", PAGER),
        (f"https://signals.firehydrant.com/v1/process/{TOKEN}", "FireHydrant", PAGER),
        (f"https://api.eu.squadcast.com/v2/incidents/api/{TOKEN}", "Squadcast", PAGER),
        (f"https://webexapis.com/v1/webhooks/incoming/{TOKEN * 2}", "Cisco Webex Teams", CHAT),
    ],
)
def test_pasted_url_selects_its_service(load, url, service, role):
    route, warnings = load(f"url = {url}")

    assert (name_receiver_type(route), get_role(route), warnings) == (service, role, ())
    assert "5e5a3e" not in repr(route.settings) + route.settings.shown()


@pytest.mark.parametrize(
    ("url", "requested", "field"),
    [
        (f"http://example.com:8065/chat{MATTERMOST_PATH}", "", "text"),
        (f"http://example.com/chat/hooks/{ID}/{TOKEN}", "", "text"),
        (f"http://example.com/goalert{GOALERT_PATH}", "", "details"),
        (f"http://webexapis.com/v1/webhooks/incoming/{TOKEN}", "", "markdown"),
        ("http://ntfy.example.com/5e5a3?attach=/etc/hosts", "http://ntfy.example.com/?attach=/etc/hosts", "message"),
    ],
)
async def test_service_is_reached_with_the_url_and_options_of_a_webhook(load, url, requested, field):
    async with receiver() as there, http_proxy(there.port) as proxy:
        there.script.append(status(400, f"unknown: {url} sesame"))
        route, _warnings = load(f"url = {url}", f"proxy = {proxy.url}", "headers = Authorization: Bearer sesame")
        refused = await send(delivery(message()), route, NOW)
        accepted = await send(delivery(message()), route, NOW)

    assert proxy.asked == [f"POST {requested or url}"] * 2
    assert route.settings.list_first_hops() == [proxy.url]
    assert "nothing heard for 10 s" in there.hits[1].json()[field]
    assert there.hits[1].headers["authorization"] == "Bearer sesame"
    assert refused.error.startswith("HTTP 400 Bad Request: unknown")
    assert accepted.error == ""
    assert not any(secret in repr(refused) + repr(accepted) for secret in ("5e5a3", "sesame"))


async def test_retry_only_sends_the_incidents_that_the_pager_lacks(load):
    both = told(DeliveryKind.FIRING, outage("orders", "search"))
    async with receiver() as there:
        there.script.extend([status(204), status(429)])
        route, _warnings = load(f"url = http://127.0.0.1:{there.port}{GOALERT_PATH}")
        assert (await send(both, route, NOW)).status == 429
        assert (await send(both, route, NOW)).error == ""

    assert [hit.json()["summary"].split()[0] for hit in there.hits] == ["orders", "search", "search"]


def test_url_in_a_file_is_recognised_and_can_mention(tmp_path, load):
    (tmp_path / "url").write_text(f"https://chat.example.com{MATTERMOST_PATH}\n")
    route, warnings = load("url_file = url", "mention = @here")
    assert (route.type, route.mentions, warnings) == ("apprise", ("@here",), ())


@pytest.mark.parametrize(
    ("url", "notifier"),
    [
        (f"https://x.logic.azure.com/workflows/{ID}/triggers/manual/paths/invoke?sig={TOKEN}", "teams"),
        (f"https://discord.com/api/webhooks/417429632418316298/{TOKEN}", "discord"),
        (f"https://hooks.slack.com/services/T00000000/B00000000/{ID}", "apprise"),
        ("https://hooks.example.com/zkdash", "webhook"),
    ],
)
def test_own_certificate_authority_does_not_change_the_format(tmp_path, load, url, notifier):
    certificate, _key = self_signed(tmp_path)
    route, warnings = load(f"url = {url}", f"ca = {certificate}")
    tls = route.settings.connection.tls or route.settings.tls
    assert (route.type, bool(tls.ca), warnings) == (notifier, True, ())


@pytest.mark.parametrize(("lines", "notifier"), [((), "teams"), (("headers = X-Key: a",), "webhook")])
async def test_teams_gets_its_card_through_the_proxy_of_the_route(load, lines, notifier):
    url = f"https://x.logic.azure.com/workflows/{ID}/triggers/manual/paths/invoke?sig={TOKEN}"
    async with receiver() as there, http_proxy(there.port) as proxy:
        route, _warnings = load(f"url = {url}", f"proxy = {proxy.url}", "timeout = 2s", *lines)
        await send(delivery(message()), route, NOW)

    assert (route.type, route.settings.list_first_hops()) == (notifier, [proxy.url])
    assert proxy.asked == ["CONNECT x.logic.azure.com:443"]


@pytest.mark.parametrize("line", ["type = webhook", "template = {{ text | tojson }}"])
def test_route_that_chooses_its_format_is_a_webhook(load, line):
    route, warnings = load(f"url = {GOALERT}", line)
    assert (route.type, warnings) == ("webhook", ())


@pytest.mark.parametrize("line", ["secret = sesame", "cloudevents = binary", "method = PUT"])
def test_route_with_an_option_for_programs_is_a_webhook(load, line):
    route, (warning,) = load(f"url = {GOALERT}", line)
    assert route.type == "webhook"
    assert "remove it if the receiver is GoAlert" in warning
    assert "sesame" not in warning


def test_ntfy_with_a_template_of_its_own_gets_json(load):
    route, warnings = load("url = https://ntfy.example.com/alerts", "headers = X-Template: zkdash")
    assert (route.type, warnings) == ("webhook", ())


@pytest.mark.parametrize(
    "url",
    [
        "https://hooks.example.com/zkdash",
        "http://localhost:9000/hooks/restart-zookeeper",
        "http://localhost:9000/hooks/restartzookeeperproduction",
        "http://localhost:9000/hooks/restartzookeepercluster001",
        f"https://example.com/web{MATTERMOST_PATH[1:]}",
        f"https://example.com{MATTERMOST_PATH}a",
        f"https://example.com{MATTERMOST_PATH}/restart",
        f"https://example.com/hooks/{ID}/{TOKEN[:40]}",
        "https://example.com/api/v2/generic/incoming-alerts",
        "https://example.com/?next=/api/v2/generic/incoming",
        "https://example.com/api.pagertree.com/integration/a",
        "https://example.com/notify/zkdash",
        f"https://n8n.example.com/webhook/{KEY}",
        "https://hooks.zapier.com/hooks/catch/1234567/abcdefg/",
        f"https://hook.eu1.make.com/{TOKEN[:32]}",
        f"http://homeassistant.local:8123/api/webhook/{ID}",
        f"https://connect.signl4.com/webhook/{ID}?ExtIdParam=thread",
        "https://ntfy-bridge.example.com/alerts",
        "https://ntfy.example.com/bridge/alerts",
        "https://ntfy.example.com/alerts?tpl=yes&message=%7B%7B.data.text%7D%7D",
        f"https://hooks.slack.com/triggers/T0123/456/{ID}",
        "https://t.me.example.com/hook",
        "https://events.pagerduty.com/integration/0a1b/enqueue",
    ],
)
def test_ordinary_webhook_is_recognised_without_loading_apprise(monkeypatch, url):
    monkeypatch.delattr(service_urls, "parse_apprise_url")
    assert (recognise_pasted_url(url), find_own_format(url), advise_on_dead_end(url)) == (None, None, "")


@pytest.mark.parametrize(
    ("url", "role"),
    [
        ("signl4://secret", PAGER),
        ("pagertree://int_0123456789?urgency=high", PAGER),
        ("signl4://secret?action=trigger", CHAT),
        ("pagertree://int_0123456789?urgency=high&action=create", CHAT),
    ],
)
def test_recovery_resolves_the_incident_unless_the_url_has_another_action(load, url, role):
    route, _warnings = load(f"url = {url}")
    assert get_role(route) is role


@pytest.mark.parametrize(
    ("url", "replacement"),
    [
        ("https://example.enterprise.slack.com/archives/C0000000000", "https://hooks.slack.com/services/"),
        ("https://app.slack.com/client/T00000000/C0000000000", "https://hooks.slack.com/services/"),
        ("https://discord.com/channels/1/2", "https://discord.com/api/webhooks/"),
        ("https://t.me/example", "tgram://"),
        ("https://teams.cloud.microsoft/l/channel/19", "/workflows/"),
        ("https://events.pagerduty.com/generic/2010-04-15/create_event.json", "pagerduty://"),
        ("https://oapi.dingtalk.io/robot/send?lang=en&access_token=0a1b", "/robot/send?access_token=TOKEN"),
    ],
)
def test_link_to_a_channel_is_refused_in_the_form_and_a_warning_in_a_file(tmp_path, load, url, replacement):
    _route, (warning,) = load(f"url = {url}")
    assert replacement in warning

    with pytest.raises(Refused) as refusal:
        try_edit(Configured(tmp_path)("[zookeeper:a]\nservers = a\n"), Edit("alert:chat", {"url": url}))
    assert replacement in refusal.value.problems["url"]


@pytest.mark.parametrize(("line", "is_sent"), [("type = webhook", False), ("template = {{ text | tojson }}", True)])
async def test_json_is_not_sent_where_it_would_reach_nobody(load, line, is_sent):
    async with receiver() as there, http_proxy(there.port) as proxy:
        route, _warnings = load("url = http://events.pagerduty.com/generic/a", f"proxy = {proxy.url}", line)
        result = await send(delivery(message()), route, NOW)

    assert (bool(there.hits), not result.error) == (is_sent, is_sent)


def test_advice_names_the_options_that_only_a_webhook_has(tmp_path, load):
    (tmp_path / "url").write_text(f"https://discord.com/api/webhooks/417429632418316298/{TOKEN}")

    _route, (warning,) = load("url_file = url", "timeout = 5s", "verify = no", "secret = sesame")
    assert "url_file = (hidden): this looks like Discord" in warning
    assert "use type = apprise, without secret, verify." in warning

    route, warnings = load("url_file = url", "timeout = 5s", "type = apprise")
    assert (route.type, warnings) == ("discord", ())


def test_other_url_of_a_service_that_apprise_knows_is_an_ordinary_webhook():
    assert find_own_format(f"https://maker.ifttt.com/trigger/outage/json/with/key/{ID}") is None


def test_apprise_is_asked_about_every_service_whose_url_it_recognises():
    pasted = {"FireHydrant", "IncidentIO", "Mattermost", "Ntfy", "Splunk", "Squadcast", "WebexTeams"}
    recognised_otherwise = {"Lark", "WeComBot", "Workflows"}
    without_domain = {"AppriseAPI", "WeChat"}

    missing = set()
    for plugin in NotificationManager().plugins():
        if "parse_native_url" in vars(plugin):
            source = inspect.getsource(plugin.parse_native_url).replace("\\.", ".")
            if not any(domain in source for domain in service_urls._DOMAINS_KNOWN_TO_APPRISE):
                missing.add(plugin.__name__.removeprefix("Notify"))

    assert missing - pasted - recognised_otherwise - without_domain == set()
