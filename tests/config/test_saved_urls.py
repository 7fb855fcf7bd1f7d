"""Which URLs may be saved. Nothing is sent to any of them."""

from __future__ import annotations

import inspect
import re
from dataclasses import replace
from types import SimpleNamespace

import pytest

from zkdash.alerts.notifiers.apprise_library import parse_apprise_url
from zkdash.config import alerts, saved_urls
from zkdash.config.alerts import find_notifier_type
from zkdash.config.saved_urls import OPTIONS, SCHEMES, find_url_problem

SLACK = "https://hooks.slack.com/services/T0000/B0000/s3cret"
TEAMS = (
    "https://x.logic.azure.com:443/workflows/0a1b/triggers/manual/paths/invoke?api-version=1&sp=%2Fa&sv=1.0&sig=s3cret"
)
MAIL = "mailtos://ada:s3cret@mail.example.com?to=ops@example.com"


@pytest.mark.parametrize(
    "url",
    [
        SLACK,
        TEAMS,
        f"{TEAMS}&tenantId=tId&environmentName=Default-0a1b",
        f"{TEAMS}&tenantId=tId&environmentId=0a1b",
        MAIL,
        f"{MAIL};dev@example.com&mode=ssl&from=zkdash@example.com",
        "mailto://mail.example.com?user=ada&pass=s3cret&smtp=10.0.0.5&to=ops@example.com",
        "https://discord.com/api/webhooks/1/s3cret?thread_id=2&ping=3,@here&avatar_url=https://example.com/a.png",
        "https://chat.googleapis.com/v1/spaces/a/messages?key=b&token=s3cret&thread=c",
        "https://oapi.dingtalk.com/robot/send?access_token=s3cret",
        "https://open.feishu.cn/open-apis/bot/v2/hook/s3cret",
        "https://qyapi.weixin.qq.com/cgi-bin/webhook/send?key=s3cret",
        "https://ntfy.sh/s3cret",
        "slack://a/b/s3cret/#ops",
        "mmosts://chat.example.com/s3cret",
        "rockets://id/s3cret@chat.example.com",
        "tgram://2852039166:s3cret/-100:7",
        "matrixs://s3cret@matrix.example.com/%23ops?hsreq=no",
        "pagerduty://s3cret@zkdash/a/b?region=eu&severity=error&group=g&class=c&+team=ops",
        "jira://s3cret/%23team/@ada?priority=p2&tags=a,b&entity=e&+region=eu",
        "signl4://s3cret?action=map",
        "splunk://ops@s3cret",
        "pagerduty://s3cret@zkdash?group=2851995649",
        "HTTPS://hooks.example.com/zkdash",
        "http://ada:s3cret@127.0.0.1:8080/169.254.0.1/$HOME?template=any&a%20b=c",
        "http://[::1]:8080/",
        "http://169.254.example.com/",
    ],
)
def test_webhooks_chats_mail_and_pagers_can_be_saved(url):
    assert find_url_problem(url) == ""


@pytest.mark.parametrize(
    ("url", "problem"),
    [
        ("hooks.example.com/s3cret", "a whole URL"),
        ("https://", "a whole URL"),
        ("s3cret@example.com", "mail server"),
        ("smtp://ada:s3cret@mail.example.com", "mail server"),
        (f"{MAIL}&toAddresses=s3cret@example.com", "the recipients as to="),
        ("https://hooks.exämple.com/s3cret", "%XX"),
        *(
            (f"{scheme}://s3cret", "kind of URL")
            for scheme in ("syslog", "macosx", "dbus", "fcm", "vapid", "file", "x")
        ),
        *((f"{SLACK}{between}syslog://", "one URL") for between in (" ", ",", ";", "\n")),
        ("https://example.com\\@s3cret/", "one URL"),
        *(
            (url, "an option")
            for url in (
                f"{SLACK}?template=/s3cret",
                f"{SLACK}?TEMPLATE=/s3cret",
                f"{SLACK}?%74emplate=/s3cret",
                f"{SLACK}?%20template=/s3cret",  # Apprise strips the space
                f"{SLACK}#?template=/s3cret",
                f"{SLACK}?to=a#&template=/s3cret",
                f"{SLACK}?:token=s3cret",
                f"{SLACK}?-x=s3cret",
                f"{TEAMS}&template=/s3cret",
                f"{MAIL};pgpkey=/s3cret",
                f"{MAIL}&s3cret",
                f"{MAIL};dev@example.com;pgpprv=/s3cret@",
                "https://ptb.discord.com/api/v10/webhooks/1/a?template=/s3cret",
                "https://hooks.slack-gov.com/services/a/b/c?template=/s3cret",
                "https://open.feishu.cn/open-apis/bot/v2/hook/a&template=/s3cret",
                "ntfy://example.com/a?attach=/s3cret",
            )
        ),
    ],
)
def test_refusal_says_why_without_repeating_the_url(url, problem):
    assert problem in find_url_problem(url)
    assert "s3cret" not in find_url_problem(url)


@pytest.mark.parametrize(
    "host",
    [
        *("169.254.0.1", "169.254.0.1.", "169.254.1", "169.16646145", "2851995649", "0xA9FE0001", "0251.0376.0.1"),
        *("%31%36%39.254.0.1", "%EF%BC%9169%E3%80%82254.0.1", "169.254.0.1:80", "a:b@169.254.0.1"),
        *("a@169.254.0.1@example.com", "169.254.0.1#@example.com", "[fe80::1]", "[FE80:0::1%25eth0]:80"),
        *("[::ffff:169.254.0.1]", "[::ffff:a9fe:1]", "[::a9fe:1]", "[64:ff9b::a9fe:1]", "[2002:a9fe:1::]"),
        *("Metadata.Google.Internal.", "[fd00:ec2:0::254]"),
    ],
)
def test_link_local_address_is_refused_in_every_spelling(host):
    pasted = f"http://{host}/hooks/{'a1' * 13}"
    for url in (
        pasted,
        f"http://{host}/a",
        f"mmost://{host}?channel=a",
        f"{MAIL}&smtp={host}",
        f"mailto://?user=a@{host}",
    ):
        assert "link-local" in find_url_problem(url), url


@pytest.mark.parametrize("url", ["https://chat.example.com/a", "slack://a/b/c"])
def test_url_that_a_plugin_handles_is_refused(url, monkeypatch):
    types = alerts.notifier_types()
    plugin = replace(types["pagerduty"], name="shop", urls=("https://chat.example.com/*", "slack://*"))
    monkeypatch.setattr(alerts, "notifier_types", lambda: {**types, "shop": plugin})

    assert find_notifier_type({"url": url}) is plugin
    assert "a plugin" in saved_urls.find_url_problem(url)


def test_plugin_with_the_name_of_a_built_in_notifier_is_refused(monkeypatch):
    plugin = SimpleNamespace(name="webhook", is_built_in=False)
    monkeypatch.setattr(saved_urls, "plugins", SimpleNamespace(NOTIFIERS="", load_plugins=lambda _group: [plugin]))

    assert "a plugin" in find_url_problem("https://hooks.example.com/a")


@pytest.mark.slow
def test_no_allowed_service_runs_a_program_and_no_allowed_option_names_a_file():
    assert parse_apprise_url(SLACK)  # this loads Apprise as zkdash does
    from apprise.manager_plugins import NotificationManager

    services = NotificationManager()
    for scheme in sorted(SCHEMES - {"http", "https"}):
        if scheme not in services:  # an older Apprise
            continue
        source = inspect.getsource(inspect.getmodule(services[scheme]))
        assert not re.search(r"subprocess|os\.(environ|getenv|system)", source), scheme

    # An https:// URL may be any service's.
    reachable = [each for each in services.plugins() if "parse_native_url" in vars(each)]
    reachable += [services[scheme] for scheme in SCHEMES if scheme in services]
    options_with_files = {
        name
        for service in reachable
        for name, option in service.template_args.items()
        if re.search(r"\b(path|file|attach)\b", str(option.get("name", "")), re.IGNORECASE)
    }
    assert "template" in options_with_files
    assert options_with_files.isdisjoint(OPTIONS)
