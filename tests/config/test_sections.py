"""[web], [store] and [alert:NAME]."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.builders.config import Configured
from zkdash.alerts.notifiers.webhook import WebhookSettings
from zkdash.config import Config, load
from zkdash.config.alerts import AlertConfig
from zkdash.config.ini import ConfigError

CLUSTER = "[zookeeper:prod-1]\nservers = h\n"


@pytest.fixture
def configured(tmp_path: Path) -> Configured:
    return Configured(tmp_path)


@pytest.mark.parametrize(
    ("listen", "means"),
    [
        ("127.0.0.1:8080", [("127.0.0.1", 8080)]),
        ("8081", [("127.0.0.1", 8081)]),
        ("[::1]:80, localhost:0\n  127.0.0.2:1 1", [("::1", 80), ("localhost", 0), ("127.0.0.2", 1), ("127.0.0.1", 1)]),
        ("0 0", [("127.0.0.1", 0), ("127.0.0.1", 0)]),
        ("127.0.0.1 8080", [("127.0.0.1", 8080)]),
        ("\n  localhost 80\n  ::1\t81\n  [::1] 82", [("localhost", 80), ("::1", 81), ("::1", 82)]),
        ("::1 80, 81", [("::1", 80), ("127.0.0.1", 81)]),
    ],
)  # fmt: skip
def test_it_listens_on_loopback_addresses(configured: Configured, listen: str, means: list[tuple[str, int]]) -> None:
    assert configured(f"[web]\nlisten = {listen}\n").web.listen == tuple(means)


@pytest.mark.parametrize(
    ("listen", "said"),
    [
        ("", "write HOST:PORT, such as 127.0.0.1:2180"),
        (":8080", "write 0.0.0.0:8080 for all addresses, or 127.0.0.1:8080 for this machine"),
        ("*:8080", "write 0.0.0.0:8080 for all addresses, or 127.0.0.1:8080 for this machine"),
        ("127.0.0.1", "127.0.0.1 has no port: write 127.0.0.1:2180"),
        ("::1:80", "put IPv6 addresses in brackets: [2001:db8::1]:2181"),
        ("127.0.0.1:70000", "a port must be a number from 1 to 65535"),
        ("127.0.0.1 70000", "a port must be a number from 1 to 65535"),
        ("localhost, 80", "localhost has no port: write localhost:2180"),
        ("8080 127.0.0.1:8080", "127.0.0.1:8080 is listed twice"),
    ],
)
def test_invalid_listen_addresses_are_reported(configured: Configured, listen: str, said: str) -> None:
    assert configured.error(f"[web]\nlisten = {listen}\n").endswith(said)


@pytest.mark.parametrize("address", ["0.0.0.0", "[::]", "10.1.2.3", "zkdash.example.com", "[::ffff:10.0.0.1]"])  # noqa: S104 - it is refused
def test_listening_beyond_this_machine_must_be_explicit(configured: Configured, address: str) -> None:
    text = f"[web]\nlisten = 127.0.0.1:1,{address}:8080\n"
    line = configured.error(text)
    assert "anyone who reaches it can see all clusters" in line
    assert line.endswith("set in [web]: without_sign_in = anyone may look")
    assert configured(f"{text}without_sign_in = anyone may look\n").web.anonymous_role == "viewer"
    open_to_all = configured(f"{text}without_sign_in = Anyone may look and silence alerts\n").web
    assert open_to_all.anonymous_role == "operator"


@pytest.mark.parametrize("words", ["yes", "true", "anyone", "anyone may look at it"])
def test_only_the_exact_phrase_allows_access_without_sign_in(configured: Configured, words: str) -> None:
    line = configured.error(f"[web]\nlisten = 0.0.0.0:1\nwithout_sign_in = {words}\n")
    assert line.endswith("leave it out, or write exactly: anyone may look, or: anyone may look and silence alerts")


def test_configured_host_names_are_normalised(configured: Configured) -> None:
    web = configured("[web]\nhosts = ZK.example.com., [2001:DB8::1] 10.0.0.1\npublic_url = https://zk/dash/\n").web
    assert web.hosts == ("zk.example.com", "[2001:db8::1]", "10.0.0.1")
    assert web.public_url == "https://zk/dash"
    assert configured.error("[web]\nhosts = zk:8080\n").endswith("write zk without its port")


@pytest.mark.parametrize(
    "url", ["zkdash", "//zk", "ftp://zk", "http://", "http://zk:x", "http://zk/#a", "http://zk/?a", "http://z k"]
)
def test_invalid_public_url_is_reported(configured: Configured, url: str) -> None:
    assert "[web] public_url = " in configured.error(f"[web]\npublic_url = {url}\n")


# ---------------------------------------------------------------- the store


@pytest.mark.parametrize(
    ("environ", "url"),
    [
        ({"HOME": "/home/ada"}, "sqlite:////home/ada/.local/state/zkdash/zkdash.sqlite"),
        ({"HOME": "/home/ada", "XDG_STATE_HOME": "/state"}, "sqlite:////state/zkdash/zkdash.sqlite"),
        ({"HOME": "/home/ada", "XDG_STATE_HOME": "state"}, "sqlite:////home/ada/.local/state/zkdash/zkdash.sqlite"),
        ({"STATE_DIRECTORY": "/var/lib/zkdash:/var/lib/b", "HOME": "/"}, "sqlite:////var/lib/zkdash/zkdash.sqlite"),
    ],
)
def test_store_is_in_the_users_state_folder_by_default(environ: dict[str, str], url: str) -> None:
    assert load([], environ).store.url == url


def test_store_must_be_configured_without_a_home_directory() -> None:
    with pytest.raises(
        ConfigError, match=r"^the configuration: \[store\] url: there is no \$HOME to keep a file in: write "
    ):
        load([], {})
    assert load([], {}, store_url="sqlite:///x").store.url == "sqlite:///x"


@pytest.mark.parametrize(
    "url",
    [
        "sqlite:///zkdash.db",
        "sqlite:////var/lib/zkdash.db",
        "postgresql://ada:x@db:5432/zkdash?ssl=require",
        "postgresql://[::1]/z",
    ],
)
def test_store_url_is_used(configured: Configured, url: str) -> None:
    assert configured(f"[store]\nurl = {url}\n").store.url == url


@pytest.mark.parametrize(
    "url",
    ["zkdash.db", "sqlite://", "sqlite:///", "sqlite://zkdash.db", "sqlite:///:memory:", "sqlite:///a/", "sqlite:///a?b",
     "mysql://h/db", "postgresql://h", "postgresql:///db", "postgresql://h:x/db",
     "postgresql://h/db\n  x"],
)  # fmt: skip
def test_invalid_store_options_are_reported(configured: Configured, url: str) -> None:
    line = configured.error(f"[store]\nurl = {url}\n")
    assert line.endswith("sqlite:////absolute/file (four), or postgresql://user:password@host/database")


@pytest.mark.parametrize("days", ["", "0", "-1", "1.5", "36501", "a year", "9" * 30])
def test_days_are_a_whole_number(configured: Configured, days: str) -> None:
    said = "write for how many days, a whole number from 1 to 36500"
    assert configured.error(f"[store]\nkeep_events = {days}\n").endswith(said)
    assert configured("[store]\nkeep_events = 1\nkeep_deliveries = 36500\n").store.keep_deliveries_days == 36500


# ---------------------------------------------------------------- links


@pytest.mark.parametrize(
    ("option", "url", "said"),
    [
        ("[web]\neditor", "https://editor.example.com:8443{path}?cluster={cluster}", ""),
        ("[web]\neditor", "https://editor.example.com/#/{cluster}{path}", ""),
        ("[web]\neditor", "https://editor.example.com/", "write a URL with {path}, such as"),
        ("[web]\neditor", "javascript:open('{path}')", "write a URL such as https://example.com/path"),
        ("[zookeeper]\nservers = h\nrunbook", "https://{cluster}.example.com/#outage", ""),
        ("[zookeeper]\nservers = h\nrunbook", "wiki/{cluster}", "write a URL such as https://example.com/path"),
    ],
)
def test_links_to_other_tools_are_http_urls(configured: Configured, option: str, url: str, said: str) -> None:
    if said:
        assert said in configured.error(f"{option} = {url}\n")
    else:
        config = configured(f"{option} = {url}\n")
        assert url in (config.web.editor, *(cluster.runbook for cluster in config.clusters))


# ---------------------------------------------------------------- alerts


def alert(config: Config) -> AlertConfig:
    return config.alerts[0]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("url", "type_"),
    [
        ("https://hooks.slack.com/services/T1JJ3T3L2/A1BRTD4JD/TIiajkdnlazkcOXrIdevi7FQ", "apprise"),
        ("mailtos://user:password@mail.example.com?to=ops@example.com", "apprise"),
        ("https://prod-1.westeurope.logic.azure.com/workflows/a1/triggers/manual/paths/invoke?sig=a", "teams"),
        ("https://canary.discord.com/api/webhooks/417429632418316298/abc", "discord"),
        ("https://hooks.example.com/zkdash", "webhook"),
    ],
)
def test_a_receiver_is_recognised_by_its_url(configured: Configured, url: str, type_: str) -> None:
    assert alert(configured(f"[alert:ops]\nurl = {url}\n")).type == type_


def test_alert_section_with_defaults_and_with_all_options(configured: Configured) -> None:
    assert alert(configured("[alert:ops]\nurl = http://hook\n")) == AlertConfig(
        "ops", "webhook", settings=WebhookSettings("http://hook")
    )
    text = "[alert:ops]\ntype = webhook\nurl = https://hook/x?y=z\non = recovered\nclusters = prod-1, prod-*\n"
    text += "secret = whsec_eA==\n"
    assert alert(configured(text + CLUSTER)) == AlertConfig(
        "ops",
        "webhook",
        frozenset({"RECOVERED"}),
        ("prod-1", "prod-*"),
        settings=WebhookSettings("https://hook/x?y=z", b"whsec_eA=="),
    )


@pytest.mark.parametrize(
    ("option", "said"),
    [
        ("", "[alert:ops] url: set the URL: url = https://example.com/hook"),
        ("url = hook", "[alert:ops] url = (hidden): write a URL such as"),
        ("url = http://h\ntype = email", "[alert:ops] type = email: write webhook"),
        ("url = http://h\non = ", "[alert:ops] on = : write LOST, CRITICAL, RECOVERED, warning, and names or"),
        ("url = http://h\non = LOST, RECOVERD", "RECOVERD is unknown; write LOST, CRITICAL, RECOVERED"),
        ("url = http://h\non = LOST, a+b", "a+b matches no rule: there are no-leader"),
        ("url = http://h\non = sevrer-down", "sevrer-down matches no rule: did you mean server-down?"),
        ("url = http://h\nclusters = ,", "[alert:ops] clusters = ,: write names of clusters, or * for all"),
        ("url = http://h\nclusters = prod-*, prd-1", "prd-1 matches no cluster: did you mean prod-1?"),
        ("url = http://h\nclusters = x*", "x* matches no cluster: there are prod-1"),
        ("url = http://h\nclusters = PROD-1", "PROD-1 matches no cluster: did you mean prod-1?"),
        ("url = http://h\nsecret = ", "secret = (hidden): it is empty; leave it out to send without a signature"),
        ("url = http://h\nsecret = whsec_???", "secret = (hidden): expected base64 after whsec_"),
        ("url = http://h\nsecret_file = none", "secret_file = none: cannot be read: no such file or directory"),
    ],
)  # fmt: skip
def test_invalid_alert_sections_are_reported(configured: Configured, option: str, said: str) -> None:
    assert said in configured.error(f"{CLUSTER}[alert:ops]\n{option}\n")


def test_pattern_without_a_matching_cluster_is_an_error_except_for_the_star(configured: Configured) -> None:
    assert alert(configured("[alert:ops]\nurl = http://h\nclusters = *\n")).clusters == ("*",)
    assert "x matches no cluster: there are zookeeper" in configured.error(
        "[alert:o]\nurl = http://h\nclusters = x\n[zookeeper]\nservers = h\n"
    )
    assert "there are none" in configured.error("[alert:o]\nurl = http://h\nclusters = x\n")


def test_cluster_error_is_not_repeated_for_alerts_that_name_it(configured: Configured) -> None:
    line = configured.error("[zookeper:prod]\nservers = h\n[alert:ops]\nurl = http://h\nclusters = prod\n")
    assert "did you mean [zookeeper:prod]?" in line
    line = configured.error("[zookeeper:prod]\nservers = h:0\n[alert:ops]\nurl = http://h\nclusters = prod\n")
    assert "a port must be from 1 to 65535" in line


OPS_ALERT = f"{CLUSTER}[alert:ops]\nurl = https://hooks.example/ops\n"


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ("severity = fatal", "or some of them"),
        ("escalate_after = 15m", "escalate_after and escalate_to must be set together"),
        ("escalate_after = 15m\nescalate_to = boss", "write another alert's name: there are none"),
        ("escalate_after = 15m\nescalate_to = ops", "write another alert's name: there are none"),
        ("proxy = http://proxy.example:3128/proxy.pac", "expected http://HOST:PORT or off"),
        ("headers = X-Team: Küche", "a header's value may only contain printable ASCII characters"),
    ],
)
def test_alert_that_could_not_work_is_refused(configured: Configured, options: str, said: str) -> None:
    assert said in configured.error(OPS_ALERT + options)


@pytest.mark.parametrize(("written", "proxy"), [("No", "off"), ("http://proxy.example:80", "http://proxy.example:80")])
def test_alert_has_its_own_proxy_or_none(configured: Configured, written: str, proxy: str) -> None:
    (alert,) = configured(f"{OPS_ALERT}proxy = {written}").alerts
    assert alert.settings.connection.proxy == proxy


def test_reminders_and_resolved_notices_can_be_turned_off(configured: Configured) -> None:
    (alert,) = configured(f"{OPS_ALERT}repeat_interval = never\nsend_resolved = no").alerts
    assert (alert.repeat_interval_s, alert.notifies_resolved) == (None, False)


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ("author = ada\nreason =\nends = 2099-01-01T00:00Z", "enter a reason"),
        ("author =\nreason = move\nends = 2099-01-01T00:00Z", "enter the author"),
        ("author = ada\nreason = move", "set an end time or a window"),
        ("author = ada\nreason = move\nstarts = 2099-01-02T00:00Z\nends = 2099-01-01T00:00Z", "ends before it starts"),
    ],
)
def test_silence_needs_a_reason_an_author_and_an_end(configured: Configured, options: str, said: str) -> None:
    assert said in configured.error(f"{CLUSTER}[silence:move]\nclusters = prod-1\n{options}")
