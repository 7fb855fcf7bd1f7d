"""Cause each kind of outage record on a running site, and wait until it's stored."""

from __future__ import annotations

from dataclasses import replace

from tests.support.builders.verdicts import view_of
from tests.support.until import until
from tests.support.website.site import Site
from zkdash.alerts.silences import Matchers, Silence, SilenceDraft
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.common.sentences import Sentence, to_phrases
from zkdash.common.spans import HOUR_MS
from zkdash.history.topics import SERVER_STATES_RECORDED
from zkdash.store import server_history
from zkdash.zookeeper.states import AuthFailed


async def report_rule(
    site: Site, name: str, rule: str, cause: Cause = Cause.FIRING, phrases: str = "", subject: str = ""
) -> None:
    observation = Observation(
        name,
        now_ms(),
        EventKind.RULE,
        cause,
        rule=rule,
        severity=Severity.CRITICAL,
        reason_phrases=phrases,
        subject=subject,
    )
    site.platform.events.record(observation)
    await site.settled()


async def set_servers(site: Site, name: str, states: str) -> None:
    """Let probes find servers zk1, zk2, … in states such as "leader, follower, down"."""
    view = view_of(states)
    site.platform.ensemble.judged(name, view.verdict, servers=view.servers, samples=view.samples)
    await site.settled()


async def record_servers(site: Site, name: str, *changes: tuple[str, str | None, str]) -> None:
    """Log that each (server, was, now) happens now, as probes would."""
    at = now_ms()
    common = {"cluster": name, "at": at, "restarted": False, "version": "", "why": ""}
    rows = [{**common, "server": server, "was": was, "now": now} for server, was, now in changes]
    await site.platform.store.write(server_history.add_state_changes, rows)
    await until(lambda: now_ms() > at)
    site.bus.publish(SERVER_STATES_RECORDED, {name})


async def report_server(
    site: Site, name: str, rule: str, subject: str, severity: Severity | None, *, caused_by: str = ""
) -> None:
    """Let a rule fire or, without a severity, resolve."""
    cause = Cause.FIRING if severity else Cause.RESOLVED
    reason = f"{subject} is refusing connections" if subject else "2 of 3 serving"
    observation = Observation(
        name, now_ms(), EventKind.RULE, cause, reason=reason, rule=rule, subject=subject, severity=severity
    )
    if caused_by:
        sentence = Sentence(to_phrases(reason), name, servers=((caused_by, caused_by),))
        observation = replace(observation, reason_phrases=sentence.to_json())
    site.platform.events.record(observation)
    await site.settled()


async def block_writes_briefly(site: Site, name: str) -> None:
    await report_rule(site, name, "sync-timeout")
    await report_rule(site, name, "sync-timeout", Cause.RESOLVED)


async def disconnect_briefly(site: Site, name: str) -> None:
    site[name].drop()
    await site.settled()
    site[name].connect()
    await site.settled()


async def deny_access(site: Site, name: str) -> None:
    site[name].signal(AuthFailed("denied"))
    await site.settled()


async def start_maintenance(site: Site, name: str) -> Silence:
    draft = SilenceDraft(Matchers((name,)), "upgrade", "ada", ends_at=now_ms() + HOUR_MS, is_maintenance=True)
    silence = await site.platform.alerts.actions.add_silence(draft)
    await site.settled()
    return silence


async def publish_note(site: Site, alert_id: int, text: str) -> None:
    """Publish a note as a script does, without naming a destination."""
    headers = {"Sec-Fetch-Site": "same-origin"}
    async with site.client.post(f"/alerts/incidents/{alert_id}/note", data={"text": text}, headers=headers) as response:
        assert response.status == 200, await response.text()
