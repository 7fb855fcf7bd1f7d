"""The troubles that the demo can cause, and where each of them shows. stage.py causes them."""

from __future__ import annotations

from dataclasses import dataclass
from typing import NamedTuple


class Link(NamedTuple):
    text: str
    path: str


OVERVIEW = Link("Overview", "/")
TIMELINE = Link("Timeline", "/timeline")
MESSAGES = Link("Webhook messages", "/alerts/deliveries")
ORDERS = Link("Orders prod", "/clusters/orders")
SEARCH = Link("Search prod", "/clusters/search")
STATUS_PAGE = Link("Status page", "/status/shop")
FROZEN_CLIENTS_ZNODE = "/state/export-lock"


@dataclass(frozen=True, slots=True, kw_only=True)
class Trouble:
    """Something that goes wrong. In `description`, {servers} stands for the servers that it affects.

    Visitors can cause those with a `button`. When the demo plays by itself, it undoes one after `duration_s`.
    """

    key: str
    description: str
    duration_s: float
    links: tuple[Link, ...]
    button: str = ""
    is_in_team_view: bool = True
    public_note: str = ""
    """What is published on the status page as soon as zkdash has lost "orders"."""


_NOTE = "New orders aren't going through. We've found the cause and are restoring service."

STOPPED_FOLLOWER = Trouble(
    key="follower",
    button="Stop a follower",
    description=(
        "{servers} of Orders prod is stopped. The other two servers still have a quorum, "
        "so zkdash waits a minute before it notifies."
    ),
    duration_s=90,
    links=(OVERVIEW, ORDERS, Link("Alerts", "/alerts"), MESSAGES),
)
LOST_QUORUM = Trouble(
    key="quorum",
    button="Lose the quorum",
    description="{servers} of Orders prod are stopped, so it has no quorum.",
    duration_s=120,
    links=(OVERVIEW, ORDERS, TIMELINE, MESSAGES, STATUS_PAGE),
    public_note=_NOTE,
)
FROZEN_CLIENT = Trouble(
    key="client",
    button="Freeze a client",
    description="A client of Payments prod is frozen. About 20 s later, it loses its session and its lock.",
    duration_s=60,
    links=(
        Link("Expired sessions", "/clusters/payments/losses"),
        Link("Its lock", f"/clusters/payments/znodes{FROZEN_CLIENTS_ZNODE}"),
    ),
    is_in_team_view=False,
)
STOPPED_BROKERS = Trouble(
    key="brokers",
    button="Stop Kafka brokers",
    description="Two Kafka brokers of Orders prod are stopped. Only the Kafka team is notified, after 30 s.",
    duration_s=120,
    links=(OVERVIEW, Link("Kafka", "/clusters/orders/apps/kafka"), MESSAGES),
)
FROZEN_MEMBER = Trouble(
    key="frozen-member",
    description="{servers} of Orders prod is frozen. zkdash was connected to it.",
    duration_s=30,
    links=(OVERVIEW, ORDERS, TIMELINE),
)
STOPPED_SEARCH = Trouble(
    key="stopped-search",
    description="The server of Search prod and Catalogue prod is stopped.",
    duration_s=60,
    links=(OVERVIEW, SEARCH, TIMELINE, MESSAGES, STATUS_PAGE),
    is_in_team_view=False,
)
STOPPED_ONLY_SERVER = Trouble(
    key="server",
    button="Stop the server",
    description="The only server of all clusters is stopped.",
    duration_s=120,
    links=(OVERVIEW, TIMELINE, MESSAGES, STATUS_PAGE),
    public_note=_NOTE,
)
FROZEN_ONLY_SERVER = Trouble(
    key="frozen-server",
    button="Freeze the server",
    description="The only server of all clusters is frozen.",
    duration_s=40,
    links=(OVERVIEW, TIMELINE, MESSAGES, STATUS_PAGE),
)

SCRIPT = (LOST_QUORUM, STOPPED_BROKERS, STOPPED_FOLLOWER, FROZEN_CLIENT, STOPPED_SEARCH, FROZEN_MEMBER)
"""What the demo plays by itself, in this order. The panel's buttons have it, too."""
SMALL_SCRIPT = (STOPPED_ONLY_SERVER, FROZEN_ONLY_SERVER, STOPPED_BROKERS, FROZEN_CLIENT)
TROUBLE_BY_KEY = {trouble.key: trouble for trouble in (*SCRIPT, *SMALL_SCRIPT)}
