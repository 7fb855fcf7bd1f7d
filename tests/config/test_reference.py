"""etc/zkdash.conf is a valid configuration, and lists every option with its default."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from pathlib import Path

import asab.config

from docs.manual.configuration import reference, words_of
from tests.support.builders.config import ENVIRON, Configured
from zkdash.cli.check import describe
from zkdash.common.spans import DAY_MS, HOUR_MS
from zkdash.config import Config, load
from zkdash.config.alerts import notifier_types
from zkdash.config.asab import pass_options_to_asab
from zkdash.config.options import Option
from zkdash.config.sections import SECTIONS
from zkdash.config.windows import parse_windows

FILE = Path(__file__).parents[2] / "etc/zkdash.conf"
SILENCING = "set [web] without_sign_in = anyone may look and silence alerts"
GENERATE = "run make fmt, which generates etc/zkdash.conf"


def shown() -> set[tuple[str, str, str]]:
    """Return (section, key, default) of each option in the file.

    Options of a single notifier type get the section "alert:NAME TYPE".
    """
    keys, section = set(), ""
    for block in FILE.read_text().split("\n\n\n"):
        of_type = re.match(r"\n?# With type = (\w+):", block)
        for line in block.split("\n"):
            if header := re.fullmatch(r"#?\[(.*)\]", line):
                section = f"{header[1]} {of_type[1]}" if of_type else header[1]
            elif option := re.fullmatch(r"#(\w+) =(?: (.*))?", line):
                keys.add((section, option[1], option[2] or ""))
    return {entry for entry in keys if entry[0] not in {"zookeeper:prod", "zookeeper:kafka"}}  # the examples


def written(options: Iterable[Option]) -> Iterator[tuple[str, str]]:
    """Yield the key and default of each option that has a description."""
    for option in options:
        if words_of(option):
            yield option.key, option.default
        if option.from_file:
            yield f"{option.key}_file", ""


def test_reference_contains_exactly_all_options_with_their_defaults() -> None:
    common = {(name, key, default) for name, section in SECTIONS.items() for key, default in written(section.options)}
    own = {
        (f"alert:NAME {kind.name}", key, default)
        for kind in notifier_types().values()
        for key, default in (*written(kind.options), ("type", kind.name))
    }
    assert shown() == common | own, GENERATE


def test_reference_is_up_to_date() -> None:
    assert FILE.read_text() == reference(), GENERATE


def test_reference_is_equivalent_to_no_configuration() -> None:
    config = load([FILE], ENVIRON)
    assert config == Config(
        **{name: getattr(load([], ENVIRON), name) for name in ("clusters", "web", "store")}, files=(FILE,)
    )


def test_uncommented_options_of_the_reference_are_the_defaults(tmp_path: Path) -> None:
    left_out = re.compile(r"# With type = (?!webhook)|\[(silence|grant|view|status|rule|files):")
    blocks = [block for block in FILE.read_text().split("\n\n\n") if not left_out.search(block)]
    text = "\n\n\n".join(blocks).replace("#[alert:NAME]\n#type = webhook\n\n# The URL", "# The URL")
    text = re.sub(r"#\[zookeeper:NAME\].*?(?=#\[alert)", "", text, flags=re.DOTALL).replace("alert:NAME", "alert:ops")
    text = re.sub(r"^#(\w+ =|\[)", r"\1", text, flags=re.MULTILINE)
    text = text.replace("url =\n\n# A file", "url = http://hook\n\n# A file").replace("\nsecret =\n", "\n")
    config, plain = Configured(tmp_path)(text), load([], ENVIRON)
    assert (config.clusters, config.web, config.store) == (plain.clusters, plain.web, plain.store)
    assert [(alert.name, alert.type) for alert in config.alerts] == [("ops", "webhook")]


def test_defaults_of_asabs_options_match_asab() -> None:
    ours = {(name, key): default for name, section in SECTIONS.items() for key, default in written(section.options)}
    theirs = asab.config.ConfigParser._default_values
    same = {"yes": "True", "no": "False"}
    for (section, key), value in ours.items():
        if section in theirs and key in theirs[section] and (section, key) != ("logging", "verbose"):
            assert {value, same.get(value)} & {str(theirs[section][key]), str(theirs[section][key]).title()}, (
                section,
                key,
            )


def test_examples_in_the_reference_are_valid(tmp_path: Path) -> None:
    text = FILE.read_text()
    example = text[text.index("#[zookeeper:prod]") : text.index("# Who is notified")]
    config = Configured(tmp_path)(re.sub("^#", "", example, flags=re.MULTILINE))
    assert [(cluster.name, cluster.path, len(cluster.servers)) for cluster in config.clusters] == [
        ("prod", "/", 3),
        ("kafka", "/kafka", 2),
    ]


def test_asab_gets_its_options_and_reads_no_file(tmp_path: Path) -> None:
    options = {"level": asab.Config.get("logging", "level", fallback="NOTICE"), "app_name": "50% of $zkdash"}
    text = f"[logging]\nlevel = {options['level']}\napp_name = 50% of $$zkdash\n"
    pass_options_to_asab(Configured(tmp_path)(text).asab)
    assert {key: asab.Config["logging"][key] for key in options} == options
    assert asab.config.ConfigParser._default_values["general"]["config_file"] == ""


def test_check_lists_clusters_without_secrets(tmp_path: Path) -> None:
    (tmp_path / "ca.pem").touch()
    config = Configured(tmp_path)("""\
        [web]
        listen = 0.0.0.0:0 [::1]:80
        without_sign_in = anyone may look
        [store]
        url = postgresql://ada:hunter2@db:5432/zkdash?password=hunter2
        [zookeeper:prod]
        servers = zk1,[::1]:99
        label = Production \u00e4
        path = /kafka
        auth = ada:hunter2
        sasl = ada:hunter2
        tls = yes
        verify = no
        [zookeeper:plain]
        servers = h
        session_timeout = 1500ms
        [alert:ops]
        url = https://ada:hunter2@hooks.example.com/hunter2
        secret = hunter2
        """)
    assert (
        describe(config)
        == f"""\
Read: {tmp_path}/zkdash.conf
Pages: http://0.0.0.0:0 (a free port), http://[::1]:80 (without sign-in: anyone may look)
  Visitors can't silence or acknowledge alerts. To allow that: {SILENCING}
Masking hides the usual secrets
Store: postgresql://(hidden)@db:5432/zkdash
  retention: events 400 d, deliveries 90 d
Alert ops: webhook to https://hooks.example.com/(hidden), signed
  Gets critical alerts and recoveries for all clusters.
Notifications won't link to zkdash. Set [web] public_url, such as https://zkdash.example.com
Cluster prod (Production \u00e4)
  servers zk1:2181, [::1]:99
  path /kafka, session timeout 10 s
  AdminServers http://{{host}}:8080/commands
  TLS yes (servers are not verified), auth yes, SASL yes
Cluster plain
  servers h:2181
  path /, session timeout 1.5 s
  AdminServers http://{{host}}:8080/commands
  TLS no, auth no, SASL no
"""
    )


def test_guides_hours_for_nights_are_all_but_its_office_hours() -> None:
    page = (FILE.parents[1] / "docs/guides/alerts.md").read_text()
    office, nights = map(parse_windows, re.findall(r"active = ([^`\n]+)", page))
    hours_of_a_week = range(0, 7 * DAY_MS, HOUR_MS)
    assert all(office.contains(at) != nights.contains(at) for at in hours_of_a_week)


def test_check_does_not_claim_that_an_observer_shows_protected_values(tmp_path: Path) -> None:
    summary = describe(Configured(tmp_path)("[zookeeper:prod]\nservers = zk1\nrecord = /\nobserver = yes\n"))
    assert ("records /" in summary, "ACL" in summary) == (True, False)
