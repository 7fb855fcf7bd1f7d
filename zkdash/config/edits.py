"""Notice that somebody has edited the configuration file, and check the edit without applying it."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

from zkdash.common.log import get_logger
from zkdash.common.services import Service
from zkdash.common.tasks import Work
from zkdash.config import FILE_POLL_INTERVAL_S, Config, Origin
from zkdash.config.ini import ConfigError
from zkdash.config.kubernetes import FixedListing
from zkdash.config.sign_in_file import is_restart_due
from zkdash.config.text_files import file_text

L = get_logger(__name__)
RECHECK_INTERVAL_S = 10.0
"""How often an invalid edit is checked again. It may only lack a file that it names."""

Texts = Mapping[Path, str | None]


@dataclass(frozen=True, slots=True)
class Edit:
    """The texts of the main files, None for an unreadable one. Without `errors`, a reload would apply them."""

    texts: Texts
    errors: str


class ConfigEdits(Service):
    """Calls `announce` when an edit appears, changes or is undone, and when `zkdash setup` has run."""

    def __init__(self, config: Callable[[], Config], announce: Callable[[], None]) -> None:
        self._config = config
        self._announce = announce
        self._edit: Edit | None = None
        self._texts_at_last_check: Texts = {}
        self._recheck_at = 0.0
        self.is_restart_due_for_sign_in = False

    @property
    def pending(self) -> Edit | None:
        """The edit that zkdash isn't running yet."""
        origin = self._config().origin
        return self._edit if origin and self._edit and self._edit.texts != origin.main_texts else None

    def background(self) -> Iterable[Work]:
        yield self._check_regularly

    async def _check_regularly(self) -> None:
        while True:
            await asyncio.sleep(FILE_POLL_INTERVAL_S)
            await self.check()
            await self.check_for_setup()

    async def check_for_setup(self) -> None:
        config = self._config()
        is_due = await asyncio.to_thread(is_restart_due, config.store.url, config.access)
        if is_due != self.is_restart_due_for_sign_in:
            self.is_restart_due_for_sign_in = is_due
            self._announce()

    async def check(self) -> None:
        """Check the files if they are the same as at the last call, so that half-written ones are left alone."""
        config = self._config()
        origin = config.origin
        if origin is None or not origin.main_texts:
            return
        texts = await asyncio.to_thread(lambda: {path: _read_if_possible(path) for path in origin.main_texts})
        is_settled = texts == self._texts_at_last_check
        self._texts_at_last_check = texts
        if not is_settled or self._was_checked(texts):
            return

        shown = self.pending
        if texts == origin.main_texts:
            self._edit = None
        else:
            self._edit = Edit(texts, await asyncio.to_thread(_find_errors, config, origin))
            self._recheck_at = time.monotonic() + RECHECK_INTERVAL_S
        if self.pending != shown:
            self._announce()

    def _was_checked(self, texts: Texts) -> bool:
        if self._edit is None or self._edit.texts != texts:
            return False
        return not self._edit.errors or time.monotonic() < self._recheck_at


def _read_if_possible(path: Path) -> str | None:
    try:
        return file_text(path)
    except ValueError:
        return None


def _find_errors(running: Config, origin: Origin) -> str:
    """Load the configuration as a reload would, but with copies of all that a reload remembers. This blocks."""
    try:
        origin.load_again(
            dns={cluster.srv: cluster.servers for cluster in running.clusters if cluster.srv},
            kubernetes=FixedListing(running.kubernetes),
            last_valid=dict(origin.named_files.last_valid),
        )
    except ConfigError as error:
        return str(error)
    except Exception as error:  # its text may contain a secret
        L.exception("The changed configuration can't be checked.")
        return f"zkdash couldn't check the file ({type(error).__name__}). Its log has the details."
    return ""
