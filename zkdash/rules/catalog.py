"""All rules: `RULES` of the modules that are listed here, and of each feature's `rules.py`."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from functools import cache
from importlib import import_module
from pathlib import Path

from zkdash.common.events import Severity
from zkdash.config.rules import RuleOption
from zkdash.rules.rule import Impact, IncidentType, Rule

MODULES = (
    "zkdash.rules.states",
    "zkdash.rules.ensemble",
    "zkdash.rules.metrics",
    "zkdash.replicas.rules",
    "zkdash.apps.rules",
)
"""Every command imports these to read the configuration, so they must import nothing slow."""
_FEATURES_FOLDER = Path(__file__).parent.parent / "features"
_MARKDOWN_LINK = re.compile(r"\[([^]]*)\]\([^)]*\)")


@cache
def incident_types() -> Mapping[str, IncidentType]:
    """Return all rules and the other types of incidents, by name. Raises ValueError if two have the same name."""
    types: dict[str, IncidentType] = {}
    for module in _list_module_names():
        for incident_type in import_module(module).RULES:
            if incident_type.name in types:
                raise ValueError(f"{module} declares the rule {incident_type.name}, which already exists")
            types[incident_type.name] = incident_type
    return types


def _list_module_names() -> Iterator[str]:
    """Yield the modules with rules, also of features that aren't listed: their options and incidents remain."""
    yield from MODULES
    for file in sorted(_FEATURES_FOLDER.glob("*/rules.py")):
        yield f"zkdash.features.{file.parent.name}.rules"


def is_about_application(rule: str) -> bool:
    incident_type = incident_types().get(rule)
    return incident_type is not None and incident_type.name_application_type is not None


def name_application_type(rule: str, subject: str) -> str:
    """Return what people call the application in an alert's subject: "SolrCloud" for "solr /search"."""
    type_name, _, _root = subject.partition(" ")
    name = incident_types()[rule].name_application_type
    return type_name if name is None else name(type_name)


def is_about_data(rule: str) -> bool:
    """Return whether a rule is about a cluster's znodes, and not about its servers."""
    incident_type = incident_types().get(rule)
    return incident_type is not None and incident_type.is_about_data


def get_impact(rule: str, severity: Severity) -> Impact:
    """Return the impact of a rule that fires with this severity; none for a rule that no longer exists."""
    incident_type = incident_types().get(rule)
    if incident_type is None:
        return Impact.NONE
    if incident_type.impact is Impact.APP_UNAVAILABLE and severity is not Severity.CRITICAL:
        return Impact.NONE  # such as one consumer without a provider
    return incident_type.impact


def rule_options() -> tuple[RuleOption, ...]:
    """Return the options of `[rules]`."""
    return tuple(_to_option(rule) for rule in incident_types().values() if isinstance(rule, Rule))


def _to_option(rule: Rule[object]) -> RuleOption:
    description = _MARKDOWN_LINK.sub(r"\1", rule.description).replace("`", "")
    return RuleOption(
        key=rule.name.replace("-", "_"),
        default=rule.default,
        words=f"{description} Severity: {rule.severity}.",
        unit=rule.unit,
        below=rule.is_lower_limit,
        on=rule.on,
        is_about_servers=not rule.is_about_data,
    )
