"""A subtree changes faster than its watch events fit through the link to zkdash."""

import contextlib
import re
import threading
from datetime import UTC, datetime, timedelta

import pytest

from tests.conftest import kazoo_client
from tests.support.deadlines import patience_s
from tests.support.fakes.webhook import HookSink

pytestmark = pytest.mark.gate

LINK_BYTES_PER_S = 100_000
BUSY_PATH = "/jobs/" + "n" * 5000
"""With such a name, few writes make many bytes of events."""
CONFIG = """[zookeeper:c]
servers = {servers}
session_timeout = 40s
record = /jobs
app = off
[rule:failed]
path = /jobs/*
when = data matches failed
for = 0s
severity = warning
"""


@contextlib.contextmanager
def writing(client):
    """Cause up to a megabyte of events per second."""
    is_done = threading.Event()

    def write():
        while not is_done.wait(0.02):
            for reply in [client.set_async(BUSY_PATH, b"") for _ in range(4)]:
                reply.get()

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield
    finally:
        is_done.set()
        thread.join()


def count_watches(server):
    return int(re.search(r"zk_watch_count\s+(\d+)", server.send_four_letter_word("mntr"))[1])


def test_watch_rests_with_a_gap_and_without_an_outage_while_its_rule_polls(own_server, proxy, zkdash):
    link = proxy(own_server.address)
    with kazoo_client(own_server.address) as writer, HookSink().serving() as hook:
        writer.create(BUSY_PATH, makepath=True)
        dash = zkdash(config=CONFIG.format(servers=link.address) + hook.config(on="SUSPENDED, LOST")).start()

        def list_open_gaps():
            return [gap for gap in dash.api("/clusters/c/changes")["gaps"] if gap["to"] is None]

        def is_recording():
            writer.set("/jobs", b"")
            return dash.api("/clusters/c/changes")["changes"] and not list_open_gaps()

        dash.wait_for(is_recording, patience_s(), "recording")
        assert count_watches(own_server)
        session = dash.cluster("c")["session_id"]

        link.throttle(LINK_BYTES_PER_S)
        with writing(writer):
            (gap,) = dash.wait_for(list_open_gaps, 2 * patience_s(), "a gap")
            paused_at = datetime.now(UTC)
            dash.wait_for(lambda: "is paused" in dash.get("/clusters/c/changes").text, patience_s(), "its reason")
            dash.wait_for(lambda: not count_watches(own_server), patience_s(), "the end of the watch")

            writer.create("/jobs/second", b"failed")
            dash.wait_for(
                lambda: "failed /jobs/second" in dash.get("/api/v1/incidents?open=1").text, 2 * patience_s(), "an alert"
            )

    assert datetime.fromisoformat(gap["from"]) < paused_at - timedelta(seconds=5), (
        "it begins with the events that were still queued"
    )
    assert dash.cluster("c")["session_id"] == session
    assert dash.events("c", state="SUSPENDED") == []
    assert len(dash.events("c", state="CONNECTED")) == 1
    assert hook.hits == []
