"""Add, change, rename or remove a section that is saved in the browser. All of it goes through the one loader."""

from __future__ import annotations

import hmac
import os
import re
import secrets
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from zkdash.common.selector_syntax import has_tag_syntax
from zkdash.config import SAVED_SECTIONS, Config, Origin, values
from zkdash.config.cleaning import Form, clean_value
from zkdash.config.clusters import CLUSTER_PREFIX
from zkdash.config.connection_strings import parse_connection_string
from zkdash.config.ini import ConfigProblem
from zkdash.config.named_files import LastValid, NamedFiles
from zkdash.config.saved import (
    SECRET_KEYS,
    Problems,
    Saved,
    Sections,
    Settings,
    format_file,
    format_section,
    read_saved,
    write_sections,
)
from zkdash.config.text_files import MAX_FILE_BYTES

_PLACEHOLDERS = {"auth": "USER:PASSWORD", "sasl": "USER:PASSWORD", "url": "URL", "secret": "SECRET"}
_FURTHER_SETTING = re.compile(r"\n\s*[\w.-]+\s*=")
_STAMP_KEY = secrets.token_bytes(16)


@dataclass(frozen=True, slots=True)
class Edit:
    """A new `section`, or a change of `old_section`, which had `stamp` when its form was opened.

    If `settings` is None, the section is removed. Secrets keep their values if they are left out; an
    empty value removes any option.
    """

    section: str
    settings: Settings | None = field(repr=False)
    old_section: str = ""
    stamp: str = ""
    despite_warnings: bool = False


class Refused(Exception):
    """An edit wasn't saved. If `is_warning`, it can be saved anyway."""

    def __init__(self, problems: Problems, *, is_warning: bool = False) -> None:
        super().__init__("the edit was refused")
        self.problems = problems
        self.is_warning = is_warning


@dataclass(frozen=True, slots=True)
class Trial:
    """The configuration after an edit, and its new warnings."""

    config: Config
    warnings: Problems


def stamp_of(config: Config, section: str) -> str:
    """Return a text that changes with a saved section, and reveals no secret; "" if there is no such section."""
    settings = config.saved.sections.get(section)
    if settings is None:
        return ""
    return hmac.new(_STAMP_KEY, repr(sorted(settings.items())).encode(), "sha256").hexdigest()


def section_as_text(section: str, settings: Settings) -> str:
    """Return the lines for a configuration file, with placeholders for secrets."""
    return format_section(section, {key: _PLACEHOLDERS.get(key, value) for key, value in settings.items() if value})


def try_edit(running: Config, edit: Edit) -> Trial:
    """Check an edit without saving it, also if saving is off. Raises Refused. This blocks.

    The other files aren't read, so edits that nobody has signalled are neither applied nor in the way.
    """
    origin = _get_origin(running)
    config = _build(running, _apply_edit(running, edit), dict(origin.named_files.last_valid))

    if problems := config.saved.problems.get(edit.section):
        raise Refused(problems)
    for section, reason in config.saved.unused.items():
        if section not in running.saved.problems:
            raise Refused({"": f"[{section}] would stop working: {reason}"})

    known = {(each.section, each.key, each.allowed) for each in origin.warnings}
    new = [each for each in _get_origin(config).warnings if (each.section, each.key, each.allowed) not in known]
    return Trial(config, _to_problems(new, edit.section))


def save_edit(running: Config, edit: Edit) -> Config:
    """Write the file, and return the configuration to apply. Raises Refused. This blocks."""
    saved = running.saved
    is_new_or_changed_cluster = edit.section.startswith(CLUSTER_PREFIX) and edit.settings is not None
    off_reason = saved.cluster_off_reason if is_new_or_changed_cluster else saved.off_reason
    if off_reason or saved.path is None:
        raise Refused({"": off_reason})
    _check_file_is_unchanged(saved.path, saved.sections)

    trial = try_edit(running, edit)
    if trial.warnings and not edit.despite_warnings:
        raise Refused(trial.warnings, is_warning=True)

    sections = trial.config.saved.sections
    if len(format_file(sections).encode()) > MAX_FILE_BYTES:
        raise Refused({"": f"nothing was saved, because {saved.path} would exceed {MAX_FILE_BYTES >> 20} MiB"})
    try:
        write_sections(saved.path, sections)
    except OSError as error:
        reason = (error.strerror or type(error).__name__).lower()
        raise Refused({"": f"nothing was saved, because {saved.path} can't be written: {reason}"}) from None

    last_valid = _get_origin(running).named_files.last_valid
    last_valid[SAVED_SECTIONS] = sections
    return _build(running, sections, last_valid)


def _get_origin(config: Config) -> Origin:
    if config.origin is None:
        raise Refused({"": config.saved.off_reason})
    return config.origin


def _build(running: Config, sections: Sections, last_valid: LastValid) -> Config:
    origin = _get_origin(running)
    named_files = NamedFiles(last_valid, origin.named_files.contents)
    return origin.build_with(Saved(running.saved.path, sections), named_files, running)


def _check_file_is_unchanged(path: Path, sections: Sections) -> None:
    """Don't overwrite what somebody has written into the file, or may still repair."""
    if not os.path.lexists(path):
        return
    on_disk = read_saved(path)
    if on_disk.damage:
        raise Refused({"": f"nothing was saved, so that {path} can be repaired: {on_disk.damage}"})
    if on_disk.sections != sections:
        raise Refused({"": f"nothing was saved, because {path} was edited: reload the configuration, and try again"})


def _to_problems(warnings: list[ConfigProblem], section: str) -> Problems:
    texts_by_key: dict[str, list[str]] = {}
    for warning in warnings:
        if warning.section == section:
            texts_by_key.setdefault(warning.key, []).append(warning.allowed)
        else:
            texts_by_key.setdefault("", []).append(f"{warning.option}: {warning.allowed}")
    return {key: "; ".join(dict.fromkeys(texts)) for key, texts in texts_by_key.items()}


# The sections after an edit


def _apply_edit(running: Config, edit: Edit) -> Sections:
    """Raises Refused."""
    sections = running.saved.sections
    old_section = edit.old_section or (edit.section if edit.settings is None else "")
    if old_section and (old_section not in sections or edit.stamp != stamp_of(running, old_section)):
        raise Refused({"": "it was changed or removed after you opened this form: open it again"})
    if edit.settings is None:
        return {section: settings for section, settings in sections.items() if section != old_section}

    if edit.section != old_section:
        _check_name_is_free(running, edit.section, old_section)
    settings = _complete_settings(edit.settings, sections.get(old_section, {}))
    if not old_section:
        return {**sections, edit.section: settings}

    changed = dict((edit.section, settings) if each[0] == old_section else each for each in sections.items())
    was_monitored = old_section.startswith(CLUSTER_PREFIX) and old_section not in running.saved.taken
    if was_monitored and edit.section != old_section:
        old_name, name = old_section.removeprefix(CLUSTER_PREFIX), edit.section.removeprefix(CLUSTER_PREFIX)
        changed.update(_follow_rename(changed, old_name, name))
    return changed


def _check_name_is_free(running: Config, section: str, old_section: str) -> None:
    if section in running.saved.sections:
        raise Refused({"name": "this name is in use: choose another one"})
    for cluster in running.clusters:
        if section == CLUSTER_PREFIX + cluster.name:
            raise Refused({"name": "a cluster with this name already exists: choose another one"})
        if cluster.section != old_section and section in (CLUSTER_PREFIX + name for name in cluster.former_names):
            raise Refused({"name": f"this is a former name of {cluster.name}: choose another one"})


def _complete_settings(typed: Settings, old: Settings) -> Settings:
    """Return the typed settings with the stored secrets that they leave out. Raises Refused."""
    settings = {key: value.strip() for key, value in typed.items()}
    if settings.get("servers"):
        settings |= _read_pasted_servers(settings["servers"])

    kept = {key: old[key] for key in SECRET_KEYS if key in old and key not in typed}
    settings |= kept
    if kept and not _has_same_address(settings, old):
        again = "the address has changed, so enter this again, or remove it"
        raise Refused(dict.fromkeys(kept, again))
    return {key: value for key, value in settings.items() if value}


def _read_pasted_servers(text: str) -> dict[str, str]:
    """Keep only the servers and their path. Another program's setting may have several lines, and a password."""
    if "<host" not in text and _FURTHER_SETTING.search(text):
        raise Refused({"servers": "these are several settings: paste only the one with the servers"})
    try:
        connection = parse_connection_string(clean_value(text, Form.SERVERS)[0])
        values.servers(connection.servers)
    except ValueError as error:
        raise Refused({"servers": str(error)}) from None
    settings = {"servers": ",".join(values.words(connection.servers)) + connection.path}
    return settings | ({"tls": "yes"} if connection.needs_tls else {})


def _has_same_address(new: Settings, old: Settings) -> bool:
    """Return whether a secret would only go where it went before, and no less encrypted."""
    if new.get("url") != old.get("url"):
        return False
    if "servers" not in old:
        return "servers" not in new
    try:
        keeps_tls = values.yes_no(new.get("tls") or "no") or not values.yes_no(old.get("tls") or "no")
        return keeps_tls and _parse_servers(new) <= _parse_servers(old)
    except ValueError:
        return False


def _parse_servers(settings: Settings) -> set[tuple[str, int]]:
    return set(values.servers(parse_connection_string(settings.get("servers", "")).servers))


def _follow_rename(sections: Sections, old_name: str, name: str) -> Iterator[tuple[str, Settings]]:
    """Yield the renamed cluster with its former name, and the saved receivers that named it."""
    for section, settings in sections.items():
        selector = settings.get("clusters", "")
        if section == CLUSTER_PREFIX + name:
            former_names = dict.fromkeys([*values.words(settings.get("former_name", "")), old_name])
            yield section, {**settings, "former_name": ", ".join(each for each in former_names if each != name)}
        elif not has_tag_syntax(selector) and old_name in values.words(selector):
            names = [name if each == old_name else each for each in values.words(selector)]
            yield section, {**settings, "clusters": ", ".join(names)}
