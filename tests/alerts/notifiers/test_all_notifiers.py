"""What all notifiers have in common: they are registered, can be configured, and don't reveal secrets."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.support.builders.config import Configured
from tests.support.builders.messages import NOW, delivery, message
from tests.support.services.plugins import installed_plugin
from zkdash.alerts.notifiers import send
from zkdash.cli.check import describe
from zkdash.common.plugins import NOTIFIERS, get_loaded
from zkdash.config.alerts import AlertConfig, UnavailableNotifier, notifier_types
from zkdash.demo import free_port

FOLDER = Path(__file__).parents[3] / "zkdash/alerts/notifiers"
DOCS = Path(__file__).parents[3] / "docs/reference/notifiers.md"

SECTIONS = {
    "webhook": "url = http://ada:sesame-1@127.0.0.1:{port}/sesame-2?x=sesame-3\nsecret = sesame-4\n"
    'headers = X-Token: sesame-5\ntemplate = {{"x": "${{passwords:token}}"}}\n[passwords]\ntoken = sesame-6\n',
    "alertmanager": "url = http://ada:sesame-1@127.0.0.1:{port}/sesame-2, http://127.0.0.1:{port}/sesame-3\n"
    "headers = X-Scope-OrgID: sesame-4\n",
    "apprise": "url = json://ada:sesame-1@127.0.0.1:{port}/sesame-2?+X-Token=sesame-3\n",
    "discord": "url = discord://sesame-1/sesame-2\n",
    "googlechat": "url = gchat://sesame-1/sesame-2/sesame-3\n",
    "jira": "url = jira://sesame-1/sesame-2\n",
    "pagerduty": "url = pagerduty://sesame-1@sesame-2/sesame-3\n",
    "teams": "url = workflows://127.0.0.1:{port}/sesame-1/sesame-2\n",
    "asab": "[asab:alert:opsgenie]\nurl = http://127.0.0.1:{port}\napi_key = sesame-1\n",
    "command": "command = /bin/sh -c 'cat; echo $$TOKEN ${{passwords:token}} >&2; exit 1'\n"
    "environment = TOKEN=sesame-1\n[passwords]\ntoken = sesame-2\n",
}


@pytest.fixture
def configured(tmp_path: Path) -> Configured:
    return Configured(tmp_path)


def test_every_notifier_is_a_file_and_a_test() -> None:
    assert list(notifier_types()) == ["webhook", *sorted(set(get_loaded(NOTIFIERS)) - {"webhook"})]
    for name in get_loaded(NOTIFIERS):
        assert (FOLDER / f"{name}.py").is_file()
        assert list(Path(__file__).parent.glob(f"test_{name}*.py")), f"no test file for {name}"
        assert f"## {name}" in DOCS.read_text(), f"docs/reference/notifiers.md doesn't tell of {name}"
        assert name in SECTIONS, f"add the options of a route of type {name}, with its secrets, to SECTIONS"


@pytest.mark.gate
@pytest.mark.parametrize("kind", sorted(SECTIONS))
async def test_secrets_are_not_in_reprs_descriptions_or_recorded_attempts(
    configured: Configured, kind: str, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("https_proxy", f"http://127.0.0.1:{free_port()}")  # so that no request leaves this machine
    config = configured(f"[alert:ops]\ntype = {kind}\n{SECTIONS[kind].format(port=free_port())}")
    (route,) = config.alerts
    answer = await send(delivery(message()), route, NOW)
    assert answer.error
    assert answer.request
    assert "sesame" not in repr(config) + repr(route.settings) + describe(config) + repr(answer) + caplog.text


@pytest.mark.parametrize("kind", sorted(SECTIONS))
def test_error_messages_contain_no_secrets(configured: Configured, kind: str) -> None:
    for option in notifier_types()[kind].options:
        if option.secret:
            text = f"[alert:ops]\ntype = {kind}\n{option.key} = :\x7f'sesame [\n"
            assert "sesame" not in "".join(configured.errors(text)), option.key


@pytest.mark.parametrize(
    ("section", "said"),
    [
        ("type = webhook\nurl = http://h\nheadrs = X: y", "headrs: unknown option; did you mean headers?"),
        ("type = webhook\nurl = http://h\ncommand = x", "it belongs to type = command"),
        ("url = https://events.pagerduty.com/v2/enqueue", "use url = pagerduty://KEY@zkdash"),
        ("url = https://events.eu.pagerduty.com/v2/enqueue", "use url = pagerduty://KEY@zkdash?region=eu"),
        ("url = https://slack.com/api/chat.postMessage", "use url = https://hooks.slack.com/services/"),
        ("url = https://discord.com/api/webhooks/4174296324183", "the webhook URL is incomplete: copy the whole URL"),
        ("type = webhook\nurl = http://h\nmethod = GET", "method = GET: write POST, PUT or PATCH"),
        ("type = webhook\nurl = http://h\nheaders = X", "expected Name: value, one header per line"),
        ("type = webhook\nurl = http://h\nheaders = Host: x", "host is set by zkdash itself"),
        ("type = webhook\nurl = http://h\nheaders = X: y\n  x: z", "the header x is listed twice"),
        ("type = webhook\nurl = http://a:b@h\nheaders = Authorization: x", "use either credentials in url"),
        ("type = webhook\nurl = http://h\ntemplate = {% if", "invalid Jinja template: line 1"),
        ("type = webhook\nurl = http://h\ntemplate = {{ x | nope }}", "line 1: unknown filter"),
        ("type = webhook\nurl = http://h\ntemplate = {% include 'x' %}", "include, import and extend aren't supported"),
        ("type = webhook\nurl = http://h\ntemplate = x\ncloudevents = structured", "both define the body"),
        ("type = webhook\nurl = http://h\ncloudevents = yes", "write off, structured or binary"),
        ("type = webhook\nurl = http://h\nca = none.pem", "ca = none.pem: cannot be read"),
        ("type = webhook\nurl = http://h\ntimeout = 2h", "write a duration from 0.1s to 60s"),
        ("type = alertmanager", "url: set the URL: url = http://alertmanager:9093"),
        ("type = alertmanager\nurl = am:9093", "url = (hidden): write a URL such as"),
        ("type = alertmanager\nurl = http://h\nlabels = team", "write NAME=value, one per line"),
        ("type = alertmanager\nurl = http://h\nlabels = cluster=x", "the label cluster is set by zkdash itself"),
        ("type = alertmanager\nurl = http://h\nhold = 1s", "write a duration from 10s to 24h"),
        ("type = apprise", "url: set the URL: url = mailtos://"),
        ("type = apprise\nurl = sesame", "url = (hidden): expected one Apprise URL"),
        ("type = apprise\nurl = slak://a/b/c", "Apprise doesn't support this URL scheme"),
        ("url = htps://example.com/hook", "Apprise doesn't support this URL scheme: use https://"),
        ("type = webhook\nurl = tgram://1:a/2", "write a URL such as https://example.com/hook, or remove type"),
        ("url = https://oapi.dingtalk.com/robot/send", "the webhook URL is incomplete"),
        ("url = dingtalk://SECa@token\nsecret = SECb", "the URL has a secret too"),
        ("url = ntfys://ntfy.sh/a\nkeyword = x", "only DingTalk and Feishu robots use it"),
        ("url = http://h\nkeyword = x", "it's only for a DingTalk or Feishu robot without a template"),
        ("url = http://h\ntime_zone = Prague", "such as Europe/Prague"),
        ("type = apprise\nurl = slack://a", "invalid URL format: expected slack://TOKEN_A/TOKEN_B/TOKEN_C"),
        ("url = pagerduty://KEY", "invalid URL format: expected pagerduty://INTEGRATION_KEY@zkdash"),
        ("type = pagerduty", "url: set the URL: url = pagerduty://INTEGRATION_KEY@zkdash"),
        ("url = https://hooks.slack.com/services/T0/B0", "the webhook URL is incomplete: copy the whole URL"),
        ("url = https://hooks.slack-gov.com/services/T0/B0", "the webhook URL is incomplete: copy the whole URL"),
        ("url = https://x.webhook.office.com/webhookb2/a", "has retired connectors: create a webhook workflow"),
        ("url = https://outlook.office.com/webhook/a", "has retired connectors: create a webhook workflow"),
        ("url = msteams://a/b/c", "has retired connectors: create a webhook workflow"),
        *((f"url = mailto://ada:pa{sign}ss@h.example.com?to=a@b.cz", "use %40 for @, %3A for :") for sign in "@:/#?"),
        ("url = ntfys://ada:pa:ss@h.example.com/topic", "use %40 for @, %3A for :"),
        ("type = asab", "type = asab: there is no [asab:alert:opsgenie] or [asab:alert:pagerduty]"),
        ("type = asab\nproviders = pagerduty\n[asab:alert:opsgenie]\napi_key = x", "no [asab:alert:pagerduty]"),
        ("type = asab\n[asab:alert:opsgenie]\nurl = http://h", "[asab:alert:opsgenie] api_key: required"),
        ("type = command", "command: set the program: command = /usr/local/bin/page"),
        ("type = command\ncommand = no-such-program-here", "command = (hidden): program not found"),
        ("type = command\ncommand = ./page", "use the program's absolute path"),
        ("type = command\ncommand = sh 'x", "unclosed quote"),
        ("type = command\ncommand = sh\nenvironment = X", "write NAME=value, one per line"),
    ],
)  # fmt: skip
def test_invalid_notifier_options_are_reported(configured: Configured, section: str, said: str) -> None:
    assert said in re.sub(r"\s+", " ", configured.error(f"[alert:ops]\n{section}\n"))


def test_secrets_can_come_from_files_and_the_environment(configured: Configured) -> None:
    configured.file("http://hook/from-a-file\n", "url")
    text = "[alert:ops]\nurl_file = url\nheaders = Authorization: Bearer $TOKEN\n  X-Team: ops\n"
    settings = configured(text, {"TOKEN": "sesame"}).alerts[0].settings
    assert getattr(settings, "url", "") == "http://hook/from-a-file"
    headers = (("Authorization", "Bearer sesame"), ("X-Team", "ops"))
    assert getattr(settings, "connection", None).headers == headers  # type: ignore[union-attr]  # it has one


@pytest.mark.parametrize(
    "url",
    [
        "https://events.pagerduty.com/integration/0123456789abcdef/enqueue",
        "https://events.eu.pagerduty.com/x-ere/R0123456789",
        "https://api.opsgenie.com/v1/json/integrations/webhooks/zkdash?apiKey=0123",
        "https://api.atlassian.com/automation/webhooks/jira/a/0123/4567",
        "https://api.telegram.org/bot123:abc/sendMessage?chat_id=1&text=ZooKeeper",
        "https://prod-1.westeurope.logic.azure.com:443/workflows/0a/triggers/When_a_request/paths/invoke?sv=1.0&sig=a",
        "https://hooks.slack-gov.com/triggers/T0123/456/abcdef",
    ],
)
def test_addresses_that_accept_any_json_are_webhooks(configured: Configured, url: str) -> None:
    config = configured(f"[zookeeper:a]\nservers = zk1\n[alert:ops]\nurl = {url}\n")
    assert (config.alerts[0].type, config.warnings) == ("webhook", ())


@pytest.mark.parametrize(
    ("url", "type_name"),
    [("tgram://123456789:abcdefg/12", "apprise"), ("POVER://user@token", "apprise"), ("jira://key", "jira")],
)
def test_scheme_needs_no_type_even_in_a_file(configured, url, type_name):
    configured.file(f"{url}\n", "url")
    for lines in (f"url = {url}", "url_file = url", f"type = apprise\nurl = {url}"):
        assert configured(f"[alert:ops]\n{lines}\n").alerts[0].type == type_name


def test_api_of_a_pager_is_accepted_with_a_template_file_or_an_explicit_type(configured: Configured) -> None:
    route = "[zookeeper:a]\nservers = zk1\n[alert:ops]\nurl = https://events.pagerduty.com/v2/enqueue\n"
    configured.file('{"summary": {{ title | tojson }}}', "event.json")

    assert configured(f"{route}template_file = event.json\n").warnings == ()

    (warning,) = configured(f"{route}type = webhook\n").warnings
    assert "use url = pagerduty://KEY@zkdash" in str(warning)


def test_plugin_keeps_its_own_mention_and_time_zone(configured, tmp_path):
    options = '(Option("mention", "", str), Option("time_zone", "", str))'
    source = PIGEON.format(read="Settings()", shown="'a loft'", send="pass").replace('"", ()', f'"", {options}')
    source = f"from zkdash.config.options import Option\n{source}"
    with installed_plugin(tmp_path, NOTIFIERS, "pigeon = own_plugin", source):
        (route,) = configured(f"{PIGEON_ROUTE}mention = all\ntime_zone = local\n").alerts

    assert (route.settings.shown(), route.mentions, route.time_zone) == ("a loft", (), "UTC")


async def test_unknown_notifier_type_is_a_permanent_error() -> None:
    answer = await send(delivery(message()), AlertConfig("ops", "pigeon"), NOW)
    assert (answer.error, answer.permanent) == ("unknown notifier type pigeon", True)


def test_route_of_a_broken_plugin_is_kept_whatever_its_options_are(configured: Configured, tmp_path: Path) -> None:
    with installed_plugin(tmp_path, NOTIFIERS, "pigeon = own_plugin", "import no_such_module"):
        config = configured("[zookeeper:a]\nservers = a\n[alert:ops]\ntype = pigeon\nloft = 'north # 2\n")

    assert [(route.name, route.type) for route in config.alerts] == [("ops", "pigeon")]
    assert "type = pigeon: this notifier can't be loaded" in config.warnings[-1]


PIGEON_ROUTE = "[zookeeper:a]\nservers = a\n[alert:ops]\ntype = pigeon\n"
PIGEON = """import asyncio, sys
from zkdash.config.alerts import NotifierType
class Settings:
    def shown(self): return {shown}
    async def send(self, *_): {send}
KIND = NotifierType("pigeon", "", (), lambda _reader: {read})
"""


def install_pigeon(directory, *, entry_point="pigeon", read="Settings()", shown="'a loft'", send="pass"):
    source = PIGEON.format(read=read, shown=shown, send=send)
    return installed_plugin(directory, NOTIFIERS, f"{entry_point} = own_plugin", source)


@pytest.mark.parametrize(
    ("fault", "warning"),
    [
        ({"read": "1 / 0"}, "pigeon failed on this section (ZeroDivisionError in own_plugin.py, line 6)"),
        ({"shown": "sys.exit()"}, "pigeon failed on this section (SystemExit in own_plugin.py, line 4)"),
        ({"entry_point": "dove"}, "this notifier can't be loaded"),
    ],
)
def test_route_of_a_faulty_plugin_waits(configured, tmp_path, fault, warning):
    with install_pigeon(tmp_path, **fault):
        config = configured(PIGEON_ROUTE)

    assert config.alerts[0].settings == UnavailableNotifier("pigeon")
    assert warning in config.warnings[-1]


@pytest.mark.parametrize(
    ("body", "error"),
    [
        ("raise ValueError('sesame')", "failed: ValueError in own_plugin.py, line 5"),
        ("raise TimeoutError", "failed: TimeoutError in own_plugin.py, line 5"),
        ("sys.exit()", "failed: SystemExit in own_plugin.py, line 5"),
        ("pass", "returned no SendResult"),
        ("await asyncio.Event().wait()", "didn't finish within 0.01 s"),
    ],
)
async def test_fault_of_a_plugin_only_fails_its_attempt(configured, tmp_path, monkeypatch, body, error):
    monkeypatch.setattr("zkdash.alerts.notifiers.PLUGIN_TIMEOUT_S", 0.01)
    with install_pigeon(tmp_path, send=body):
        result = await send(delivery(message()), configured(PIGEON_ROUTE).alerts[0], NOW)

    assert result.error == f"the notifier pigeon {error}"
    assert not result.permanent
