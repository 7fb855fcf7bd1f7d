"""Advise which server can be restarted next without interrupting clients. Pure."""

from __future__ import annotations

from dataclasses import dataclass

from zkdash.common.words import listed
from zkdash.ensemble.samples import Sample, ServerRole
from zkdash.ensemble.verdict import EnsembleStatus, Health, Verdict
from zkdash.history.state_log import RECENT_RESTARTS_MS

MAX_RESTART_DURATION_MS = RECENT_RESTARTS_MS
SETTLING_TIME_MS = 6 * 60_000
"""How long after the last restart all of its rules have resolved: `restarted` and `election` take 5 minutes."""


@dataclass(frozen=True, slots=True)
class RestartStep:
    """A server of the ensemble, and whether it has restarted."""

    server: str
    restarted_at: int | None
    """UTC ms; None if it hasn't restarted, or if that isn't known."""
    is_certain: bool
    """Whether zkdash can tell if it has restarted."""
    is_inferred: bool = False
    """Whether it reports no uptime, so that zkdash only knows whether it has been down."""


@dataclass(frozen=True, slots=True)
class RestartAdvice:
    """The recommended next step. `next` is the server to restart, "" if it's better to wait or all have restarted."""

    sentence: str
    next: str = ""
    done: bool = False
    steps: tuple[RestartStep, ...] = ()


def advise(status: EnsembleStatus, rolling_restart_began_at: int, blocker: str = "") -> RestartAdvice:
    """Recommend the next step of a rolling restart. Times are UTC ms.

    A server may restart once all servers serve, are in sync, and have said whether they've restarted. The leader is
    last. `blocker` is why a restarted server may not get back in. After the first restart, its own state shows that.
    """
    steps = _list_steps(status, rolling_restart_began_at)
    remaining_steps = [step for step in steps if step.restarted_at is None]
    restarted = "been down" if any(step.is_inferred for step in steps) else "restarted"
    if steps and not remaining_steps and _are_all_serving(status):
        return RestartAdvice(f"All servers have {restarted} and are back up.", done=True, steps=steps)

    reason_to_wait = _advise_on_quorum(status.verdict, has_servers=bool(steps)) or _advise_on_servers(status.verdict)
    if reason_to_wait:
        return RestartAdvice(reason_to_wait, steps=steps)
    if not remaining_steps:
        return RestartAdvice(f"All servers have {restarted}.", steps=steps)
    is_first_restart = len(remaining_steps) == len(steps)
    if blocker and is_first_restart:
        return RestartAdvice(f"Wait: {blocker}", steps=steps)
    if unchecked := [step.server for step in remaining_steps if _awaits_uptime(status, step)]:
        return RestartAdvice(f"Wait: zkdash is checking the uptime of {listed(unchecked)}.", steps=steps)

    step = remaining_steps[0]
    sentence = _recommend_restart(status.verdict, step.server)
    if step.is_inferred and not step.is_certain:
        sentence += f" {step.server} may have restarted already, but zkdash didn't see it down."
    elif not step.is_certain:
        sentence += f" {step.server} may have restarted already: zkdash can't tell that from an election."
    return RestartAdvice(sentence, next=step.server, steps=steps)


def has_settled(status: EnsembleStatus, rolling_restart_began_at: int, now: int) -> bool:
    """Return whether a rolling restart is done and its effects are over. Times are UTC ms."""
    advice = advise(status, rolling_restart_began_at)
    return advice.done and all(now - (step.restarted_at or now) >= SETTLING_TIME_MS for step in advice.steps)


def _list_steps(status: EnsembleStatus, rolling_restart_began_at: int) -> tuple[RestartStep, ...]:
    servers = [server.name for server in status.servers if server.name not in status.verdict.foreign]
    servers.sort(key=lambda server: server == status.verdict.leader)  # the leader last
    return tuple(_to_step(status, server, rolling_restart_began_at) for server in servers)


def _to_step(status: EnsembleStatus, server: str, rolling_restart_began_at: int) -> RestartStep:
    oldest_sample = status.first_full_samples.get(server, status.full_samples.get(server))
    last_started_at = status.restarts.get(server, 0)

    # The uptime also begins anew after an election, so it doesn't always show a restart.
    serving_since = 0
    if oldest_sample is not None and oldest_sample.uptime_ms is not None:
        serving_since = oldest_sample.at - oldest_sample.uptime_ms
        if _has_served_nonstop_since_start(oldest_sample):
            last_started_at = max(last_started_at, serving_since)

    has_restarted = last_started_at >= rolling_restart_began_at
    if has_restarted:
        return RestartStep(server, last_started_at, is_certain=True)

    presence = status.presence.get(server)
    if presence is not None and (presence.back_at or 0) >= rolling_restart_began_at:
        return RestartStep(server, presence.back_at, is_certain=True, is_inferred=True)
    if not _reports_no_uptime(status, server):
        has_run_all_along = _is_start_time_known(status, server) and serving_since < rolling_restart_began_at
        return RestartStep(server, None, is_certain=has_run_all_along)

    was_watched = presence is not None and presence.seen_since <= rolling_restart_began_at
    has_kept_serving = status.last_unavailable_at.get(server, 0) < rolling_restart_began_at
    return RestartStep(server, None, is_certain=was_watched and has_kept_serving, is_inferred=True)


def _reports_no_uptime(status: EnsembleStatus, server: str) -> bool:
    sample = status.full_samples.get(server)
    return sample is not None and sample.ok and sample.uptime_ms is None and server not in status.first_full_samples


def _has_served_nonstop_since_start(sample: Sample) -> bool:
    """Return whether a server's uptime began with its process, and not with a later election.

    This also detects restarts that happened while zkdash wasn't running.
    """
    election_count = sample.metrics.get("looking_count")
    return sample.role is ServerRole.STANDALONE or election_count == 1  # only the election at its start


def _advise_on_quorum(verdict: Verdict, *, has_servers: bool) -> str:
    """Return what to do if the ensemble isn't known to work, otherwise ""."""
    if verdict.down and verdict.health in (Health.UNKNOWN, Health.NO_QUORUM, Health.NO_WRITES):
        if len(verdict.down) == 1:
            return f"Start {listed(verdict.down)} first: it's down."
        return f"Start {listed(verdict.down)} first: they're down."

    if verdict.health in (Health.UNKNOWN, Health.NOT_PROBED) or not has_servers:
        return f"zkdash can't tell whether a restart is safe: {verdict.sentence}."
    if verdict.health is Health.NO_WRITES:
        return "Wait: writes are stalled. Check the leader and the servers' disks first."

    if verdict.health is Health.NO_QUORUM:
        if silent := verdict.drop_tls_failed(verdict.silent):
            return f"Check {listed(silent)} first: no response, and no quorum."
        waiting_servers = listed((*verdict.looking, *verdict.out_of_quorum)) or "the servers"
        return f"No quorum. Wait for {waiting_servers} to start serving requests."
    return ""


def _advise_on_servers(verdict: Verdict) -> str:
    """Return what to do if a server isn't known to serve the right data, otherwise ""."""
    if verdict.tls_failed:
        return f"Fix the TLS error with {listed(verdict.tls_failed)} first. Until then, a restart may break the quorum."

    not_serving = (*verdict.down, *verdict.silent, *verdict.looking, *verdict.out_of_quorum)
    if not_serving:
        verb = "is" if len(not_serving) == 1 else "are"
        sentence = f"Wait: {listed(not_serving)} {verb} not serving requests yet."
        if len(verdict.down) == 1:
            sentence += f" Start {listed(verdict.down)} if it's stopped."
        elif verdict.down:
            sentence += f" Start {listed(verdict.down)} if they're stopped."
        return sentence

    # A server that closes zkdash's connections without an answer may still serve others.
    unobserved = (*verdict.closing, *verdict.unreachable, *verdict.unknown)
    if unobserved:
        return f"zkdash can't reach {listed(unobserved)}. Check it yourself before you restart another server."

    synced_count = verdict.synced
    voter_count = verdict.voters
    if synced_count is not None and voter_count is not None and synced_count < voter_count:
        return f"Wait: {synced_count} of {voter_count} voting servers are in sync with the leader."
    if verdict.diverged:
        return "Wait: the servers' data has diverged. Find the correct copy first: a restart can spread bad data."
    if verdict.balanced:
        return (
            f"zkdash can't tell which server to restart next: several respond at {listed(verdict.balanced)}. "
            "List each server's own address in zkdash's configuration instead."
        )
    return ""


def _awaits_uptime(status: EnsembleStatus, step: RestartStep) -> bool:
    """Return whether the next full probe may show that a server has restarted."""
    if step.is_inferred or _is_start_time_known(status, step.server):
        return False
    return not _was_probed_since_outage(status, step.server)


def _recommend_restart(verdict: Verdict, server: str) -> str:
    if server in verdict.observers:
        return f"It's safe to restart {server} next."
    if verdict.may_fail is None and not verdict.standalone:
        return f"Restart {server} next, but only if the others have a quorum without it. zkdash can't verify that."
    if not verdict.may_fail:
        return f"Restart {server} next. This cluster has no fault tolerance, so it will be down during the restart."
    if server == verdict.leader:
        return f"Restart {server} last: it's the leader, so requests will pause during the election."
    return f"It's safe to restart {server} next."


def _are_all_serving(status: EnsembleStatus) -> bool:
    return all(status.samples[server.name].ok for server in status.servers if server.name in status.samples)


def _was_probed_since_outage(status: EnsembleStatus, server: str) -> bool:
    """Return whether a full probe has succeeded since the server was last unavailable."""
    sample = status.full_samples.get(server)
    last_unavailable_at = status.last_unavailable_at.get(server, 0)
    return sample is not None and sample.ok and sample.at > last_unavailable_at


def _is_start_time_known(status: EnsembleStatus, server: str) -> bool:
    """Return whether the server has reported its uptime or a restart since it was last unavailable."""
    sample = status.full_samples.get(server)
    may_have_restarted_since = server in status.last_unavailable_at
    if sample is None or may_have_restarted_since:
        return False
    return sample.uptime_ms is not None or server in status.restarts
