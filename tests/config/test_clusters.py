"""Which clusters are watched: z_path, sections, the environment and the command line."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.builders.config import Configured
from zkdash.config import Config
from zkdash.config.clusters import ClusterConfig, SaslConfig
from zkdash.config.values import WRITE_SERVERS

ENVIRONMENT = {"ASAB_ZOOKEEPER_SERVERS": "env:2181"}


@pytest.fixture
def configured(tmp_path: Path) -> Configured:
    return Configured(tmp_path)


def where(config: Config) -> list[str]:
    """Return "name servers path" of each cluster."""
    return [
        f"{cluster.name} {','.join(f'{host}:{port}' for host, port in cluster.servers)} {cluster.path}"
        for cluster in config.clusters
    ]


@pytest.mark.parametrize(
    ("text", "clusters"),
    [
        # only the environment
        ("", ["zookeeper env:2181 /"]),
        ("[zookeeper]\npath = /a\n", ["zookeeper env:2181 /a"]),
        # [zookeeper] alone
        ("[zookeeper]\nservers = h1,h2:99\n", ["zookeeper h1:2181,h2:99 /"]),
        ("[zookeeper]\nz_path = zookeeper://h1:1,h2/a/b\nservers = no\npath = no\n", ["zookeeper h1:1,h2:2181 /a/b"]),
        ("[zookeeper]\nz_path = zookeeper:./b\npath = a\n", ["zookeeper env:2181 /a/b"]),
        # the three forms of z_path
        ("[zookeeper:p]\nz_path = zookeeper://h1:2181,h2:2181/path\n", ["p h1:2181,h2:2181 /path"]),
        ("[zookeeper:p]\nz_path = zookeeper://h1\n[zookeeper]\npath = /a\n", ["p h1:2181 /a"]),
        ("[zookeeper:p]\nz_path = zookeeper://h1/\n[zookeeper]\npath = /a\n", ["p h1:2181 /"]),
        ("[zookeeper:p]\nz_path = zookeeper:///x\n[zookeeper]\nservers = h\npath = /a\n", ["p h:2181 /x"]),
        ("[zookeeper:p]\nz_path = zookeepers:///x\n[zookeeper]\nservers = h\npath = /a\n", ["p h:2181 /x"]),
        ("[zookeeper:p]\nz_path = zookeeper:./x/y\n[zookeeper]\nservers = h\npath = /a\n", ["p h:2181 /a/x/y"]),
        ("[zookeeper:p]\nz_path = zookeeper:./\n[zookeeper]\nz_path = zookeeper://h/a/\n", ["p h:2181 /a"]),
        ("[zookeeper:p]\nz_path = zookeeper:///a?b#c%20d e\n", ["p env:2181 /a?b#c%20d e"]),
        # precedence: z_path, the section, [zookeeper], the environment
        ("[zookeeper:p]\nz_path = zookeeper://h/x\nservers = no\npath = no\n", ["p h:2181 /x"]),
        ("[zookeeper:p]\nz_path = zookeeper:///x\nservers = h\n[zookeeper]\nservers = no\n", ["p h:2181 /x"]),
        ("[zookeeper:p]\nservers = h\npath = /x\n[zookeeper]\nservers = no\npath = /no\n", ["p h:2181 /x"]),
        ("[zookeeper:p]\n[zookeeper]\nservers = h\npath = /x\n", ["p h:2181 /x"]),
        ("[zookeeper:p]\nservers =\npath =\n[zookeeper]\nservers = h\npath = /x\n", ["p h:2181 /x"]),
        ("[zookeeper:p]\npath = /x\n", ["p env:2181 /x"]),
        # several, in the order of the file
        ("[zookeeper:b]\nservers = h\n[zookeeper:a]\nservers = h\n", ["b h:2181 /", "a h:2181 /"]),
        ("[zookeeper:Prod]\nservers = h\n[zookeeper:prod]\nservers = h\n", ["Prod h:2181 /", "prod h:2181 /"]),
    ],
)
def test_cluster_location_comes_from_the_most_specific_option(
    configured: Configured, text: str, clusters: list[str]
) -> None:
    config = configured(text, ENVIRONMENT)
    assert where(config)[: len(clusters)] == clusters
    assert len(config.clusters) == len(clusters) + len(config.origin.displaced_sections)  # see test_displaced.py


def test_configuration_without_servers_watches_nothing(configured: Configured) -> None:
    assert configured("").clusters == ()
    assert configured("[zookeeper]\nsession_timeout = 5s\n").clusters == ()
    allowed = "no servers: write servers = HOST:PORT,HOST:PORT here or in [zookeeper], or set $ASAB_ZOOKEEPER_SERVERS"
    assert configured.error("[zookeeper:p]\n") == f"zkdash.conf:1: [zookeeper:p]: {allowed}"
    assert configured.error("[zookeeper]\nlabel = X\n") == f"zkdash.conf:1: [zookeeper]: {allowed}"


def test_invalid_environment_variable_is_an_error_only_if_used(configured: Configured) -> None:
    environ = {"ASAB_ZOOKEEPER_SERVERS": "h:0"}
    assert configured("[zookeeper]\nservers = h\n", environ).clusters[0].servers == (("h", 2181),)
    said = "the environment: $ASAB_ZOOKEEPER_SERVERS = h:0: a port must be from 1 to 65535"
    assert configured.error("", environ) == said
    assert configured.error("[zookeeper:a]\n[zookeeper:b]\n", environ) == said


@pytest.mark.parametrize(
    ("servers", "means"),
    [
        ("zk1:2181, zk2:2182", [("zk1", 2181), ("zk2", 2182)]),
        ("ZK1\n  zk2", [("zk1", 2181), ("zk2", 2181)]),
        ("[2001:DB8::1]:1 [::1]", [("2001:db8::1", 1), ("::1", 2181)]),
        ("[fd77:0:0:9::1]:2181,h:1", [("fd77:0:0:9::1", 2181), ("h", 1)]),
        ("10.0.0.1:65535,my_host.local.", [("10.0.0.1", 65535), ("my_host.local.", 2181)]),
    ],
)
def test_servers_are_hosts_and_ports(configured: Configured, servers: str, means: list[tuple[str, int]]) -> None:
    assert configured(f"[zookeeper]\nservers = {servers}\n").clusters[0].servers == tuple(means)


@pytest.mark.parametrize(
    ("servers", "said"),
    [
        ("h:0", "a port must be from 1 to 65535"),
        ("h:65536", "a port must be a number from 1 to 65535"),
        ("h:x", "a port must be a number from 1 to 65535"),
        ("h:", "a port must be a number from 1 to 65535"),
        ("h:²", "a port must be a number from 1 to 65535"),
        ("h,H:2181", "H:2181 is listed twice"),
        ("::1", "put IPv6 addresses in brackets: [2001:db8::1]:2181"),
        ("[::1]x", "write an IPv6 address as [2001:db8::1]:2181"),
        ("[zk1]:2181", "write an IPv6 address as [2001:db8::1]:2181"),
        ("10.0.0.300", "an IPv4 address has four numbers from 0 to 255, such as 10.0.0.1"),
        ("a..b", "a host name can contain only letters (a to z), digits, - and .; an IPv6 address needs []"),
        ("2001:1:2::7", "put IPv6 addresses in brackets: [2001:db8::1]:2181"),
        *((text, WRITE_SERVERS) for text in ("https://h", "zookeepers://h", "server.1=h:1:2;3", "h:2181:2888:3888")),
        *((text, WRITE_SERVERS) for text in ("db1:2888:3888,db2:2888:3888", "[fd00::7]:2888:3888;2181", "h:1-3")),
        *((text, WRITE_SERVERS) for text in ("h[1-3]:1", "h|i:1", "h:1|i:1", "h{1,2}:1")),
        ("h:2181:participant", f"{WRITE_SERVERS}. Did you mean h:2181?"),
        ("fe80::1:2181", "put IPv6 addresses in brackets: [2001:db8::1]:2181"),
        (",", "write at least one server, HOST:PORT"),
    ],
)
def test_invalid_server_lists_are_reported(configured: Configured, servers: str, said: str) -> None:
    assert configured.error(f"[zookeeper]\nservers = {servers}\n").endswith(f"servers = {servers}: {said}")


CONNECTION_STRINGS = [
    ("h1:1/a,h2:2/a", ("h1:1,h2:2", "/a")),
    ("h1/a/b,h2/a/b/,h3/a/b", ("h1:2181,h2:2181,h3:2181", "/a/b")),
    ("h1/a h2:2/a", ("h1:2181,h2:2", "/a")),
    ("h1/a;h2:2/a", ("h1:2181,h2:2", "/a")),
    ("h1/,h2/", ("h1:2181,h2:2181", "/")),
]
BAD_CONNECTION_STRINGS = ["h1/a,h2/b", "h1/a,h2", "h1/,h2", "h1,h2/a,h3", "h1/a,h2/a,/a", "h1/a h2:1", "h1/a,b"]


@pytest.mark.parametrize(("text", "means"), CONNECTION_STRINGS)
def test_one_path_after_each_server_is_accepted_with_a_warning(
    configured: Configured, text: str, means: tuple[str, str]
) -> None:
    advice = "the path is repeated after each server: write it once, after the last one: HOST:PORT,HOST:PORT/PATH"
    from_file = configured(f"[zookeeper:c]\nz_path = zookeeper://{text}\n")
    from_command_line = configured("", clusters=(f"c={text}",))
    assert where(from_file) == where(from_command_line) == [f"c {' '.join(means)}"]
    assert from_file.warnings == (
        f"{configured.folder}/zkdash.conf:2: [zookeeper:c] z_path = zookeeper://{text}: {advice}",
    )
    assert from_command_line.warnings == (f"the command line: c = {text}: {advice}",)


@pytest.mark.parametrize("text", BAD_CONNECTION_STRINGS)
def test_different_paths_after_servers_are_an_error(configured: Configured, text: str) -> None:
    advice = "write the path once, after the last server: HOST:PORT,HOST:PORT/PATH"
    assert advice in configured.error(f"[zookeeper:c]\nz_path = zookeeper://{text}\n")
    assert advice in configured.error("", clusters=(f"c={text}",))


def test_configured_path_can_contain_any_character(configured: Configured) -> None:
    assert where(configured("[zookeeper:c]\nservers = h\npath = /a,b:1\n")) == ["c h:2181 /a,b:1"]
    assert where(configured("[zookeeper:c]\nz_path = zookeeper://h/a:1 b\n")) == ["c h:2181 /a:1 b"]


@pytest.mark.parametrize(("path", "means"), [("/", "/"), ("a", "/a"), ("//a/b/", "/a/b"), ("/a b/ä", "/a b/ä")])
def test_a_path_is_normalised(configured: Configured, path: str, means: str) -> None:
    assert configured(f"[zookeeper]\nservers = h\npath = {path}\n").clusters[0].path == means


@pytest.mark.parametrize(
    "path", ["/a//b", "/a/./b", "/..", "a\x01b", "a\x7fb", "a\x85b", "\ue000", "\ufff0", "😀", "a\n b"]
)
def test_path_that_zookeeper_rejects_is_an_error(configured: Configured, path: str) -> None:
    assert "[zookeeper] path = " in configured.error(f"[zookeeper]\nservers = h\npath = {path}\n")


@pytest.mark.parametrize(
    "z_path",
    ["zookeeper://", "zookeeper:x", "zookeeper:/x", "http://h/x", "zookeepers://h/x", "zookeeper://h:0/x",
     "zookeeper:../x", "zookeeper:./a/../b", "zookeeper://h//x/..", "zookeepers:./x"],
)  # fmt: skip
def test_a_z_path_has_one_of_three_forms(configured: Configured, z_path: str) -> None:
    assert f"[zookeeper:p] z_path = {z_path}: " in configured.error(f"[zookeeper:p]\nz_path = {z_path}\n", ENVIRONMENT)


@pytest.mark.parametrize("name", ["", "a b", "a/b", "ä", ".", "..", "a" * 101, "a:b", "a%", "<b>"])
def test_invalid_names_are_rejected(configured: Configured, name: str) -> None:
    assert "a name has 1 to 100 letters" in configured.error(f"[zookeeper:{name}]\nservers = h\n")
    assert "a name has 1 to 100 letters" in configured.error(f"[alert:{name}]\nurl = http://h\n")


def test_the_command_line_adds_clusters(configured: Configured) -> None:
    text = "[zookeeper:a]\nservers = h\n[zookeeper]\nsession_timeout = 5s\n"
    config = configured(text, clusters=("b=h1,h2:99/x/", "c=[::1]:1"))
    assert where(config) == ["a h:2181 /", "b h1:2181,h2:99 /x", "c ::1:1 /"]
    assert {cluster.session_timeout_s for cluster in config.clusters} == {5.0}
    assert where(configured("[zookeeper]\nservers = h\n", clusters=("b=g",))) == ["zookeeper h:2181 /", "b g:2181 /"]
    assert where(configured("", ENVIRONMENT, ("b=g",))) == ["b g:2181 /"]


@pytest.mark.parametrize(
    ("text", "arguments", "said"),
    [
        ("[zookeeper:a]\nservers = h\n", ("a=h",), "a = h: a cluster with this name already exists, at zkdash.conf:1"),
        ("", ("a=h", "a=g"), "a = g: a cluster with this name already exists, at the command line"),
        (
            "[zookeeper]\nservers = h\n",
            ("zookeeper=h",),
            "zookeeper: the file's [zookeeper] is a cluster with this name",
        ),
        ("", ("=h",), "= h: a name has 1 to 100 letters"),
        ("", ("a=",), "a = : write at least one server"),
        ("", ("a=h/..",), "a = h/..: write a path such as /a/b: a path can't contain . or .. as a component"),
        ("", ("a=zookeepers://h/x",), f"a = zookeepers://h/x: {WRITE_SERVERS}"),
    ],
)
def test_errors_on_the_command_line_are_reported(
    configured: Configured, text: str, arguments: tuple[str, ...], said: str
) -> None:
    assert said in configured.error(text, clusters=arguments)


@pytest.mark.parametrize(
    ("written", "seconds"), [("10s", 10.0), ("10", 10.0), ("1500ms", 1.5), ("2m", 120.0), ("1h", 3600.0), ("1 s", 1.0)]
)
def test_a_session_timeout_is_a_duration(configured: Configured, written: str, seconds: float) -> None:
    assert (
        configured(f"[zookeeper]\nservers = h\nsession_timeout = {written}\n").clusters[0].session_timeout_s == seconds
    )


@pytest.mark.parametrize("written", ["", "999ms", "61m", "-1", "nan", "inf", "1e999", "ten"])
def test_a_session_timeout_has_bounds(configured: Configured, written: str) -> None:
    line = configured.error(f"[zookeeper]\nservers = h\nsession_timeout = {written}\n")
    assert line.endswith("write a duration from 1s to 1h, such as 10s or 2m; without a unit, it's in seconds")


@pytest.mark.parametrize(
    ("common", "own", "seconds"),
    [
        ("timeout = 20s", "", 20),
        ("timeout = 20s", "session_timeout = 5", 5),
        ("session_timeout = 20", "timeout = 5s", 5),
    ],
)
def test_timeout_of_asab_is_the_session_timeout(configured: Configured, common: str, own: str, seconds: int) -> None:
    config = configured(f"[zookeeper]\n{common}\n[zookeeper:a]\nservers = h\n{own}\n")
    assert config.clusters[0].session_timeout_s == seconds


def test_two_different_session_timeouts_are_an_error(configured: Configured) -> None:
    line = configured.error("[zookeeper]\nservers = h\ntimeout = 20s\nsession_timeout = 5s\n")
    assert line.endswith("this is an alias of session_timeout: write only one of them")


def test_session_timeout_in_milliseconds_without_a_unit_is_a_warning(configured: Configured) -> None:
    """ZooKeeper, Kafka and Solr have theirs in milliseconds."""
    config = configured("[zookeeper]\nservers = h\nsession_timeout = 3000\n")
    assert config.clusters[0].session_timeout_s == 3000
    assert "this is in seconds: write 3000s, or 3000ms" in config.warnings[0]
    assert not configured("[zookeeper]\nservers = h\nsession_timeout = 300\n").warnings


def test_cluster_with_every_option(configured: Configured) -> None:
    configured.file("bob:b:c\n\n  eve:$x\n", "digests")
    config = configured("""\
        [zookeeper]
        auth = ada:swordfish
        label = Not for others
        session_timeout = 5s
        [zookeeper:a]
        servers = h
        label = Production
        sasl = kafka:a:b
        [zookeeper:b]
        servers = h
        auth_file = digests
        session_timeout = 6s
        [zookeeper:c]
        servers = h
        auth =
        """)
    assert config.clusters == (
        ClusterConfig("a", (("h", 2181),), label="Production", session_timeout_s=5.0, section="zookeeper:a",
                      auth=(("digest", "ada:swordfish"),), sasl=SaslConfig("kafka", "a:b")),
        ClusterConfig("b", (("h", 2181),), session_timeout_s=6.0, auth=(("digest", "bob:b:c"), ("digest", "eve:$x")),
                      section="zookeeper:b"),
        ClusterConfig("c", (("h", 2181),), session_timeout_s=5.0, section="zookeeper:c"),
    )  # fmt: skip


@pytest.mark.parametrize(
    "option", ["auth = ada", "auth = :x", "auth = ada:", "auth = a:b\n  c", "sasl = a:b\n  c:d", "sasl = a"]
)
def test_credentials_need_a_user_and_a_password(configured: Configured, option: str) -> None:
    assert "user:password" in configured.error(f"[zookeeper]\nservers = h\n{option}\n")


# ---------------------------------------------------------------- TLS


@pytest.fixture(scope="module")
def pem(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with a.crt, a.key, b.key."""
    if not (openssl := shutil.which("openssl")):
        pytest.skip("openssl makes the certificates, and is not here")
    folder = tmp_path_factory.mktemp("pem")
    for name in ("a", "b"):
        subprocess.run(
            [openssl, "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=zk",
             "-keyout", f"{name}.key", "-out", f"{name}.crt"],
            cwd=folder, check=True, capture_output=True,
        )  # fmt: skip
    return folder


@pytest.mark.slow
def test_tls_files_are_relative_to_the_configuration_file(pem: Path) -> None:
    text = "[zookeeper]\nca = a.crt\nverify = no\n[zookeeper:a]\nservers = h\ntls = yes\ncert = a.crt\nkey = a.key\n"
    tls = Configured(pem)(text).clusters[0].tls
    assert tls is not None
    assert (tls.ca, tls.cert, tls.key, tls.verify) == (pem / "a.crt", pem / "a.crt", pem / "a.key", False)


def test_tls_among_the_servers_alone(pem: Path) -> None:
    text = "[zookeeper]\nca = a.crt\n[zookeeper:a]\nservers = h\nrecord = /\nobserver = yes\nobserver_tls = yes\n"
    cluster = Configured(pem)(text).clusters[0]
    assert cluster.tls is None
    assert cluster.observer_tls is not None
    assert cluster.observer_tls.ca == pem / "a.crt"


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ("tls = maybe", "tls = maybe: write yes or no"),
        ("ca = a.crt", "ca = a.crt: ca has no effect without tls = yes"),
        ("verify = no", "verify = no: verify has no effect without tls = yes"),
        ("tls = yes\ncert = a.crt", "cert = a.crt: cert also requires key"),
        ("tls = yes\nkey = a.key", "key = a.key: key also requires cert"),
        ("tls = yes\ncert = a.crt\nkey = b.key", "cert = a.crt: this certificate and key don't match"),
        ("tls = yes\ncert = a.key\nkey = a.key", "cert = a.key: cert and key must be PEM files"),
        ("tls = yes\nca = a.key", "ca = a.key: this is not a PEM file of certificates"),
        ("tls = yes\nca = none", "ca = none: cannot be read: no such file or directory"),
        ("tls = yes\nca = .", "ca = .: this is a directory, not a file"),
    ],
)
def test_invalid_tls_options_are_reported(pem: Path, options: str, said: str) -> None:
    assert f"[zookeeper:p] {said}" in Configured(pem).error(f"[zookeeper:p]\nservers = h\n{options}\n")
    assert f"[zookeeper] {said}" in Configured(pem).error(f"[zookeeper]\nservers = h\n{options}\n")


def test_clusters_on_the_same_servers_are_one_ensemble_though_only_one_lists_the_admin_servers(
    configured: Configured,
) -> None:
    kafka = "[zookeeper:kafka]\nservers = a, b\nadmin = http://a:1/commands, http://b:2/commands\n"
    listing, solr, other = configured(f"{kafka}[zookeeper:solr]\nservers = b, a\n[zookeeper:c]\nservers = a\n").clusters
    assert solr.admin == ("http://b:2/commands", "http://a:1/commands")
    assert listing.ensemble == solr.ensemble != other.ensemble


@pytest.mark.parametrize(
    ("written", "ports"),
    [("no", None), ("yes", ()), ("ZK1:2888, [::1]:2889", (("zk1", 2888), ("::1", 2889)))],
)
def test_an_ensemble_is_listened_to_only_on_request(
    configured: Configured, written: str, ports: tuple[tuple[str, int], ...] | None
) -> None:
    (cluster,) = configured(f"[zookeeper:a]\nservers = h\nrecord = /\nobserver = {written}\n").clusters
    assert cluster.observer == ports


def test_listening_needs_ports(configured: Configured) -> None:
    assert "quorum ports" in configured.error("[zookeeper:a]\nservers = h\nobserver = zk1\n")
