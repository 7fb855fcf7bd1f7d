"""Event logs, from which a site derives its records. Times are seconds after the log's start."""

from contextlib import asynccontextmanager
from dataclasses import replace

from sqlalchemy import select

from tests.support.builders.observations import starting
from tests.support.services.stores import sqlite_store
from tests.support.website.site import running_site
from zkdash.alerts.silences import create_silence
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.common.sentences import Sentence, to_phrases
from zkdash.common.team_paths import to_stored_paths
from zkdash.rules.catalog import is_about_data
from zkdash.store import Store, schema
from zkdash.store.outages import OutageFilter, OutageKind
from zkdash.store.queries import fetch, insert_one
from zkdash.timeline.events import to_event_row
from zkdash.zookeeper.states import Connected, Dropped, Started, Stopped, TimeoutPassed, step

T0 = now_ms() - 3_600_000
ALL_KINDS = OutageFilter(kinds=tuple(OutageKind))
START = {0: Started(), 1: Connected(1, "zk1:2181")}
DROP = Dropped("connection reset")
LOSS = {10: DROP, 20: TimeoutPassed()}
SAME_SESSION = Connected(1, "zk1:2181")
NEW_SESSION = Connected(2, "zk1:2181")
START_WITH_NEW_ADDRESSES = replace(starting("a"), subject="zk9:2181", reason="zk9:2181 instead of zk1:2181")
KILLED = None


def at(seconds):
    return T0 + 1000 * seconds


def fires(rule, since=None):
    phrases = Sentence(to_phrases("it fires"), "a", since=since and at(since)).to_json()
    paths = to_stored_paths(["/"] if is_about_data(rule) else [])
    return Observation(
        "a", 0, EventKind.RULE, Cause.FIRING, rule=rule, severity=Severity.CRITICAL, reason_phrases=phrases, paths=paths
    )


def resolves(rule):
    return replace(fires(rule), cause=Cause.RESOLVED)


async def write_run(connection, steps):
    """Write the events of one run as a version without outages did. The run ends with its last step."""
    run_id = await insert_one(connection, schema.runs, {"started_at": at(min(steps)), "alive_at": at(max(steps))})
    status = None
    observations = []
    for seconds, happening in sorted(steps.items()):
        new = [happening] if isinstance(happening, Observation) else []
        if not new and happening is not KILLED:
            status, new = step(status, happening)
        observations += [replace(observation, cluster="a", at=at(seconds)) for observation in new]
    rows = [to_event_row(observation, run_id, seq) for seq, observation in enumerate(observations)]
    await connection.execute(schema.events.insert(), rows)


@asynccontextmanager
async def site_after(tmp_path, runs, *, store_url="", blind=None, silences=(), features=()):
    """Run a site on a store with these runs. Its cluster "a" is no longer watched."""
    store_url = store_url or sqlite_store(tmp_path)
    store = Store(store_url)
    await store.open()
    async with store.begin() as connection:
        for steps in runs:
            await write_run(connection, steps)
        if blind:
            await connection.execute(
                schema.blind_periods.insert(), {"started_at": at(blind[0]), "ended_at": at(blind[1])}
            )
        for draft, created_at in silences:
            await create_silence(connection, draft, created_at)
    events_before = await store.read(fetch, select(schema.events))
    await store.close()

    async with running_site(tmp_path, store_url=store_url, features=features) as site:
        await site.platform.outage_recorder.update()
        assert await site.platform.store.read(fetch, select(schema.events)) == events_before
        yield site


async def describe_history(site):
    lines = []
    for outage in reversed(await site.platform.outages.find(ALL_KINDS, 10)):
        period = f"{(outage.started_at - T0) // 1000}-{(outage.ended_at - T0) // 1000}"
        lines.append(f"{outage.title} {period}{' or longer' if outage.is_unwatched else ''}")
    history = await site.platform.outages.read_uptime(["a"], T0)
    uptime = history["a"].compute_uptime(T0, now_ms())
    return [*lines, f"down {uptime.down_ms // 1000} of {uptime.monitored_ms // 1000}"]


def one_run(steps):
    return [START | steps | {101: Stopped()}]
