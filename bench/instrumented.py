"""zkdash, which counts its queries and times its garbage collections. Takes zkdash's arguments.

After each SIGUSR2, COUNTS_FILE beside its configuration has the figures so far.
"""

from __future__ import annotations

import gc
import json
import signal
import sys
import time
from pathlib import Path

COUNTS_FILE = "counts.json"


class Counts:
    def __init__(self) -> None:
        self.queries = 0
        self.longest_pause_s = 0.0
        self._pause_began_at = 0.0

    def note_query(self, _connection: object, _cursor: object, statement: str, *_: object) -> None:
        self.queries += not statement.startswith("BEGIN")

    def note_collection(self, phase: str, _details: object) -> None:
        """Measure CPU time, which other processes don't prolong."""
        if phase == "start":
            self._pause_began_at = time.thread_time()
        else:
            self.longest_pause_s = max(self.longest_pause_s, time.thread_time() - self._pause_began_at)

    def save(self, *_: object) -> None:
        draft = Path(sys.argv[-1]).with_name(f"{COUNTS_FILE}.draft")
        draft.write_text(json.dumps({"queries": self.queries, "longest pause": 1000 * self.longest_pause_s}))
        draft.replace(draft.with_name(COUNTS_FILE))


def run() -> int:
    gc.disable()  # as zkdash does before these imports
    from sqlalchemy import Engine, event

    from zkdash.cli.program import main

    counts = Counts()
    event.listen(Engine, "before_cursor_execute", counts.note_query)
    gc.callbacks.append(counts.note_collection)
    signal.signal(signal.SIGUSR2, counts.save)
    return main()


if __name__ == "__main__":
    sys.exit(run())
