"""Clusters that are discovered in Kubernetes, with a fake API server on this machine."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.builders.config import Configured, load_here
from tests.support.deadlines import patience_s
from tests.support.fakes.kubernetes import LABELS, PRAVEGA, STACKABLE, KubernetesApi, resource, service
from tests.support.servers.certificates import self_signed
from zkdash.cli.check import describe
from zkdash.common.tags import format_tags
from zkdash.config import Config, ConfigError
from zkdash.config.kubernetes import MAX_RESPONSE_BYTES, MIN_EMPTY_ANSWERS, Kubernetes, KubernetesConfig
from zkdash.config.options import options_of
from zkdash.demo import free_port

ZOOKEEPER = service("zookeeper", {"tcp-client": (2181, "client"), "follower": 2888})
QUORUM = {"server": 2888, "leader-election": 3888}


@pytest.fixture
def api(tmp_path: Path) -> Iterator[KubernetesApi]:
    """An API server with its own certificate."""
    with KubernetesApi(tmp_path).serving() as running:
        yield running


class Reading:
    """Loads a configuration repeatedly, as a running zkdash does."""

    def __init__(self, folder: Path, api: KubernetesApi) -> None:
        self.folder, self.api = folder, api
        self.kubernetes = Kubernetes()
        self.token = folder / "token"
        self.token.write_text("")

    def __call__(self, options: str = "", more: str = "") -> Config:
        text = f"[kubernetes]\nca = {self.api.ca}\ntoken_file = token\n"
        if "url" not in options:
            options += f"\nurl = {self.api.url}"
        if "labels" not in options:
            options += "\nlabels = app.kubernetes.io/name=zookeeper"
        file = Configured(self.folder).file(f"{text}{options}\n{more}")
        return load_here([file], {"HOME": str(self.folder)}, kubernetes=self.kubernetes)

    def addresses(self, options: str = "", more: str = "") -> dict[str, str]:
        return {
            one.name: ",".join(f"{host}:{port}" for host, port in one.servers) for one in self(options, more).clusters
        }


@pytest.fixture
def reading(tmp_path: Path, api: KubernetesApi, monkeypatch: pytest.MonkeyPatch) -> Reading:
    monkeypatch.setattr("zkdash.config.kubernetes.TIMEOUT_S", patience_s())
    return Reading(tmp_path, api)


@pytest.mark.gate
@pytest.mark.slow
@pytest.mark.parametrize(
    ("services", "clusters"),
    [
        pytest.param(
            [
                service("main", {"tcp-client": (2181, "client"), "tcp-election": 3888}, selector={"app": "zk"}),
                service("main-headless", {"client": 2181, "follower": 2888}, selector={"app": "zk"}, headless=True),
                service("main-metrics", {"metrics": 9141}, selector={"app": "zk"}),
            ],
            {"prod.main": "main-headless.prod.svc:2181"},
            id="Bitnami's chart",
        ),
        pytest.param(
            [
                service("zk-hs", QUORUM, selector={"app": "zk"}, headless=True),
                service("zk-cs", {"client": 2181}, selector={"app": "zk"}),
            ],
            {"prod.zk-cs": "zk-hs.prod.svc:2181"},
            id="the tutorial of Kubernetes",
        ),
        pytest.param(
            [
                service("kafka-zookeeper-client", {"tcp-clients": 2181}, selector={"name": "kafka-zookeeper"}),
                service(
                    "kafka-zookeeper-nodes", {"tcp-clients": 2181}, selector={"name": "kafka-zookeeper"}, headless=True
                ),
            ],
            {"prod.kafka-zookeeper-client": "kafka-zookeeper-nodes.prod.svc:2181"},
            id="Strimzi",
        ),
        pytest.param(
            [service("zk", {"zookeeper": (30181, 2181)})], {"prod.zk": "zk.prod.svc:30181"}, id="a port of its own"
        ),
        pytest.param(
            [service("zk", {"client": 2181}, namespace=name) for name in ("test", "prod")],
            {"prod.zk": "zk.prod.svc:2181", "test.zk": "zk.test.svc:2181"},
            id="two namespaces",
        ),
        pytest.param(
            [service("z" * 63, {"client": 2181}, namespace="n" * 63)],
            {f"{'n' * 63}.{'z' * 27}-32ce2533": f"{'z' * 63}.{'n' * 63}.svc:2181"},
            id="long names",
        ),
        pytest.param([service("zk", {"http": 8080})], {}, id="no port for clients"),
    ],
)
def test_services_of_the_same_pods_are_one_cluster(
    reading: Reading, services: list[dict[str, Any]], clusters: dict[str, str]
) -> None:
    reading.api.services = services
    assert reading.addresses() == clusters


@pytest.mark.slow
def test_resources_of_operators_are_found_by_their_own_labels(reading: Reading) -> None:
    created = {"labels": {"app": "main", "release": "main"}, "selector": {"app": "main"}, "owner": "main"}
    reading.api.services = [
        service("main-client", {"tcp-client": 2181}, **created),
        service("main-headless", {"tcp-client": 2181, "tcp-quorum": 2888}, headless=True, **created),
        service("simple-server", {"zk": 2282}, labels={}),
    ]
    reading.api.resources = {PRAVEGA: [resource("main"), resource("other", labels={}), resource("starting")]}
    assert reading.addresses() == {"prod.main": "main-headless.prod.svc:2181"}
    reading.api.resources[STACKABLE] = [resource("simple")]
    assert reading.addresses("namespaces = prod, test") == {
        "prod.main": "main-headless.prod.svc:2181",
        "prod.simple": "simple-server.prod.svc:2282",
    }
    assert reading.addresses("labels =\n  release=main\n  app=nothing") == {"prod.main": "main-headless.prod.svc:2181"}


def test_clusters_have_the_options_of_the_zookeeper_section(reading: Reading) -> None:
    reading.api.services = [service("zk", {"tcp-client": 2181, "tcp-client-tls": 3181})]
    assert reading.addresses() == {"prod.zk": "zk.prod.svc:2181"}
    (cluster,) = reading(more="[zookeeper]\ntls = yes\npath = /kafka\n").clusters
    assert (cluster.servers, cluster.path, bool(cluster.tls)) == ((("zk.prod.svc", 3181),), "/kafka", True)


def test_credentials_are_only_sent_to_services_in_named_namespaces_that_tls_verifies(reading: Reading) -> None:
    reading.api.services = [service("zk", {"client": 2181}), service("other", {"client": 2181})]
    secret, tls = "[zookeeper]\nauth = ada:hunter2\nsasl = ada:hunter2\n", f"tls = yes\nca = {reading.api.ca}\n"
    for options, more in (("", secret), ("", secret + tls), ("namespaces = prod", secret)):
        config = reading(options, more)
        assert [(one.auth, one.sasl) for one in config.clusters] == [((), None)] * 2
        assert len(config.warnings) == 2, "one for each option, not for each cluster"
        assert "write namespaces = NAMES here, and tls = yes and ca = FILE in [zookeeper]" in config.warnings[0]
        assert "hunter2" not in str(config.warnings)
    unverified = reading("namespaces = prod", f"{secret}{tls}verify = no\n")
    assert [one.auth for one in unverified.clusters] == [(), ()]
    config = reading("namespaces = prod", secret + tls)
    assert [len(one.auth) for one in config.clusters] == [1, 1]
    assert not config.warnings


def test_services_cannot_lead_elsewhere_or_replace_older_ones(reading: Reading) -> None:
    main = service("zookeeper", {"client": 2181}, selector={"app": "zk"})
    outside, manual = (service(name, {"client": 2181}) for name in ("outside", "manual"))
    outside["spec"] |= {"type": "ExternalName", "externalName": "example.com"}
    del manual["spec"]["selector"]
    late = "2026-12-22T08:00:00Z"
    newer = [
        service("zk", {"client": 2181}, selector={"app": "zk"}, created=late),
        service("a", {"client": 9999}, selector={"app": "zk"}, headless=True, created=late),
        service("b", {"client": 9999}, selector={"app": "b"}, owner="zookeeper", created=late),
    ]
    reading.api.services = [*newer, outside, manual, main]
    assert reading.addresses() == {"prod.zookeeper": "zookeeper.prod.svc:2181", "prod.b": "b.prod.svc:9999"}
    assert "prod.manual" in reading.addresses("namespaces = prod")


def test_configured_clusters_stay_as_they_are(reading: Reading) -> None:
    reading.api.services = [ZOOKEEPER]
    config = reading(more="[zookeeper:prod.zookeeper]\nservers = zk1\n")
    assert [one.servers for one in config.clusters] == [(("zk1", 2181),)]
    assert "Kubernetes lists a cluster of this name, too" in config.warnings[0]
    assert reading.addresses(more="[zookeeper]\nservers = zk1\n").keys() == {"zookeeper", "prod.zookeeper"}


def test_service_with_a_former_name_is_left_out(reading: Reading) -> None:
    reading.api.services = [ZOOKEEPER]
    config = reading(more="[zookeeper:orders]\nservers = zk1\nformer_name = first, prod.zookeeper\n")
    assert [one.name for one in config.clusters] == ["orders"]
    assert "Kubernetes lists a cluster named prod.zookeeper" in config.warnings[0]


def test_other_sections_can_name_clusters_that_are_not_listed_yet(reading: Reading) -> None:
    config = reading(
        more="[rules:prod.zk]\nserver_down = off\n[alert:ops]\ntype = webhook\nurl = http://x\nclusters = prod.*\n"
    )
    assert config.clusters == ()
    assert config.alerts[0].clusters == ("prod.*",)


def ask(kubernetes: Kubernetes) -> bool:
    return asyncio.run(kubernetes.refresh())


@pytest.mark.long
def test_clusters_are_kept_if_the_answer_is_invalid(reading: Reading) -> None:
    invalid: list[tuple[int, bytes | None, str]] = [
        (403, None, "HTTP 403: services is forbidden"),
        (503, b"<html>busy</html>", "HTTP 503"),
        (302, None, "HTTP 302"),
        (0, b"\x1f\x8b no JSON", "doesn't respond like Kubernetes"),
        (0, b"[]", "doesn't respond like Kubernetes"),
        (0, b'{"items": null}', "doesn't respond like Kubernetes"),
        (0, b'{"items": [{"metadata": {"name": "../x", "namespace": "a"}, "spec": {}}]}', "doesn't respond like"),
        (0, b'{"items": [{"metadata": {"name": "x", "namespace": 7}, "spec": {}}]}', "doesn't respond like"),
        (0, json.dumps({"items": [service("x", {"client": 99_999})]}).encode(), "doesn't respond like"),
        (0, json.dumps({"items": [service("x", {"client": 1}, selector={"a": []})]}).encode(), "doesn't respond like"),
        (0, b" " * (MAX_RESPONSE_BYTES + 1), "exceeds 32 MiB"),
    ]
    reading.api.services = [ZOOKEEPER]
    known = reading.addresses()
    for refuses, body, message in invalid:
        answer = (refuses, body and body[:80])
        reading.api.refuses, reading.api.body = refuses, body
        assert ask(reading.kubernetes), answer  # pages have to show the new error
        assert not ask(reading.kubernetes), answer
        assert message in reading.kubernetes.trouble, answer
        assert reading.addresses() == known, answer
        assert message in describe(reading()), answer
        reading.api.refuses, reading.api.body = 0, None
        assert ask(reading.kubernetes), answer
        assert reading.kubernetes.trouble == "", answer


def test_the_token_is_read_again_and_never_shown(reading: Reading, caplog: pytest.LogCaptureFixture) -> None:
    reading.api.services, reading.api.token = [ZOOKEEPER], "first-secret"
    reading.token.write_text("first-secret\n")
    assert reading.addresses().keys() == {"prod.zookeeper"}
    reading.api.token = "second-secret"
    assert ask(reading.kubernetes)
    assert reading.kubernetes.trouble == "HTTP 401: Unauthorized"
    reading.token.write_text("second-secret\n")
    assert ask(reading.kubernetes)
    assert reading.kubernetes.trouble == ""
    reading.api.refuses, reading.api.body = 403, b'{"message": "second-secret may not\\u001b[0m list"}'
    ask(reading.kubernetes)
    assert reading.kubernetes.trouble == r"HTTP 403: (hidden) may not\x1b[0m list"
    reading.token.unlink()
    ask(reading.kubernetes)
    assert f"{reading.token}: cannot be read" in reading.kubernetes.trouble
    assert "secret" not in caplog.text


@pytest.mark.parametrize("kept_chars", [0, 8])
@pytest.mark.parametrize("key", ["token_file", "ca"])
def test_truncated_credentials_keep_their_value(reading: Reading, key: str, kept_chars: int) -> None:
    reading.api.services, reading.api.token = [ZOOKEEPER], "first-secret"
    reading.token.write_text("first-secret\n")
    (reading.folder / "own-ca").write_text(reading.api.ca.read_text())
    reading.api.ca = reading.folder / "own-ca"
    reading()
    file = reading.api.ca if key == "ca" else reading.token
    text = file.read_text()

    file.write_text(text[:kept_chars])
    assert ask(reading.kubernetes)
    assert not ask(reading.kubernetes)
    assert not reading.kubernetes.trouble
    assert f"[kubernetes] {key}: zkdash keeps the previous value" in reading().origin.ignored_changes[0]

    file.write_text(text)
    assert ask(reading.kubernetes)
    assert not reading().origin.ignored_changes


def test_connection_error_is_reported_without_repetition(reading: Reading, tmp_path: Path) -> None:
    reading(f"url = https://127.0.0.1:{free_port()}")
    assert "can't be reached: [Errno 111]" in reading.kubernetes.trouble
    assert not ask(reading.kubernetes)
    (tmp_path / "other").mkdir()
    reading.api.ca, _ = self_signed(tmp_path / "other")
    reading()
    assert "certificate verify failed" in reading.kubernetes.trouble
    assert not ask(reading.kubernetes)


@pytest.mark.slow
def test_all_clusters_are_removed_only_after_several_empty_answers(
    reading: Reading, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO")
    reading.api.services = [ZOOKEEPER, service("zk", {"client": 2181})]
    assert len(reading.addresses()) == 2
    reading.api.services.pop()
    assert ask(reading.kubernetes)
    assert reading.addresses().keys() == {"prod.zookeeper"}
    reading.api.services = []
    for _ in range(MIN_EMPTY_ANSWERS - 1):
        ask(reading.kubernetes)
        assert "no longer lists any" in reading.kubernetes.trouble
        assert reading.addresses().keys() == {"prod.zookeeper"}
    assert ask(reading.kubernetes)
    assert reading.addresses() == {}
    assert "The clusters in Kubernetes changed." in caplog.messages


@pytest.mark.slow
def test_last_answer_is_used_if_kubernetes_is_silent_at_startup(reading: Reading) -> None:
    reading.api.services = [ZOOKEEPER]
    known = reading.addresses()
    reading.api.refuses = 503
    reading.kubernetes = Kubernetes()
    assert reading.addresses() == known
    assert reading.kubernetes.is_known
    reading.kubernetes = Kubernetes()
    assert reading.addresses("labels = app=other") == {}  # the last answer was for other labels
    assert not reading.kubernetes.is_known
    reading.api.refuses = 0
    assert ask(reading.kubernetes)
    assert reading.kubernetes.is_known


@pytest.mark.parametrize(
    ("written", "means"),
    [
        ("app: zookeeper", "app=zookeeper"),
        ("{app: zookeeper, env: prod}", "app=zookeeper,env=prod"),
        ("app = zookeeper; env != dev", "app=zookeeper,env!=dev"),
        ("app=zookeeper env=prod", "app=zookeeper,env=prod"),
        ("app in (zookeeper, zk), !old, size > 2", "app in (zookeeper,zk),!old,size>2"),
    ],
)
def test_selector_may_be_written_in_any_usual_way(written: str, means: str) -> None:
    (labels,) = (each for each in options_of(KubernetesConfig) if each.key == "labels")
    assert labels.parse(written) == (means,)
    with pytest.raises(ValueError, match="write a label selector such as"):
        labels.parse(f"{written} (ours)")


# Namespaces that fail


@pytest.mark.slow
def test_forbidden_namespace_keeps_its_clusters_and_does_not_stop_the_others(reading: Reading) -> None:
    both = "namespaces = prod, test"
    reading.api.services = [ZOOKEEPER, service("zk", {"client": 2181}, namespace="test")]
    reading(both)
    reading.api.forbidden = {"test"}
    reading.api.services = [service("orders", {"client": 2181})]
    for _ in range(MIN_EMPTY_ANSWERS + 1):
        ask(reading.kubernetes)
    assert reading.addresses(both).keys() == {"prod.orders", "test.zk"}
    assert reading.kubernetes.trouble.startswith("Can't read test (HTTP 403")

    reading.kubernetes = Kubernetes()
    assert reading.addresses(both).keys() == {"prod.orders", "test.zk"}
    assert list(filter(reading.kubernetes.may_have, ["test.other", "prod.zookeeper", "test"])) == ["test.other"]

    assert reading.addresses("namespaces = prod").keys() == {"prod.orders"}
    assert not reading.kubernetes.failing_namespaces
    assert not reading.kubernetes.may_have("test.zk")


@pytest.mark.long
def test_hanging_namespace_does_not_stop_the_others(reading: Reading, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("zkdash.config.kubernetes.TIMEOUT_S", patience_s() / 4)
    reading.api.services = [ZOOKEEPER]
    reading.api.hanging = {"test"}
    assert reading.addresses("namespaces = test, prod").keys() == {"prod.zookeeper"}
    assert "test (no response within" in reading.kubernetes.trouble


# Names in the saved list


@pytest.mark.gate
def test_cluster_is_recognized_after_a_restart_without_any_of_its_services(reading: Reading) -> None:
    pods = {"app": "zk"}
    headless = service("zk-hs", {"client": 2181}, selector=pods, headless=True)
    reading.api.services = [ZOOKEEPER, headless, service("zk", {"client": 2181}, selector=pods)]
    before = reading.addresses()
    reading.api.services = [ZOOKEEPER]
    ask(reading.kubernetes)

    reading.kubernetes = Kubernetes()
    reading.api.services = [ZOOKEEPER, headless]
    assert reading.addresses("namespaces = prod") == before


@pytest.mark.parametrize("name", ["prod.zk", "prod.zk-hs"])
@pytest.mark.parametrize("more", [{}, {"known": [{"name": 7}]}], ids=["released", "damaged"])
def test_names_in_a_plain_saved_list_are_kept(reading: Reading, name: str, more: dict[str, Any]) -> None:
    reading.api.services = [
        service("zk-hs", {"client": 2181}, selector={"app": "zk"}, headless=True),
        service("zk", {"client": 2181}, created="2026-12-22T08:00:00Z"),
    ]
    reading()
    (file,) = reading.folder.rglob("kubernetes.json")
    clusters = {name: "zk-hs.prod.svc:2181"}
    file.write_text(json.dumps({"asked": json.loads(file.read_text())["asked"], "clusters": clusters, **more}))
    reading.kubernetes = Kubernetes()
    assert reading.addresses() == clusters


# Labels that become tags


def labelled(name: str, labels: dict[str, Any], **more: Any) -> dict[str, Any]:
    return service(name, {"client": 2181}, labels=LABELS | labels, **more)


def tags_by_cluster(config: Config) -> dict[str, dict[str, str]]:
    return {cluster.name: dict(cluster.tags) for cluster in config.clusters}


@pytest.mark.gate
def test_labels_of_the_resource_win_and_then_those_of_the_client_service(reading: Reading) -> None:
    zone, pods = "topology.kubernetes.io/region", {"app": "zk"}
    reading.api.resources[PRAVEGA] = [resource("main", labels=LABELS | {"env": "prod", "team": ""})]
    reading.api.services = [
        labelled("main-headless", {"env": "a", "team": "a", zone: "eu", "other": "x"}, selector=pods, headless=True),
        labelled("main-client", {"env": "b", "team": "b"}, selector=pods),
        labelled("a", {"team": "late", "tier": "late"}, selector=pods, created="2026-12-22T08:00:00Z"),
    ]
    config = reading(f"tags = env, team, tier, region = {zone}", "[zookeeper]\ntags = env=unknown, site=x\n")
    assert tags_by_cluster(config) == {"prod.main": {"env": "prod", "site": "x", "team": "b", "region": "eu"}}


def test_no_label_breaks_the_configuration_or_adds_another_tag(reading: Reading) -> None:
    odd = ["", " ", "$HOME", "${a:b}", "a,team=b", "a team=b", "a\nteam=b", "a#b", '"a"', "x" * 64, None, 7, ["a"]]
    reading.api.services = [labelled(f"zk{number}", {"env": value, "tier": "1"}) for number, value in enumerate(odd)]
    assert list(tags_by_cluster(reading("tags = env, tier")).values()) == [{"tier": "1"}] * len(odd)

    inherited = {f"key-{number}": "x" for number in range(19)}
    reading.api.services = [labelled("zk", dict.fromkeys(["key_0", "key-1", "env", "team"], "y"))]
    config = reading("tags = key_0, key-1, env, team", f"[zookeeper]\ntags = {format_tags(tuple(inherited.items()))}\n")
    assert tags_by_cluster(config) == {"prod.zk": inherited | {"key-1": "y", "env": "y"}}
    assert re.findall(r"(\w+) is left out", "\n".join(map(str, config.warnings))) == ["key_0", "team"]


@pytest.mark.parametrize("tags", ["app.kubernetes.io/part-of", "env=", "cluster", "env=a, env=b", "a-b, a_b", "=a"])
def test_invalid_keys_of_tags_are_errors(reading: Reading, tags: str) -> None:
    with pytest.raises(ConfigError, match=r"\[kubernetes\] tags"):
        reading(f"tags = {tags}")


def test_labels_decide_access_only_if_they_are_trusted(reading: Reading) -> None:
    sections = (
        "[status:all]\nclusters = env=test\npublic = yes\n"
        "[grant:all]\nusers = ada\n[grant:no-prod]\nusers = ada\nrole = none\nclusters = env=prod\n"
        "[access]\nsign_in = proxy\nproxy_addresses = 127.0.0.1\n"
    )
    reading.api.services = [labelled("zk", {"env": "test"})]

    def is_public_and_denied(config: Config) -> tuple[bool, bool]:
        (cluster,) = config.clusters
        (denial,) = (grant for grant in config.access.grants if grant.name == "no-prod")
        return config.sharing.statuses[0].shows(cluster.identity), denial.covers(cluster.identity)

    trusting = sections + "trust_kubernetes_tags = yes\n"
    assert is_public_and_denied(reading("tags = env", sections)) == (False, True)
    assert is_public_and_denied(reading("tags = env", trusting)) == (True, False)

    (reading.folder / "more.ini").write_text("[kubernetes]\ntags = env\n")
    config = reading(more=f"{trusting}[general]\ninclude = more.ini\n")
    assert (config.clusters[0].tags, is_public_and_denied(config)) == ((("env", "test"),), (False, True))


def test_changed_label_is_noticed_and_saved(reading: Reading) -> None:
    reading.api.services = [labelled("zk", {"env": "test"})]
    (before,) = reading("tags = env").clusters
    reading.api.services = [labelled("zk", {"env": "test", "other": "x"})]
    assert not ask(reading.kubernetes)
    reading.api.services = [labelled("zk", {"env": "prod"})]
    assert ask(reading.kubernetes)
    assert reading("tags = env").clusters[0].is_watched_like(before)

    reading.api.refuses = 503
    reading.kubernetes = Kubernetes()
    assert tags_by_cluster(reading("tags = stage=env, team")) == {"prod.zk": {"stage": "prod"}}

    # Versions up to 1.3 read and write only these two fields.
    (file,) = reading.folder.rglob("kubernetes.json")
    asked = [reading.api.url, ["app.kubernetes.io/name=zookeeper"], []]
    released = {"asked": asked, "clusters": {"prod.zk": "zk.prod.svc:2181"}}
    assert released.items() <= json.loads(file.read_text()).items()
    file.write_text(json.dumps(released))
    reading.kubernetes = Kubernetes()
    assert tags_by_cluster(reading("tags = env")) == {"prod.zk": {}}
