"""Restore the files beside the database: they get what the backup had, without the access that was taken away since."""

from __future__ import annotations

import os
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from zkdash.access.passwords import looks_unfinished
from zkdash.access.restored_users import limit_users, list_unaudited, share_a_password
from zkdash.cli.backup_files import collect_files, find_file
from zkdash.cli.program import say
from zkdash.common import StartError
from zkdash.common.files import acting_as_owner_of, write_file
from zkdash.common.invisible import escape_invisible
from zkdash.config import people, saved
from zkdash.config.access import GRANT_PREFIX, User, format_users, parse_users
from zkdash.config.cleaning import Form, clean_value
from zkdash.config.sign_in_file import SIGN_IN_SUFFIX, Sections, SetupFiles, format_sections, parse_valid_sections
from zkdash.config.text_files import decode_text
from zkdash.store.backup import BackedUpFile, find_unused_name
from zkdash.store.lineage import Lineage

_KEEP_INVALID_BYTES = "surrogateescape"
type _Files = Mapping[Path, BackedUpFile]


@dataclass(frozen=True, slots=True)
class WrittenFile:
    path: Path
    kept_as: Path | None
    """The copy of the file that it has replaced; None if there was none."""


@dataclass(frozen=True, slots=True)
class RestoredFiles:
    written: Sequence[WrittenFile] = ()
    removed_users: Collection[str] = ()
    """Those of the backup who stay out."""


def restore_files(backed_up: Sequence[BackedUpFile], files: SetupFiles, lineage: Lineage) -> RestoredFiles:
    """Write the files, and say what happens to them and to the users. Raises StartError."""
    old = _find_by_path(backed_up, files)
    current = _find_by_path(collect_files(files, Path.exists), files)
    later = _find_later_files(old, current, files, lineage)

    texts = {path: _get_text(file) for path, file in old.items()}
    if files.saved in current:
        texts.setdefault(files.saved, saved.format_file([]))
    if all(path in current for path in (files.certificate, files.key)) and files.key.is_symlink():
        texts.pop(files.certificate, None)  # another program renews them, and may use them too
        texts.pop(files.key, None)
    if files.sign_in in old:
        texts[files.sign_in] = _choose_sign_in_text(old[files.sign_in], later.get(files.sign_in), files)
    backed_up_users, users = _parse_users(old.get(files.users)), _choose_users(old, later, files, lineage)
    if users != backed_up_users:
        texts[files.users] = format_users(users, _read_as_loader(old[files.users]))

    written = [
        _write(path, texts[path], old.get(path), current.get(path))
        for path in files.in_use
        if path in texts and (path not in current or texts[path] != _get_text(current[path]))
    ]
    if files.users in old:
        is_verified = lineage.is_same or bool(_parse_users(later.get(files.users)))
        _report_users(backed_up_users, users, _parse_users(current.get(files.users)), is_verified=is_verified)
    _list_users(
        f"Only {files.users.name} shows changes to these users, and the audit log doesn't",
        list_unaudited(backed_up_users, users, lineage),
        "If that file was cut off or an old copy, don't start zkdash yet: undo this restore, delete the file, "
        "and restore again.",
    )
    if files.sign_in in current and files.sign_in not in old:
        say("Sign-in stays on, although it was off at the time of the backup.")
    return RestoredFiles(written, {user.name for user in backed_up_users} - {user.name for user in users})


def _find_by_path(found: Sequence[BackedUpFile], files: SetupFiles) -> _Files:
    """The files are called after their database, which may have had another name."""
    stem = files.saved.name.removesuffix(saved.SAVED_SUFFIX)
    return {path: file for path in files.in_use if (file := find_file(found, path.name.removeprefix(stem)))}


def _find_later_files(old: _Files, current: _Files, files: SetupFiles, lineage: Lineage) -> _Files:
    """Return the current files that may show what was taken away: those of another installation say nothing."""
    has_same_key = files.key in old and files.key in current and old[files.key].content == current[files.key].content
    has_same_users = share_a_password(_parse_users(old.get(files.users)), _parse_users(current.get(files.users)))
    if not (lineage.is_same or has_same_key or has_same_users):
        return {}
    return {path: file for path, file in current.items() if path in old and file.modified_ns >= old[path].modified_ns}


def _choose_sign_in_text(old: BackedUpFile, later: BackedUpFile | None, files: SetupFiles) -> str:
    """A new grant may deny something, and a changed one may allow less. So the grants stay as they are."""
    backed_up = _parse_sections(old)
    if not backed_up:
        return _get_text(old)

    grants = _select_grants(_parse_sections(later) or backed_up)
    sections = {name: dict(settings) for name, settings in backed_up.items() if not name.startswith(GRANT_PREFIX)}
    old_stem, stem = (name.removesuffix(SIGN_IN_SUFFIX) for name in (old.name, files.sign_in.name))
    named_files = (("access", "users_file", files.users), ("web", "cert", files.certificate), ("web", "key", files.key))
    for section, key, path in named_files:
        name = clean_value(sections[section].get(key, ""), Form.WORD)[0]
        if name != path.name and name == old_stem + path.name.removeprefix(stem):
            sections[section][key] = path.name
    return _get_text(old) if sections | grants == backed_up else format_sections(sections | grants)


def _select_grants(sections: Sections) -> Sections:
    return {name: settings for name, settings in sections.items() if name.startswith(GRANT_PREFIX)}


def _choose_users(old: _Files, later: _Files, files: SetupFiles, lineage: Lineage) -> list[User]:
    text, backed_up = _read_as_loader(old.get(files.users)), _parse_users(old.get(files.users))
    is_cut_off = looks_unfinished(_read_as_loader(later.get(files.users)), text)
    current = [] if is_cut_off else _parse_users(later.get(files.users))

    # Since the backup, zkdash setup may have turned the admins whom its grant named into a group.
    old_sections = _parse_sections(old.get(files.sign_in))
    admins = set(people.list_named_admins(old_sections))
    admins -= set(people.list_named_admins(_parse_sections(later.get(files.sign_in)) or old_sections))
    with_roles = [people.with_role(user, "admin") if user.name in admins and current else user for user in backed_up]

    return limit_users(with_roles, {user.name: user for user in current}, lineage)


def _write(path: Path, text: str, old: BackedUpFile | None, current: BackedUpFile | None) -> WrittenFile:
    kept_as = None
    try:
        with acting_as_owner_of(path.parent):
            if current:
                kept_as = find_unused_name(path, "replaced")
                write_file(kept_as, _get_text(current), errors=_KEEP_INVALID_BYTES)
            elif path.is_symlink():
                path.rename(find_unused_name(path, "damaged"))
            write_file(path, text, errors=_KEEP_INVALID_BYTES)
            if old and text == _get_text(old):
                with suppress(PermissionError):  # so that it says nothing about the users of a later backup
                    os.utime(path, ns=(old.modified_ns, old.modified_ns))
    except OSError as error:
        raise StartError(
            f"can't restore {path}: {error.strerror or error}. Correct that, and run this command again"
        ) from None
    say(f"Restored {path}. The replaced file is kept as {kept_as.name}." if kept_as else f"Restored {path}.")
    return WrittenFile(path, kept_as)


def _report_users(
    backed_up: Sequence[User], users: Sequence[User], replaced: Sequence[User], *, is_verified: bool
) -> None:
    restored = {user.name: user for user in users}
    names_in_backup = {user.name for user in backed_up}
    kept = [(user, restored[user.name]) for user in backed_up if user.name in restored]
    replaced_hashes = {user.hash for user in replaced}
    returned = [old.name for old, new in kept if old.hash == new.hash and old.hash not in replaced_hashes]
    regrouped = [old.name for old, new in kept if set(old.groups) != set(new.groups)]
    with_new_password = {old.name for old, new in kept if old.hash != new.hash}
    locked_out = {name for name in with_new_password if restored[name].hash not in replaced_hashes}
    added_since = {user.name for user in replaced} - names_in_backup

    advice = "" if is_verified else "If one has left since, run zkdash user remove NAME."
    _list_users("These users can sign in as they did at the time of the backup", returned, advice)
    _list_users("Removed after the backup, and still removed", names_in_backup - restored.keys())
    _list_users("These users keep the role or the groups that they got after the backup", regrouped)
    _list_users("These users keep the password that they got after the backup", with_new_password - locked_out)
    _list_users(
        "These users need a new password, because they got one after the backup, and it's lost",
        locked_out,
        "Run zkdash user password NAME.",
    )
    _list_users("These users aren't in the backup, and can no longer sign in", added_since)


def _list_users(heading: str, names: Collection[str], advice: str = "") -> None:
    if names:
        say(f"{heading}: {escape_invisible(', '.join(sorted(names)))}. {advice}".rstrip())


def _get_text(file: BackedUpFile) -> str:
    return file.content.decode(errors=_KEEP_INVALID_BYTES)


def _read_as_loader(file: BackedUpFile | None) -> str:
    """Return "" if it's missing, or isn't text."""
    try:
        return decode_text(file.content) if file else ""
    except ValueError:
        return ""


def _parse_sections(file: BackedUpFile | None) -> Sections:
    return parse_valid_sections(_read_as_loader(file))


def _parse_users(file: BackedUpFile | None) -> list[User]:
    """Return nobody if it's missing or damaged."""
    try:
        return list(parse_users(_read_as_loader(file)))
    except ValueError:
        return []
