"""What a route remembers of a cause beyond its alerts. Pure. Times are UTC ms."""

from __future__ import annotations

import enum
import json
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, replace

from zkdash.common.spans import DAY_MS, MINUTE_MS
from zkdash.rules.rule import Level
from zkdash.store.rows import Row, to_row, to_row_without_id

_MAX_DOUBLINGS = 5


class EpisodeState(enum.StrEnum):
    PAGED = "paged"
    RELAPSED = "relapsed"
    """The level has come back. That was sent in the last page's thread, and only pages if it lasts."""
    ENDED = "ended"


@dataclass(frozen=True, slots=True)
class Episode:
    """One level of one cause, as far as a route has heard of it.

    `cluster` is any path of the ensemble. `began_at` is when the level last came, and `ended_at` when it last went.
    `thread` is that of the last page. `former_thread` was still open then, and stays so until the level is over: its
    end would look like a recovery. `id` is 0 until it's stored.

    One with the level FINE only says when a critical alert that has no level last ended.
    """

    route: str
    cluster: str
    cause: str
    level: Level
    id: int = 0
    state: EpisodeState = EpisodeState.ENDED
    thread: str = ""
    former_thread: str = ""
    page_times: tuple[int, ...] = ()
    began_at: int = 0
    ended_at: int = 0

    @property
    def is_active(self) -> bool:
        return self.state is not EpisodeState.ENDED

    def compute_patience_ms(self, free_pages: int, now: int) -> int:
        """Return for how long after its end a relapse is still the same trouble."""
        excess = len(self._list_recent_pages(now)) - free_pages
        return 0 if excess < 0 else MINUTE_MS * (1 << min(excess, _MAX_DOUBLINGS))

    def with_page(self, thread: str, at: int) -> Episode:
        page_times = (*self._list_recent_pages(at), at)
        return replace(self, state=EpisodeState.PAGED, thread=thread, page_times=page_times, began_at=at)

    def _list_recent_pages(self, now: int) -> list[int]:
        return [at for at in self.page_times if 0 <= now - at < DAY_MS]

    def to_row(self) -> Row:
        row = to_row(self) if self.id else to_row_without_id(self)
        return {**row, "level": int(self.level), "state": self.state.value, "page_times": json.dumps(self.page_times)}


def parse_episodes(rows: Iterable[Row]) -> list[Episode]:
    """Leave out those that can't be read. Without its episode, trouble pages."""
    episodes = []
    for row in rows:
        with suppress(ValueError, TypeError):
            page_times = tuple(map(int, json.loads(row["page_times"])))
            parsed = {"level": Level(row["level"]), "state": EpisodeState(row["state"]), "page_times": page_times}
            episodes.append(Episode(**{**row, **parsed}))
    return episodes
