"""A proven loss of quorum is sent at once to routes that ask for it. All others keep their timing."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.support.builders.observations import T0
from tests.support.builders.verdicts import view_of
from tests.support.services.past import Story, to
from tests.support.services.rule_desk import Desk
from zkdash.config.clusters import ClusterConfig
from zkdash.config.rules import RuleConfig, RulesConfig, default_rule_settings

ASKING = to("pager", on=frozenset({"LOST", "CRITICAL", "RECOVERED", "no-leader"}))
PROVEN = "2 × down, not serving"
ELECTION = "down, 2 × not serving"
HEALTHY = "leader, 2 × follower"
PATHS = ("c", "c-kafka")
DEFAULT_DELAY = RuleConfig(for_s=5)


async def play(*routes, servers, session=None, no_leader=DEFAULT_DELAY):
    """Probe every second for a minute. `servers` and `session` say what changes at which second."""
    desk = Desk(RulesConfig(default_rule_settings() | {"no-leader": no_leader}, {}))
    desk.bus.config = replace(desk.bus.config, alerts=routes)
    desk.bus.clusters.on_same_ensemble = lambda _name: PATHS
    desk.bus.clusters.get = lambda name: SimpleNamespace(config=ClusterConfig(name, (("zk1", 2181),)))
    await desk.start()

    story = Story(*routes).regain("c")
    status = view_of(HEALTHY)
    for second in range(60):
        story.at(second)
        if session and second in session:
            session[second](story, "c")
        if second in servers:
            status = view_of(servers[second])
        desk.service.evaluate(status, (), T0 + 1000 * second)
        story.see(*(observation for observation in desk.recorded if observation.rule == "no-leader"))
        desk.recorded.clear()
    return story.at(3600)


def sent_to(route, story):
    return [(second, kind, alerts) for second, name, kind, alerts in story.told if name == route.name]


def list_firing_seconds(story):
    return [(incident.opened_at - T0) / 1000 for incident in story.past.incidents.values()]


async def test_asking_route_is_notified_at_once_of_each_outage():
    story = await play(ASKING, servers={1: PROVEN, 10: HEALTHY, 40: PROVEN, 42: HEALTHY})
    assert story.kinds == [(1, "firing"), (10, "resolved"), (40, "firing"), (42, "resolved")]


async def test_later_loss_of_the_session_joins_the_thread():
    session = {1: Story.suspend, 11: Story.lose, 30: Story.regain}
    story = await play(ASKING, servers={1: PROVEN, 31: HEALTHY}, session=session)
    threads = [notification.thread for notification in story.past.notifications.values()]
    assert len(threads) == 2
    assert threads[0] == threads[1]


async def test_election_is_not_sent():
    story = await play(ASKING, servers={1: ELECTION, 5: HEALTHY}, session={1: Story.suspend, 5: Story.regain})
    assert story.told == []


@pytest.mark.gate
@pytest.mark.parametrize(
    ("route", "no_leader", "seconds"),
    [
        pytest.param(replace(ASKING, clusters=("c-kafka",)), DEFAULT_DELAY, [1], id="asks for another path"),
        pytest.param(replace(ASKING, clusters=("other",)), DEFAULT_DELAY, [6], id="asks for another ensemble"),
        pytest.param(to(on=frozenset({"*", "no-*", "CRITICAL"})), DEFAULT_DELAY, [6], id="patterns"),
        pytest.param(ASKING, RuleConfig(for_s=3), [1], id="shorter delay"),
        pytest.param(ASKING, RuleConfig(for_s=20), [21], id="longer delay"),
        pytest.param(ASKING, None, [], id="rule is off"),
    ],
)
async def test_rule_fires_early_only_if_a_route_asks_and_the_delay_is_not_longer(route, no_leader, seconds):
    assert list_firing_seconds(await play(route, servers={1: PROVEN}, no_leader=no_leader)) == seconds


EVERYTHING = frozenset({"*"})
OTHER_ROUTES = (
    to("default"),
    to("hook", on=frozenset({"LOST"})),
    to("everything", on=EVERYTHING),
    to("waits briefly", on=EVERYTHING, for_s=2, group_wait_s=1),
    to("waits long", on=EVERYTHING, for_s=20),
)


@pytest.mark.gate
@pytest.mark.parametrize(
    "outage",
    [
        pytest.param({"servers": {1: PROVEN, 4: HEALTHY}}, id="shorter than the delay"),
        pytest.param({"servers": {1: PROVEN, 8: HEALTHY}}, id="a little longer"),
        pytest.param({"servers": {1: PROVEN, 50: HEALTHY}}, id="long"),
        pytest.param({"servers": {1: ELECTION, 3: PROVEN, 50: HEALTHY}}, id="proven after an election began"),
        pytest.param({"servers": {1: PROVEN, 50: HEALTHY}, "no_leader": RuleConfig(for_s=2)}, id="shorter delay"),
        pytest.param(
            {"servers": {1: PROVEN, 41: HEALTHY}, "session": {1: Story.suspend, 11: Story.lose, 40: Story.regain}},
            id="session is lost",
        ),
        pytest.param(
            {"servers": dict.fromkeys(range(1, 50, 10), PROVEN) | dict.fromkeys(range(3, 50, 10), HEALTHY)},
            id="short ones that flap",
        ),
    ],
)
async def test_other_routes_get_the_same_as_without_an_asking_route(outage):
    without = await play(*OTHER_ROUTES, **outage)
    beside = await play(*OTHER_ROUTES, ASKING, **outage)

    assert sent_to(ASKING, beside)[0][0] <= 3
    for route in OTHER_ROUTES:
        assert sent_to(route, beside) == sent_to(route, without), route.name
