"""A cluster that other lines displace is still watched, and one that was changed on purpose has no double."""

from __future__ import annotations

import pytest

from tests.support.builders.config import Configured
from tests.support.builders.effects import Effect

VARIABLE = "ASAB_ZOOKEEPER_SERVERS"
TWICE = "FILE[zookeeper:p] | servers = a | FILE[zookeeper:p] | servers = b"
DUPLICATE = "p.duplicate-0"
SIGN_IN = "[access] | sign_in = proxy | proxy_addresses = 127.0.0.1 | [grant:g] | users = *"


@pytest.fixture
def load(tmp_path):
    def load(text, environ=(), arguments=(), include="conf.d/*.conf"):
        """Lines are separated by " | ", and each FILE begins another included file."""
        configured = Configured(tmp_path)
        main, *included = text.replace(" | ", "\n").split("FILE")
        for number, part in enumerate(included):
            configured.file(part, f"conf.d/{number}.conf")
        general = f"[general]\ninclude = {include}\n" if included else ""
        return configured(general + main, {"STATE_DIRECTORY": str(tmp_path), **dict(environ)}, arguments)

    return load


def list_hosts(config):
    return {
        each.name: ",".join(host for host, _port in each.servers) + each.path.rstrip("/") for each in config.clusters
    }


@pytest.mark.parametrize(
    ("text", "environ", "hosts"),
    [
        ("[zookeeper] | servers = a | [zookeeper:p] | servers = b", {}, {"zookeeper": "a", "p": "b"}),
        ("[zookeeper] | z_path = zookeeper://a | [zookeeper:p] | z_path = b", {}, {"zookeeper": "a", "p": "b"}),
        ("[zookeeper:p] | servers = b", {VARIABLE: "a/kafka"}, {"zookeeper": "a/kafka", "p": "b"}),
        (TWICE, {}, {"p": "b", DUPLICATE: "a"}),
        (f"{TWICE} | FILE[zookeeper:p] | servers = c", {}, {"p": "c", DUPLICATE: "a", "p.duplicate-1": "b"}),
        (TWICE.replace("= a", "= $OLD  # ours | former_name = o"), {"OLD": "a"}, {"p": "b", DUPLICATE: "a"}),
    ],
)
def test_displaced_cluster_is_watched(load, text, environ, hosts):
    assert list_hosts(load(text, environ)) == hosts


@pytest.mark.parametrize(
    ("text", "options", "hosts"),
    [
        (
            "[zookeeper] | servers = a | [zookeeper:p] | path = /p | [zookeeper:q] | servers = b",
            {},
            {"p": "a/p", "q": "b"},
        ),
        ("[zookeeper] | servers = a, b | [zookeeper:p] | servers = B:2181, c", {}, {"p": "b,c"}),
        ("[zookeeper] | servers = a | [zookeeper:zookeeper] | servers = b", {}, {"zookeeper": "b"}),
        ("[zookeeper] | servers = a | admin = http://b, http://c | [zookeeper:p] | servers = b, c", {}, {"p": "b,c"}),
        ("[zookeeper] | servers = b | [zookeeper:p] | servers = b", {"environ": {VARIABLE: "a"}}, {"p": "b"}),
        ("[zookeeper:p] | servers = b", {"environ": {VARIABLE: "a:0"}}, {"p": "b"}),
        ("", {"environ": {VARIABLE: "a"}, "arguments": ["p=b"]}, {"p": "b"}),
        ("[zookeeper:p] | servers = a | FILE[zookeeper:p] | servers = b", {}, {"p": "b"}),
        ("FILE[zookeeper] | servers = a | FILE[zookeeper] | servers = b", {}, {"zookeeper": "b"}),
        (TWICE, {"include": "conf.d/0*.conf, conf.d/1.conf"}, {"p": "b"}),
        (f"{TWICE}, a", {}, {"p": "b,a"}),
        (TWICE.replace("= b", "= $NEW"), {"environ": {"NEW": "b"}}, {"p": "b"}),
        (TWICE.replace("= a", "= $UNSET"), {}, {"p": "b"}),
        (TWICE.replace("= a", "= a | timeout = never") + " | timeout = 5s", {}, {"p": "b"}),
    ],
)
def test_defaults_and_overrides_add_no_cluster_and_no_error(load, text, options, hosts):
    assert list_hosts(load(text, **options)) == hosts


def test_unnamed_cluster_stays_the_same_when_a_named_one_is_added(load):
    unnamed = "[zookeeper] | servers = a/kafka | label = First | tags = env=prod | auth = ada:s3cret"
    (alone,) = load(unnamed).clusters
    config = load(f"{unnamed} | [zookeeper:p] | servers = b")
    assert (config.clusters[-1], config.warnings) == (alone, ())


def test_saved_cluster_keeps_its_name(load, tmp_path):
    Configured(tmp_path).file("[zookeeper:zookeeper]\nservers = c\n", "zkdash.saved.ini")
    assert list_hosts(load("[zookeeper] | servers = a | [zookeeper:p] | servers = b")) == {"p": "b", "zookeeper": "c"}


@pytest.mark.parametrize("text", [TWICE, "[zookeeper:p] | servers = b | FILE[zookeeper] | servers = a"])
def test_servers_from_an_included_directory_get_no_credentials(load, text):
    displaced = load(f"[zookeeper] | auth = ada:s3cret | {text}").clusters[-1]
    assert (displaced.servers, displaced.auth) == ((("a", 2181),), ())


@pytest.mark.parametrize(
    ("grant", "visible"),
    [
        ("[grant:no] | users = * | role = none | clusters = p", ["q"]),
        ("[grant:no] | users = * | role = none | clusters = cluster=p", ["q"]),
        ("[grant:no] | users = * | role = none | clusters = q", ["p", DUPLICATE]),
        ("clusters = *, !p", ["q"]),
        ("clusters = p", ["p"]),
    ],
)
def test_denial_for_a_name_covers_its_duplicate_and_a_grant_does_not(load, grant, visible):
    effect = Effect(load(f"[zookeeper:q] | servers = c | {SIGN_IN} | {grant} | {TWICE}"))
    assert [name for name in ("p", DUPLICATE, "q") if effect.lets_read("bob", cluster=name)] == visible


def test_denial_covers_the_history_of_a_removed_duplicate(load):
    effect = Effect(
        load(f"[zookeeper:p] | servers = b | {SIGN_IN} | [grant:no] | users = * | role = none | clusters = p")
    )
    assert [effect.lets_read("bob", cluster=name) for name in (DUPLICATE, "removed")] == [False, True]


def test_route_for_a_name_gets_its_duplicate_which_no_silence_for_that_name_mutes(load):
    silence = "[silence:s] | clusters = p | reason = work | author = ada | ends = 2099-01-01T00:00Z"
    facts = Effect(load(f"[alert:a] | url = http://hook/ | clusters = p | {silence} | {TWICE}")).list_facts()
    assert ("alert:a", f"a gets critical lost of {DUPLICATE}") in facts
    assert [fact for section, fact in facts if section == "silence:s"] == ["mutes of p"]
