"""The life cycle over hours and days. tests/integration/test_application_lifecycle.py has it on a real server."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from tests.support.servers.replay import tree
from tests.support.services.application_desk import ApplicationDesk
from zkdash.apps.memory import ApplicationKey
from zkdash.apps.standing import Phase
from zkdash.common.spans import DAY_MS, HOUR_MS, MINUTE_MS
from zkdash.store import applications as queries

MISSING = "app-member-missing"
UNAVAILABLE = "app-unavailable"
A_WHILE = 5 * MINUTE_MS


def run(desk: ApplicationDesk, service: str, *numbers: int) -> None:
    """Let exactly these instances of an asab service run."""
    desk.delete(f"/run/{service}\\.")
    for number in numbers:
        data = json.dumps({"service_id": service, "instance_id": f"{service}-{number}"}).encode()
        desk.put(f"/asab/run/{service}.{number:010}", data, is_ephemeral=True)


def take_offline(desk: ApplicationDesk, topic: str, partition_count: int = 1, leader: int = -1) -> None:
    replicas = {str(number): [1] for number in range(partition_count)}
    desk.put(f"/kafka/brokers/topics/{topic}", json.dumps({"partitions": replicas}).encode())
    for number in replicas:
        state = json.dumps({"leader": leader, "isr": [1]}).encode()
        desk.put(f"/kafka/brokers/topics/{topic}/partitions/{number}/state", state)


async def erase_histories(desk: ApplicationDesk) -> None:
    """Restart with the database of a version that kept none."""
    await desk.memory.stop()
    await desk.store.write(queries.prune, 2**62, 1)
    await desk.start()


# Inactive


async def test_leftover_is_quiet_until_the_configuration_names_it(desk: ApplicationDesk) -> None:
    desk.plant(tree("kafka"))
    desk.kill_all()
    await desk.watch(HOUR_MS)
    assert (desk.status.phase, desk.log) == (Phase.INACTIVE, [])
    assert desk.status.changed_at > 0

    desk.configure(applications=(("kafka", "/kafka"),))
    await desk.watch(A_WHILE)
    assert desk.history_of(UNAVAILABLE) == ["critical"]

    desk.configure(applications=())
    await desk.watch()
    assert (desk.status.phase, desk.history_of(UNAVAILABLE)) == (Phase.INACTIVE, ["critical", "unwatched"])


async def test_leftover_that_is_started_again_gets_the_usual_delay(desk: ApplicationDesk) -> None:
    desk.plant(tree("kafka"))
    desk.kill_all()
    await desk.watch()
    desk.plant(tree("kafka-broker-down"))
    await desk.watch(10_000)
    assert (desk.status.phase, desk.firing) == (Phase.PROBLEM, set())
    await desk.watch(MINUTE_MS)
    assert desk.firing == {UNAVAILABLE}
    assert "is now monitored" in desk.timeline


@pytest.mark.gate
@pytest.mark.parametrize("name", ["asab", "flink", "discovery", "clickhouse", "hbase"])
async def test_configured_application_without_znodes_is_missed(desk: ApplicationDesk, name: str) -> None:
    desk.configure(applications=((name, "/nowhere"),))
    await desk.watch(2 * DAY_MS)
    assert (desk.status.phase, desk.history_of(MISSING)) == (Phase.MISSING, ["warning"])


@pytest.mark.gate
@pytest.mark.parametrize("may_name_paths", [True, False])
@pytest.mark.parametrize("deleted", ["none", "/leader/latch", "/flink"])
async def test_upgrade_mutes_no_application_that_is_alerting(
    desk: ApplicationDesk, deleted: str, may_name_paths: bool
) -> None:
    desk.may_name_paths = may_name_paths
    desk.plant(tree("flink"))
    await desk.watch()
    desk.kill_all()
    await desk.watch(A_WHILE)
    desk.delete(deleted)

    desk.log[:] = [replace(event, subject=event.subject.partition(" #")[0]) for event in desk.log]  # it had no aliases
    await erase_histories(desk)
    await desk.watch(HOUR_MS)
    assert (desk.status.phase, desk.history_of(UNAVAILABLE)) == (Phase.MISSING, ["critical"])


@pytest.mark.parametrize("deleted", ["none", "/flink"])
async def test_alert_with_an_alias_lasts_through_a_restart(desk: ApplicationDesk, deleted: str) -> None:
    desk.may_name_paths = False
    desk.plant(tree("flink"))
    await desk.watch()
    desk.kill_all()
    await desk.watch(A_WHILE)
    desk.delete(deleted)

    await desk.restart()
    await desk.watch(A_WHILE)
    assert desk.history_of(UNAVAILABLE) == ["critical"]


async def test_history_does_not_apply_to_another_chroot(desk: ApplicationDesk) -> None:
    desk.plant(tree("kafka"))
    await desk.watch()
    desk.kill_all()
    desk.configure(path="/other")
    await desk.watch(A_WHILE)
    assert (desk.status.phase, desk.firing) == (Phase.INACTIVE, set())


# Missing


async def test_fewer_members_are_missed_by_name_across_a_restart(desk: ApplicationDesk) -> None:
    run(desk, "web", 1, 2, 3)
    run(desk, "billing", 1)
    await desk.watch()
    await desk.memory.stop()
    run(desk, "web", 1)
    run(desk, "billing")

    await desk.start()
    await desk.watch(2 * DAY_MS)
    assert desk.problems == ["billing has no instance.", "web is missing 2 of 3 instances: web-2 and web-3."]

    run(desk, "web", 1, 4, 5)
    run(desk, "billing", 7)
    await desk.watch()
    assert desk.history_of(MISSING) == ["warning", "recovered"]


@pytest.mark.gate
@pytest.mark.parametrize("extra", [-1, 1], ids=["one too few", "one too many"])
async def test_rolling_deploy_is_quiet(desk: ApplicationDesk, extra: int) -> None:
    run(desk, "web", *range(10))
    await desk.watch()
    for first in range(1, 11):
        run(desk, "web", *range(first, first + 10 + extra))
        await desk.watch(MINUTE_MS, readings=2)
    run(desk, "web", *range(10, 20))
    await desk.watch(HOUR_MS)
    assert (desk.status.phase, desk.history_of(MISSING)) == (Phase.OK, [])


@pytest.mark.gate
async def test_member_that_keeps_restarting_hides_no_dead_one(desk: ApplicationDesk) -> None:
    run(desk, "web", 1, 2, 3)
    await desk.watch()
    for number in range(4, 70):
        run(desk, "web", 1, number)
        await desk.watch(MINUTE_MS, readings=1)
    assert desk.history_of(MISSING) == ["warning"]
    assert desk.problems == ["web is missing 1 of 3 instances."], "it's unknown which one was replaced"


async def test_jobs_and_daily_autoscaling_are_quiet(desk: ApplicationDesk) -> None:
    run(desk, "web", 1, 2)
    await desk.watch()
    for _day in range(3):
        run(desk, "report", 1)
        await desk.watch(30 * MINUTE_MS, readings=2)
        run(desk, "report")
        run(desk, "web", *range(8))
        await desk.watch(14 * HOUR_MS, readings=3)
        run(desk, "web", 5, 6)
        await desk.watch(9 * HOUR_MS, readings=3)
    assert desk.history_of(MISSING) == []


async def test_what_has_lasted_is_expected(desk: ApplicationDesk) -> None:
    run(desk, "web", 1)
    await desk.watch()
    run(desk, "web", 1, 2)
    run(desk, "billing", 1)
    await desk.watch(2 * HOUR_MS)
    run(desk, "billing")
    await desk.watch(DAY_MS)
    run(desk, "web", 1)
    await desk.watch()
    assert desk.problems == ["billing has no instance.", "web is missing 1 of 2 instances: web-2."]


async def test_flink_job_that_ends_and_cleans_up_is_quiet(desk: ApplicationDesk) -> None:
    desk.plant(tree("flink"))
    await desk.watch()
    desk.kill_all()
    await desk.watch()
    desk.delete("/flink")
    await desk.watch(A_WHILE)
    assert (desk.statuses, desk.firing) == ((), set())
    assert "Flink: no longer exists" in desk.timeline


async def test_running_kafka_whose_znodes_are_deleted_is_unavailable(desk: ApplicationDesk) -> None:
    desk.plant(tree("kafka"))
    await desk.watch()
    desk.delete("/kafka")
    await desk.watch(A_WHILE)
    assert (desk.status.phase, desk.history_of(UNAVAILABLE)) == (Phase.MISSING, ["critical"])


async def test_application_that_vanishes_during_its_outage_stays_in_trouble_for_a_day(desk: ApplicationDesk) -> None:
    desk.plant(tree("kafka-broker-down"))
    await desk.watch(A_WHILE)
    desk.delete("/kafka")
    await desk.watch(HOUR_MS)
    assert "its znodes have disappeared" in desk.timeline
    await desk.restart()
    await desk.watch(22 * HOUR_MS)
    assert desk.history_of(UNAVAILABLE) == ["critical", "critical"]
    assert "Its znodes were deleted" in [event.reason for event in desk.log if event.rule == UNAVAILABLE][-1]

    await desk.watch(2 * HOUR_MS)
    assert (desk.statuses, desk.history_of(UNAVAILABLE)) == ((), ["critical", "critical", "unwatched"])


async def test_application_that_returns_after_it_has_vanished_recovers(desk: ApplicationDesk) -> None:
    desk.plant(tree("kafka-broker-down"))
    await desk.watch(A_WHILE)
    desk.delete("/kafka")
    await desk.watch(HOUR_MS)
    desk.plant(tree("kafka"))
    await desk.watch()
    assert desk.history_of(UNAVAILABLE) == ["critical", "critical", "recovered"]


# Retired and forgotten


async def test_forgotten_problem_hides_no_other_and_not_its_own_return(desk: ApplicationDesk) -> None:
    desk.plant(tree("kafka"))
    take_offline(desk, "test")
    await desk.watch(A_WHILE)
    await desk.forget("test")
    await desk.restart()
    await desk.watch(A_WHILE)
    assert (desk.status.phase, desk.history_of(UNAVAILABLE)) == (Phase.OK, ["critical", "unwatched"])

    take_offline(desk, "payments")
    await desk.watch(A_WHILE)
    take_offline(desk, "payments", leader=1)
    await desk.watch()
    assert desk.history_of(UNAVAILABLE)[2:] == ["critical", "recovered"]

    take_offline(desk, "test", leader=1)
    await desk.watch()
    await desk.restart()
    take_offline(desk, "test")
    await desk.watch(A_WHILE)
    assert desk.history_of(UNAVAILABLE)[4:] == ["critical"]


async def test_forgotten_problem_alerts_when_it_grows(desk: ApplicationDesk) -> None:
    desk.plant(tree("kafka"))
    take_offline(desk, "test")
    await desk.watch()
    await desk.forget("test")
    take_offline(desk, "test", partition_count=2)
    await desk.watch(A_WHILE)
    assert desk.firing == {UNAVAILABLE}


async def test_forgotten_partition_hides_no_other_one_of_its_topic(desk: ApplicationDesk) -> None:
    def set_leaders(*leaders: int) -> None:
        for number, leader in enumerate(leaders):
            state = json.dumps({"leader": leader, "isr": [1]}).encode()
            desk.put(f"/kafka/brokers/topics/test/partitions/{number}/state", state)

    desk.plant(tree("kafka"))
    take_offline(desk, "test", partition_count=3)
    set_leaders(-1, -1, 1)
    await desk.watch()
    await desk.forget("test")
    await desk.restart()
    set_leaders(-1, 1, 1)
    await desk.watch(A_WHILE)
    assert desk.firing == set()

    set_leaders(1, 1, -1)
    await desk.watch(A_WHILE)
    assert desk.firing == {UNAVAILABLE}


async def test_frequent_job_that_is_the_only_member_warns_once(desk: ApplicationDesk) -> None:
    for number in range(3):
        run(desk, "backup", number)
        await desk.watch()
        run(desk, "backup")
        await desk.watch(A_WHILE)
        if number == 0:
            await desk.forget("backup")
    assert (desk.status.phase, desk.history_of(MISSING)) == (Phase.INACTIVE, ["warning", "unwatched"])


async def test_forgetting_members_lowers_what_is_expected(desk: ApplicationDesk) -> None:
    """zkdash has met the application at its daily peak, and during a nightly job."""
    run(desk, "web", 1, 2, 3, 4)
    run(desk, "backup", 1)
    await desk.watch()
    for night in range(3):
        run(desk, "web", 1, 2)
        run(desk, "backup")
        await desk.watch(A_WHILE)
        if night == 0:
            await desk.forget("web")
            await desk.forget("backup")
        await desk.watch(8 * HOUR_MS, readings=2)
        run(desk, "web", 1, 2, 3, 4)
        run(desk, "backup", 1)
        await desk.watch(15 * HOUR_MS, readings=2)
    assert desk.history_of(MISSING) == ["warning", "unwatched"]

    run(desk, "web", 1)
    await desk.watch(A_WHILE)
    assert desk.firing == {MISSING}


async def test_application_whose_last_member_is_forgotten_is_not_ok(desk: ApplicationDesk) -> None:
    run(desk, "billing", 1)
    await desk.watch()
    run(desk, "billing")
    await desk.watch(A_WHILE)
    await desk.forget("billing")
    await desk.watch(40 * DAY_MS)
    assert (desk.status.phase, desk.status.forgotten) == (Phase.INACTIVE, ())
    assert desk.history_of(MISSING) == ["warning", "unwatched"]


async def test_running_application_stays_retired_through_its_restarts(desk: ApplicationDesk) -> None:
    desk.plant(tree("kafka-broker-down"))
    await desk.watch(A_WHILE)
    await desk.retire()
    for downtime_ms, phase in ((A_WHILE, Phase.RETIRED), (2 * DAY_MS, Phase.OK)):
        desk.kill_all()
        await desk.watch(downtime_ms)
        desk.plant(tree("kafka"))
        await desk.watch()
        assert desk.status.phase is phase
    assert desk.history_of(UNAVAILABLE) == ["critical", "unwatched"]


async def test_retiring_closes_alerts_while_the_cluster_is_lost_and_can_be_undone(desk: ApplicationDesk) -> None:
    desk.plant(tree("kafka-broker-down"))
    await desk.watch(A_WHILE)
    desk.container.is_connected = lambda: False
    await desk.retire()
    assert desk.firing == set()

    desk.container.is_connected = lambda: True
    await desk.memory.undo_dismissal(ApplicationKey("prod", "kafka", "/kafka"), "")
    await desk.watch(A_WHILE)
    assert desk.history_of(UNAVAILABLE) == ["critical", "unwatched", "critical"]


@pytest.mark.gate
async def test_applications_with_aliases_are_told_apart(desk: ApplicationDesk) -> None:
    desk.may_name_paths = False
    desk.plant(tree("kafka"), "/a")
    desk.plant(tree("kafka-broker-down"), "/b")
    await desk.watch(A_WHILE)
    await desk.retire("/b/kafka")
    await desk.watch(A_WHILE)

    desk.kill_all("/a")
    await desk.watch(A_WHILE)
    desk.plant(tree("kafka"), "/a")
    await desk.watch()
    assert desk.history_of(UNAVAILABLE) == ["critical", "unwatched", "critical", "recovered"]
