"""Stories, and how a seed becomes one. Pure.

Servers, the application and people each act by themselves, with weights that differ from story to story. So some
stories have many outages and few reloads, others the opposite. A few are crash loops or bad nights.
"""

from __future__ import annotations

import math
import random
from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace
from typing import NamedTuple

WARM_UP_S = 25
_CALM_AT_END_S = 70
LONG_CALM_S = 690
"""Long enough for flapping to end."""
PATH_NAMES = ("orders", "search")
KAFKA_PATH = "/kafka"
TOPIC_PATH = "/kafka/brokers/topics/single"
"""It's all that is wrong while Kafka is partly out."""
MISTYPED_PATH = "/kafak"
_SHORT_FAULTS_S = (15, 25, 32, 32, 35, 35, 40, 50, 70)
_FAULTS_S = (2, 6, 15, 35, 50, 70, 100, 100, 130, 220)
_CALM_S = (3, 10, 20, 20, 20, 30, 30, 45, 70, 130, 240)
_SCRIPT_HABITS = ("quick", "slow", "fails", "fails slowly", "busy", "hangs")
_FORGOTTEN_S = 440
"""Long enough for what an outage leaves behind to page."""


@dataclass(frozen=True)
class Setup:
    voters: int = 3
    observers: int = 0
    paths: int = 1
    words: tuple[str, ...] = ("srvr", "mntr")
    has_kafka: bool = False
    pager_wants_proof: bool = False
    """Whether the pager's route asks for a proven loss of quorum at once."""
    neighbours: int = 0
    """Other clusters, each on a server of its own."""
    has_discovery: bool = False
    has_slow_alertmanager: bool = False
    """Whether the route has a second one, which takes 8 s to respond."""
    script_habits: tuple[str, ...] = ()
    """What the scripts of two command routes do, run after run: see scripts.py. Empty: there are no such routes."""
    script_timeout_s: int = 10
    office_minutes: tuple[int, ...] = ()
    """From and until which minute of the story a second pager is `active`. Empty: there is none."""
    discord_on: str = ""
    """The `on` of a route to Discord, which has a `mention`. Empty: there is none."""
    team_paths: str = ""
    """The `paths` of a team's route, beside another team's and an owner that leaves to them. Empty: there are none."""
    config: str = ""
    """More sections for zkdash. The judge assumes default options, so only stories with own checks have any."""

    @property
    def neighbour_names(self) -> tuple[str, ...]:
        return ("billing", "mail")[: self.neighbours]

    def __str__(self) -> str:
        slow = ", a slow Alertmanager" if self.has_slow_alertmanager else ""
        kafka = ", Kafka" if self.has_kafka else ""
        proof = ", the pager wants proof at once" if self.pager_wants_proof else ""
        counts = (
            f"voters: {self.voters}, observers: {self.observers}, paths: {self.paths}, neighbours: {self.neighbours}"
        )
        scripts = f", scripts: {self.script_habits}, timeout {self.script_timeout_s} s" if self.script_habits else ""
        office = f", office minutes: {self.office_minutes}" if self.office_minutes else ""
        discord = f", Discord on {self.discord_on}" if self.discord_on else ""
        team = f", a team for {self.team_paths}" if self.team_paths else ""
        return f"{counts}, {' and '.join(self.words)}{kafka}{proof}{slow}{scripts}{office}{discord}{team}"


class Step(NamedTuple):
    """At a time in seconds, call a method of `World` or of its servers."""

    at: float
    action: str
    arguments: tuple = ()

    def __str__(self) -> str:
        return " ".join([self.action.replace("_", " "), *map(str, self.arguments)])


@dataclass(frozen=True)
class Story:
    setup: Setup
    steps: tuple[Step, ...]
    seed: int = 0
    """Also for zkdash's own random numbers."""

    def without(self, numbers: Collection[int]) -> Story:
        """Leave out steps, counted from 1. Every step is valid in any state, so the rest is a story, too."""
        return replace(self, steps=tuple(step for number, step in enumerate(self.steps, 1) if number not in numbers))


def write(*lines: str | float, **setup: object) -> Story:
    """Return a story from steps and the seconds between them: `write("kill 1 2", 40, "start 1 2", 30, voters=3)`."""
    at = WARM_UP_S
    steps = []
    for line in (*lines, "end"):
        if isinstance(line, str):
            action, *words = line.split()
            steps.append(Step(at, action, tuple(int(word) if word.isdigit() else word for word in words)))
        else:
            at += line
    return Story(Setup(**setup), tuple(steps))


def invent(seed: int) -> Story:
    dice = random.Random(seed)
    voters = dice.choice((1, 3, 3, 3, 5, 5))
    setup = Setup(
        voters=voters,
        observers=int(voters > 1 and dice.random() < 0.25),
        paths=dice.choice((1, 1, 2)),
        words=dice.choice((("srvr",), ("srvr", "mntr"), ("srvr", "mntr"))),
        has_kafka=dice.random() < 0.25,
        pager_wants_proof=dice.random() < 0.2,
        neighbours=2 * (dice.random() < 0.15),
        has_discovery=dice.random() < 0.1,
        has_slow_alertmanager=dice.random() < 0.25,
    )
    invent_trouble = dice.choices((_invent_trouble, _invent_crash_loop, _invent_bad_night), (16, 2, 1))[0]
    steps = list(invent_trouble(dice, setup))
    steps += [*_invent_neighbours(dice, setup, steps), *_invent_application(dice, setup), *_invent_pauses(dice, setup)]
    until = max(step.at for step in steps)
    steps += _invent_people(dice, setup, until)
    calm_s = LONG_CALM_S if dice.random() < 0.15 else _CALM_AT_END_S

    partition = list(_invent_partition(dice, setup, until))
    until = max([until, *(step.at for step in partition)])
    steps += [*partition, Step(until + calm_s, "end")]
    setup = _invent_receivers(dice, setup, steps)
    setup = replace(setup, team_paths=_invent_team(dice, setup))
    if setup.team_paths == KAFKA_PATH and dice.random() < 0.3:
        steps.append(Step(dice.uniform(WARM_UP_S, until), "mistype_team"))
    return Story(setup, tuple(sorted(steps, key=lambda step: step.at)), seed)


def _vary(dice: random.Random, weights: dict[str, float]) -> Iterator[str]:
    """Yield choices for ever. Their weights are changed once, so that a story has much of a few things."""
    varied = [weight * dice.choice((0.05, 1, 1, 4)) for weight in weights.values()]
    while True:
        yield dice.choices(list(weights), varied)[0]


def _invent_trouble(dice: random.Random, setup: Setup) -> Iterator[Step]:
    """Yield faults of the servers and of zkdash's way to them. In the end, everything works again."""
    everyone = range(1, setup.voters + setup.observers + 1)
    fault_count = dice.choice((1, 1, 2) if setup.has_kafka else (1, 2, 3, 3, 5, 6))
    is_hectic = fault_count > 3
    rarely = 0.05 if is_hectic else 1
    faults = _vary(dice, {"kill": 5, "freeze": 2, "cut": 1.5, "stall": 0.7 * rarely, "roll": 0.5 * rarely})
    extents = _vary(dice, {"one": setup.voters / 2 * rarely**2, "some": rarely**2, "most": 1.5})
    recoveries = _vary(dice, {"all": 2, "one by one": 3 * rarely, "none": 2 * rarely**2})
    down_times_s = dice.sample(_SHORT_FAULTS_S if is_hectic else _FAULTS_S, 3)
    calm_times_s = dice.sample(_CALM_S, 3)
    planned_share = dice.choice((0, 0, 0.2, 0.7 * rarely))

    at = WARM_UP_S + dice.uniform(5, 20)
    failed: list[int] = []
    for faults_left in reversed(range(fault_count)):
        fault = next(faults)
        running = [number for number in everyone if number not in failed]
        down_s = dice.choice(down_times_s) + dice.random()
        if dice.random() < planned_share:
            yield Step(at - 2, "maintain", (round(down_s * dice.choice((0.5, 1, 1)) + 40), "env=prod"))

        if fault == "roll":
            for number in dice.sample(running, len(running)):
                yield Step(at, "kill", (number,))
                yield Step(at + dice.choice((2, 5)), "start", (number,))
                at += dice.choice((8, 15))
        elif fault == "cut":
            yield Step(at, "cut", (dice.choice(("drop", "refuse")),))
            yield Step(at + down_s, "cut", ("",))
            at += down_s * dice.choice((0.5, 1, 1)) if faults_left else down_s
        elif fault == "stall":
            yield Step(at, "stall", (True,))
            at += down_s
            yield Step(at, "stall", (False,))
        elif running:
            counts = {"one": 1, "some": dice.randint(1, len(running)), "most": len(running) // 2 + 1}
            victims = dice.sample(running, counts[next(extents)])
            failed += victims
            yield Step(at, fault, tuple(sorted(victims)))
            at += down_s

        recovery = next(recoveries)
        while failed and not (recovery == "none" and faults_left):
            returning = dice.sample(failed, len(failed) if recovery == "all" else 1)
            failed = [number for number in failed if number not in returning]
            yield Step(at, "start", tuple(sorted(returning)))
            if failed:
                is_forgotten = len(failed) == 1 and not is_hectic and dice.random() < 0.2
                at += _FORGOTTEN_S if is_forgotten else dice.choice((3, 12, 25, 25, 70))

        if "mntr" in setup.words and dice.random() < 0.25:
            yield Step(at + dice.choice((5, 15, 60)), "expire_sessions", (150,))
        if fault != "cut" or dice.random() < 0.7:
            at += dice.choice(calm_times_s) + dice.random()


def _invent_crash_loop(dice: random.Random, setup: Setup) -> Iterator[Step]:
    """After a long first outage, flapping begins with an outage instead of a recovery."""
    down_times_s = [dice.choice((15, 20, 30)) for _ in range(dice.randint(5, 9))]
    down_times_s[dice.choice((3, -1))] = dice.choice((20, 110))
    if dice.random() < 0.15:
        down_times_s[0] = 560
    return _lose_quorum(dice, setup, [(down_s, dice.choice((15, 20, 30))) for down_s in down_times_s])


def _invent_bad_night(dice: random.Random, setup: Setup) -> Iterator[Step]:
    """So many pages that the last outage only pages because it has lasted for three minutes."""
    return _lose_quorum(dice, setup, [(20, 20), (20, 20), (20, 70), (20, 130), (20, 20), (dice.choice((215, 260)), 0)])


def _lose_quorum(dice: random.Random, setup: Setup, down_and_up_s: list[tuple[int, int]]) -> Iterator[Step]:
    victims = tuple(sorted(dice.sample(range(1, setup.voters + 1), setup.voters // 2 + 1)))
    at = WARM_UP_S + dice.uniform(5, 20)
    for down_s, up_s in down_and_up_s:
        yield Step(at, "kill", victims)
        yield Step(at + down_s, "start", victims)
        at += down_s + up_s + dice.random()


def _invent_partition(dice: random.Random, setup: Setup, until: float) -> Iterator[Step]:
    """The servers are cut off from each other, in the middle of other trouble or after it."""
    if setup.voters == 1 or dice.random() > 0.3:
        return
    at = dice.choice((dice.uniform(WARM_UP_S + 5, until), until + 30))
    yield Step(at, "partition", (True,))
    yield Step(at + dice.choice((8, 25, 45, 45, 130)), "partition", (False,))


def _invent_receivers(dice: random.Random, setup: Setup, steps: list[Step]) -> Setup:
    """Office hours begin or end soon after a fault."""
    faults = [step for step in steps if step.action in ("kill", "freeze", "cut", "stall", "partition")]
    minute = math.ceil((dice.choice(faults).at + 15) / 60)
    return replace(
        setup,
        script_habits=tuple(dice.choices(_SCRIPT_HABITS, k=dice.randint(1, 3))),
        script_timeout_s=dice.choice((10, 30, 300)),
        office_minutes=dice.choice(((), (0, minute), (0, minute), (minute, minute + 2))),
        discord_on=dice.choice(("", "*", "*", "LOST, CRITICAL, RECOVERED")),
    )


def _invent_team(dice: random.Random, setup: Setup) -> str:
    if dice.random() < (0.2 if setup.has_kafka else 0.85):
        return ""
    return dice.choice((KAFKA_PATH, KAFKA_PATH, KAFKA_PATH, TOPIC_PATH, TOPIC_PATH, MISTYPED_PATH))


def _invent_neighbours(dice: random.Random, setup: Setup, trouble: list[Step]) -> Iterator[Step]:
    """They fail together with something else, as in a power cut, and return by themselves."""
    at = dice.choice([step.at for step in trouble if step.action == "kill"] or [WARM_UP_S])
    for name in setup.neighbour_names:
        yield Step(at, "kill_neighbour", (name,))
        yield Step(at + dice.choice((20, 35, 100, 160)), "start_neighbour", (name,))


def _invent_pauses(dice: random.Random, setup: Setup) -> Iterator[Step]:
    """A metric that stays bad, perhaps since an upgrade."""
    if "mntr" not in setup.words or dice.random() > 0.1:
        return
    at = dice.uniform(WARM_UP_S + 20, 80)
    if dice.random() < 0.7:
        yield Step(at - 5, "maintain", (90, "env=prod"))
    yield Step(at, "pause_jvms", (True,))
    yield Step(at + dice.choice((200, 520)), "pause_jvms", (False,))


def _invent_application(dice: random.Random, setup: Setup) -> Iterator[Step]:
    if not setup.has_kafka:
        return

    at = dice.uniform(WARM_UP_S, 60)
    state = "up"
    for _ in range(dice.randint(2, 4)):
        state = dice.choice([other for other in ("up", "partly", "partly", "out") if other != state])
        yield Step(at, "set_kafka", (state,))
        at += dice.choice((10, 50, 100, 100, 130))
    yield Step(at, "set_kafka", ("up",))


def _invent_people(dice: random.Random, setup: Setup, until: float) -> Iterator[Step]:
    weights = {"acknowledge": 2, "acknowledge_at_pager": 2, "resolve_at_pager": 1, "silence": 1, "maintain": 2}
    weights |= {"end_silences": 1, "reload": 1, "retag": 1.5, "rename": 1, "remove": setup.paths - 1}
    weights |= {"restart": 2, "refuse": 1, "fill_disk": 1, "silence_at_alertmanager": 0.5}
    if setup.has_discovery:
        yield Step(dice.uniform(WARM_UP_S, until), "fail_discovery", (dice.choice((10, 60, 60)),))
    actions = _vary(dice, weights)
    mean_pause_s = dice.choice((25, 50, 100, 200))

    at = WARM_UP_S + dice.uniform(0, mean_pause_s)
    while at < until + 20:
        action = next(actions)
        path = dice.randint(1, setup.paths)
        match action:
            case "silence" | "maintain":
                yield Step(at, action, (dice.choice((30, 60, 150)), dice.choice(("env=prod", "env=prod", "*", path))))
            case "retag" | "rename" | "remove":
                yield Step(at, action, (path,))
            case "restart" | "refuse" | "fill_disk":
                yield Step(at, action, (dice.choice((2, 10, 40)),))
            case _:
                yield Step(at, action)
        at += dice.expovariate(1 / mean_pause_s)
