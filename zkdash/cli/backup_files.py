"""What a backup has besides the database: the saved clusters and receivers, and the files of `zkdash setup`."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from pathlib import Path

from zkdash.cli.program import say
from zkdash.common import StartError
from zkdash.common.files import acting_as_owner_of
from zkdash.common.invisible import escape_invisible
from zkdash.config.ini import Document
from zkdash.config.saved import HEARTBEAT_SECTION, SAVED_SUFFIX, parse_saved, read_saved
from zkdash.config.saving import section_as_text
from zkdash.config.sign_in_file import SetupFiles
from zkdash.config.text_files import detect_encoding
from zkdash.store.backup import BackedUpFile


def collect_files(files: SetupFiles, exists: Callable[[Path], bool] = os.path.lexists) -> list[BackedUpFile]:
    """Read those that exist. Raises StartError, because a backup without one of them would look whole.

    `Path.exists` is also false for a symbolic link into a directory that this user may not enter.
    """
    try:
        with acting_as_owner_of(files.saved.parent):  # so that root follows nobody's symbolic link
            existing = filter(exists, files.in_use)
            return [BackedUpFile(path.name, path.stat().st_mtime_ns, path.read_bytes()) for path in existing]
    except OSError as error:
        raise StartError(
            f"can't read {error.filename}: {error.strerror}. Run this as zkdash's user, with the groups that it has"
        ) from None


def find_file(backed_up: Sequence[BackedUpFile], suffix: str) -> BackedUpFile | None:
    return next((file for file in backed_up if file.name.endswith(suffix)), None)


def check_saved_sections_are_configured(backed_up: Sequence[BackedUpFile], local: Path | None, own: Document) -> None:
    """Raise StartError if replicas on PostgreSQL would lack a saved cluster, receiver, rule or heartbeat."""
    if (own.section("web").get("save_in_browser") or "").lower() == "no":
        return
    if file := find_file(backed_up, SAVED_SUFFIX):
        sections = parse_saved(
            Path(file.name), file.content.decode(detect_encoding(file.content), "replace"), {}
        ).sections
    else:
        sections = read_saved(local).sections if local else {}

    configured = set(own.values)
    if not any(key.startswith("heartbeat_url") and url for key, url in own.values.get(HEARTBEAT_SECTION, {}).items()):
        configured.discard(HEARTBEAT_SECTION)  # that section has other options, too
    missing = [section_as_text(name, settings) for name, settings in sections.items() if name not in configured]
    if missing:
        say("\n".join(map(escape_invisible, "\n".join(missing).split("\n"))))
        raise StartError(
            "nothing was restored, because replicas don't share what was saved in the browser. Add the sections above "
            f"to your configuration, with their secrets from the file *{SAVED_SUFFIX} beside the SQLite database, "
            "and run this command again"
        )
