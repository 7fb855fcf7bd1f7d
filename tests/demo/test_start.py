"""How the demo starts on a busy machine."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import AsyncMock, MagicMock

import pytest
from kazoo.exceptions import ConnectionLoss
from kazoo.handlers.threading import KazooTimeoutError

from tests.support.until import block_until
from zkdash.common import StartError
from zkdash.demo import first_page, output
from zkdash.demo.mailbox import Mailbox
from zkdash.demo.measuring import Measurement


def test_slow_step_says_what_it_is_waiting_for(monkeypatch: pytest.MonkeyPatch) -> None:
    lines: list[str] = []
    monkeypatch.setattr(output, "print_line", lines.append)
    monkeypatch.setattr(output, "REMINDER_INTERVAL_S", 0.001)

    with output.waiting_for("the servers"):
        block_until(lambda: len(lines) > 1, "two reminders")

    assert lines[1].startswith("still waiting for the servers (")


def test_quick_step_says_nothing(capsys: pytest.CaptureFixture[str]) -> None:
    with output.waiting_for("the servers"):
        pass

    assert capsys.readouterr().out == ""


@pytest.mark.parametrize("error", [TimeoutError("waited 300 s"), KazooTimeoutError(), ConnectionLoss()])
def test_step_that_fails_ends_with_a_message(error: Exception) -> None:
    with pytest.raises(StartError, match=r"gave up waiting for the data: \w.*--small"), output.waiting_for("the data"):
        raise error


def test_zkdash_gets_the_measurements_once_they_are_written(tmp_path: Path) -> None:
    measurements = {"orders": {"zk1:2181": Measurement("leader", {"packets_received": 5}, {"packets_received": 0.5})}}
    assert Mailbox(tmp_path).find_measurements() is None

    Mailbox(tmp_path).write_measurements(measurements)

    assert Mailbox(tmp_path).find_measurements() == measurements


async def test_url_is_printed_although_a_figure_never_arrives(monkeypatch) -> None:
    monkeypatch.setattr(first_page, "FIGURES_TIMEOUT_S", 0.01)
    monkeypatch.setattr(first_page.FirstPage, "_show_sample_history", AsyncMock())
    site, mailbox = MagicMock(), MagicMock()
    site.dashboard.clusters.get.return_value.is_connected.return_value = False
    site.app[first_page.SHARING].links.make = AsyncMock(return_value=(None, "token"))

    (complete,) = first_page.FirstPage(site, mailbox, {"orders": {}}).background()
    await complete()

    mailbox.mark_ready.assert_called_once_with({"Shop team": "s/token", "Kafka team": "s/token"})
