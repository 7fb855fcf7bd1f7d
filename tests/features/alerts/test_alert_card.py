"""An alert's page begins with the card of its failure, and covers its whole problem."""

import re
from dataclasses import replace
from unittest.mock import patch

import pytest

from tests.support.fakes.webhook import receiver
from tests.support.services.alerting import route
from tests.support.until import until
from tests.support.website.html import Page
from tests.support.website.share_links import creating_links_of_edition, share
from tests.support.website.site import running_site
from tests.support.website.trouble import report_server, set_servers
from zkdash.access.policies import CURRENT_EDITION, THIRD_EDITION
from zkdash.alerts.silences import Matchers, SilenceDraft
from zkdash.common.clock import now_ms
from zkdash.common.events import Severity
from zkdash.common.spans import HOUR_MS
from zkdash.config.windows import parse_windows
from zkdash.ensemble.failures import ProvenOutage
from zkdash.ensemble.server_states import ServerState, ServerStateChange
from zkdash.features.alerts.alert_card import find_path_to_open
from zkdash.store import server_history
from zkdash.store.rows import to_row
from zkdash.web.components.silenced import is_outage_sent

pytestmark = pytest.mark.usefixtures("sqlite_without_thread")
AT_RISK, SERVER_DOWN = 1, 2
OWN_FORM = {"Sec-Fetch-Site": "same-origin"}


@pytest.fixture
async def site(tmp_path):
    """One of three servers is dead. Only the critical one of its two alerts has a route."""
    async with receiver() as webhook:
        pager = route(
            webhook, "pager", group_wait_s=0.0, on=frozenset({"CRITICAL"}), escalate_after_s=600.0, escalate_to="lead"
        )
        lead = route(webhook, "lead", on=frozenset())
        async with running_site(tmp_path, "a", routes=(pager, lead)) as running:
            await set_servers(running, "a", "leader, follower, down")
            await report_server(running, "a", "quorum-at-risk", "", Severity.WARNING)
            await report_server(running, "a", "server-down", "zk3:2181", Severity.CRITICAL)
            await until(lambda: webhook.hits)
            yield running


async def read(site, alert_id, pattern):
    html = await site.text(f"/alerts/incidents/{alert_id}")
    return Page(re.search(pattern, html, re.DOTALL)[0]).line


async def read_card(site, alert_id):
    return await read(site, alert_id, "<article.*?</article>")


async def read_notifications(site, alert_id):
    return await read(site, alert_id, '<ol class="deliveries".*?</ol>')


async def recover(site):
    await set_servers(site, "a", "leader, follower, follower")
    await report_server(site, "a", "server-down", "zk3:2181", None)
    await report_server(site, "a", "quorum-at-risk", "", None)


@pytest.mark.parametrize("alert_id", [AT_RISK, SERVER_DOWN])
async def test_each_alert_of_a_dead_server_has_its_card_and_notifications(site, alert_id):
    async def is_delivered():
        return re.search("pager Critical: .* Delivered", await read_notifications(site, alert_id))

    await until(is_delivered)
    card, notifications = await read_card(site, alert_id), await read_notifications(site, alert_id)

    assert "2 of 3 servers are serving. No fault tolerance left." in card
    assert "zk3 refusing connections" in card
    assert "Check that ZooKeeper is running on zk3." in card
    assert "One more failure will take the cluster down." in card
    assert "Escalates to lead, unless somebody acknowledges the alert" in notifications
    assert "no receiver gets" not in notifications


async def test_card_of_the_lesser_alert_acknowledges_the_whole_problem(site):
    html = await site.text(f"/alerts/incidents/{AT_RISK}")
    action, shown = re.search(r'action="([^"]+/acknowledge)".*?name="shown" value="([^"]*)"', html, re.DOTALL).groups()

    await site.client.post(action, data={"shown": shown, "by": "ada"}, headers=OWN_FORM)
    await site.settled()

    for alert_id in (AT_RISK, SERVER_DOWN):
        assert "Acknowledged by ada" in await read_card(site, alert_id)
        assert "Escalates" not in await read_notifications(site, alert_id)


@pytest.mark.parametrize(
    ("matchers", "spares_outages"),
    [
        (Matchers(("a",), rules=("server-down", "quorum-at-risk")), True),
        (Matchers(("a",), severities=("critical", "warning")), False),
        (Matchers(("a",)), False),
    ],
)
async def test_silenced_card_promises_only_what_is_true_of_outages(site, matchers, spares_outages):
    await site.platform.alerts.actions.add_silence(SilenceDraft(matchers, "disk", "ada", ends_at=now_ms() + HOUR_MS))
    await site.settled()

    card = await read_card(site, SERVER_DOWN)

    assert "by ada: “disk”" in card
    assert ("You'll still be notified if quorum is lost" in card) is spares_outages
    assert "Acknowledge" not in card
    with patch("zkdash.alerts.directory.name_proven_outage", return_value=ProvenOutage.NO_QUORUM):
        assert "still be notified" not in await read_card(site, SERVER_DOWN)

    routes = [replace(each, hours=parse_windows("09:00-17:00 UTC")) for each in site.platform.config.alerts]
    site.platform.config = replace(site.platform.config, alerts=tuple(routes))
    assert not is_outage_sent(site.platform, "a"), "an outage may begin outside these hours"


async def test_second_failure_and_the_first_each_show_their_own_notifications(site):
    await recover(site)
    await set_servers(site, "a", "leader, down, follower")
    await report_server(site, "a", "quorum-at-risk", "", Severity.WARNING)

    assert "pager Critical" not in await read_notifications(site, 3)
    assert "pager Critical" in await read_notifications(site, SERVER_DOWN)
    first = await read(site, SERVER_DOWN, '<div class="alert-page".*')
    assert "zk3 was down for" in first
    assert "Now firing: no fault tolerance left" in first
    assert "zk2" not in first


async def test_other_rule_has_its_own_card_beside_a_dead_server(site):
    await report_server(site, "a", "average-latency", "zk2:2181", Severity.WARNING)

    card = await read_card(site, 3)

    assert card.startswith("High latency for")
    assert "zk3" not in card
    assert "pager Critical" not in await read_notifications(site, 3)


@pytest.mark.parametrize(("edition", "shows_servers"), [(THIRD_EDITION, False), (CURRENT_EDITION, True)])
async def test_only_new_links_show_the_other_servers(site, edition, shows_servers):
    with creating_links_of_edition(edition):
        link = await share(site, f"/alerts/incidents/{SERVER_DOWN}")

    text = Page(await site.text(link)).line

    assert "zk3 is down" in text
    assert ("zk1 leader" in text) is shows_servers
    for hidden in ("pager", "Next step", "systemctl", "Acknowledge", "Silence"):
        assert hidden not in text


async def test_resolved_alert_does_not_list_what_its_server_did_next(site):
    await recover(site)
    next_failure = ServerStateChange("a", "zk3:2181", now_ms(), ServerState.FOLLOWER, ServerState.DOWN)
    await site.platform.store.write(server_history.add_state_changes, [to_row(next_failure)])

    assert "zk3 is down" not in await read(site, SERVER_DOWN, 'id="course-title".*?</section>')
    await report_server(site, "a", "server-down", "zk3:2181", Severity.CRITICAL)
    assert "zk3 is down" in await read(site, 3, 'id="course-title".*?</section>')


@pytest.mark.parametrize(
    ("subject", "path"),
    [
        ("workers /app/workers/*", "/app/workers"),
        ("workers /app/*/lease (other znodes)", "/app"),
        ("lease /app/a b", "/app/a b"),
        ("all /*", "/"),
        ("hidden", ""),
    ],
)
def test_alert_of_a_znode_rule_leads_to_its_znodes(subject, path):
    assert find_path_to_open(subject) == path


async def test_restart_has_a_time_and_no_duration(site):
    await report_server(site, "a", "restarted", "zk1:2181", Severity.INFO)
    assert (await read_card(site, 3)).startswith("Server restarted at")

    await report_server(site, "a", "restarted", "zk1:2181", None)
    assert "zk1 restarted. That was at" in await read_card(site, 3)
