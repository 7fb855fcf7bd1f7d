"""Add, change, rename or remove a section that is saved in the browser. All of it goes through the one loader."""

from __future__ import annotations

import hashlib
import hmac
import os
import secrets
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from zkdash.common.selector_syntax import has_tag_syntax
from zkdash.common.words import describe_excess
from zkdash.config import SAVED_SECTIONS, Config, Origin, values
from zkdash.config.clusters import CLUSTER_PREFIX, group_by_ensemble
from zkdash.config.connection_strings import parse_connection_string
from zkdash.config.ini import ConfigProblem
from zkdash.config.named_files import LastValid, NamedFiles
from zkdash.config.pasted_servers import read_pasted_servers
from zkdash.config.rules import rule_options
from zkdash.config.saved import (
    FURTHER_KEYS_BY_KIND,
    KEYS_BY_KIND,
    RULE_PREFIXES,
    SECRET_KEYS,
    Part,
    Problems,
    Saved,
    Sections,
    Settings,
    format_file,
    format_section,
    parse_saved,
    read_saved,
    write_text,
)
from zkdash.config.text_files import MAX_FILE_BYTES

MAX_VALUE_LENGTH = 4000
_PLACEHOLDERS = {
    "auth": "USER:PASSWORD",
    "sasl": "USER:PASSWORD",
    "url": "URL",
    "secret": "SECRET",
    "heartbeat_url": "URL",
}
_RUN, _STAMP_KEY = secrets.token_hex(4), secrets.token_bytes(16)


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
    without_secrets = section_as_text(section, dict(sorted(settings.items()))).encode(errors="replace")
    of_everything = hmac.new(_STAMP_KEY, repr(sorted(settings.items())).encode(), "sha256")
    return f"{hashlib.sha256(without_secrets).hexdigest()}.{_RUN}.{of_everything.hexdigest()}"


def is_unchanged(config: Config, section: str, stamp: str) -> bool:
    """Return whether a saved section is as at the time of `stamp`. Across a restart, its secrets aren't compared."""
    current = stamp_of(config, section)
    without_secrets, _, rest = stamp.partition(".")
    if not current or rest.startswith(_RUN):
        return bool(current) and stamp == current
    return current.startswith(f"{without_secrets}.")


def section_as_text(section: str, settings: Settings) -> str:
    """Return the lines for a configuration file, with placeholders for secrets."""
    return format_section(section, {key: _PLACEHOLDERS.get(key, value) for key, value in settings.items() if value})


def try_edit(running: Config, *edits: Edit) -> Trial:
    """Check edits without saving them, also if saving is off. Raises Refused. This blocks.

    The other files aren't read, so edits that nobody has signalled are neither applied nor in the way.
    """
    trial = Trial(running, {})
    for edit in edits:
        next_trial = _try_one_edit(trial.config, edit)
        trial = replace(next_trial, warnings={**trial.warnings, **next_trial.warnings})
    return trial


def _try_one_edit(running: Config, edit: Edit) -> Trial:
    origin = _get_origin(running)
    if too_long := _find_too_long(running, edit.settings or {}):  # before anything parses it
        raise Refused(too_long)
    edit, paste_warnings = _read_pasted_servers(edit)
    edited = (edit.section, edit.old_section)
    saved = Saved(
        running.saved.path,
        _apply_edit(running, edit),
        parts=tuple(part for part in running.saved.parts if part.section and part.section not in edited),
        kept={section: error for section, error in running.saved.kept.items() if section not in edited},
    )
    config = _build(running, saved, dict(origin.named_files.last_valid))

    if problems := config.saved.problems.get(edit.section):
        raise Refused(_fit_to_form(edit.section, problems))
    for section, reason in config.saved.unused.items():
        if section not in running.saved.problems:
            raise Refused({"": f"[{section}] would stop working: {reason}"})

    known = set(map(_identify_warning, origin.warnings))
    new = [each for each in _get_origin(config).warnings if _identify_warning(each) not in known]
    return Trial(config, {**paste_warnings, **_fit_to_form(edit.section, _to_problems(new, edit.section))})


def _identify_warning(warning: ConfigProblem) -> tuple[str, str, str]:
    """The advice after a colon doesn't count: it may list the clusters, and so change with each of them."""
    return warning.section, warning.key, warning.allowed.partition(": ")[0]


def _find_too_long(running: Config, settings: Settings) -> Problems:
    """The limit is for new values. The loader takes longer ones, which an earlier form or a person has written."""
    longest = dict.fromkeys(settings, MAX_VALUE_LENGTH)
    longest["clusters"] = MAX_VALUE_LENGTH + sum(len(f"{cluster.name}, ") for cluster in running.clusters)
    return {
        key: describe_excess(len(value), longest[key]) for key, value in settings.items() if len(value) > longest[key]
    }


def _read_pasted_servers(edit: Edit) -> tuple[Edit, Problems]:
    """Keep only the servers and their path: another program's setting may have several lines, and a password.

    Also return the warning that the loader would have had about the rest.
    """
    if not edit.settings or not edit.settings.get("servers", "").strip():
        return edit, {}
    try:
        pasted = read_pasted_servers(edit.settings["servers"].strip())
        servers = ",".join(values.words(pasted.servers)) + pasted.path
        is_advice_lost = pasted.advice not in ("", parse_connection_string(servers).advice)
    except ValueError as error:
        raise Refused({"servers": str(error)}) from None
    settings = {**edit.settings, "servers": servers} | ({"tls": "yes"} if pasted.needs_tls else {})
    return replace(edit, settings=settings), {"servers": pasted.advice} if is_advice_lost else {}


def save_edit(running: Config, *edits: Edit) -> Config:
    """Write all edits or none, and return the configuration to apply. Raises Refused. This blocks."""
    saved = running.saved
    off_reason = next(filter(None, (_explain_why_off(saved, edit) for edit in edits)), "")
    if off_reason or saved.path is None:
        raise Refused({"": off_reason})
    _check_file_is_unchanged(saved.path, saved.parts)

    trial = try_edit(running, *edits)
    if trial.warnings and not all(edit.despite_warnings for edit in edits):
        raise Refused(trial.warnings, is_warning=True)

    text = format_file(_list_section_texts(saved, edits, trial.config.saved.sections))
    if len(text.encode(errors="replace")) > MAX_FILE_BYTES:
        raise Refused({"": f"nothing was saved, because {saved.path} would exceed {MAX_FILE_BYTES >> 20} MiB"})
    try:
        write_text(saved.path, text)
    except OSError as error:
        reason = (error.strerror or type(error).__name__).lower()
        raise Refused({"": f"nothing was saved, because {saved.path} can't be written: {reason}"}) from None

    last_valid = _get_origin(running).named_files.last_valid
    config = _build(running, parse_saved(saved.path, text, trial.config.saved.valid_sections), last_valid)
    last_valid[SAVED_SECTIONS] = config.saved.valid_sections
    return config


def _explain_why_off(saved: Saved, edit: Edit) -> str:
    if edit.settings is not None and edit.section.startswith(CLUSTER_PREFIX):
        return saved.cluster_off_reason
    if edit.settings is not None and edit.section.startswith(RULE_PREFIXES):
        return saved.rule_off_reason
    return saved.off_reason


def _list_section_texts(saved: Saved, edits: Sequence[Edit], sections: Sections) -> Iterator[str]:
    """Yield the file's sections after edits. Those that they don't change stay as they are, with their errors."""
    if not saved.parts:  # the file may have been deleted
        yield from (format_section(section, settings) for section, settings in sections.items())
        return

    edited_texts = {
        edit.old_section or edit.section: []
        if edit.settings is None
        else [format_section(edit.section, sections[edit.section])]
        for edit in edits
    }
    for part in saved.parts:
        if part.section in edited_texts:
            yield from edited_texts[part.section]
            edited_texts[part.section] = []
        elif sections.get(part.section) == saved.sections.get(part.section) or part.section in saved.faults:
            yield part.text
        elif part.section in sections:  # it follows the rename or the removal of a cluster
            yield format_section(part.section, sections[part.section])
    for texts in edited_texts.values():
        yield from texts


def _fit_to_form(section: str, problems: Problems) -> Problems:
    """Show the problems of options that the form lacks as those of the whole section."""
    fields = ("", "name", *KEYS_BY_KIND.get(section.partition(":")[0], ()))
    return dict((key, text) if key in fields else ("", f"{key}: {text}") for key, text in problems.items())


def _get_origin(config: Config) -> Origin:
    if config.origin is None:
        raise Refused({"": config.saved.off_reason})
    return config.origin


def _build(running: Config, saved: Saved, last_valid: LastValid) -> Config:
    origin = _get_origin(running)
    named_files = NamedFiles(last_valid, origin.named_files.contents)
    return origin.build_with(saved, named_files, running)


def _check_file_is_unchanged(path: Path, parts: tuple[Part, ...]) -> None:
    """Don't overwrite what somebody has written into the file, or may still repair."""
    if not os.path.lexists(path):
        return
    on_disk = read_saved(path)
    if on_disk.damage:
        raise Refused({"": f"nothing was saved, so that {path} can be repaired: {on_disk.damage}"})
    if on_disk.parts != parts:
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
    if old_section and not is_unchanged(running, old_section, edit.stamp):
        raise Refused({"": "it was changed or removed after you opened this form: open it again"})
    if edit.settings is None:
        remaining = {section: settings for section, settings in sections.items() if section != old_section}
        was_monitored = old_section.startswith(CLUSTER_PREFIX) and old_section not in running.saved.problems
        return (
            dict(_follow_removal(running, remaining, old_section.removeprefix(CLUSTER_PREFIX)))
            if was_monitored
            else remaining
        )

    if edit.section != old_section:
        _check_name_is_free(running, edit.section, old_section)
    typed = {**edit.settings, **_list_further_settings(running.saved, old_section)}
    settings = _complete_settings(typed, sections.get(old_section, {}))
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


def _list_further_settings(saved: Saved, section: str) -> Settings:
    """Return the valid options that somebody has added by hand, and that the form lacks."""
    keys = FURTHER_KEYS_BY_KIND.get(section.partition(":")[0], ())
    invalid = saved.problems.get(section, {})
    return {key: value for key, value in saved.sections.get(section, {}).items() if key in keys and key not in invalid}


def _complete_settings(typed: Settings, old: Settings) -> Settings:
    """Return the typed settings with the stored secrets that they leave out. Raises Refused."""
    settings = {key: value.strip() for key, value in typed.items()}
    kept = {key: old[key] for key in SECRET_KEYS if key in old and key not in typed}
    settings |= kept
    if kept and not _has_same_address(settings, old):
        again = "the address has changed, so enter this again, or remove it"
        raise Refused(dict.fromkeys(kept, again))
    return {key: value for key, value in settings.items() if value}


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
    """Yield the renamed cluster with its former name, and the saved receivers and rules that named it."""
    for section, settings in sections.items():
        selector = settings.get("clusters", "")
        if section == CLUSTER_PREFIX + name:
            former_names = dict.fromkeys([*values.words(settings.get("former_name", "")), old_name])
            yield section, {**settings, "former_name": ", ".join(each for each in former_names if each != name)}
        elif not has_tag_syntax(selector) and old_name in values.words(selector):
            names = [name if each == old_name else each for each in values.words(selector)]
            yield section, {**settings, "clusters": ", ".join(names)}


def list_names_of(config: Config, name: str) -> set[str]:
    """Return a cluster's name and its former names, by which other sections still select it."""
    return {name, *(former for cluster in config.clusters if cluster.name == name for former in cluster.former_names)}


def _follow_removal(running: Config, sections: Sections, name: str) -> Iterator[tuple[str, Settings]]:
    """Yield the sections without a removed cluster's name and rules, or a later cluster of its name would inherit them.

    Rules about its servers pass to another path of its ensemble, to which they have applied as well. A receiver keeps
    its last name, because it would get the alerts of all clusters without any.
    """
    removed_names = list_names_of(running, name)
    other_paths = [path for path in group_by_ensemble(running.clusters).get(name, ()) if path != name]
    keys_about_servers = {rule.key for rule in rule_options().values() if rule.is_about_servers}
    for section, settings in sections.items():
        selector = settings.get("clusters", "")
        names = [] if has_tag_syntax(selector) else values.words(selector)
        if removed_names.isdisjoint(names) or section in running.saved.faults:
            yield section, settings
            continue
        heirs = other_paths[:1] if keys_about_servers & settings.keys() else []
        remaining = [each for each in names if each not in removed_names]
        if all(each.startswith("!") for each in remaining):  # alone, exceptions would select all other clusters
            remaining = heirs
        if remaining:
            yield section, {**settings, "clusters": ", ".join(remaining)}
        elif not section.startswith(RULE_PREFIXES):
            yield section, settings
