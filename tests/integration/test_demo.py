"""The demo, as `make demo` starts it."""

from __future__ import annotations

import asyncio
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from html import unescape
from pathlib import Path
from typing import Any
from urllib.parse import urlencode, urlsplit

import psutil
import pytest
from playwright.async_api import async_playwright, expect

from tests.browser.conftest import ARGUMENTS
from tests.support.browser.chromium import HEADLESS_CHROMIUM
from tests.support.deadlines import patience_s
from tests.support.network.http import Answer, request
from tests.support.processes.forked import run_zkdash
from tests.support.processes.zkdash_process import REPO, SITE
from tests.support.servers.class_archive import ARCHIVE
from tests.support.until import block_until
from zkdash.common.clock import now_ms
from zkdash.common.spans import HOUR_MS
from zkdash.demo import python_environment, spawn, wait_until
from zkdash.demo.run import SERVICES

pytestmark = [pytest.mark.zookeeper, pytest.mark.slow]


STATES = dict.fromkeys(("orders", "search", "catalogue", *SERVICES), "CONNECTED")


@pytest.fixture
def demo(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[tuple[subprocess.Popen[bytes], Path, Path]]:
    """A running demo, its output, and the only directory in which it may leave files.

    It plays by itself only while the file "outages" exists beside its output. A test can add options to its command.
    """
    log, temporary = tmp_path / "said", tmp_path / "tmp"
    temporary.mkdir()
    held = {"ZKDASH_TEST_OUTAGES": str(tmp_path / "outages")}
    java = {"JAVA_TOOL_OPTIONS": f"-XX:SharedArchiveFile={ARCHIVE}"} if ARCHIVE.exists() else {}
    environment = python_environment(PYTHONPATH=f"{SITE}:{REPO}", TMPDIR=str(temporary), **held, **java)
    environment |= {"http_proxy": "http://127.0.0.1:1", "no_proxy": ""}  # it needs none for this machine
    with log.open("wb") as output:
        command = [sys.executable, "-m", "zkdash", "demo", "--port", "0", *getattr(request, "param", ())]
        process = spawn(command, folder=tmp_path, output=output, environment=environment)
    yield process, log, temporary
    if process.poll() is None:
        process.send_signal(signal.SIGTERM)
        process.wait(patience_s())


def test_demo_runs_until_ctrl_c_and_cleans_up(demo: tuple[subprocess.Popen[bytes], Path, Path]) -> None:
    process, output, _ = demo
    port = wait_for_port(process, output)
    assert_first_page_is_complete(port)
    assert output.read_text().count("http://") == 1
    block_until(lambda: states(port) == STATES, "states")
    wide = znode(port, "search", "/index/documents")
    assert (len(wide["children"]), wide["stat"]["num_children"]) == (200, 20_000)
    broker = znode(port, "orders", "/brokers/ids/1")
    assert broker["stat"]["ephemeral_owner"] not in (None, "0x0")

    def is_forbidden() -> bool:
        status = request(port, "GET", "/clusters/orders/znodes/apps/shop/credentials").status
        assert status in (403, 503)  # 503 if its server answers too late
        return status == 403

    block_until(is_forbidden, "a znode that only its owner may read")

    def queue() -> tuple[str, list[bool]] | None:
        locks = request(port, "GET", "/api/v1/clusters/orders/apps/locks").json().get("details")
        return locks and (locks["queues"][0]["path"], [one["holds"] for one in locks["queues"][0]["entries"]])

    block_until(lambda: queue() == ("/locks/checkout", [True, False, False, False, False]), "a queue for the lock")

    def services() -> str | None:
        found = request(port, "GET", "/api/v1/clusters/orders/apps/asab").json().get("summary")
        return found if found == "1 instance of 1 service" else None

    block_until(services, "the microservice to be well")

    block_until(lambda: summary(port, "search", "solr") == "3 nodes, 3 collections", "Solr to have its replicas")

    block_until(lambda: "1 service" in summary(port, "payments", "discovery"), "a service with its own server")

    def listed(cluster: str, what: str) -> list[dict[str, Any]]:
        return list(request(port, "GET", f"/api/v1/clusters/{cluster}/{what}").json().get(what, ()))

    block_until(lambda: any(change["client"] for change in listed("orders", "changes")), "a change and who made it")

    assert_sample_history_is_explained(port)
    block_until(lambda: "4lw.commands.whitelist" in page(port, "/clusters/checkout-staging/clients"), "a stock server")

    assert_kafkas_trouble_is_only_its_teams(port, output)

    press(port, "follower", until="The other two servers still have a quorum")
    follower = re.search(r"(server\.\d) of Orders prod is stopped", page(port, "/demo"))[1]
    block_until(lambda: f"{follower} refusing connections" in page(port, "/"), "a chip with the server's ID")
    assert re.search(rf'title="{follower} \(127\.0\.0\.1:\d+\) is down"', request(port, "GET", "/").text)
    assert f"{follower} (127.0.0.1:" in page(port, "/clusters/orders/charts")
    assert "server." not in request(port, "GET", "/api/v1/clusters/orders/ensemble").json()["sentence"]
    wait_until(lambda: "(to platform)" in output.read_text(), 30 + patience_s(), "the warning, which waits for 30 s")

    press(port, "quorum", until="so it has no quorum")
    block_until(lambda: states(port)["orders"] != "CONNECTED", "it to be seen")  # SUSPENDED, or LOST if this is slow
    block_until(lambda: "hook received: cluster.lost: orders" in output.read_text(), "the hook of orders")
    block_until(lambda: "New orders aren" in page(port, "/status/shop"), "the public note")
    assert_links_of_panel_work(port)

    press(port, "client", until="A client of Payments prod is frozen")
    block_until(lambda: states(port) == STATES, "the recovery")
    block_until(lambda: listed("payments", "losses"), "a lost session")
    press(port, "undo", until="Break something")
    assert znode(port, "payments", "/state/export-lock")["data"] == "nightly-export"
    assert_ends_without_a_trace(demo, signal.SIGINT)


@pytest.mark.gate
@pytest.mark.browser
@pytest.mark.parametrize("demo", [["--small"]], indirect=True)
def test_small_demo_has_all_clusters_on_one_server(demo: tuple[subprocess.Popen[bytes], Path, Path]) -> None:
    process, output, _ = demo
    port = wait_for_port(process, output)
    block_until(lambda: states(port) == STATES, "states")
    assert znode(port, "orders", "/controller_epoch")["data"] == "7"
    assert znode(port, "search", "/aliases.json")["data"] == "{}"
    assert znode(port, find_moment_before_deletion(port), "/synonyms")["stat"]["num_children"] == 3
    assert [child.name() for child in psutil.Process(process.pid).children(recursive=True)].count("java") == 1
    assert "History in search-backup" in request(port, "GET", "/clusters/search/znodes/synonyms").text
    assert "History in" not in request(port, "GET", "/clusters/orders/znodes/synonyms").text
    assert_forecast_has_a_date(port)
    assert_links_of_panel_work(port)
    assert_panel_is_only_for_the_visitor(port)
    asyncio.run(assert_panel_has_one_line_on_a_phone(port))

    for harm in ("stopped", "frozen"):
        (output.parent / "outages").touch()
        block_until(lambda harm=harm: f"server of all clusters is {harm}" in output.read_text(), "the outage")
        block_until(lambda: "CONNECTED" not in states(port).values(), "all clusters to be lost")
        block_until(lambda: "New orders aren" in page(port, "/status/shop"), "the public note")
        (output.parent / "outages").unlink()
        block_until(lambda: states(port) == STATES, "the recovery")
        block_until(lambda: znode(port, "orders", "/brokers/ids")["stat"]["num_children"] == 3, "Kafka's brokers")
    assert_ends_without_a_trace(demo, signal.SIGINT)


@pytest.mark.gate
@pytest.mark.parametrize("sign", [signal.SIGTERM, signal.SIGINT])
def test_demo_that_is_terminated_while_it_starts_cleans_up(
    demo: tuple[subprocess.Popen[bytes], Path, Path], sign: signal.Signals
) -> None:
    def are_starting() -> bool:
        logs = [log.read_text() for log in demo[2].rglob("server.log")]
        return len(logs) >= 3 and all(log.count("\n") > 1 for log in logs)  # more if this test is slow

    block_until(are_starting, "Java to run in three servers")
    assert_ends_without_a_trace(demo, sign)


def wait_for_port(process: subprocess.Popen[bytes], output: Path) -> int:
    def address() -> re.Match[str] | None:
        assert process.poll() is None, output.read_text()
        return re.search(r"open  http://127\.0\.0\.1:(\d+)/", output.read_text())

    return int(wait_until(address, 4 * patience_s(), "the URL")[1])  # it starts up to eight servers first


def assert_ends_without_a_trace(demo: tuple[subprocess.Popen[bytes], Path, Path], sign: signal.Signals) -> None:
    process, output, temporary = demo
    children = psutil.Process(process.pid).children(recursive=True)
    assert [child for child in children if child.name() == "java"]  # some are stopped by the demo
    os.kill(process.pid, sign)
    assert process.wait(patience_s()) == 0
    assert psutil.wait_procs(children, timeout=patience_s())[1] == []
    assert list(temporary.iterdir()) == []
    assert {path.name for path in output.parent.iterdir()} - {"outages"} == {output.name, temporary.name}


def assert_first_page_is_complete(port: int) -> None:
    overview = request(port, "GET", "/").text
    assert 'aria-label="unknown"' not in overview
    assert [text for text in ("Kafka", "SolrCloud", "</a> in 24 h", "Kafka team's view") if text not in overview] == []


def assert_sample_history_is_explained(port: int) -> None:
    def find_explained() -> list[dict[str, Any]] | None:
        url = f"/api/v1/outages?kind=downtime,planned&until={now_ms() - HOUR_MS}"
        samples = list(request(port, "GET", url).json()["outages"])
        are_explained = all(outage["follows"] or outage["fault"] in ("ensemble", "election") for outage in samples)
        return samples if are_explained else None

    outages = block_until(find_explained, "a cause for each sample outage")
    assert {outage["kind"] for outage in outages} == {"downtime", "planned"}
    (problem,) = (outage for outage in outages if outage["follows"])
    assert (problem["title"], problem["follows"]["expired_sessions"]) == ("Kafka problem", 2)
    lost_quorum = next(outage for outage in outages if outage["title"] == "No quorum")
    report = page(port, f"/timeline/outages/{lost_quorum['id']}")
    assert re.search(r"server\.\d stopped, then the leader server\.\d", report)
    assert "Sample history: the demo made this up" in report
    assert "is sample history" in report
    assert_forecast_has_a_date(port)


def find_team_view(port: int, team: str) -> str:
    return urlsplit(re.search(f'href="([^"]+)" target="_blank">{team}', request(port, "GET", "/demo").text)[1]).path


def assert_kafkas_trouble_is_only_its_teams(port: int, output: Path) -> None:
    def shows_kafkas_problem(team: str) -> bool:
        return "problem" in page(port, f"{find_team_view(port, team)}/clusters/orders")

    press(port, "brokers", until="Two Kafka brokers")
    wait_until(lambda: "(to kafka-team)" in output.read_text(), 60 + patience_s(), "the alert, which waits for 30 s")
    assert (shows_kafkas_problem("Kafka team"), shows_kafkas_problem("Shop team")) == (True, False)
    kafkas_page = request(port, "GET", f"{find_team_view(port, 'Kafka team')}/clusters/orders").text
    assert 'id="failure-orders"' in kafkas_page  # the sample history has a problem, too

    press(port, "undo", until="Break something")
    wait_until(lambda: output.read_text().count("(to kafka-team)") > 1, 60 + patience_s(), "Kafka's recovery")
    assert not re.search(r"\(to (platform|shop-team)\)", output.read_text())


def assert_forecast_has_a_date(port: int) -> None:
    block_until(lambda: "will reach 500" in page(port, "/next"), "the forecast of a full disk")


def assert_links_of_panel_work(port: int) -> None:
    links = re.findall(r'<a href="([^"]+)"', request(port, "GET", "/demo").text)
    assert len(links) > 4
    for link in map(unescape, links):
        path = link.removeprefix(f"http://127.0.0.1:{port}")
        block_until(lambda path=path: request(port, "GET", path).status in (200, 303), path)


def assert_panel_is_only_for_the_visitor(port: int) -> None:
    overview = request(port, "GET", "/").text
    changes = re.findall(r'name="change" value="([^"]+)"', overview)
    assert changes == ["server", "frozen-server", "brokers", "client", "undo"]
    assert post(port, "/demo", change="quorum").status == 400
    assert post(port, "/demo", change="server", origin="http://other.example").status == 403

    team_view = find_team_view(port, "Shop team")
    assert request(port, "GET", f"{team_view}/demo").status == 404
    assert post(port, f"{team_view}/demo", change="server").status in (404, 405)

    paths = [f"{team_view}/", f"{team_view}/timeline", "/status/shop"]
    for kind in ("live", "fixed"):
        created = post(port, "/shares", of="/", kind=kind, title="Overview", lasts="7d").text
        paths.append(urlsplit(re.search(r'id="link" value="([^"]+)"', created)[1]).path)
    for path in paths:
        answer = request(port, "GET", path)
        assert (answer.status, "Orders prod" in answer.text) == (200, True), path
        assert not re.search(r"Break something|demo\.css|demo__", answer.text), path
    assert "Break something" in page(port, "/")


async def assert_panel_has_one_line_on_a_phone(port):
    async with async_playwright() as playwright:
        browser = await playwright.chromium.launch(executable_path=HEADLESS_CHROMIUM, args=ARGUMENTS)
        phone = await browser.new_page(viewport={"width": 390, "height": 844})
        phone.set_default_timeout(1000 * patience_s())
        await phone.goto(f"http://127.0.0.1:{port}/")
        assert (await phone.locator("#demo").bounding_box())["height"] < 56

        await phone.get_by_text("Controls").click()
        for _ in range(2):  # the second refresh follows the first one's update of the page
            await phone.wait_for_event("requestfinished", lambda request: request.url.endswith("/demo"))
        await expect(phone.get_by_role("button", name="Undo")).to_be_visible()
        await browser.close()


def press(port: int, change: str, *, until: str) -> None:
    """Press a button of the panel, and wait for its result."""
    assert post(port, "/demo", change=change).status == 303
    block_until(lambda: until in page(port, "/demo"), until)


def post(port: int, path: str, *, origin: str = "", **fields: str) -> Answer:
    headers = {"Origin": origin or f"http://127.0.0.1:{port}", "Content-Type": "application/x-www-form-urlencoded"}
    return request(port, "POST", path, headers=headers, body=urlencode(fields).encode())


def page(port: int, path: str) -> str:
    """Return the text of a page without its markup."""
    return unescape(re.sub(r"<[^>]+>", "", request(port, "GET", path).text))


def find_moment_before_deletion(port: int) -> str:
    """Return the name of the moment to which the history of /synonyms leads."""

    def find_link() -> re.Match[str] | None:
        history = request(port, "GET", "/files?folder=search-backup&path=/synonyms&only=1").text
        return re.search(r'href="/clusters/([^/]+)/znodes/synonyms">\s*Open the state before the deletion', history)

    return wait_until(find_link, patience_s(), "the history of the deleted znode")[1]


def znode(port: int, cluster: str, path: str) -> dict[str, Any]:
    """Return a znode from the API, as soon as its servers answer in time."""

    def found() -> dict[str, Any] | None:
        answer = request(port, "GET", f"/api/v1/clusters/{cluster}/znodes?path={path}")
        return dict(answer.json()) if answer.status == 200 else None

    return block_until(found, path)


def summary(port: int, cluster: str, application: str) -> str:
    return str(request(port, "GET", f"/api/v1/clusters/{cluster}/apps/{application}").json().get("summary"))


def states(port: int) -> dict[str, str]:
    clusters = request(port, "GET", "/api/v1/clusters").json()["clusters"]
    return {one["name"]: one["state"] for one in clusters}


def test_demo_without_zookeeper_names_the_package_to_install(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ZOOKEEPER_HOME", str(tmp_path))
    ended = run_zkdash("demo", "--port", "0")
    assert ended.returncode == 1
    assert ended.stderr.startswith("zkdash: ZOOKEEPER_HOME=")
    assert len(ended.stderr.splitlines()) == 1
