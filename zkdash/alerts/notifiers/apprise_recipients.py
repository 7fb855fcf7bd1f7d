"""Let each recipient of one of Apprise's services get a message once, whatever happens to the others.

Apprise asks `is_delivered` before it sends to a recipient, and calls `mark_delivered` if that has worked. Left alone,
it forgets these marks after each call.
"""

import re
from collections.abc import Hashable, Sequence
from dataclasses import dataclass
from typing import Any

from zkdash.alerts.notifiers.apprise_requests import Response
from zkdash.alerts.notifiers.http import is_permanent

_PERMANENT_SMTP_ERROR = re.compile(r"\(5\d\d, b['\"]")


@dataclass(frozen=True, slots=True)
class Refusal:
    """A recipient hasn't accepted a message, and Apprise has logged these lines about it."""

    recipient: object
    log_lines: Sequence[str]
    status: int | None

    @property
    def is_permanent(self) -> bool:
        if self.status is None:
            return any(map(_PERMANENT_SMTP_ERROR.search, self.log_lines))
        return self.status < 300 or is_permanent(self.status)  # some services refuse in the body of a success


def _is_recipient(key: object, per_message: bool) -> bool:
    """Apprise also marks what it sends beside the text, such as an icon, and each finished part of the text."""
    from apprise.plugins.base import _PIECE_DELIVERED

    return not per_message and key is not _PIECE_DELIVERED


class Recipients:
    """Follows one attempt. All attempts of a delivery share `accepted`: who has what, and the threads that anybody has.

    `log_lines` and `responses` are the lists that grow while Apprise sends.
    """

    def __init__(
        self, service: Any, accepted: set[Hashable], log_lines: Sequence[str], responses: Sequence[Response]
    ) -> None:
        self.thread = ""
        """The pager's thread that is being sent."""
        self.given_up: dict[Hashable, Refusal] = {}
        self._service = service
        self._accepted = accepted
        self._log_lines = log_lines
        self._responses = responses
        self._refusals: dict[Hashable, Refusal] = {}
        self._current: tuple[Hashable, object, int, int] | None = None
        service.is_delivered = self._is_settled
        service.mark_delivered = self._mark_accepted

    def give_up_refused(self) -> bool:
        """Skip those who have refused for good, provided that somebody has the message. Returns whether any are new."""
        self._note_refusal()
        refused = {key: refusal for key, refusal in self._refusals.items() if refusal.is_permanent}
        self._refusals.clear()
        if not refused or len(self._service) < 2 or self.thread not in self._accepted:
            return False
        self.given_up |= refused
        return True

    def _is_settled(self, recipient: object, per_message: bool = False) -> bool:
        key = self._identify(recipient, per_message)
        if key in self._accepted or key in self.given_up:
            return True
        if _is_recipient(recipient, per_message):
            self._note_refusal()
            self._current = key, recipient, len(self._log_lines), len(self._responses)
        return False

    def _mark_accepted(self, recipient: object, per_message: bool = False) -> None:
        self._accepted.add(self._identify(recipient, per_message))
        if _is_recipient(recipient, per_message):
            self._accepted.add(self.thread)

    def _note_refusal(self) -> None:
        """What was logged and received since the last recipient's turn began is about that recipient."""
        if self._current is not None:
            key, recipient, first_line, first_response = self._current
            responses = self._responses[first_response:]
            if key not in self._accepted:
                status = responses[-1].status if responses else None
                self._refusals[key] = Refusal(recipient, self._log_lines[first_line:], status)
        self._current = None

    def _identify(self, recipient: object, per_message: bool) -> Hashable:
        return self.thread, self._service._slot(recipient, per_message)  # it knows which part of a long text is sent
