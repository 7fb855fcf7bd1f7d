"""No service keeps entries for a cluster that was removed."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.support.fakes.ensembles import serving
from tests.support.website.site import running_site
from zkdash.apps.application import ClusterApplications
from zkdash.common.bus import HOUSEKEEPING
from zkdash.common.clock import now_ms
from zkdash.common.spans import DAY_MS
from zkdash.config.rules import RuleConfig, RulesConfig
from zkdash.ensemble.topics import RAN_ON_TIME
from zkdash.rules.rule import Evaluation

STORED = {
    "ClusterLog._identities",
    "ClusterLog._homes",
    "ClusterLog._stays",
    "ClusterLog._removal_times",
    "ClusterLog._last_moments",
    "NameRegistry.known",
}
"""These hold what the database keeps about the past."""
SHORT_LIVED = {"ApplicationService._states_by_cluster", "TimedCache._tasks"}
"""Their own timers empty these."""


def find_entries(platform, name):
    """Return the dictionaries and sets in zkdash's objects that have this name as a key, or in one."""
    services = platform.services
    pending = [platform, *services.in_every_replica, *services.in_active_replica, *platform.rules._trackers]
    seen, found = set(), set()
    while pending:
        owner = pending.pop()
        if id(owner) in seen or not type(owner).__module__.startswith("zkdash."):
            continue
        seen.add(id(owner))
        for attribute, value in getattr(owner, "__dict__", {}).items():
            pending.append(value)
            keys = value if isinstance(value, dict | set) else ()
            if any(name in key if isinstance(key, tuple) else key == name for key in keys):
                found.add(f"{type(owner).__name__}.{attribute}")
    return found - STORED - SHORT_LIVED


@pytest.mark.gate
async def test_removed_cluster_leaves_no_entries_and_others_keep_theirs(tmp_path, monkeypatch):
    async with running_site(tmp_path, "kept", "removed") as site:
        platform = site.platform
        platform.config = replace(platform.config, rules=RulesConfig({"server-down": RuleConfig(for_s=600)}, {}))
        for name in ("kept", "removed"):
            platform.ensemble.told(serving("zk1:2181", cluster=name, packets_received=10))
            platform.server_rules.tracker.report(name, {("server-down", "zk1:2181"): Evaluation(True)}, now_ms())
            platform.app_rules.record_changes(name, ClusterApplications((), at=1))
            await site.text(f"/clusters/{name}")
            site[name].drop()
            site[name].time_out()
        site.bus.publish(RAN_ON_TIME, 60.0)
        await site.settled()
        await site.text("/")

        site.remove("removed")
        del platform.ensemble._views["removed"]
        await site.settled()
        site.bus.publish(HOUSEKEEPING)
        assert "ConfirmedLosses._confirmed_by_cluster" in find_entries(platform, "removed"), "its alert may be waiting"
        monkeypatch.setattr(platform.alerts._confirmed_losses, "_now", lambda: now_ms() + DAY_MS)
        site.bus.publish(HOUSEKEEPING)

        left = find_entries(platform, "removed")
        assert {entry for entry in left if "outdated" not in entry} == set()  # those are queues of work
        assert find_entries(platform, "kept") >= {
            "ApplicationRules._last_statuses_by_cluster",
            "ConfirmedLosses._confirmed_by_cluster",
            "CurrentAlerts._pending_rules",
            "FallbackStore.clusters",
            "HistoryService._last_states",
            "ServerChecks._results_by_cluster",
        }
