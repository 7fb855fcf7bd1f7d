"""From an empty zkdash to two teams on one ensemble, each with a view and a receiver, using only the forms."""

from contextlib import ExitStack, closing

import pytest
from kazoo.client import KazooClient
from playwright.sync_api import expect

from tests.support.deadlines import patience_s
from tests.support.fakes.webhook import HookSink
from tests.support.servers.zookeeper import Ensemble

CONFIG = "[web]\nlisten = 127.0.0.1:0\nsave_in_browser = yes\n[rules]\napp_unavailable = for 0s\n"
KAFKA_MEMBERS = {"/brokers/ids/1": b'{"host": "kafka1", "port": 9092}', "/controller": b'{"brokerid": 1}'}
BILLING_MEMBER = "/services/billing/10.0.0.1:80"


@pytest.fixture
def servers(tmp_path):
    """A new ensemble, because other tests would find the applications at its root."""
    with Ensemble(3, tmp_path / "ensemble") as ensemble:
        yield ensemble


@pytest.fixture
def applications(servers):
    """A client that runs a Kafka without a chroot, and a service called billing."""
    with closing(KazooClient(servers.hosts, timeout=40)) as client:
        client.start(patience_s())
        client.ensure_path("/brokers/topics")
        client.create("/controller_epoch", b"1")
        for path, value in {**KAFKA_MEMBERS, BILLING_MEMBER: b'{"address": "10.0.0.1", "port": 80}'}.items():
            client.create(path, value, ephemeral=True, makepath=True)
        yield client
        client.stop()


def add_cluster(page, dash, hosts):
    page.goto(dash.url("/"))
    page.get_by_text("More options").click()
    page.get_by_label("AdminServer").fill("off")  # others may listen on port 8080
    page.get_by_label("Connection string").fill(hosts)
    page.get_by_label("Name", exact=True).fill("prod")
    expect(page.locator("#cluster-result")).to_contain_text("Connected.")
    page.get_by_role("button", name="Add cluster").click()
    expect(page.locator("#applications")).to_contain_text("Kafka")
    expect(page.locator("#applications")).to_contain_text("Service registry")


def begin_receiver(page, dash, name, sink):
    page.goto(dash.url("/alerts/receivers/new"))
    page.get_by_label("URL", exact=True).fill(sink.url)
    page.get_by_label("Name", exact=True).fill(name)


def save_receiver(page, name):
    page.get_by_role("button", name="Save receiver").click()
    expect(page.locator(f"#route-{name}")).to_be_visible()


def begin_view(page, dash, name):
    page.goto(dash.url("/"))
    page.get_by_role("link", name="Share", exact=True).click()
    dialog = page.get_by_role("dialog", name="Share")
    dialog.get_by_label("Name", exact=True).fill(name)
    dialog.get_by_label("Include znodes").check()
    dialog.get_by_label("Lifetime").select_option(label="Until revoked")
    return dialog


def open_view(dialog, open_page, application):
    expect(dialog.locator("#share-applications")).to_contain_text(f"Included: {application}")
    dialog.get_by_role("button", name="Create link").click()
    view = open_page(own=True)
    view.goto(dialog.locator("#link").input_value())
    expect(view.get_by_role("link", name="Clusters 1 healthy")).to_be_visible()
    expect(view.locator("#applications")).to_contain_text(application)
    return view


def list_alerts(sink):
    return [alert for hit in sink.hits for alert in hit.json()["data"]["incidents"]]


@pytest.mark.main_way
def test_each_team_gets_its_own_trouble_and_that_of_zookeeper(servers, applications, zkdash, open_page):
    dash = zkdash(config=CONFIG).start()
    with ExitStack() as stack:
        owner, kafka, billing = (stack.enter_context(HookSink().serving()) for _ in range(3))
        page = open_page()
        add_cluster(page, dash, servers.hosts)

        begin_receiver(page, dash, "pager", owner)
        save_receiver(page, "pager")
        begin_receiver(page, dash, "kafka-team", kafka)
        page.get_by_text("A team's paths").click()
        page.get_by_role("button", name="Add Kafka /brokers").click()
        expect(page.locator("#paths-advice")).to_contain_text("Kafka in prod")
        save_receiver(page, "kafka-team")
        begin_receiver(page, dash, "billing-team", billing)
        page.get_by_text("A team's paths").click()
        page.get_by_label("Paths", exact=True).fill("/services/billing")
        save_receiver(page, "billing-team")
        page.get_by_role("link", name="Edit (pager)").click()
        page.get_by_label("Leave to teams what their receivers get").check()
        save_receiver(page, "pager")

        dialog = begin_view(page, dash, "Kafka team")
        dialog.get_by_role("button", name="Add Kafka").click()
        kafka_view = open_view(dialog, open_page, "Kafka")
        dialog = begin_view(page, dash, "Billing team")
        dialog.get_by_label("Paths").fill("/services/billing")
        billing_view = open_view(dialog, open_page, "Service registry")

        for path in KAFKA_MEMBERS:
            applications.delete(path)
        expect(kafka_view.locator("#failure-prod")).to_contain_text("Kafka has a problem")
        expect(kafka_view.locator("#failure-prod .affected > li")).to_contain_text("no controller", ignore_case=True)
        dash.wait_for(lambda: list_alerts(kafka), 0, "the Kafka team's alert")
        assert "No controller" in list_alerts(kafka)[0]["reason"]
        billing_view.reload()
        expect(billing_view.get_by_role("link", name="Clusters 1 healthy")).to_be_visible()
        expect(billing_view.locator("main")).not_to_contain_text("Kafka")

        for server in servers.servers[1:]:
            server.kill()
        for view in (kafka_view, billing_view):
            expect(view.get_by_role("heading", name="No quorum for")).to_be_visible()
        for sink in (owner, kafka, billing):
            dash.wait_for(
                lambda sink=sink: {"lost", "no-leader"} & {each["rule"] for each in list_alerts(sink)}, 20, "the outage"
            )
        assert [each for each in (*list_alerts(owner), *list_alerts(billing)) if each["rule"].startswith("app-")] == []
