"""Background work of services goes on after errors."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable

import pytest

from tests.support.until import until
from zkdash.common import services
from zkdash.common.services import Service
from zkdash.common.tasks import Work


class Failing(Service):
    """A service whose background work fails the first time."""

    tries = 0

    def background(self) -> Iterable[Work]:
        return (self._work,)

    async def _work(self) -> None:
        self.tries += 1
        if self.tries == 1:
            raise ZeroDivisionError
        await asyncio.Event().wait()


async def test_failed_background_work_is_logged_and_starts_again(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(services, "RESTART_DELAY_S", 0.0)
    service = Failing()
    with caplog.at_level(logging.ERROR):
        await service.start()
        await until(lambda: service.tries == 2)
        await service.stop()
    assert "ZeroDivisionError" in caplog.text
