"""Random failures that come and go, and the events and alerts that zkdash stores for them."""

import random
from collections.abc import Sequence
from dataclasses import dataclass, replace
from operator import attrgetter

from tests.support.builders.observations import connected, lost, notice, starting, suspended
from tests.support.services.past import ALERTING, ALONE, event, rule
from zkdash.alerts.incidents import Incident
from zkdash.alerts.replay import ReplayEngine
from zkdash.common.events import Cause, Observation, Severity
from zkdash.common.spans import HOUR_MS, MINUTE_MS
from zkdash.store import Store, incidents, schema
from zkdash.store.queries import Upsert, execute_batch
from zkdash.store.rows import to_row_without_id
from zkdash.timeline.events import to_event_row

_SUBJECTS = {
    "server-down": ("zk1:2181", "zk2:2181"),
    "heap": ("zk1:2181",),
    "znode:job": ("job /1", "job /2"),
    "znode:lock": ("lock /1",),
}


@dataclass(frozen=True)
class Failure:
    """It makes each of its `rules` fire once, within the minute of `at`."""

    cluster: str
    at: int
    rules: tuple[str, ...]
    observations: Sequence[Observation]


def make_failures(chance: random.Random, start: int, *, minutes: int) -> list[Failure]:
    """Return failures of two clusters. Those of the same kind and subject follow each other, at times closely."""
    kinds = [("session", ""), *((name, subject) for name, subjects in _SUBJECTS.items() for subject in subjects)]
    failures = []
    for cluster in ("one", "two"):
        for name, subject in kinds:
            at = start + chance.randrange(10) * MINUTE_MS + 1000
            while at < start + minutes * MINUTE_MS:
                length = chance.choice([1, 1, 1, 1, 1, 6])
                end = at + length * MINUTE_MS - 35_000
                if name == "session":
                    failures.append(_fail_session(chance, cluster, at, end))
                else:
                    failures.append(_fire_rule(chance, cluster, name, subject, at, end))
                at += (length + chance.choice([0, 0, 0, 0, 1, 8, 25])) * MINUTE_MS
    return failures


def _fail_session(chance: random.Random, cluster: str, at: int, end: int) -> Failure:
    suspension, loss, recovery = suspended(cluster, at), lost(cluster, at + 10_000), connected(cluster, end)
    restart = [lost(cluster, at + 12_000, Cause.STOPPED), starting(cluster, at + 13_000)]
    rules, observations = chance.choice(
        [
            ((), [suspension, connected(cluster, at + 1000)]),
            ((), [*restart, recovery]),
            (("suspended",), [suspension, recovery]),
            (("suspended", "lost"), [suspension, loss, recovery]),
            (("lost",), [suspension, lost(cluster, at + 4000), recovery]),
            (("suspended", "lost"), [suspension, loss, *restart, notice(cluster, Cause.NO_ANSWER, end - 1), recovery]),
            (("session-replaced",), [suspension, lost(cluster, at + 1000, Cause.NEW_SESSION), recovery]),
        ]
    )
    return Failure(cluster, at, rules, observations)


def _fire_rule(chance: random.Random, cluster: str, name: str, subject: str, at: int, end: int) -> Failure:
    firing = rule(cluster, name.partition(":")[0], subject=subject, at=at)
    update = replace(firing, at=at + 5000, severity=chance.choice([Severity.WARNING] * 5 + [Severity.CRITICAL]))
    resolution = replace(firing, at=end, cause=Cause.RESOLVED)
    return Failure(cluster, at, (name,), [firing, *[update] * chance.randrange(2), resolution])


async def store_alerts(store: Store, failures: Sequence[Failure]) -> list[Incident]:
    """Add the events to the first run, and store and return the alerts that the tracker makes of them."""
    observations = sorted((each for failure in failures for each in failure.observations), key=attrgetter("at"))
    rows = [to_event_row(each, run_id=1, seq=seq) for seq, each in enumerate(observations, 1_000_000)]
    async with store.begin() as connection:
        (inserted,) = await execute_batch(connection, Upsert(schema.events, rows, returning="id"))

        engine = ReplayEngine([], [], ALERTING, ALONE)
        for observation, event_id in zip(observations, sorted(row["id"] for row in inserted), strict=True):
            engine.run_until(observation.at)
            engine.apply_event(event(observation, event_id))
        engine.run_until(engine.at + HOUR_MS)

        alerts = list(engine.incidents.values())
        await incidents.add(connection, [to_row_without_id(alert) for alert in alerts])
    return alerts
