"""Keep watching clusters that other lines have displaced, by giving each a section of its own.

Servers that belong to a configured cluster, even a single one, were changed on purpose. A displaced cluster never takes
a name from another one, and never makes the configuration invalid.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from pathlib import Path

from zkdash.common.duplicate_names import choose_duplicate_name
from zkdash.config import values
from zkdash.config.clusters import (
    CLUSTER_PREFIX,
    COMMAND_LINE,
    DEFAULTS,
    SAVED,
    SERVERS_VARIABLE,
    ClusterConfig,
    find_error_in_cluster,
    parse_asab_url,
)
from zkdash.config.connection_strings import parse_connection_string
from zkdash.config.ini import ConfigProblem, Document, ReplacedSection, SourceLocation

_UNNAMED_SECTION = CLUSTER_PREFIX + DEFAULTS
"""Stands for the servers in [zookeeper] or in the environment, if there are named clusters beside them."""
_KEYS_OF_ONE_CLUSTER = ("servers", "z_path", "label")


def add_displaced_clusters(document: Document, environ: Mapping[str, str]) -> None:
    """Add their sections to the document, and list them in its `displaced_sections`."""
    if unnamed := _find_unnamed_cluster(document, environ):
        _add_cluster(document, _UNNAMED_SECTION, unnamed)

    folder_files = document.list_files_in_folders()
    for replaced in reversed(document.replaced_sections):
        # Files that are named one by one have a chosen order, in which the later one overrides.
        if {replaced.place.file, replaced.replaced_at.file} <= folder_files:
            _add_duplicate(document, replaced)


def restore_section_of_unnamed(document: Document, clusters: Iterable[ClusterConfig]) -> tuple[ClusterConfig, ...]:
    """Let advice name [zookeeper], and not the section that stands for it."""
    is_displaced = _UNNAMED_SECTION in document.displaced_sections
    return tuple(
        replace(cluster, section=DEFAULTS) if is_displaced and cluster.section == _UNNAMED_SECTION else cluster
        for cluster in clusters
    )


def _find_unnamed_cluster(document: Document, environ: Mapping[str, str]) -> ReplacedSection | None:
    """Return the options of the cluster that [zookeeper] would be alone, unless a named one inherits its servers."""
    sections = document.list_sections(CLUSTER_PREFIX)
    in_files = [section for section in sections if document.location(section) not in (COMMAND_LINE, SAVED)]
    if not in_files or not all(_parse_servers(document.section(section)) for section in in_files):
        return None

    settings = {key: document.values[DEFAULTS][key] for key in _KEYS_OF_ONE_CLUSTER if document.has(DEFAULTS, key)}
    locations = {key: document.location(DEFAULTS, key) for key in settings}
    if not _parse_servers(settings):
        settings["servers"] = environ.get(SERVERS_VARIABLE, "").strip()
        locations["servers"] = SourceLocation(f"${SERVERS_VARIABLE}")
    place = locations.get("servers") or locations["z_path"]
    return ReplacedSection(DEFAULTS, settings, locations, place, replaced_at=document.location(in_files[0]))


def _add_duplicate(document: Document, replaced: ReplacedSection) -> None:
    """The later file keeps the name, and with it the history and the former names."""
    written_name = replaced.section.removeprefix(CLUSTER_PREFIX)
    name = choose_duplicate_name(written_name, Path(replaced.place.file).stem, _list_names(document))
    settings = {key: value for key, value in replaced.settings.items() if key != "former_name"}

    if _add_cluster(document, CLUSTER_PREFIX + name, replace(replaced, settings=settings)):
        advice = (
            f"{replaced.replaced_at} has other servers with this name, so these are watched as {name}: "
            "rename one of the sections, or remove this line if the cluster has moved"
        )
        document.warnings.append(ConfigProblem(replaced.section, "servers", None, advice, replaced.place))
        document.replaced_locations.pop((replaced.section, "servers"), None)  # one warning is enough


def _add_cluster(document: Document, section: str, displaced: ReplacedSection) -> bool:
    """Add a section unless its servers are watched already, or it can't be used. Return whether it was added."""
    servers = _parse_servers(displaced.settings)
    configured = [each for each in document.list_sections(CLUSTER_PREFIX) if document.location(each) != SAVED]
    if not servers or any(servers & _parse_servers(document.section(each)) for each in configured):
        return False

    if obstacle := _find_obstacle(document, section, displaced):
        advice = f"these servers aren't watched: {obstacle}"
        document.warnings.append(ConfigProblem(displaced.section, "servers", None, advice, displaced.place))
        return False

    _insert_section(document, section, displaced)
    document.displaced_sections.append(section)
    return True


def _find_obstacle(document: Document, section: str, displaced: ReplacedSection) -> str:
    name = section.removeprefix(CLUSTER_PREFIX)
    if name in _list_names(document):
        return f"another cluster has the name {name}. Move them to a [{CLUSTER_PREFIX}NAME], or remove them"

    trial = Document(
        values={DEFAULTS: dict(document.section(DEFAULTS))},
        locations=dict(document.locations),
        named_files=document.named_files,
    )
    _insert_section(trial, section, displaced)
    error = find_error_in_cluster(trial, section)
    return f"{error.key}: {error.allowed}".removeprefix(": ") if error else ""


def _insert_section(document: Document, section: str, displaced: ReplacedSection) -> None:
    document.values[section] = dict(displaced.settings)
    document.locations[section, ""] = displaced.place
    for key, location in displaced.locations.items():
        document.locations[section, key] = location


def _list_names(document: Document) -> set[str]:
    """Return the names and the former names of all clusters."""
    names = set()
    for section in document.list_sections(CLUSTER_PREFIX):
        names.add(section.removeprefix(CLUSTER_PREFIX))
        names.update(values.words(document.section(section).get("former_name") or ""))
    return names


def _parse_servers(settings: Mapping[str, str | None]) -> set[tuple[str, int]]:
    """Return the servers that a section names itself; none if they are invalid."""
    try:
        in_z_path = parse_asab_url(z_path).servers if (z_path := settings.get("z_path")) else ""
        return set(values.servers(in_z_path or parse_connection_string(settings.get("servers") or "").servers))
    except ValueError:
        return set()
