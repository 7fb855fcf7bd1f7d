"""How the demo and the panel in its zkdash talk: through files in the demo's private directory, so without a port.

All calls block.
"""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass
from pathlib import Path

UNDO = "undo"
"""Any other request is the key of a trouble."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DemoState:
    """What the panel shows. Times are UTC ms."""

    is_small: bool
    sample_history_until: int
    team_view_url: str = ""
    trouble_key: str = ""
    description: str = ""
    progress: str = ""
    """What the demo is doing right now, such as "Stopping server.2"."""
    is_by_visitor: bool = False
    next_change_at: int | None = None
    """When the demo will undo the trouble or, without one, cause the next."""


class Mailbox:
    """The demo's state, and the requests of visitors that it hasn't carried out yet."""

    def __init__(self, folder: Path) -> None:
        self._state_file = folder / "state.json"
        self._requests_folder = folder / "requests"
        self._requests_folder.mkdir(exist_ok=True)

    def write_state(self, state: DemoState) -> None:
        draft = self._state_file.with_suffix(".draft")
        draft.write_text(json.dumps(asdict(state)), encoding="ascii")
        draft.replace(self._state_file)

    def read_state(self) -> DemoState:
        return DemoState(**json.loads(self._state_file.read_bytes()))

    def add_request(self, request: str) -> None:
        """Leave a request. The caller must have checked it, because it becomes a file's name."""
        (self._requests_folder / request).touch()

    def has_requests(self) -> bool:
        return any(self._requests_folder.iterdir())

    def find_oldest_request(self) -> str | None:
        oldest = min(self._requests_folder.iterdir(), key=lambda file: file.stat().st_mtime_ns, default=None)
        return None if oldest is None else oldest.name

    def remove_request(self, request: str) -> None:
        (self._requests_folder / request).unlink()
