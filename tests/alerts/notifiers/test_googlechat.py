"""The notifier for Google Chat: what test_services.py doesn't cover."""

from __future__ import annotations

import time
from pathlib import Path

from tests.support.builders.config import Configured
from tests.support.builders.outages import outage, told
from tests.support.fakes.receivers import Services
from zkdash.alerts.deliveries import DeliveryKind
from zkdash.alerts.notifiers import send

URL = "https://chat.googleapis.com/v1/spaces/AAAAAAAA/messages?key=KKKKKKKK&token=TTTTTTTT&verify=no"


async def test_messages_are_posted_to_the_thread_in_the_url(services: Services, tmp_path: Path) -> None:
    for url in (f"{URL}&thread=zkdash", "gchat://AAAAAAAA/KKKKKKKK/TTTTTTTT/zkdash?verify=no"):
        (route,) = Configured(tmp_path)(f"[alert:ops]\nurl = {url}\n").alerts
        assert route.type == "googlechat"
        answer = await send(told(DeliveryKind.FIRING, outage("orders")), route, time.time_ns() // 1_000_000)
        assert answer.error == ""
    assert [message["thread"] for message in services["googlechat"].messages] == ["zkdash", "zkdash"]
