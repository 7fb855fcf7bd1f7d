"""What people know from asab or from other programs loads, or its error names the nearest way in zkdash."""

from __future__ import annotations

import logging

import asab.config
import asab.log
import pytest

from tests.support.builders.config import Configured
from zkdash.config.asab import ASAB_OPTIONS

CLUSTER = "[zookeeper:prod]\nservers = zk1\n"
SIGN_IN = "[access]\nsign_in = proxy\nproxy_addresses = 127.0.0.1\n[grant:everybody]\nusers = *\n"
KEYS_IN_ASABS_DOCUMENTATION = {
    "general": "docker_socket include pidfile tick_period",
    "web": "backlog body_max_size cors cors_preflight_paths listen rootdir servertokens",
    "ssl:web": "cert key",
    "auth": "enabled introspection_url mock_claims_path public_keys_url",
    "asab:doc": "authorization_url scopes token_url",
    "asab:metrics": "target",
    "asab:metrics:http": "url",
    "asab:metrics:influxdb": "bucket org token url",
    "asab:proactor": "default_executor max_workers",
    "asab:storage": "aes_key mongodb_uri refresh type",
    "elasticsearch": "url username",
    "mongo": "database uri",
    "library": "providers",
    "library:git": "repodir",
    "sentry": "data_source_name environment",
    "sentry:logging": "breadcrumbs events",
}
"""Those beside the ones for which asab has a default."""


@pytest.fixture
def configured(tmp_path):
    return Configured(tmp_path)


@pytest.mark.gate
def test_each_section_and_option_of_asab_loads_or_gets_advice(configured):
    settings = [
        (section, key, "1") for section, keys in KEYS_IN_ASABS_DOCUMENTATION.items() for key in keys.split()
    ] + [
        (section, key, str(value))
        for section, defaults in asab.config.ConfigParser._default_values.items()
        for key, value in defaults.items()
    ]
    for section, key, value in settings:
        errors = configured.errors(f"[{section}]\n{key} = {value}\n")
        assert len(errors) <= 1
        assert "unknown section; allowed" not in str(errors)


@pytest.mark.parametrize("section", ASAB_OPTIONS)
def test_unknown_option_in_a_section_of_asab_is_an_error(configured, section):
    assert f"[{section}] qqqq: unknown option; allowed: " in configured.error(f"[{section}]\nqqqq = 1\n")


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("[general]\ntick_period = 3", "probe_every"),
        ("[general]\nuid = nobody", "systemd"),
        ("[logging:syslog]\naddress = tcp://logs.example.com:1554/", "udp://HOST:PORT"),
        ("[logging:console]\nformat = %(time)s %(message)s", "no field time"),
    ],
)
def test_setting_that_cannot_work_is_kept_from_asab_with_a_warning(configured, text, advice):
    config = configured(text)
    (warning,) = config.warnings
    assert "zkdash ignores it" in str(warning)
    assert advice in str(warning)
    assert config.asab == ()


def test_settings_that_work_reach_asab_without_a_warning(configured):
    log_format = "%(asctime)s <%(priority)s> %(levelname)-8s %(process)d %(name)s %(struct_data)s%(message)s"
    config = configured(
        f"[logging:file]\nformat = {log_format}\n[logging:syslog]\naddress = udp://logs.example.com:514/"
    )
    assert config.warnings == ()
    assert [value for _, _, value in config.asab] == [log_format, "udp://logs.example.com:514/"]

    record = logging.makeLogRecord({"msg": "Ready.", "levelno": logging.INFO})
    assert asab.log.StructuredDataFormatter(fmt=log_format).format(record).endswith("Ready.")


@pytest.mark.parametrize(
    ("text", "way"),
    [
        (f"[web]\nwithout_sign_in = anyone may look\n{SIGN_IN}", "a [view:NAME] with clusters = * and paths = /"),
        ("[access]\nanonymous = yes", "[view:NAME]"),
        ("[status:shop]\nclusters = *\npassword = a-long-password", "a team view can have one"),
        ("[status:shop]\nclusters = *\nhost = status.example.com", "/help/status-pages#its-own-host-name"),
        ("[status:shop]\nclusters = *\nhostname = status.example.com", "/help/status-pages#its-own-host-name"),
        ("[access]\nsign_in = LDAP", "write oidc, and put a provider"),
        ("[access]\nuser = ada", "zkdash user add NAME"),
        ("[auth]\nenabled = yes", "[access] sign_in"),
        ("[asab:metrics]\ntarget = influxdb", "/metrics"),
        ("[cluster:stage]\nservers = zk2", "[zookeeper:NAME]"),
        ("[SMTP]\nhost = mail.example.com", "url = mailtos://"),
        ("[alert:chat]\ntype = slack\nurl = https://example.com/hook", "leave it out, because the url selects them"),
        ("[web]\nhost = 0.0.0.0", "listen = 127.0.0.1:2180"),
        ("[zookeeper]\nkerberos = yes", "sasl = kerberos"),
        ("[store]\npath = zkdash.db", "url = sqlite:///"),
        ("[logging:syslog]\naddress = udp://logs.example.com:syslog", "udp://HOST:PORT"),
        ("[logging:syslog]\naddress = udp://logs.example.com:99999", "udp://HOST:PORT"),
        ("[rules]\nzk_znode_count = 5000", "did you mean znodes?"),
        ("[rules]\nzk_synced_followers = 4", "did you mean server_down or followers_behind?"),
        ("[rules]\nnum_alive_connections = 300", "no rule counts connections"),
        ("[rule:queue]\npath = /\nwhen = outstanding_requests > 25", "metrics belong in [rules]"),
        ("[alert:a]\nurl = mmosts://chat.example.com/key\nproxy = http://proxy:3128", "set https_proxy"),
        ("[rule:orders]\npath = /a\nwhen = missing\n[alert:a]\nurl = http://h\non = orders", "write znode, which"),
        ("[web]\npaths = /", "[grant:NAME] or [view:NAME]"),
        ("[sharing]\nenabled = no", "unknown option; allowed: "),
    ],
)
def test_error_for_a_wish_names_the_nearest_way(configured, text, way):
    assert way in configured.error(CLUSTER + text)
