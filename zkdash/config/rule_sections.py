"""Which section sets each rule of each cluster.

The first that has a rule wins: the cluster's own section, the last one whose selector matches, [rules], what was saved
in the browser for the cluster, and what was saved for all.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from functools import cache, partial
from typing import NamedTuple

from zkdash.common.selectors import get_selector
from zkdash.common.tags import ClusterIdentity
from zkdash.config.clusters import SAVED, ClusterConfig
from zkdash.config.ini import Document
from zkdash.config.options import Option, SectionReader
from zkdash.config.rules import (
    CLUSTERS_OPTION,
    EVERY_CLUSTER,
    RULES_SECTION,
    RuleConfig,
    RuleOption,
    RulesConfig,
    Source,
    default_rule_settings,
    parse,
    rule_options,
)


class _Choice(NamedTuple):
    settings: RuleConfig | None
    source: Source | None


_Choices = Mapping[str, _Choice]
"""By rule."""


def read_rules(document: Document, clusters: Sequence[ClusterConfig], possible_names: Iterable[str]) -> RulesConfig:
    """Read `[rules]` and all `[rules:NAME]` sections. One without clusters is named after one of `possible_names`."""
    defaults = {rule: _Choice(settings, None) for rule, settings in default_rule_settings().items()}

    @cache
    def read_sections(section: str, *parents: str) -> _Choices:
        inherited = read_sections(*parents) if parents else {}
        return {**inherited, **_read_section(document, section, {**defaults, **inherited})}

    sections = document.list_sections(f"{RULES_SECTION}:")
    saved_sections = [section for section in sections if document.location(section) == SAVED]
    saved = _sort_saved_sections(document, saved_sections, clusters)
    saved_choices: dict[str, dict[str, _Choice]] = defaultdict(dict)
    for rule, section_by_cluster in saved.items():
        for name, section in section_by_cluster.items():
            saved_choices[name][rule] = read_sections(section)[rule]
    below_files = defaults | saved_choices[EVERY_CLUSTER]

    names = list(dict.fromkeys(possible_names))
    choices_by_cluster = {EVERY_CLUSTER: {**below_files, **read_sections(RULES_SECTION)}}
    selectors = {}
    for section in (section for section in sections if section not in saved_sections):
        name = section.partition(":")[2]
        choices = read_sections(section, RULES_SECTION)
        if "clusters" in document.section(section):
            selectors[name] = SectionReader(document, section, [CLUSTERS_OPTION]).read("clusters")
        elif name in names:
            choices_by_cluster[name] = {**below_files, **choices}
        else:
            document.error(section, "", f"cluster {name} not found; configured: {', '.join(names[:20]) or 'none'}")
    if "clusters" in document.section(RULES_SECTION):
        document.error(RULES_SECTION, "clusters", f"this section is for all clusters: write [{RULES_SECTION}:NAME]")

    for paths in _list_ensembles(clusters):
        of_servers = _collect_rules_of_servers(saved_choices[path.name] for path in paths)
        for path in paths:
            in_files = read_sections(*_list_sections_of_cluster(document, selectors, path.identity))
            choices_by_cluster[path.name] = {**below_files, **of_servers, **saved_choices[path.name], **in_files}
        if len(paths) > 1:
            _share_stricter_settings(document, {path.name: choices_by_cluster[path.name] for path in paths})
    return _to_config(choices_by_cluster, selectors, saved)


def _list_ensembles(clusters: Iterable[ClusterConfig]) -> Iterable[list[ClusterConfig]]:
    paths_by_ensemble = defaultdict(list)
    for cluster in clusters:
        paths_by_ensemble[cluster.ensemble].append(cluster)
    return paths_by_ensemble.values()


def _read_section(document: Document, section: str, overridden: _Choices) -> dict[str, _Choice]:
    choices = {}
    for rule in rule_options().values():
        if rule.key in document.section(section):
            declared = Option(rule.key, rule.default, partial(parse, rule, overridden=overridden[rule.name].settings))
            settings = SectionReader(document, section, [declared]).read(rule.key)
            choices[rule.name] = _Choice(settings, Source(section, document.location(section, rule.key)))
    return choices


def _sort_saved_sections(
    document: Document, sections: Iterable[str], clusters: Sequence[ClusterConfig]
) -> dict[str, dict[str, str]]:
    """Return them by rule and by the present name of their cluster."""
    present_names = {former: cluster.name for cluster in clusters for former in cluster.former_names}
    saved: dict[str, dict[str, str]] = {}
    for section in sections:
        settings = document.section(section)
        name = settings["clusters"] or ""
        for rule in rule_options().values():
            if rule.key in settings:
                saved.setdefault(rule.name, {})[present_names.get(name, name)] = section
    return saved


def _list_sections_of_cluster(
    document: Document, selectors: Mapping[str, tuple[str, ...]], cluster: ClusterIdentity
) -> tuple[str, ...]:
    """Return the sections of the files that set a cluster's rules. The first that has an option wins."""
    own = [name for name in (cluster.name, *cluster.former_names) if name not in selectors]
    last_first = [name for name in reversed(list(selectors)) if get_selector(selectors[name]).matches(cluster)]
    sections = (f"{RULES_SECTION}:{name}" for name in (*own, *last_first))
    in_files = (each for each in sections if each in document.values and document.location(each) != SAVED)
    return (*in_files, RULES_SECTION)


def _collect_rules_of_servers(choices_of_paths: Iterable[_Choices]) -> _Choices:
    """What is saved about the servers of one path holds for all paths, also for those that are added later."""
    pairs = (pair for choices in choices_of_paths for pair in choices.items())
    return {rule: choice for rule, choice in pairs if rule_options()[rule].is_about_servers}


def _share_stricter_settings(document: Document, choices_by_path: Mapping[str, dict[str, _Choice]]) -> None:
    """Paths share the alerts about their servers, so a rule that is relaxed for one of them still fires for another.

    With equal settings, that stays the same alert. Otherwise it would end under one path, and page under the next.
    """
    for rule in (rule for rule in rule_options().values() if rule.is_about_servers):
        distinct = {each[rule.name].settings: (path, each[rule.name]) for path, each in choices_by_path.items()}
        for other_path, other in distinct.values() if len(distinct) > 1 else ():
            for path, choices in choices_by_path.items():
                own = choices[rule.name]
                if own.settings == other.settings or not _fires_whenever(rule, other.settings, own.settings):
                    continue
                choices[rule.name] = other
                if own.source and own.source.section != RULES_SECTION and own.source.place != SAVED:
                    advice = f"this doesn't apply to {path}, which shares its servers' alerts with {other_path}"
                    document.warning(own.source.section, rule.key, f"{advice}: set it for both")


def _fires_whenever(rule: RuleOption, settings: RuleConfig | None, other: RuleConfig | None) -> bool:
    """Return whether a rule with `settings` fires no later, and no less severely, than with the `other` ones."""
    if settings is None or other is None:
        return other is None

    def is_reached_first(limit: float | None, other_limit: float | None) -> bool:
        if limit is None or other_limit is None:
            return other_limit is None
        return limit >= other_limit if rule.below else limit <= other_limit

    return (
        settings.for_s <= other.for_s
        and is_reached_first(settings.warning, other.warning)
        and is_reached_first(settings.critical, other.critical)
    )


def _to_config(
    choices_by_cluster: Mapping[str, _Choices],
    selectors: Mapping[str, tuple[str, ...]],
    saved: Mapping[str, Mapping[str, str]],
) -> RulesConfig:
    common = choices_by_cluster[EVERY_CLUSTER]
    settings, sources = {}, {}
    for name, choices in choices_by_cluster.items():
        if name == EVERY_CLUSTER or choices != common:
            settings[name] = {rule: choice.settings for rule, choice in choices.items()}
            sources[name] = {rule: choice.source for rule, choice in choices.items() if choice.source}
    return RulesConfig(settings.pop(EVERY_CLUSTER), settings, selectors, sources, saved)
