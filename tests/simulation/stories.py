"""Stories, and how a seed becomes one. Pure.

Servers, the application and people each act by themselves, with weights that differ from story to story. So some
stories have many outages and few reloads, others the opposite, and none has a plot.
"""

from __future__ import annotations

import random
from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace
from typing import NamedTuple

WARM_UP_S = 25
_CALM_AT_END_S = 70
_SHORT_FAULTS_S = (15, 25, 32, 32, 35, 35, 40, 50, 70)
_FAULTS_S = (2, 6, 15, 35, 50, 70, 100, 100, 130, 220)
_CALM_S = (3, 10, 20, 20, 20, 30, 30, 45, 70, 130, 240)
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
    config: str = ""
    """More sections for zkdash. The judge assumes default options, so only stories with own checks have any."""

    def __str__(self) -> str:
        kafka = ", Kafka" if self.has_kafka else ""
        proof = ", the pager wants proof at once" if self.pager_wants_proof else ""
        counts = f"voters: {self.voters}, observers: {self.observers}, paths: {self.paths}"
        return f"{counts}, {' and '.join(self.words)}{kafka}{proof}"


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
    )
    steps = [*_invent_trouble(dice, setup), *_invent_application(dice, setup)]
    until = max(step.at for step in steps)
    steps += _invent_people(dice, setup, until)
    steps.append(Step(until + _CALM_AT_END_S, "end"))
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
    weights |= {"restart": 2, "refuse": 1, "fill_disk": 1}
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
