"""What readers see besides clusters and znodes. Each kind of share link is one row of this table.

`Visible` and `Reader` remove what a policy withholds. Templates ask it only to leave out a heading, a column or a
control.
"""

from __future__ import annotations

from typing import NamedTuple

FIRST_EDITION = 1
"""The edition of the links that versions up to 1.2 made."""
SECOND_EDITION = 2
"""That of version 1.3."""
THIRD_EDITION = 3
"""That of versions 1.4 to 1.6."""
FOURTH_EDITION = 4
"""That of version 1.7."""
FIFTH_EDITION = 5
"""That of version 1.8."""
SIXTH_EDITION = 6
"""That of version 2.0."""
CURRENT_EDITION = 7
"""Increase it and add rows when links start to show something else, because existing links must not change."""


class ReaderPolicy(NamedTuple):
    """A part of `Permissions`, which can only take away from what grants allow. A tuple, as caches hash it often."""

    notes: bool = False
    """Internal notes, and who planned a maintenance, marked an outage or retired an application, and why."""
    remarks: bool = False
    """The notes of acknowledgements, and the reasons and authors of ordinary silences."""
    public_notes: bool = False
    """The text of notes that are on a public status page."""
    receivers: bool = False
    """Routes, and the notifications that they got."""
    owners: bool = False
    """The owner and the runbook of a cluster."""
    clients: bool = False
    """The addresses and sessions of clients."""
    advice: bool = False
    """What operators should check, run or configure."""
    controls: bool = False
    """Forms, exports and the API."""
    details: bool = True
    """The data of charts, the outage of an event or alert, and whole values in lists of znodes."""
    application_causes: bool = True
    """Which outage an application's problem follows, and which problems follow an outage."""
    server_context: bool = True
    """Servers' states in *All events* and on an alert's page, all its previous occurrences, a server's six charts."""
    down_periods: bool = True
    """Periods with a server down in lanes and on the timeline, and the session's transitions in its rows."""
    alert_rankings: bool = True
    """The time range, counts and rankings of the alert history, and who acknowledged its resolved alerts."""
    retrospect: bool = True
    """The verdict on the time range of a cluster's timeline."""


MEMBER = ReaderPolicy(*[True] * len(ReaderPolicy._fields))
"""Everybody who doesn't come through a link."""
LINK = ReaderPolicy(public_notes=True)
"""A team view, a wall screen, a live page or a snapshot."""
LINK_ABOUT_CLIENTS = ReaderPolicy(public_notes=True, clients=True)
OLD_TEAM_VIEW = ReaderPolicy()


def choose_team_view_policy(edition: int) -> ReaderPolicy:
    return LINK if edition > SECOND_EDITION else OLD_TEAM_VIEW


def choose_page_policy(edition: int, *, is_about_clients: bool) -> ReaderPolicy:
    """Return the policy of a link to one page, live or as a snapshot, less what its edition has never shown."""
    return (LINK_ABOUT_CLIENTS if is_about_clients else LINK)._replace(
        details=edition > FIRST_EDITION,
        public_notes=edition > SECOND_EDITION,
        application_causes=edition > SIXTH_EDITION,
        server_context=edition > THIRD_EDITION,
        down_periods=edition > FOURTH_EDITION,
        alert_rankings=edition > FIFTH_EDITION,
        retrospect=edition > SIXTH_EDITION,
    )
