"""Cause each kind of outage record on a running site, and wait until it's stored."""

from __future__ import annotations

from tests.support.until import until
from tests.support.website.site import Site
from zkdash.common.clock import now_ms
from zkdash.common.events import Cause, EventKind, Observation, Severity
from zkdash.zookeeper.states import AuthFailed


async def wait_for_record(site: Site, observation: Observation) -> None:
    """Wait until an observation is in the alerts of pages and in the outages, and lies in the past."""

    def is_recorded() -> bool:
        last = site.bus.heard["Event.recorded!"][-1]
        return (last.cluster, last.at, last.cause) == (observation.cluster, observation.at, observation.cause)

    await until(lambda: is_recorded() and now_ms() > observation.at)
    await until(lambda: site.platform.alerts.current.worker.resting)
    await site.platform.outage_recorder.update()


async def report_rule(site: Site, name: str, rule: str, cause: Cause = Cause.FIRING, phrases: str = "") -> None:
    observation = Observation(
        name, now_ms(), EventKind.RULE, cause, rule=rule, severity=Severity.CRITICAL, reason_phrases=phrases
    )
    site.platform.events.record(observation)
    await wait_for_record(site, observation)


async def block_writes_briefly(site: Site, name: str) -> None:
    await report_rule(site, name, "sync-timeout")
    await report_rule(site, name, "sync-timeout", Cause.RESOLVED)


async def disconnect_briefly(site: Site, name: str) -> None:
    site[name].drop()
    await wait_for_record(site, site[name].observation)
    site[name].connect()
    await wait_for_record(site, site[name].observation)


async def deny_access(site: Site, name: str) -> None:
    site[name].signal(AuthFailed("denied"))
    await wait_for_record(site, site[name].observation)


async def publish_note(site: Site, alert_id: int, text: str) -> None:
    """Publish a note as a script does, without naming a destination."""
    headers = {"Sec-Fetch-Site": "same-origin"}
    async with site.client.post(f"/alerts/incidents/{alert_id}/note", data={"text": text}, headers=headers) as response:
        assert response.status == 200, await response.text()
