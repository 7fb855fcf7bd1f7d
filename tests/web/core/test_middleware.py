"""Every request: headers, allowed hosts, methods and error pages."""

from __future__ import annotations

import ipaddress
import logging
from collections.abc import AsyncIterator
from dataclasses import replace
from itertools import product
from pathlib import Path
from typing import Any

import pytest
from aiohttp import WSServerHandshakeError
from kazoo.exceptions import NoAuthError, NoNodeError

from tests.support.fakes.broken_store import away
from tests.support.servers.timeouts import extend_timeouts
from tests.support.website.site import READS, Site, config_of, running_site
from zkdash.common.clock import format_iso_time
from zkdash.common.events import State
from zkdash.config.access import AccessConfig
from zkdash.config.web import SharingConfig, StatusConfig, WebConfig
from zkdash.ensemble.verdict import Health, Verdict
from zkdash.web.core.middleware import is_known_host, is_same_origin
from zkdash.zookeeper import ClusterUnavailable, InvalidPath, ReplyTooLarge

HTMX = {"HX-Request": "true", "HX-Request-Type": "partial"}
SINCE = 1_750_000_000_000
METHODS = ("POST", "PUT", "DELETE", "PATCH", "OPTIONS", "TRACE")


@pytest.fixture(scope="module")
async def site(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Site]:
    async with running_site(tmp_path_factory.mktemp("site"), "a") as running:
        yield running


@pytest.fixture
async def own_site(tmp_path: Path) -> AsyncIterator[Site]:
    """A site for a test that changes something."""
    async with running_site(tmp_path, "a") as running:
        yield running


def failing(site: Site, error: Exception, monkeypatch: pytest.MonkeyPatch) -> None:
    """Make every query for timeline events fail with `error`."""

    async def find(**_filters: Any) -> None:
        raise error

    monkeypatch.setattr(site.platform.events, "find", find)
    monkeypatch.setattr("zkdash.features.timeline.views.read_activity", lambda *_, **filters: find(**filters))


@pytest.mark.gate
@READS
async def test_every_answer_has_the_security_headers(site: Site) -> None:
    pages = "/", "/timeline", "/alerts", "/clusters/a", "/nowhere", "/favicon.svg", "/live?page=/frame", "/api/nowhere"
    for path in pages:
        async with site.client.get(path) as answer:
            policy = answer.headers["Content-Security-Policy"]
            assert policy.startswith("default-src 'none';")
            assert "unsafe" not in policy
            assert "frame-ancestors 'none'" in policy
            assert answer.headers["X-Content-Type-Options"] == "nosniff"
            assert answer.headers["Referrer-Policy"] == "same-origin"
            assert "aiohttp" not in answer.headers["Server"]


@pytest.mark.gate
@READS
async def test_other_methods_are_not_allowed(site: Site) -> None:
    for path, method in product(("/", "/timeline", "/clusters/a", "/live"), METHODS):
        async with site.client.request(method, path) as answer:
            assert answer.status == 405
            assert answer.headers["Allow"] == "GET, HEAD"
            assert "zkdash is read-only" in await answer.text()


@pytest.mark.gate
@READS
async def test_head_is_answered_like_get(site: Site) -> None:
    async with site.client.head("/") as answer:
        assert answer.status == 200
        assert await answer.read() == b""


@pytest.mark.gate
@READS
async def test_missing_page_has_a_link_to_the_overview(site: Site) -> None:
    text = await site.text("/nowhere", 404)
    assert "<!doctype html>" in text
    assert '<a class="button" href="/">All clusters</a>' in text
    assert "Check the URL" in text
    assert "Cluster “nobody” not found" in await site.text("/clusters/nobody", 404)


@pytest.mark.gate
@READS
async def test_htmx_receives_errors_as_fragments(site: Site) -> None:
    text = await site.text("/nowhere", 404, headers=HTMX)
    assert text.startswith('<section class="failure"')
    assert "<html" not in text


@pytest.mark.gate
@READS
async def test_the_api_fails_with_problem_json(site: Site) -> None:
    async with site.client.get("/api/v1/nowhere") as answer:
        assert answer.status == 404
        assert answer.content_type == "application/problem+json"
        problem = await answer.json()
    assert problem["status"] == 404
    assert problem["title"] == "Not found"
    assert problem["instance"] == "/api/v1/nowhere"


FAILURES: list[tuple[Exception, int, list[str]]] = [
    (
        ClusterUnavailable("prod", State.LOST, SINCE, "connection refused"),
        503,
        ["prod is unreachable", "Connection refused."],
    ),
    (ClusterUnavailable("prod", State.LOST, SINCE, "", starting=True), 503, ["Connecting to prod"]),
    (ClusterUnavailable("prod", State.CONNECTED, SINCE, "no answer in 2 s"), 503, ["prod isn&#39;t responding"]),
    (ReplyTooLarge("/big", 1 << 28, 1 << 26), 502, ["the response for /big is 256 MiB", "jute.maxbuffer"]),
    (NoNodeError(), 404, ["Znode not found"]),
    (NoAuthError(), 403, ["No read permission"]),
    (InvalidPath("empty name"), 400, ["empty name"]),
]


@pytest.mark.gate
@READS
async def test_each_error_page_explains_the_problem(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    for error, status, message in FAILURES:
        failing(site, error, monkeypatch)

        text = await site.text("/timeline?view=events", status)

        for part in message:
            assert part in text


@pytest.mark.gate
async def test_error_page_names_a_proven_outage_like_the_status(
    own_site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    own_site["a"].drop()
    no_quorum = Verdict(Health.NO_QUORUM, "", servers=3, voters=3, down=("zk1:2181", "zk2:2181"))
    own_site.platform.ensemble.judged("a", no_quorum)
    failing(own_site, ClusterUnavailable("a", State.LOST, SINCE, "connection refused"), monkeypatch)

    page = await own_site.text("/timeline?view=events", 503)
    problem = await own_site.text("/api/v1/events", 503)

    started_at = format_iso_time(own_site.platform.status.get("a").since)
    assert "a has no quorum</h1>" in page
    assert f'since <time datetime="{started_at}"' in page
    assert '"title":"a is unreachable"' in problem
    assert f'"since":"{format_iso_time(SINCE)}"' in problem


@pytest.mark.gate
async def test_an_error_page_calls_a_cluster_by_its_label_and_the_api_by_its_name(
    own_site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    own_site.add(config_of("orders", label="Orders of Europe"))
    failing(own_site, ClusterUnavailable("orders", State.LOST, SINCE, "connection refused"), monkeypatch)

    assert "Orders of Europe is unreachable" in await own_site.text("/timeline?view=events", 503)
    assert '"title":"orders is unreachable"' in await own_site.text("/api/v1/events", 503)
    assert "Orders of Europe has no server zk9:2181." in await own_site.text("/clusters/orders/servers/zk9:2181", 404)


@pytest.mark.gate
async def test_a_page_that_needs_the_database_says_why_it_cannot_be_read(own_site: Site) -> None:
    with away(own_site.platform.store):
        text = await own_site.text("/alerts/history", 503)
    assert "The database can&#39;t be read" in text
    assert "connection refused" in text


@pytest.mark.gate
@READS
async def test_a_lost_cluster_is_named_with_its_state_and_since_when(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    failing(site, ClusterUnavailable("prod", State.LOST, SINCE, "connection refused by zk1:2181"), monkeypatch)

    text = await site.text("/timeline?view=events", 503)
    assert 'class="verdict verdict--lost"' in text
    assert 'since <time datetime="2025-06-15T15:06:40.000Z"' in text

    async with site.client.get("/api/v1/events") as answer:
        assert answer.headers["Retry-After"] == "5"
        problem = await answer.json()
    assert (problem["cluster"], problem["state"], problem["since"]) == ("prod", "LOST", "2025-06-15T15:06:40.000Z")


@pytest.mark.gate
@READS
async def test_internal_error_is_logged_with_the_reference_shown_to_the_user(
    site: Site, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    failing(site, RuntimeError("secret detail"), monkeypatch)

    with caplog.at_level(logging.ERROR):
        async with site.client.get("/api/v1/events") as answer:
            assert answer.status == 500
            problem = await answer.json()

    assert "secret detail" not in str(problem)
    record = next(record for record in caplog.records if record.getMessage().startswith("Request failed"))
    assert record.exc_info is not None
    assert problem["reference"] in str(vars(record))


@pytest.mark.parametrize(
    ("listen", "hosts", "public_url", "host", "known"),
    [
        ("127.0.0.1", (), "", "127.0.0.1:8080", True),
        ("127.0.0.1", (), "", "localhost:8080", True),
        ("127.0.0.1", (), "", "LOCALHOST", True),
        ("127.0.0.1", (), "", "[::1]:8080", True),
        ("::1", (), "", "localhost", True),
        ("127.0.0.1", (), "", "127.1.2.3", True),
        ("127.0.0.1", (), "", "rebound.evil.example:8080", False),
        ("127.0.0.1", (), "", "localhost.evil.example", False),
        ("127.0.0.1", (), "", "10.0.0.1", False),
        ("127.0.0.1", (), "", "", False),
        ("127.0.0.1", (), "", "[", False),
        ("127.0.0.1", ("zk.example",), "", "ZK.example.:443", True),
        ("127.0.0.1", (), "https://zk.example/", "zk.example", True),
        ("0.0.0.0", (), "", "rebound.evil.example:8080", False),  # noqa: S104  # what is tested
        ("0.0.0.0", (), "", "10.0.0.1:8080", True),  # noqa: S104  # what is tested
        ("0.0.0.0", (), "", "[fd00::1]:8080", True),  # noqa: S104  # what is tested
        ("0.0.0.0", (), "", "zkdash:8080", True),  # noqa: S104  # what is tested
        ("0.0.0.0", (), "", "localhost", True),  # noqa: S104  # what is tested
        ("0.0.0.0", ("zk.example",), "", "zk.example", True),  # noqa: S104  # what is tested
        ("0.0.0.0", ("zk.example",), "", "other.example", False),  # noqa: S104  # what is tested
        ("0.0.0.0", ("[fd00::1]",), "", "[fd00::1]:80", True),  # noqa: S104  # what is tested
    ],
)
def test_accepted_host_names_depend_on_the_configuration(
    listen: str, hosts: tuple[str, ...], public_url: str, host: str, known: bool
) -> None:
    assert is_known_host(host, WebConfig(((listen, 8080),), hosts, public_url=public_url)) is known


@pytest.mark.parametrize(
    ("origin", "other", "same"),
    [
        ("http://zk.example", "http://zk.example:80", True),
        ("https://zk.example", "https://zk.example:443/zkdash", True),
        ("http://ZK.example:8080", "http://zk.example.:8080", True),
        ("http://[::1]:8080", "http://[::1]:8080", True),
        ("https://zk.example", "http://zk.example", False),
        ("http://zk.example:443", "https://zk.example", False),
        ("http://zk.example:8081", "http://zk.example:8080", False),
        ("http://evil.example", "http://zk.example", False),
        ("http://evil@zk.example", "http://zk.example", False),
        ("null", "http://zk.example", False),
        ("null", "", False),
        ("", "", False),
        ("http://", "http://", False),
        ("http://zk.example:notaport", "http://zk.example", False),
    ],
)
def test_same_origin_means_equal_scheme_host_and_port(origin: str, other: str, same: bool) -> None:
    assert is_same_origin(origin, other) is same


FORM = {"Content-Type": "application/x-www-form-urlencoded"}
TLS_PROXY = {"X-Forwarded-Proto": "https", "X-Forwarded-Host": "zk.example"}


@pytest.mark.gate
@pytest.mark.parametrize(
    ("public_url", "sent"),
    [
        (
            "",
            [
                ({"Origin": "http://localhost:8080"}, True),
                ({"Origin": "http://localhost:8081"}, False),
                ({"Origin": "https://localhost:8080"}, True),  # a proxy may use TLS without saying so
                ({"Origin": "https://zk.example", "Host": "zk.example"}, True),
                ({"Origin": "https://zk.example", "Host": "zk.example", "X-Forwarded-Proto": "http"}, False),
                ({"Origin": "https://zk.example"}, False),
                ({"Origin": "https://zk.example"} | TLS_PROXY, True),
                ({"Origin": "http://zk.example"} | TLS_PROXY, False),
                ({"Origin": "https://zk.example:8443"} | TLS_PROXY, False),
                ({"Sec-Fetch-Site": "same-origin", "Origin": "https://zk.example"}, True),
                ({"Sec-Fetch-Site": "same-site", "Origin": "http://localhost:8080"}, False),
            ],
        ),
        (
            "https://zk.example/zkdash",
            [({"Origin": "https://zk.example"}, True), ({"Origin": "https://zk.example:8443"}, False)],
        ),
    ],
    ids=["without public_url", "with public_url"],
)
async def test_forms_and_websockets_are_for_pages_of_the_same_origin(
    tmp_path: Path, public_url: str, sent: list[tuple[dict[str, str], bool]], monkeypatch: pytest.MonkeyPatch
) -> None:
    extend_timeouts(monkeypatch)
    config = WebConfig(hosts=("zk.example",), public_url=public_url)
    access = AccessConfig(proxies=(ipaddress.ip_network("127.0.0.1"),))
    async with running_site(tmp_path, web=config, access=access) as site:
        for headers_sent, own in sent:
            headers = {"Host": "localhost:8080"} | headers_sent
            async with site.client.post("/views", data="tag=de", headers=headers | FORM) as answer:
                # a form from zkdash's own page is read, but has an invalid field
                assert answer.status == (400 if own else 403), headers_sent
            if own:
                async with site.client.ws_connect("/live?page=/frame", headers=headers) as page:
                    state, heartbeat = await page.receive_str(), await page.receive_str()
                    assert ('id="headline"' in state, "now" in heartbeat) == (True, True)
            else:
                with pytest.raises(WSServerHandshakeError, match="403"):
                    await site.client.ws_connect("/live?page=/frame", headers=headers)


OF_OTHER_SITES: list[tuple[str, dict[str, str], int]] = [
    ("/search?q=a", {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "no-cors", "Sec-Fetch-Dest": "image"}, 403),
    ("/search?q=a", {"Sec-Fetch-Site": "same-site", "Sec-Fetch-Mode": "cors", "Sec-Fetch-Dest": "empty"}, 403),
    ("/api/v1/search?q=a", {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "cors"}, 403),
    ("/", {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "navigate", "Sec-Fetch-Dest": "iframe"}, 403),
    ("/", {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "navigate", "Sec-Fetch-Dest": "document"}, 200),
    ("/", {"Sec-Fetch-Site": "same-origin", "Sec-Fetch-Mode": "cors", "Sec-Fetch-Dest": "empty"}, 200),
    ("/", {"Sec-Fetch-Site": "none", "Sec-Fetch-Mode": "navigate", "Sec-Fetch-Dest": "document"}, 200),
    ("/", {}, 200),
]


@pytest.mark.gate
@READS
async def test_pages_of_other_sites_can_only_link_here(site: Site) -> None:
    for path, sent, status in OF_OTHER_SITES:
        await site.text(path, status, headers=sent)


@pytest.mark.gate
async def test_badge_can_be_embedded_in_pages_of_other_sites(tmp_path: Path) -> None:
    embedded = {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "no-cors", "Sec-Fetch-Dest": "image"}
    async with running_site(tmp_path, "a") as site:
        page = StatusConfig("shop", ("*",), public=True)
        site.platform.config = replace(site.platform.config, sharing=SharingConfig(statuses=(page,)))
        await site.text("/status/shop/badge.svg", headers=embedded)


def test_any_host_name_is_accepted_with_sign_in_unless_hosts_are_set() -> None:
    everywhere = (("0.0.0.0", 8080),)  # noqa: S104  # what is tested
    assert is_known_host("zk.example", WebConfig(everywhere), signs_in=True)
    assert not is_known_host("zk.example", WebConfig(everywhere, ("other.example",)), signs_in=True)


@pytest.mark.gate
@READS
async def test_unknown_host_is_rejected_except_for_health_checks(site: Site) -> None:
    text = await site.text("/", 421, headers={"Host": "rebound.evil.example"})
    assert "rebound.evil.example" in text
    await site.text("/healthz", headers={"Host": "rebound.evil.example"})


@pytest.mark.gate
@pytest.mark.parametrize(("port", "policy"), [("", "max-age=31536000"), (":443", "max-age=31536000"), (":2180", None)])
async def test_only_the_https_port_sends_strict_transport_security(tmp_path: Path, port, policy) -> None:
    config = WebConfig(public_url=f"https://zk.example.com{port}")
    async with running_site(tmp_path, web=config) as site, site.client.get("/healthz") as answer:
        assert answer.headers.get("Strict-Transport-Security") == policy
