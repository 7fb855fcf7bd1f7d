"""How the demo and the panel in its zkdash talk: through files in the demo's private directory, so without a port.

All calls block.
"""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, field
from pathlib import Path

from zkdash.demo.measuring import Measurement, Measurements

POLL_INTERVAL_S = 0.03
"""How often the two processes look for each other's progress during the start."""
UNDO = "undo"
"""Any other request is the key of a trouble."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DemoState:
    """What the panel shows. Times are UTC ms."""

    is_small: bool
    sample_history_until: int
    view_url_by_team: dict[str, str] = field(default_factory=dict)
    trouble_key: str = ""
    description: str = ""
    progress: str = ""
    """What the demo is doing right now, such as "Stopping server.2"."""
    is_by_visitor: bool = False
    next_change_at: int | None = None
    """When the demo will undo the trouble or, without one, cause the next."""


class Mailbox:
    """The demo's state, how far its start is, and the requests of visitors that it hasn't carried out yet."""

    def __init__(self, folder: Path) -> None:
        self._state_file = folder / "state.json"
        self._measurements_file = folder / "measurements.json"
        self._ready_file = folder / "ready.json"
        self._requests_folder = folder / "requests"
        self._requests_folder.mkdir(exist_ok=True)

    def write_measurements(self, measurements: Measurements) -> None:
        """Let zkdash begin: it waits for these before it reads its configuration."""
        _write_at_once(self._measurements_file, measurements)

    def find_measurements(self) -> Measurements | None:
        if not self._measurements_file.exists():
            return None
        measurements = {}
        for cluster, servers in json.loads(self._measurements_file.read_bytes()).items():
            measurements[cluster] = {address: Measurement(**fields) for address, fields in servers.items()}
        return measurements

    def mark_ready(self, view_path_by_team: dict[str, str]) -> None:
        """Say that zkdash's first page is complete, and where its team views are."""
        _write_at_once(self._ready_file, view_path_by_team)

    def find_team_views(self) -> dict[str, str] | None:
        """Return the path of each team's view; None until zkdash is ready."""
        return json.loads(self._ready_file.read_bytes()) if self._ready_file.exists() else None

    def write_state(self, state: DemoState) -> None:
        _write_at_once(self._state_file, state)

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


def _write_at_once(file: Path, content: DemoState | Measurements | dict[str, str]) -> None:
    draft = file.with_suffix(".draft")
    draft.write_text(json.dumps(content, default=asdict), encoding="ascii")
    draft.replace(file)
