"""Test a receiver that isn't saved yet, or not as it's typed."""

from __future__ import annotations

import json
import time
from collections import deque
from dataclasses import dataclass, replace
from http.client import responses

from aiohttp import web

from zkdash.alerts.deliveries import Attempt, Delivery, DeliveryState
from zkdash.alerts.notifiers import SendResult
from zkdash.alerts.notifiers.next_steps import NextStep, split_next_step
from zkdash.alerts.roles import get_role
from zkdash.alerts.samples import build_sample_loss, build_test_delivery, send_test
from zkdash.common.clock import now_ms
from zkdash.common.storable import to_storable_text
from zkdash.config import Config
from zkdash.config.alerts import DEFAULT_TYPE, AlertConfig
from zkdash.features.alerts.receiver_types import name_receiver_type

_MAX_REMEMBERED_TESTS = 20
_SHOWN_FIELDS = ("cluster", "state", "title")
_STEPS_WITH_OTHER_OPTIONS = (NextStep.SET_ALERTMANAGER_TYPE, NextStep.MATCH_ROBOT_SECURITY)


@dataclass(frozen=True, slots=True)
class ReceiverTest:
    """A test that has been attempted once."""

    route: AlertConfig
    delivery: Delivery
    result: SendResult
    took_ms: int

    @property
    def type_name(self) -> str:
        return name_receiver_type(self.route)

    @property
    def is_for_webhook(self) -> bool:
        return self.route.type == DEFAULT_TYPE

    @property
    def is_for_mail(self) -> bool:
        return str(getattr(self.route.settings, "url", "")).lower().startswith("mailto")

    @property
    def is_for_pager(self) -> bool:
        return get_role(self.route).wakes_people

    @property
    def status(self) -> str:
        """Such as "200 OK"; empty without a response over HTTP."""
        status = self.result.status
        return "" if status is None else f"{status} {responses.get(status, '')}".rstrip()

    @property
    def remark(self) -> str:
        """The error, or a note on a test that was accepted, without the next step."""
        return split_next_step(self.result.error or self.result.note)[0]

    @property
    def step(self) -> NextStep | None:
        return split_next_step(self.result.error or self.result.note, self.result.status)[1]

    @property
    def may_need_file(self) -> bool:
        """Whether the step names an option that a saved receiver can't have."""
        return self.step in _STEPS_WITH_OTHER_OPTIONS

    @property
    def title(self) -> str:
        return str(json.loads(self.delivery.payload)["data"]["title"])

    @property
    def paragraphs(self) -> list[str]:
        """The text that was sent: what says that it's a test, and then the made-up outage."""
        return str(json.loads(self.delivery.payload)["data"]["text"]).split("\n\n")

    @property
    def sample_loss(self) -> str:
        """The main fields of the JSON that a webhook gets for a LOST."""
        message = build_sample_loss(self.delivery, self.route)
        fields = "".join(f'    "{name}": {json.dumps(message["data"][name])},\n' for name in _SHOWN_FIELDS)
        return f'{{ "type": "{message["type"]}",\n  "data": {{\n{fields}    … }} }}'

    def to_attempt(self) -> Attempt:
        return Attempt(
            delivery_id=self.delivery.id,
            n=1,
            at=self.delivery.created_at,
            took_ms=self.took_ms,
            status=self.result.status,
            error=self.result.error or self.result.note,
            request=to_storable_text(self.result.request),
            response=to_storable_text(self.result.response),
        )


async def run_test(route: AlertConfig, by: str, config: Config) -> ReceiverTest:
    """Make one attempt, within the route's timeout. Nothing is stored or retried."""
    now, started = now_ms(), time.monotonic()
    delivery = build_test_delivery(route, by, now, config.web.public_url)
    result = await send_test(delivery, route, now, config.clusters)
    delivery = replace(delivery, state=DeliveryState.FAILED if result.error else DeliveryState.SENT)
    return ReceiverTest(route, delivery, result, took_ms=round((time.monotonic() - started) * 1000))


class UnsavedTests:
    """The latest tests that aren't stored yet, so that a receiver that is then saved doesn't count as untested."""

    def __init__(self) -> None:
        self._tests: deque[ReceiverTest] = deque(maxlen=_MAX_REMEMBERED_TESTS)

    def note(self, test: ReceiverTest) -> None:
        """It replaces the receiver's earlier test."""
        self.take(test.route)
        self._tests.append(test)

    def take(self, route: AlertConfig) -> ReceiverTest | None:
        """Forget the test of a route's receiver, and return it under that route's name."""
        test = next((each for each in self._tests if each.route.settings == route.settings), None)
        if test is None:
            return None
        self._tests.remove(test)
        return replace(test, route=route, delivery=replace(test.delivery, route=route.name))


UNSAVED_TESTS: web.AppKey[UnsavedTests] = web.AppKey("unsaved tests")
