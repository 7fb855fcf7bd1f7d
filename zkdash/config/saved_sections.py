"""Add the sections that were saved in the browser to the configuration. None of them can make it invalid."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from zkdash.common.log import get_logger
from zkdash.config import values
from zkdash.config.clusters import CLUSTER_PREFIX, DEFAULTS, KUBERNETES, SAVED
from zkdash.config.connection_strings import parse_connection_string
from zkdash.config.ini import ConfigError, ConfigProblem, Document, add_section
from zkdash.config.people import has_role_grants
from zkdash.config.saved import (
    HEARTBEAT_SECTION,
    SAVED_SUFFIX,
    Part,
    Problems,
    Saved,
    Sections,
    find_forbidden,
    find_own_file,
    read_saved,
)
from zkdash.config.sections import find_forms
from zkdash.config.sign_in_file import is_restart_due

if TYPE_CHECKING:
    from zkdash.config import Config

L = get_logger(__name__)
_NOT_INHERITED = {
    "auth": "",
    "sasl": "",
    "observer_sasl": "",
    "cert": "",
    "key": "",
    "tls": "no",
    "record": "",
    "observer": "no",
    "observer_tls": "no",
}
"""The values of a saved cluster in place of those in [zookeeper]: it gets no credentials, and what its form shows."""


def find_saved(document: Document, environ: Mapping[str, str], previous: Sections | None) -> Saved:
    """Read the file that belongs to a document's database. `previous` was valid at the last load."""
    path = find_own_file(document.section("store").get("url") or "", environ, SAVED_SUFFIX)
    if path is None or (document.section("web").get("save_in_browser") or "").lower() == "no":
        return Saved(path)
    return read_saved(path, previous)


def add_saved_sections(document: Document, sections: Sections) -> None:
    for section, settings in sections.items():
        if section == HEARTBEAT_SECTION:  # the other options of the files stay
            document.override(section, "heartbeat_url", settings["heartbeat_url"], source=SAVED.file)
        else:
            add_section(document, section, settings, SAVED, find_forms)
        if section.startswith(CLUSTER_PREFIX):
            _stop_inheritance(document, section)


def _stop_inheritance(document: Document, section: str) -> None:
    settings = document.values[section]
    for key, value in _NOT_INHERITED.items():
        if document.has(DEFAULTS, key) or document.has(DEFAULTS, f"{key}_file"):
            settings.setdefault(key, value)

    admin_urls = document.section(DEFAULTS).get("admin")
    if admin_urls and "{host}" not in admin_urls:  # those of other servers
        settings.setdefault("admin", "off")
    with contextlib.suppress(ValueError):  # the loader reports it
        if not settings.get("path") and not parse_connection_string(settings["servers"] or "").path:
            settings["path"] = "/"


def build_with_saved(saved: Saved, build: Callable[[Sections], Config], environ: Mapping[str, str]) -> Config:
    """Return the configuration with all usable sections. Raises ConfigError only for errors in the other files."""
    try:
        own_config = build({})
    except ConfigError as error:
        raise ConfigError(tuple(_explain_reference(each, saved) for each in error.errors), error.includes) from None

    taken = dict(_find_taken_names(own_config, saved.sections))
    saved = replace(saved, taken=frozenset(taken))
    config, problems = _add_usable_sections(own_config, saved, build)
    if kept := _find_invalid_edits(saved, problems):
        previous_sections = {section: saved.previous[section] for section in kept}
        saved = replace(saved, sections={**saved.sections, **previous_sections}, kept={**saved.kept, **kept})
        config, problems = _add_usable_sections(own_config, saved, build)

    off_reason = _explain_why_off(own_config, saved, environ)
    saved = replace(
        saved,
        problems=taken | problems,
        off_reason=off_reason,
        cluster_off_reason=off_reason or _explain_why_no_clusters(own_config),
        rule_off_reason=off_reason or _explain_why_no_rules(own_config),
    )
    warnings = (*config.warnings, *saved.describe_trouble(), *saved.describe_taken(), *_warn_of_file(own_config, saved))
    return replace(config, saved=saved, warnings=warnings)


def _add_usable_sections(
    own_config: Config, saved: Saved, build: Callable[[Sections], Config]
) -> tuple[Config, dict[str, Problems]]:
    """Also return the problems of the other sections, with their lines if they are in the file."""
    part_by_section = {part.section: part for part in saved.parts if part.section not in saved.kept}
    usable = _UsableSections(own_config, build)
    syntax_errors: dict[str, Problems] = {}
    candidates = []
    for section, settings in saved.sections.items():
        part = part_by_section.get(section)
        if section in saved.taken:
            continue
        if part and part.syntax_error:
            syntax_errors[section] = {"": part.syntax_error}
        elif forbidden := find_forbidden(section, settings):
            usable.problems[section] = forbidden
        else:
            candidates.append((section, settings))
    usable.add(candidates)

    problems = {section: _add_lines(each, part_by_section.get(section)) for section, each in usable.problems.items()}
    return usable.config, syntax_errors | problems


def _add_lines(problems: Problems, part: Part | None) -> Problems:
    if part is None:
        return problems
    return {key: f"line {part.line_by_key.get(key, part.line_by_key[''])}: {text}" for key, text in problems.items()}


def _find_invalid_edits(saved: Saved, problems: Mapping[str, Problems]) -> dict[str, str]:
    """Return the error of each section that was in use until somebody edited it in the file."""
    edited = [
        part.section
        for part in saved.parts
        if part.section in saved.previous and (part.syntax_error or part.settings != saved.previous[part.section])
    ]
    return {section: next(iter(problems[section].values())) for section in edited if section in problems}


class _UsableSections:
    """Collects the sections that the loader accepts together, and the problems of the others."""

    def __init__(self, config: Config, build: Callable[[Sections], Config]) -> None:
        self.config = config
        self.problems: dict[str, Problems] = {}
        self._build = build
        self._accepted: dict[str, Mapping[str, str]] = {}

    def add(self, sections: Sequence[tuple[str, Mapping[str, str]]]) -> None:
        """Add all at once, or else those without errors, so that an invalid section takes no other with it."""
        if not sections:
            return
        try:
            self.config = self._build(self._accepted | dict(sections))
        except Exception as error:
            errors = error.errors if isinstance(error, ConfigError) else ()
            if invalid := {each.section for each in errors} & dict(sections).keys():
                for section in sorted(invalid):
                    self.problems[section] = {each.key: each.allowed for each in errors if each.section == section}
                self.add([(section, settings) for section, settings in sections if section not in invalid])
            elif len(sections) == 1:
                section, _settings = sections[0]
                self.problems[section] = {"": errors[0].allowed if errors else _describe_crash(section, error)}
            else:
                half = len(sections) // 2
                self.add(sections[:half])
                self.add(sections[half:])
        else:
            self._accepted.update(sections)


def _describe_crash(section: str, error: Exception) -> str:
    reason = type(error).__name__  # its text may contain a secret
    L.error("A saved section can't be read.", struct_data={"section": section, "error": reason})
    return f"zkdash failed while it read this section ({reason})"


def _find_taken_names(own_config: Config, sections: Sections) -> Iterator[tuple[str, Problems]]:
    """A name in the files or on the command line wins. One in Kubernetes doesn't: anybody may create a Service."""
    origin = own_config.origin
    if origin is None:
        return
    places = dict(origin.places)
    for cluster in own_config.clusters:
        for name in (cluster.name, *cluster.former_names):
            places.setdefault(CLUSTER_PREFIX + name, places.get(cluster.section, KUBERNETES))

    if not own_config.alerting.heartbeat_url:
        places.pop(HEARTBEAT_SECTION, None)

    for section in sections:
        if places.get(section, KUBERNETES) != KUBERNETES and section not in origin.displaced_sections:
            what = "a heartbeat_url" if section == HEARTBEAT_SECTION else "this name"
            yield section, {"name": f"{places[section]} has {what}"}


def _explain_reference(error: ConfigProblem, saved: Saved) -> ConfigProblem:
    """Say why a file can't name a cluster that the user sees."""
    if error.key == "clusters":
        names = values.words(error.value or "")
    elif error.section.startswith("rules:") and not error.key:
        names = [error.section.removeprefix("rules:")]
    else:
        return error

    for name in names:
        if CLUSTER_PREFIX + name in saved.sections:
            advice = f"{name} was saved in the browser, and your files must be valid alone: copy its section into them"
            return replace(error, allowed=f"{error.allowed}. {advice}")
    return error


def _explain_why_off(own_config: Config, saved: Saved, environ: Mapping[str, str]) -> str:
    mode = own_config.web.save_in_browser
    if mode == "no":
        return "Saving in the browser is off, because of [web] save_in_browser = no."
    if saved.path is None or not own_config.store.url.startswith("sqlite:"):
        return "With PostgreSQL, nothing is saved in the browser, because all replicas need the same configuration."

    is_unconfigured = not own_config.files and not own_config.clusters
    if mode == "yes" or is_unconfigured or saved.sections:
        return ""
    if is_restart_due(own_config.store.url, own_config.access):  # the new file is for admins, not for every visitor
        return "Saving in the browser begins when you restart zkdash."
    if os.path.lexists(saved.path):
        return ""
    if "KUBERNETES_SERVICE_HOST" in environ:
        return "In Kubernetes, nothing is saved in the browser: the Helm values or manifests are the configuration."
    return (
        "Saving in the browser is off, because zkdash was started with its own configuration. "
        "To turn it on, run zkdash setup, or set [web] save_in_browser = yes."
    )


def _explain_why_no_clusters(own_config: Config) -> str:
    if not own_config.masking.paths:
        return ""
    return "With [masking] paths, clusters can't be saved, because another path would show the masked values."


def _explain_why_no_rules(own_config: Config) -> str:
    """An upgrade lets nobody turn off the rules of clusters that they couldn't remove."""
    if own_config.web.save_in_browser == "yes" or not own_config.clusters or has_role_grants(own_config.access):
        return ""
    return "To change rules here, run zkdash setup with your name, or set [web] save_in_browser = yes."


def _warn_of_file(own_config: Config, saved: Saved) -> Iterator[str]:
    if saved.sections and not own_config.store.url.startswith("sqlite:"):
        yield f"{saved.path}: other replicas don't have this file: move its sections into your own files"
    if own_config.web.save_in_browser == "no" and saved.path and os.path.lexists(saved.path):
        yield f"{saved.path}: this file is ignored, because of [web] save_in_browser = no"
