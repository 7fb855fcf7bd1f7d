"""Properties of the planner that hold for any sequence of events."""

from __future__ import annotations

from collections import Counter

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from tests.support.builders.observations import T0
from tests.support.builders.planning import EVERYTHING, silence
from tests.support.services.past import Story, rule, to
from zkdash.alerts.deliveries import DeliveryKind
from zkdash.alerts.incidents import Incident
from zkdash.alerts.muting import AlertHold
from zkdash.common.spans import DAY_MS
from zkdash.config.alerts import AlertingConfig

ROUTES = (
    to("all", on=EVERYTHING, escalate_after_s=900.0, escalate_to="boss", repeat_interval_s=None),
    to("lost", repeat_interval_s=None),
    to("slow", on=EVERYTHING, for_s=20.0, group_wait_s=45.0, group_interval_s=60.0, repeat_interval_s=None),
    to("boss", clusters=("nobody",), repeat_interval_s=None),
)

clusters = st.sampled_from(["a", "b"])
steps = st.one_of(
    st.tuples(st.sampled_from(["lose", "regain", "suspend", "fire", "clear"]), clusters),
    st.tuples(st.just("wait"), st.sampled_from([0.1, 1.0, 7.0, 31.0, 700.0])),
    st.tuples(st.just("clock"), st.sampled_from([-DAY_MS, -5_000, 5_000, 3_600_000])),
    st.tuples(st.sampled_from(["silence", "speak", "hold", "let go", "acknowledge"]), st.none()),
)


def play(steps: list[tuple[str, object]]) -> Story:
    story = Story(*ROUTES, alerting=AlertingConfig(flap_changes=5))
    past = story.past
    for what, how in steps:
        match what:
            case "lose":
                story.lose(str(how))
            case "regain":
                story.regain(str(how))
            case "suspend":
                story.suspend(str(how))
            case "fire" | "clear":
                story.see(rule(str(how), "server-down", fires=what == "fire"))
            case "wait":
                story.at((past.at - T0) / 1000 + float(str(how)))
            case "clock":
                past.at += int(str(how))
            case "silence":
                past.silences = [silence(-10 * DAY_MS, 10 * DAY_MS, clusters=("a",))]
            case "speak":
                past.silences = []
            case "hold":
                past.hold = AlertHold("no network", past.at)
            case "let go":
                past.hold = None
            case "acknowledge":
                for incident in [one for one in past.incidents.values() if one.is_open][:1]:
                    past.acknowledge(incident.id)
        past.check_everything()
    return story


def come_to_rest(story: Story) -> None:
    """Let two days pass, so that all silences end."""
    story.past.silences, story.past.hold = [], None
    story.past.check_everything()
    story.past.run_until(story.past.at + 2 * DAY_MS)


def told_of(story: Story, incident: Incident, route: str) -> list[DeliveryKind]:
    return [
        kind
        for _, name, kind, told in story.past.messages
        if name == route and incident.id in {one.id for one in told}
    ]  # fmt: skip


def is_late(story: Story, incident: Incident, route: str) -> bool:
    """Return whether an incident was over for so long before the first message that only its end was sent."""
    sent = min(
        at for at, name, _, told in story.past.messages if name == route and incident.id in {one.id for one in told}
    )
    return incident.resolved_at is not None and sent - incident.resolved_at > 10_000


@pytest.mark.gate
@settings(max_examples=150, deadline=None)
@given(st.lists(steps, max_size=25))
@example([("lose", "b"), ("lose", "a"), ("regain", "a"), ("clock", 3_600_000)])
def test_resolved_notice_follows_firing_notice_without_duplicates(
    taken: list[tuple[str, object]],
) -> None:
    story = play(taken)
    come_to_rest(story)
    for incident in story.past.incidents.values():
        for route in ROUTES:
            kinds = told_of(story, incident, route.name)
            assert DeliveryKind.RESOLVED not in kinds[:-1]
            assert kinds != [DeliveryKind.RESOLVED] or is_late(story, incident, route.name)
            counted = Counter(kinds)
            assert counted[DeliveryKind.FIRING] + counted[DeliveryKind.ESCALATION] <= 1
            assert counted[DeliveryKind.REPEAT] <= counted[DeliveryKind.FLAPPING]


@pytest.mark.gate
@settings(max_examples=150, deadline=None)
@given(st.lists(steps, max_size=25))
def test_every_lasting_incident_is_notified_and_every_notified_one_resolved(taken: list[tuple[str, object]]) -> None:
    story = play(taken)
    come_to_rest(story)
    gone = {
        one.cluster for one in story.past.tracker.open_incidents.values() if one.rule in ("lost", "never-connected")
    }
    for incident in story.past.incidents.values():
        for route in ("all", "slow"):
            kinds = told_of(story, incident, route)
            if incident.is_open and (incident.cluster not in gone or incident.rule == "lost"):
                assert kinds, (incident, route)
            if kinds and not incident.is_open:
                assert kinds[-1] is DeliveryKind.RESOLVED
