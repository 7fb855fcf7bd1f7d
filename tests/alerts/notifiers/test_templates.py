"""Malicious message templates can't harm zkdash: the process that renders one is killed."""

from __future__ import annotations

import pytest

from tests.support.builders.messages import message
from zkdash.alerts.notifiers.webhook import TemplateTrouble, checked_template, render

ENDLESS = "{{ 10 ** (10 ** 9) }}"  # holds the GIL of its process for hours


@pytest.mark.realtime
@pytest.mark.usefixtures("quick_loop")
async def test_endless_template_is_given_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("zkdash.common.worker.SECONDS", 0.5)
    with pytest.raises(TemplateTrouble, match="rendering timed out after 8 s"):
        await render(ENDLESS, message())


async def test_a_template_knows_the_message_and_its_title() -> None:
    template = "{{ data.incidents[0].cluster }}: {{ title }}"
    assert await render(template, message()) == "prod: Bestellungen ü (prod) is unreachable"


@pytest.mark.parametrize("text", ["{{ x", "{% if %}", "{{ " + "(" * 60_000 + " }}", "x" * 65_537, "   "])
def test_invalid_template_is_reported_without_its_text(text: str) -> None:
    with pytest.raises(ValueError, match=r"template|it is empty") as found:
        checked_template(text)
    assert "((" not in str(found.value)
