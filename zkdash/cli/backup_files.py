"""What a backup has besides the database: the saved clusters and receivers, and the files of `zkdash setup`."""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from zkdash.cli.program import say
from zkdash.common import StartError
from zkdash.common.files import acting_as_owner_of, write_file
from zkdash.common.invisible import escape_invisible
from zkdash.config.access import parse_users
from zkdash.config.ini import Document
from zkdash.config.people import load_users
from zkdash.config.saved import SAVED_SUFFIX, parse_saved, read_saved
from zkdash.config.saving import section_as_text
from zkdash.config.sign_in_file import SIGN_IN_SUFFIX, SetupFiles
from zkdash.store.backup import BackedUpFile, find_unused_name

_KEEP_INVALID_BYTES = "surrogateescape"


def collect_files(files: SetupFiles) -> list[BackedUpFile]:
    """Read those that exist. Raises StartError, because a backup without one of them would look whole."""
    try:
        with acting_as_owner_of(files.saved.parent):  # so that root follows nobody's symbolic link
            existing = filter(Path.exists, files.in_use)
            return [BackedUpFile(path.name, path.stat().st_mtime_ns, path.read_bytes()) for path in existing]
    except OSError as error:
        raise StartError(f"can't back up {error.filename}: {error.strerror}. Run this as zkdash's user") from None


def restore_files(backed_up: Sequence[BackedUpFile], files: SetupFiles) -> list[Path]:
    """Put the files beside a restored database, and say what happens to each. Return those that were written."""
    written = []
    names_before = _list_users(files.users)
    stem = files.saved.name.removesuffix(SAVED_SUFFIX)
    try:
        with acting_as_owner_of(files.saved.parent):
            for path in files.in_use:
                file = _find_file(backed_up, path.name.removeprefix(stem))
                if file and _restore_file(file, path, _adapt_text(file, files)):
                    written.append(path)
    except OSError as error:
        raise StartError(
            f"the database is restored, but not all files in {files.saved.parent}: {error.strerror or error}. "
            "Correct that, and run this command again"
        ) from None

    if users_file := _find_file(backed_up, ".users"):
        _report_users(users_file, files.users, names_before)
    return written


def _list_users(path: Path) -> set[str]:
    with suppress(StartError):  # zkdash names the damage when it starts
        return set(load_users(path))
    return set()


def _report_users(backed_up: BackedUpFile, path: Path, names_before: set[str]) -> None:
    names = _list_users(path)
    if added := escape_invisible(", ".join(sorted(names - names_before))):
        say(f"These users can now sign in: {added}. If one has left, run zkdash user remove NAME.")
    with suppress(ValueError):
        names_in_backup = {user.name for user in parse_users(backed_up.content.decode(errors="replace"))}
        if left_out := escape_invisible(", ".join(sorted(names_in_backup - names))):
            say(f"These users of the backup can't sign in: {left_out}.")


def _find_file(backed_up: Sequence[BackedUpFile], suffix: str) -> BackedUpFile | None:
    return next((file for file in backed_up if file.name.endswith(suffix)), None)


def _adapt_text(file: BackedUpFile, files: SetupFiles) -> str:
    """The sign-in file names the others, which are called after the database."""
    text = file.content.decode(errors=_KEEP_INVALID_BYTES)
    if file.name.endswith(SIGN_IN_SUFFIX):
        old_stem, stem = (name.removesuffix(SIGN_IN_SUFFIX) for name in (file.name, files.sign_in.name))
        for path in (files.users, files.certificate, files.key):
            text = text.replace(f"= {old_stem}{path.name.removeprefix(stem)}\n", f"= {path.name}\n")
    return text


def _restore_file(file: BackedUpFile, path: Path, text: str) -> bool:
    """Return whether it was written. A newer file stays, or a removed user or an old password would return."""
    kept_as = None
    if path.exists():
        current_text = path.read_bytes().decode(errors=_KEEP_INVALID_BYTES)
        if current_text == text:
            return False
        if path.stat().st_mtime_ns >= file.modified_ns and not _has_nothing_saved(path):
            copy = path.with_name(f"{path.name}.from-backup")
            write_file(copy, text, errors=_KEEP_INVALID_BYTES)
            say(f"Kept {path}, which is newer than the backup. To go back, replace it with {copy.name}.")
            return False
        kept_as = find_unused_name(path, "replaced")
        write_file(kept_as, current_text, errors=_KEEP_INVALID_BYTES)

    write_file(path, text, errors=_KEEP_INVALID_BYTES)
    with suppress(PermissionError):
        os.utime(path, ns=(file.modified_ns, file.modified_ns))  # so that a later backup counts as newer
    say(f"Restored {path}. The replaced one is kept as {kept_as.name}." if kept_as else f"Restored {path}.")
    return True


def _has_nothing_saved(path: Path) -> bool:
    """Whether it's a file for clusters and receivers without any, as `zkdash setup` leaves it on a new machine."""
    return path.name.endswith(SAVED_SUFFIX) and not read_saved(path).sections


def check_saved_sections_are_configured(backed_up: Sequence[BackedUpFile], local: Path | None, own: Document) -> None:
    """Raise StartError if replicas on PostgreSQL would lack a saved cluster or receiver."""
    if (own.section("web").get("save_in_browser") or "").lower() == "no":
        return
    if file := _find_file(backed_up, SAVED_SUFFIX):
        sections = parse_saved(Path(file.name), file.content.decode(errors="replace"), {}).sections
    else:
        sections = read_saved(local).sections if local else {}

    missing = [
        section_as_text(section, settings) for section, settings in sections.items() if section not in own.values
    ]
    if missing:
        say("\n".join(map(escape_invisible, "\n".join(missing).split("\n"))))
        raise StartError(
            "nothing was restored, because replicas don't share what was saved in the browser. Add the sections above "
            f"to your configuration, with their secrets from the file *{SAVED_SUFFIX} beside the SQLite database, "
            "and run this command again"
        )
