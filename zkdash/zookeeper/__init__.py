"""Read-only access to the watched clusters. No other package connects to them.

**Connections.** `ReadOnlyClient` has kazoo's API, with three parts replaced where kazoo allows it: the handler
delivers callbacks on the event loop instead of threads, the connection is an asyncio task instead of a thread that
blocks, and `_call` refuses every request that isn't on the list `READS` before it is queued. A cluster therefore
needs no thread, whether it is up or down. kazoo is pinned to one minor version, because some of these parts aren't
public API.

**LOST** is reported once the state has been SUSPENDED for the negotiated session timeout. ZooKeeper only tells a client
that its session has expired when a server answers again; that later confirmation is recorded as a notice.

**Write checks** don't write any znodes: `write_checks.py` sends a `sync`, and opens and closes a session, both on
separate connections.

**Reading many znodes.** Crawls and `BulkReads` both use `sized_reads.py`, which alone decides how much one request asks
for, so that no reply exhausts the server's memory or zkdash's. A list of children can't be read in parts, so a huge one
is left out, unless the caller says that somebody has asked for it.
Because servers before 3.6 hang up on unknown requests, `features.py` uses a separate connection to find out what a
server supports.

**Watches** are shared by all listeners of a path. A listener first receives GAP, which means: read the data now; later
changes keep it current. After a reconnect, it receives GAP again. If changes come faster than zkdash can receive them
(`watch_backlog.py`), their watch rests, and its listeners receive a GAP every few seconds instead.

**Transactions** are received by joining an ensemble as an observer, if that's configured (`observer.py`). An allowlist
limits what zkdash may send there, too.

**Admin commands** (`admin/`) are sent to a server's AdminServer first, and as four-letter words if that fails. Only
commands on an allowlist are sent, and a failure names the ZooKeeper setting that would allow the command.
"""

from __future__ import annotations

from zkdash.common.events import Diagnosis, State

TLS_FAILURE_PREFIX = "TLS failed: "
EXPECTS_TLS = "this port expects TLS"
EXPECTS_NO_TLS = "this port doesn't use TLS"
"""Stored states of servers have nothing but these three texts to mark a TLS failure, so never reword them."""

MAX_UNASKED_CHILDREN = 120_000
"""A longer list of children is *huge*. With names of 100 bytes, this many take 37 MB of a server's heap."""
HUGE_LIST = f"more than {MAX_UNASKED_CHILDREN:,} children, which zkdash only lists on request"

_PROBLEM_BY_STATE = {
    State.CONNECTED: "isn't responding",
    State.SUSPENDED: "is disconnected",
    State.LOST: "can't be read",  # only the cluster's status can tell why: unreachable, down, no quorum
}


class ClusterUnavailable(Exception):
    """The cluster isn't connected, or doesn't answer.

    `since` is the time (UTC ms) when it entered `state`, or if that is CONNECTED, when the read stalled or failed.
    `starting` is true during the first attempt to connect, and `timed_out` if zkdash has given up waiting for a reply.
    The message names the cluster by `label`, if given.
    """

    def __init__(
        self,
        cluster: str,
        state: State,
        since: int,
        reason: str,
        *,
        starting: bool = False,
        timed_out: bool = False,
        label: str = "",
        diagnosis: Diagnosis | None = None,
    ) -> None:
        self.label = label or cluster
        message = f"{self.label} is connecting" if starting else f"{self.label} {_PROBLEM_BY_STATE[state]}"
        super().__init__(f"{message}: {reason}" if reason else message)
        self.cluster = cluster
        self.state = state
        self.since = since
        self.diagnosis = diagnosis
        self.reason = reason
        self.starting = starting
        self.timed_out = timed_out


class InvalidPath(ValueError):
    """No znode can have this path. The message says why."""


class WriteRefused(Exception):
    """The request isn't on the list of allowed reads. zkdash never writes to a watched cluster."""

    def __init__(self, request: object) -> None:
        name = request if isinstance(request, str) else type(request).__name__
        super().__init__(f"zkdash only reads: {name} refused before it was sent")


class BlockingCall(RuntimeError):
    """The call would block the event loop."""

    def __init__(self, advice: str = "await the call that ends in _async, or read through ProactorService") -> None:
        super().__init__(f"this client lives on the event loop: {advice}")


class WrongThread(RuntimeError):
    """A call that ends in _async was made outside the event loop."""

    def __init__(self) -> None:
        super().__init__("this client lives on the event loop: on other threads, use the call without _async")


class InvalidReply(Exception):
    """A server's reply doesn't follow ZooKeeper's protocol. The connection is closed."""


class ReplyTooLarge(Exception):
    """A reply exceeds zkdash's limit. `path` is "" if several znodes were requested. Sizes are in bytes."""

    def __init__(self, path: str, length: int, limit: int) -> None:
        mib = 1024 * 1024
        super().__init__(
            f"the response for {path or 'a batch of znodes'} is {length / mib:.0f} MiB, and zkdash reads no more than "
            f"{limit // mib} MiB at once. ZooKeeper's own clients stop at jute.maxbuffer (1 MiB, unless "
            "Java is started with -Djute.maxbuffer=BYTES): a znode with so many children or so much data is beyond its "
            "design"
        )
        self.path = path
        self.length = length
        self.limit = limit


class HugeList(Exception):
    """A znode's children weren't listed, because that could exhaust the server's heap, and nobody has asked for it.

    The message doesn't have the `child_count`, which may include hidden children.
    """

    def __init__(self, child_count: int) -> None:
        super().__init__(HUGE_LIST)
        self.child_count = child_count
