"""Forecasts of what breaks next: when, and only if it's certain."""

from __future__ import annotations

from dataclasses import replace
from datetime import date
from typing import Any

import pytest
from kazoo.protocol.states import ZnodeStat

from tests.support.builders.samples import sample
from zkdash.common.spans import DAY_MS
from zkdash.config.releases import Branch, Releases
from zkdash.ensemble.clients import Client, ClientSession, ConnectedClients, ConnectionCount
from zkdash.ensemble.facts import ServerConfig
from zkdash.ensemble.samples import Sample, Server
from zkdash.ensemble.verdict import EnsembleStatus, Health, Verdict
from zkdash.features.forecast.checks import (
    FIX_BY_CHECK,
    GIB,
    MAX_SEQUENCE_NUMBER,
    Forecast,
    compute_forecasts,
    find_restart_blocker,
)
from zkdash.features.forecast.failures import group_servers_by_host, predict_failure
from zkdash.features.forecast.history import DATA_SIZE_METRIC, HOURS_PER_WEEK, History
from zkdash.features.restart.advice import advise
from zkdash.features.versions.releases import load_releases
from zkdash.znodes.usage import CrowdedParent, Usage
from zkdash.zookeeper.admin.answers import ClientConnection
from zkdash.zookeeper.protocol import OWN_MS

NOW = 1_999_999_980_000
NAMES = ("zk1:2181", "zk2:2181", "zk3:2181")
SERVERS = tuple(Server(name, name.split(":")[0], 2181) for name in NAMES)
WELL = Verdict(
    Health.HEALTHY, "well", True, NAMES[0], followers=NAMES[1:], voters=3, quorum_size=2, servers=3, may_fail=1
)
NO_RELEASES = Releases(date(2026, 1, 1), {"3.9": Branch("3.9", "3.9.9", None)}, ())


def view(facts: ServerConfig | None = None, **more: Any) -> EnsembleStatus:
    samples = {name: sample(NOW, name, version="3.9.9", **more) for name in NAMES}
    known = {name: replace(facts, number=number) for number, name in enumerate(NAMES, 1)} if facts else {}
    return EnsembleStatus("prod", SERVERS, samples, samples, WELL, server_configs=known)


def history(weeks: float = 2, **metrics: float | list[float]) -> History:
    """Return a history in which all servers have had the same values in each hour."""
    hours = round(weeks * HOURS_PER_WEEK)
    rows = {metric: value if isinstance(value, list) else [value] * hours for metric, value in metrics.items()}
    return History({(name, metric): [None] * 5 + row for metric, row in rows.items() for name in NAMES})


def found(status: EnsembleStatus, past: History | None = None, disk: float | None = None) -> tuple[Forecast, ...]:
    return compute_forecasts(status, past or History(), NO_RELEASES, disk, NOW)


def test_leader_steps_down_when_its_counter_is_used_up() -> None:
    left = 10 * 86_400 * 50
    near = view(zxid=(7 << 32) + 0xFFFF_FFFF - left)
    (election,) = found(near, history(zxid=50.0))
    assert (election.check, election.at, election.dated) == ("election", NOW + 10 * DAY_MS, True)
    assert found(view(zxid=7 << 32), history(zxid=50.0)) == (), "that takes more than a month"
    assert found(near) == (), "without a history, the rate isn't known"
    assert found(near, history(zxid=0.0)) == ()
    (later,) = compute_forecasts(near, history(zxid=50.0), NO_RELEASES, None, NOW + 15_000)
    assert later.at == election.at, "the transactions were counted 15 s ago"


def test_week_with_an_import_does_not_change_the_date() -> None:
    near = view(zxid=(7 << 32) + 0xFFFF_FFFF - 10 * 86_400 * 50)
    quiet = [50.0] * HOURS_PER_WEEK
    imported = [*quiet[1:], 20_000.0]
    for hours in (quiet + quiet, imported + quiet, quiet + imported):
        (election,) = found(near, history(zxid=hours))
        assert election.at == NOW + 10 * DAY_MS
    assert found(near, history(zxid=imported)) == (), "nobody knows what is usual"


WEEK = [1.3, 1.3, 1.3, 1.3, 1.3, 0.25, 0.25]
"""Applications that are used less at weekends."""


@pytest.mark.parametrize("factor", [0.2, 0.5, 2, 5])
@pytest.mark.parametrize("days_ago", [4, 5, 6, 7, 8, 10, 12])
@pytest.mark.parametrize("shape", [[1.0] * 7, WEEK, WEEK[3:] + WEEK[:3]])
def test_load_that_has_changed_for_good_changes_the_date(factor: float, days_ago: int, shape: list[float]) -> None:
    """A new application began days ago, or an old one has gone."""
    near = view(zxid=(7 << 32) + 0xFFFF_FFFF - round(10 * 86_400 * 50 * factor))
    days = [50.0 * share * (factor if day >= 14 - days_ago else 1) for day, share in enumerate(shape * 2)]
    (election,) = found(near, history(zxid=[rate for rate in days for _ in range(24)]))
    assert election.at == pytest.approx(NOW + 10 * DAY_MS, abs=DAY_MS)


@pytest.mark.parametrize("begins", [0, 3, 6, 7, 9, 11])
@pytest.mark.parametrize("lasts", [1, 2, 3])
def test_import_of_some_days_does_not_bring_the_date_forward(begins: int, lasts: int) -> None:
    near = view(zxid=(7 << 32) + 0xFFFF_FFFF - 10 * 86_400 * 50)
    days = [5000.0 if begins <= day < begins + lasts else 50.0 for day in range(14)]
    for election in found(near, history(zxid=[rate for rate in days for _ in range(24)])):
        assert election.at == pytest.approx(NOW + 10 * DAY_MS, abs=DAY_MS)


def test_less_than_a_week_of_history_gives_no_date() -> None:
    near = view(zxid=0xFFFF_FFFF - 3600)
    assert [one.dated for one in found(near, history(6.9 / 7, zxid=1.0))] == [False]
    assert [one.dated for one in found(near, history(1, zxid=1.0))] == [True]


def test_rate_of_an_import_is_not_foretold_for_a_month() -> None:
    """zkdash has watched this cluster for an hour or a day."""
    near = view(zxid=0xFFFF_FFFF - 20 * 86_400 * 1000)
    assert found(near, history(1 / HOURS_PER_WEEK, zxid=1000.0)) == ()
    assert [one.at for one in found(near, history(1 / 7, zxid=1000.0))] == [NOW + 20 * DAY_MS]


def test_busy_nights_count_as_part_of_the_usual_rate() -> None:
    rates = [90.0 if hour % 24 < 4 else 6.0 for hour in range(2 * HOURS_PER_WEEK)]
    (election,) = found(view(zxid=0xFFFF_FFFF - 20 * 86_400), history(zxid=rates))
    assert election.at == NOW + DAY_MS


def test_clickhouse_keeper_has_no_such_counter() -> None:
    keeper = view(zxid=0xFFFF_FFFF - 100)
    samples = {name: replace(one, version="23.8.2.7") for name, one in keeper.full_samples.items()}
    assert found(replace(keeper, full_samples=samples), history(zxid=50.0)) == ()


def test_standalone_server_has_no_elections() -> None:
    alone = replace(view(zxid=0xFFFF_FFFF - 100), verdict=Verdict(Health.HEALTHY, "well", standalone=(NAMES[0],)))
    assert found(alone, history(zxid=50.0)) == ()


def test_expiring_certificate_has_its_exact_date() -> None:
    (certificate,) = found(view(certificate_days=12.0001))
    assert (certificate.at, certificate.check) == (NOW + 12 * DAY_MS + 8640, "certificate")
    assert "zk1:2181, zk2:2181 and zk3:2181" in certificate.text
    assert "has expired" in found(view(certificate_days=-1.0))[0].text
    assert found(view(certificate_days=90.0)) == ()


def test_expired_certificate_between_the_servers_forbids_restarts() -> None:
    expiry = {NAMES[0]: NOW - DAY_MS}
    (certificate,) = compute_forecasts(view(), History(), NO_RELEASES, None, NOW, expiry)
    assert "has expired. A restarted server may be unable to rejoin." in certificate.text
    reason = find_restart_blocker(view(), History(), expiry, NOW)
    assert "zk1:2181" in reason
    status = replace(view(uptime_ms=9_000_000), verdict=replace(WELL, servers=3, serving=3))
    assert advise(status, NOW).next == NAMES[1]
    assert (advise(status, NOW, reason).sentence, advise(status, NOW, reason).next) == (f"Wait: {reason}", "")
    assert find_restart_blocker(view(), History(), {NAMES[0]: NOW + DAY_MS}, NOW) == ""
    under_way = replace(status, restarts={NAMES[1]: NOW + 1})
    assert advise(under_way, NOW, reason).next == NAMES[2], "its state shows whether it got back in"


LIMIT = ServerConfig(settings={"tick_time": "2000", "init_limit": "10"})


def test_server_that_writes_snapshots_slowly_cannot_rejoin() -> None:
    grows = [1e9 + hour * 1e6 for hour in range(2 * HOURS_PER_WEEK)]
    took = [17.0 * size / grows[-1] for size in grows]
    slow = history(sum_snapshottime=took, cnt_snapshottime=0.001, approximate_data_size=grows)
    status = view(LIMIT, approximate_data_size=grows[-1])
    first = found(status, slow)[0]
    assert (first.check, first.setting) == ("rejoin", "initLimit=26")
    assert first.at is not None
    assert first.at - NOW == pytest.approx((20 / 17 - 1) * grows[-1] / 1e6 * 3_600_000, rel=0.01)
    too_slow = history(sum_snapshottime=21.0, cnt_snapshottime=0.001)
    (text,) = {one.text.replace(one.text.split()[1], "zk1") for one in found(status, too_slow)}
    assert text == (
        "If zk1 is elected, its followers time out, which can leave no leader. "
        "zk1 needs several attempts to rejoin if it loses its data."
    )
    observing = replace(status, verdict=replace(WELL, observers=NAMES))
    assert found(observing, too_slow)[0].text == "zk1:2181 needs several attempts to rejoin if it loses its data."
    assert "Set initLimit=32 on all servers first." in find_restart_blocker(status, too_slow, {}, NOW)
    assert find_restart_blocker(status, slow, {}, NOW) == ""
    assert found(status, history(sum_snapshottime=2.0, cnt_snapshottime=0.001)) == ()
    assert found(status, history(sum_snapshottime=15.0, cnt_snapshottime=0.001)) == (), "it doesn't grow"
    assert "most of initLimit" in found(status, history(sum_snapshottime=17.0, cnt_snapshottime=0.001))[0].text
    assert found(view(), too_slow) == (), "the limit isn't known"


def test_disk_fills_only_if_nothing_is_ever_deleted() -> None:
    grows = [GIB * (1 + hour / 240) for hour in range(HOURS_PER_WEEK)]
    status = view(disk_bytes=grows[-1])
    disk = found(status, history(1, disk_bytes=grows), 2 * GIB)
    assert disk[0].at is not None
    assert disk[0].at - NOW == pytest.approx((2 * GIB - grows[-1]) / (GIB / 10) * DAY_MS, rel=0.01)
    assert found(status, history(1, disk_bytes=[*grows[:100], GIB, *grows[101:]]), 2 * GIB) == ()
    assert found(status, history(1, disk_bytes=grows), None) == ()


def test_size_that_grew_only_once_has_no_date() -> None:
    imported = [GIB * (1.0 if hour < 50 else 1.5) for hour in range(HOURS_PER_WEEK)]
    assert found(view(disk_bytes=imported[-1]), history(1, disk_bytes=imported), 2 * GIB) == ()


def test_hours_without_data_do_not_shorten_the_time_of_growth() -> None:
    grows: list[Any] = [GIB * (1 + hour / 240) for hour in range(2 * HOURS_PER_WEEK)]
    gaps = [None if hour % 24 < 4 else size for hour, size in enumerate(grows)]
    whole, patchy = (
        history(disk_bytes=sizes).estimate_growth_per_ms(NAMES[0], "disk_bytes") for sizes in (grows, gaps)
    )
    assert patchy == pytest.approx(whole, rel=0.01)


def test_data_that_outgrows_the_heap_has_a_date() -> None:
    sizes = [114.0 * 2_000_000 * (1 + hour / HOURS_PER_WEEK / 10) for hour in range(HOURS_PER_WEEK)]
    past = history(1, approximate_data_size=sizes, znode_count=[size / 114 for size in sizes])
    now: dict[str, Any] = {"znode_count": sizes[-1] / 114, DATA_SIZE_METRIC: sizes[-1], "disk_bytes": 0.0}
    (heap, *_) = found(view(**now, heap_max=1.0 * GIB), past)
    assert (heap.check, heap.setting) == ("heap", "-Xmx2g")
    assert heap.at is not None
    left, each_day = (GIB - (8 << 20)) / (325 + 114) - 2_200_000, 200_000 / 7
    assert (heap.at - NOW) / DAY_MS == pytest.approx(left / each_day, rel=0.01)
    assert found(view(**now, heap_max=2.1 * GIB), past) == (), "less than half of it is used"
    assert found(view(**now), past) == (), "the servers don't say how large it is"
    assert found(view(**now, heap_max=1.0 * GIB), history(1, znode_count=2e6)) == (), "it doesn't grow"


def test_clients_that_do_not_fit_on_the_others() -> None:
    files = {"open_file_descriptor_count": 900.0, "max_file_descriptor_count": 1000.0}
    assert found(view(num_alive_connections=200.0, **files)) == ()
    full = found(view(num_alive_connections=350.0, **files))
    assert len(full) == 3
    assert "If zk1:2181 fails, 150 clients can't connect" in full[0].text
    assert full[0].setting == "LimitNOFILE=2000"


def test_host_with_most_voters_is_named_unless_its_address_says_nothing() -> None:
    lines = {1: "server.1=host-a:2888;2181", 2: "server.2=host-a:2889;2182", 3: "server.3=host-b:2888;2181"}
    (quorum,) = found(view(ServerConfig(voters=lines)))
    assert quorum.text == "If host host-a fails, the cluster loses its quorum."
    local = {number: line.replace("host-a", "127.0.0.1") for number, line in lines.items()}
    assert found(view(ServerConfig(voters=local))) == ()
    assert group_servers_by_host(view(ServerConfig(voters={1: "server.1=[fe80::1]:2888;2181"}))) == {
        "fe80::1": [NAMES[0]]
    }


def test_two_voters_are_a_risk_and_three_are_not():
    (risk,) = found(replace(view(), verdict=replace(WELL, voters=2, quorum_size=2, may_fail=0)))
    assert (risk.check, risk.fix) == ("voters", "Add a third voting server.")
    assert found(view()) == ()


def test_server_that_is_only_restarting_makes_no_host_fatal() -> None:
    lines = {number: f"server.{number}=host-{host};2181" for number, host in enumerate(("a:1", "b:1", "b:2"), 1)}
    five = replace(WELL, followers=NAMES[1:], down=("zk4:2181",), voters=5, quorum_size=3, servers=5, may_fail=1)
    assert found(replace(view(ServerConfig(voters=lines)), verdict=five)) == ()


def test_servers_that_zkdash_cannot_see_may_have_room() -> None:
    """Only one server is configured, and the others are behind a NAT."""
    files = {"open_file_descriptor_count": 900.0, "max_file_descriptor_count": 1000.0}
    status = view(num_alive_connections=350.0, **files)
    only = replace(status, servers=SERVERS[:1], full_samples={NAMES[0]: status.full_samples[NAMES[0]]})
    clients = ConnectedClients(clients=(client("10.0.0.7", NAMES[0]),), heard=NAMES[:1], limits={NAMES[0]: 60})
    for verdict in (replace(WELL, followers=(), nameless=2), replace(WELL, followers=(), voters=None, servers=1)):
        alone = replace(only, verdict=verdict)
        assert found(alone) == ()
        failure = predict_failure(alone, NAMES[:1], clients)
        assert (failure.free_slots, failure.refused_by_address or None) == (None, None)


def test_lock_that_runs_out_of_numbers_has_a_date() -> None:
    begun = NOW - 300 * DAY_MS
    used = round(MAX_SEQUENCE_NUMBER * 0.9)
    lock = CrowdedParent("/locks/orders", used, begun, numbered=True, newest_at=NOW - 1000)
    (sequence,) = compute_forecasts(view(), History(), NO_RELEASES, None, NOW, crowded_parents=[lock])
    assert (sequence.check, sequence.path) == ("sequence", "/locks/orders")
    assert sequence.at is not None
    assert (sequence.at - NOW) / DAY_MS == pytest.approx(300 / 9, rel=0.01)
    (later,) = compute_forecasts(view(), History(), NO_RELEASES, None, NOW + 20 * DAY_MS, crowded_parents=[lock])
    assert later.at == sequence.at, "the usage was counted 20 days ago"
    used_up = replace(lock, next_number=MAX_SEQUENCE_NUMBER)
    (sequence,) = compute_forecasts(view(), History(), NO_RELEASES, None, NOW, crowded_parents=[used_up])
    assert (sequence.at, sequence.dated) == (lock.newest_at, False), "it isn't known since when"
    for other in (
        replace(lock, numbered=False),
        replace(lock, next_number=1 << 29),
        replace(lock, created_at=0),
        replace(lock, newest_at=NOW - 100 * DAY_MS),  # nobody uses it any more
    ):
        assert compute_forecasts(view(), History(), NO_RELEASES, None, NOW, crowded_parents=[other]) == ()


def test_usage_finds_parents_with_many_children() -> None:
    usage = Usage("/")
    znode_stat = ZnodeStat(0, 0, 5000, 0, 0, 0, 0, 0, 0, 0, 0)
    usage.track_crowding("/locks", znode_stat._replace(cversion=2 * 2_000_000_000 - 1, numChildren=1))
    usage.track_crowding("/locks/lock-1999999999", znode_stat)
    usage.track_crowding("/wide", znode_stat._replace(numChildren=30_000))
    for number in range(30_000):
        usage.track_crowding(f"/wide/a-child-with-a-long-name-{number}", znode_stat)
    assert usage.crowded["/locks"] == CrowdedParent(
        "/locks", 2_000_000_000, 5000, 88 + 4 + 15, numbered=True, newest_at=5000
    )
    listed = compute_forecasts(view(), History(), NO_RELEASES, None, NOW, crowded_parents=usage.crowded.values())
    assert [(one.check, one.path) for one in listed if one.check == "list"] == [("list", "/wide")]


def test_versions_that_lose_data_are_named() -> None:
    status = view()
    old = {name: replace(one, version="3.9.3") for name, one in status.full_samples.items()}
    releases = load_releases()
    (version,) = compute_forecasts(replace(status, full_samples=old), History(), releases, None, NOW)
    assert (version.check, version.evidence) == ("version", "ZOOKEEPER-4925")
    assert releases.branches["3.9"].latest == version.setting
    alone = dict([next(iter(old.items()))])
    assert compute_forecasts(replace(status, full_samples=alone), History(), releases, None, NOW) == ()


def client(address: str, *servers: str) -> Client:
    sessions = tuple(ClientSession(name, ClientConnection(1, f"{address}:1"), None, None) for name in servers)
    crowds = tuple(ConnectionCount(name, servers.count(name), 2) for name in dict.fromkeys(servers))
    return Client(address, sessions, crowds, None, None, None, None, None, None)


def test_advice_leads_to_the_setting_that_follows_it() -> None:
    assert all(FIX_BY_CHECK[check].details.endswith(":") for check in ("disk", "files", "heap", "list", "rejoin"))


def test_what_happens_if_servers_fail() -> None:
    status = view(num_alive_connections=3.0, open_file_descriptor_count=10.0, max_file_descriptor_count=12.0)
    clients = ConnectedClients(
        clients=(client("10.0.0.7", NAMES[0], NAMES[0], *NAMES), client("10.0.0.8", NAMES[0])), heard=NAMES
    )
    one = predict_failure(status, [NAMES[0]], replace(clients, limits=dict.fromkeys(NAMES, 2)))
    assert (one.quorum_survives, one.lost_connections, one.free_slots, one.refused_by_address) == (
        True,
        4,
        4,
        {"10.0.0.7": 1},
    )
    assert predict_failure(status, [NAMES[0]], clients).refused_by_address is None, "the limits aren't known"
    two = predict_failure(status, NAMES[:2], replace(clients, limits=dict.fromkeys(NAMES, 0)))
    assert (two.quorum_survives, two.refused_by_address) == (False, {})
    own = ClientSession(NAMES[0], ClientConnection(2, "10.0.0.9:1", session_timeout_ms=10_000 + OWN_MS), None, None)
    with_own = replace(clients, clients=(*clients.clients, replace(client("10.0.0.9"), sessions=(own,))))
    assert predict_failure(status, [NAMES[0]], with_own).lost_connections == 4, "without zkdash's own"
    assert predict_failure(EnsembleStatus("prod"), []).quorum_survives is None
    assert predict_failure(EnsembleStatus("prod"), [NAMES[0]]).lost_connections is None


def test_server_that_is_down_already_has_no_clients_to_lose() -> None:
    status = view(num_alive_connections=3.0)
    full = {name: sample for name, sample in status.full_samples.items() if name != NAMES[2]}
    down = replace(status, full_samples=full, verdict=replace(WELL, followers=NAMES[1:2], down=NAMES[2:], may_fail=0))
    assert [predict_failure(down, names).lost_connections for names in (NAMES[2:], NAMES[1:], NAMES[:1])] == [0, 3, 3]
    clients = ConnectedClients(clients=(client("10.0.0.7", *NAMES[:2]),), heard=NAMES[:2])
    assert predict_failure(down, NAMES[1:], clients).lost_connections == 1


def test_servers_that_refuse_zkdash_may_still_serve() -> None:
    """They refuse it if its address has too many connections (maxClientCnxns)."""
    status = view(num_alive_connections=3.0, open_file_descriptor_count=10.0, max_file_descriptor_count=12.0)
    clients = ConnectedClients(
        clients=(client("10.0.0.7", *NAMES[:2]),), heard=NAMES[:2], limits=dict.fromkeys(NAMES[:2], 2)
    )
    refusing = replace(WELL, followers=NAMES[1:2], closing=NAMES[2:], may_fail=0, at_least=True)
    one = predict_failure(replace(status, verdict=refusing), [NAMES[0]], clients)
    assert (one.quorum_survives, one.free_slots, one.refused_by_address) == (None, None, None)
    in_sync = replace(status, verdict=replace(refusing, may_fail=1, at_least=False))
    assert [predict_failure(in_sync, [name]).quorum_survives for name in NAMES] == [True, True, True]
    assert predict_failure(in_sync, NAMES[1:]).quorum_survives is False


def test_forecasts_survive_missing_answers() -> None:
    silent: dict[str, Sample] = {name: Sample("prod", name, NOW, False) for name in NAMES}
    assert found(EnsembleStatus("prod", SERVERS, silent, silent, WELL), history(zxid=5.0)) == ()
    assert found(EnsembleStatus("prod")) == ()
