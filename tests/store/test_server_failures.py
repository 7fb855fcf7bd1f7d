"""Only the changes of failed servers are read, and only so many of one that flaps."""

from zkdash.common.spans import DAY_MS, HOUR_MS, MINUTE_MS
from zkdash.store.server_failures import MAX_EXACT_CHANGES, SLOT_COUNT, find_failed_servers, find_leader_changes
from zkdash.store.server_history import add_state_changes

SINCE = 20_000 * DAY_MS
UNTIL = SINCE + 2 * DAY_MS


def change(cluster, server, at, was, now):
    return {"cluster": cluster, "server": server, "at": at, "was": was, "now": now} | {
        "restarted": False,
        "version": "",
        "why": "",
    }


async def test_healthy_and_standalone_servers_are_left_out(store):
    rows = [
        change("a", "zk1", SINCE - 9, None, "leader"),
        change("a", "zk2", SINCE - 8, "follower", "silent"),
        change("a", "zk2", SINCE - 7, "silent", "down"),
        change("a", "zk3", SINCE - 6, "down", "follower"),
        change("a", "zk3", SINCE + 5, "follower", "down"),
        change("a", "zk1", SINCE + 6, "leader", "follower"),
        change("a", "zk3", UNTIL + 1, "down", "follower"),
        change("alone", "zk1", SINCE + 7, "standalone", "down"),
        change("hidden", "zk1", SINCE + 8, "follower", "down"),
        change("hidden", "zk2", SINCE + 9, "follower", "down"),
    ]
    await store.write(add_state_changes, rows)

    failed = await store.read(find_failed_servers, ["a", "alone", "new"], SINCE, UNTIL)
    of_leader = await store.read(find_leader_changes, [("a", SINCE, UNTIL)])

    assert [row["at"] - SINCE for row in failed.changes] == [-7, -6, 5]
    assert not failed.exact_since
    assert [row["at"] - SINCE for row in of_leader] == [6]


async def test_flapping_hides_neither_an_earlier_failure_nor_another_server(store):
    rows = [
        change("a", "zk1", SINCE + 5 * MINUTE_MS, "follower", "down"),
        change("a", "zk1", SINCE + 3 * HOUR_MS + 5, "down", "follower"),
        change("a", "zk1", SINCE + 3 * HOUR_MS + 9, "follower", "leader"),
        change("a", "zk2", SINCE + DAY_MS + 1, "follower", "down"),
        change("a", "zk2", SINCE + DAY_MS + 2, "down", "follower"),
    ]
    for at in range(SINCE + DAY_MS, UNTIL, 3 * MINUTE_MS):
        rows += [change("a", "zk1", at, "follower", "down"), change("a", "zk1", at + MINUTE_MS, "down", "follower")]
    await store.write(add_state_changes, rows)

    failed = await store.read(find_failed_servers, ["a"], SINCE, UNTIL)

    times = {row["at"] for row in failed.changes}
    assert len(times) <= MAX_EXACT_CHANGES + 3 * SLOT_COUNT
    assert times >= {row["at"] for row in rows[:5] + rows[-MAX_EXACT_CHANGES:]}
    assert list(failed.exact_since) == [("a", "zk1")]
