"""Record problems of applications, and sessions that expired before them."""

import orjson

from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.common.sentences import Sentence, to_phrases
from zkdash.common.team_paths import to_stored_paths
from zkdash.features.sessions import queries
from zkdash.features.sessions.losses import LostSession
from zkdash.store.outages import OutageFilter, OutageKind


async def record_problem(site, cluster, subject, began_at):
    """Let an application, such as "kafka /kafka", be unavailable since a time. Returns its record."""
    phrases = Sentence(to_phrases("Nothing is running"), cluster, since=began_at).to_json()
    fields = {"rule": "app-unavailable", "subject": subject, "severity": Severity.CRITICAL}
    fields |= {"reason": "Nothing is running", "reason_phrases": phrases, "paths": to_stored_paths(subject.split()[1:])}
    site.platform.events.record(Observation(cluster, began_at + 30_000, EventKind.RULE, Cause.FIRING, **fields))
    await site.settled()
    records = await site.platform.outages.find(OutageFilter((cluster,), kinds=(OutageKind.APPLICATION,)), 1)
    return records[0]


async def record_expiries(site, cluster, at, *paths, kind="ensemble", timeout_ms=40_000):
    """Store a loss with a session for each ephemeral znode. Returns its id."""
    sessions = [
        LostSession(f"0x{number}", "10.0.0.7", "zk1:2181", timeout_ms, None, at - timeout_ms, at, None, 1, (path,))
        for number, path in enumerate(paths, 1)
    ]
    row = {"cluster": cluster, "first": at, "last": at, "number": len(paths), "kind": kind, "announced": kind}
    row |= {"subject": "", "sentence": "Clients lost their sessions", "evidence": "[]"}
    return await site.platform.store.write(queries.save_loss, 0, row | {"sessions": orjson.dumps(sessions).decode()})
