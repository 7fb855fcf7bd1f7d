"""A server that shuts down closes connections for a moment, and then refuses them."""

import pytest

from tests.support.builders.stories import change
from zkdash.ensemble.server_states import ServerState, find_last_failure
from zkdash.status.quorum import describe_failures, list_failures
from zkdash.web.components.chronology import list_entries


@pytest.mark.parametrize(
    ("refuses_after_s", "cause", "entries"),
    [
        (2, "zk1 stopped", [("zk1 is down", "")]),
        (60, "zk1 began closing connections", [("zk1 is closing connections", ""), ("zk1 is down", "")]),
    ],
)
def test_it_has_stopped_unless_it_went_on_closing_them(refuses_after_s, cause, entries):
    closing = change(
        0, "zk1", ServerState.FOLLOWER, ServerState.CLOSING, why="it's closing connections without responding"
    )
    changes = [closing, change(refuses_after_s, "zk1", ServerState.CLOSING, ServerState.DOWN)]

    assert describe_failures(list_failures(changes, ["zk1"], closing.at)) == cause
    assert [(entry.text, entry.detail) for entry in list_entries((), changes, closing.at - 1)] == entries


def test_last_failure_began_when_the_failing_servers_last_changed():
    down, up = ServerState.DOWN, ServerState.FOLLOWER
    dies, found_again = change(0, "zk1", up, down), change(300, "zk1", None, down)
    outage = [change(120, "zk2", up, down), change(140, "zk2", down, up)]

    assert find_last_failure([dies, found_again]) == ({"zk1"}, dies.at)
    assert find_last_failure([dies, *outage, found_again]) == ({"zk1"}, outage[1].at)
