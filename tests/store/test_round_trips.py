"""The pages that people open after a notification need few requests to PostgreSQL, which may be far away."""

from __future__ import annotations

import asyncio
import re
from asyncio.selector_events import _SelectorSocketTransport
from collections.abc import Iterator
from contextlib import contextmanager
from unittest import mock

import pytest

from tests.support.builders.past_outage import record_past_outage
from tests.support.fakes.webhook import receiver
from tests.support.network.http import OUR_FORM
from tests.support.services.alerting import route
from tests.support.until import until
from tests.support.website.site import Site, running_site
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.store.incidents import IncidentFilter

pytestmark = pytest.mark.postgresql


@contextmanager
def collect_requests(port: int) -> Iterator[list[int]]:
    """Collect the size of all that pages send to a port: also BEGIN, ROLLBACK, pings, and statements to prepare."""
    sizes = []
    write = _SelectorSocketTransport.write

    def note_and_write(transport, data) -> None:
        task = asyncio.current_task()
        is_background = task is not None and task.get_name().startswith("zkdash: ")
        if port in (transport.get_extra_info("peername") or ()) and not is_background:
            sizes.append(len(data))
        write(transport, data)

    with mock.patch.object(_SelectorSocketTransport, "write", note_and_write):
        yield sizes


async def wait_for_alert_page(site: Site, cluster: str, rule: str) -> str:
    (alert,) = await until(lambda: site.platform.alerts.incidents(IncidentFilter(clusters=(cluster,), rules=(rule,))))
    path = f"/alerts/incidents/{alert.id}"

    async def is_notified() -> bool:
        return bool(re.search("Notified oncall|>oncall</b>.*Delivered", await site.text(path), re.DOTALL))

    await until(is_notified)
    await site.settled()
    return path


async def count_requests(site: Site, port: int, path: str) -> int:
    """Return the fewest of several visits, because each connection of the pool first prepares its statements."""
    counts = []
    for _ in range(8):
        with collect_requests(port) as requests:
            await site.text(path)
        counts.append(len(requests))
    return min(counts)


async def test_pages_of_outages_and_alerts_need_few_requests(postgresql, tmp_path) -> None:
    url = postgresql.new_database()
    async with (
        receiver() as there,
        running_site(tmp_path, "a", "b", routes=(route(there, "oncall", group_wait_s=0.0),), store_url=url) as site,
    ):
        fields = {"rule": "app-behind", "subject": "kafka /", "severity": Severity.CRITICAL, "reason": "It's behind."}
        site.platform.events.record(Observation("b", now_ms(), EventKind.RULE, Cause.FIRING, **fields))
        other_alert = await wait_for_alert_page(site, "b", "app-behind")
        site["a"].drop()
        site["a"].time_out()
        alert_of_outage = await wait_for_alert_page(site, "a", "lost")
        outage = f"/timeline/outages/{(await record_past_outage(site, 'past')).id}"
        await site.client.post(f"{outage}/notes", data={"by": "Ada", "text": "A full disk"}, headers=OUR_FORM)

        limits = {outage: 19, alert_of_outage: 16, other_alert: 9}
        counts = {path: await count_requests(site, postgresql.port, path) for path in limits}
        page = await site.text(outage)

    assert all(0 < counts[path] <= limit for path, limit in limits.items()), counts
    for text in ("A full disk", "zk2:2181", "Requests/s", "None in the previous"):
        assert text in page
