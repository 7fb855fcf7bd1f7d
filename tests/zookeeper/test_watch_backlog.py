"""When the events that a server has queued are a reason to hang up."""

import pytest

from zkdash.zookeeper.watch_backlog import MAX_LAG_S, MIN_BACKLOG_BYTES, WatchBacklog

MB = 1_000_000


@pytest.mark.parametrize(
    ("waited_s", "event_bytes", "reply_bytes", "expected"),
    [
        (MAX_LAG_S + 1, MB, 0, True),
        (MAX_LAG_S + 1, 2 * MB, MB, True),
        (MAX_LAG_S - 1, 50 * MB, 0, False),
        (60, MIN_BACKLOG_BYTES, 0, False),
        (60, MB, 2 * MB, False),
    ],
    ids=["slow link", "slow link and a search", "burst", "stalled server", "export over a slow link"],
)
def test_backlog_is_too_long_if_events_delay_a_reply(waited_s, event_bytes, reply_bytes, expected):
    backlog = WatchBacklog(now=0)
    backlog.note_event(100 * MB)
    backlog.note_request(now=99)
    backlog.note_request(now=100)
    backlog.note_reply(reply_bytes)
    backlog.note_event(event_bytes)

    assert backlog.is_too_long(100 + waited_s) is expected


def test_many_events_are_measured_by_one_ping_at_a_time_and_never_pile_up_if_it_returns():
    backlog = WatchBacklog(now=0)
    for now in range(0, 600, 60):
        backlog.note_event(MIN_BACKLOG_BYTES)
        assert not backlog.needs_ping
        backlog.note_event(1)
        assert backlog.needs_ping
        assert not backlog.is_too_long(now)

        backlog.note_request(now)
        assert not backlog.needs_ping
        backlog.note_reply(16)
        assert backlog.complete_until == now
