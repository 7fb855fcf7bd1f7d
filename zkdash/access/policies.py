"""What readers see besides clusters and znodes. Each kind of share link is one row of this table."""

from __future__ import annotations

from dataclasses import dataclass

FIRST_EDITION = 1
"""The edition of the links that versions up to 1.2 made."""
CURRENT_EDITION = 2
"""Increase it and add a row when links start to show something else, because existing links must not change."""


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class ReaderPolicy:
    """A part of `Permissions`. It can only take away from what grants allow."""

    details: bool = True
    """The data of charts, the outage of an event or alert, and whole values in lists of znodes."""


MEMBER = ReaderPolicy()
LINK = ReaderPolicy()
FIRST_EDITION_LINK = ReaderPolicy(details=False)


def choose_link_policy(edition: int) -> ReaderPolicy:
    """Return the policy of a link to one page, live or as a snapshot."""
    return FIRST_EDITION_LINK if edition == FIRST_EDITION else LINK
