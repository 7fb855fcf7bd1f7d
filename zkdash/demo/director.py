"""Decide when the demo has which trouble: what a visitor asks for or, if it's left alone, the next of its script."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import replace
from itertools import cycle

from zkdash.common.clock import now_ms
from zkdash.demo.mailbox import DemoState, Mailbox
from zkdash.demo.output import print_event
from zkdash.demo.stage import Stage
from zkdash.demo.troubles import LOST_QUORUM, SCRIPT, SMALL_SCRIPT, STOPPED_FOLLOWER, TROUBLE_BY_KEY, Trouble

PAUSE_BEFORE_FIRST_TROUBLE_S = 45.0
"""Long enough to open the page and see it calm."""
PAUSE_BETWEEN_TROUBLES_S = 60.0
PAUSE_AFTER_VISITOR_S = 600.0
"""How long the demo changes nothing by itself after a visitor's request."""


class Director:
    """Call `step` several times a second. `publish_note` returns whether zkdash has seen the outage that it's about."""

    def __init__(
        self,
        stage: Stage,
        mailbox: Mailbox,
        state: DemoState,
        publish_note: Callable[[str], bool],
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._stage = stage
        self._mailbox = mailbox
        self._state = state
        self._publish_note = publish_note
        self._clock = clock
        self._script = cycle(SMALL_SCRIPT if state.is_small else SCRIPT)
        self._unpublished_note = ""
        self._plan_next_change(PAUSE_BEFORE_FIRST_TROUBLE_S)

    def step(self) -> None:
        """Do what is due. That blocks while servers stop or start."""
        if request := self._mailbox.find_oldest_request():
            self._change_to(TROUBLE_BY_KEY.get(request))
            self._plan_next_change(PAUSE_AFTER_VISITOR_S, is_by_visitor=True)
            self._mailbox.remove_request(request)
        elif self._is_change_due():
            trouble = None if self._state.trouble_key else next(self._script)
            self._change_to(trouble)
            self._plan_next_change(PAUSE_BETWEEN_TROUBLES_S if trouble is None else trouble.duration_s)
        elif self._unpublished_note and self._publish_note(self._unpublished_note):
            self._unpublished_note = ""

    def _is_change_due(self) -> bool:
        return self._clock() >= self._next_change_at

    def _change_to(self, trouble: Trouble | None) -> None:
        current = TROUBLE_BY_KEY.get(self._state.trouble_key)
        if trouble is current:
            return

        gets_worse = current is STOPPED_FOLLOWER and trouble is LOST_QUORUM
        if current is not None and not gets_worse:
            self._unpublished_note = ""
            self._stage.undo(self._report_progress)
            self._state = replace(self._state, trouble_key="", description="")
            print_event("Everything is running again.")

        if trouble is not None:
            description = self._stage.cause(trouble, self._report_progress)
            self._state = replace(self._state, trouble_key=trouble.key, description=description)
            self._unpublished_note = trouble.public_note
            print_event(description)

    def _report_progress(self, progress: str) -> None:
        self._mailbox.write_state(replace(self._state, progress=progress))

    def _plan_next_change(self, delay_s: float, *, is_by_visitor: bool = False) -> None:
        self._next_change_at = self._clock() + delay_s
        self._state = replace(self._state, is_by_visitor=is_by_visitor, next_change_at=now_ms() + round(delay_s * 1000))
        self._mailbox.write_state(self._state)
