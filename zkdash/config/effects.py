"""What a finished configuration does, and warnings of valid lines that take a protection away.

Nothing here changes a value, or decides: it asks what decides at run time. Each warning names a spelling that ends it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

from zkdash.common.events import Severity
from zkdash.common.globs import list_exceptions
from zkdash.common.tags import ClusterIdentity
from zkdash.common.words import listed
from zkdash.config.access import GRANT_PREFIX, GrantConfig, read_unmerged_denials
from zkdash.config.alerts import ALERT_PREFIX, SESSION_LOSS_RULES, SILENCE_PREFIX, TRIGGERS, AlertConfig
from zkdash.config.clusters import (
    DEFAULTS,
    ClusterConfig,
)
from zkdash.config.grammar import is_verbatim
from zkdash.config.ini import Document
from zkdash.config.route_words import ANY_RULE, WORDS_BY_SEVERITY
from zkdash.config.rules import ZNODE_RULE, ZNODE_RULE_PREFIX, rule_options

if TYPE_CHECKING:
    from zkdash.config import Config

_MAX_NAMED_CLUSTERS = 5
_KEYS_THAT_TELL_SECTIONS_APART = frozenset(
    {"servers", "url", "url_file", "command", "users", "groups", "clusters", "path", "paths"}
)


class Finding(NamedTuple):
    section: str
    key: str
    advice: str
    is_secret: bool = False


def gets_critical_alert(route: AlertConfig, rule: str, cluster: ClusterIdentity) -> bool:
    """Return whether a route's filters let it pass. `alerts/outage_routes.py` adds the silences to that."""
    return route.notifies_firing and route.asks_for(rule, Severity.CRITICAL) and route.covers(cluster)


def list_clusters_without_route_for_lost(config: Config) -> list[str]:
    return [cluster.name for cluster in _list_unheard(config, config.clusters, "lost")]


def name_missing_route(config: Config) -> str:
    """Return what the clusters of `list_clusters_without_route_for_lost` lack. A team's route may get their loss."""
    return "route without paths" if any(route.paths for route in config.alerts) else "route"


def _list_unheard(config: Config, clusters: Iterable[ClusterConfig], rule: str) -> list[ClusterConfig]:
    """Return those of the clusters whose critical alerts of a rule no route gets. A team's route doesn't count."""

    def is_heard(cluster: ClusterIdentity) -> bool:
        return any(gets_critical_alert(route, rule, cluster) for route in config.alerts if not route.paths)

    return [cluster for cluster in clusters if not is_heard(cluster.identity)]


def _covers_any(routes: Sequence[AlertConfig], clusters: Iterable[ClusterConfig]) -> bool:
    identities = (cluster.identity for cluster in clusters)
    return any(route.covers(identity) for identity in identities for route in routes)


def list_users_of_grant(config: Config, grant: GrantConfig) -> list[str]:
    """Return those in the users file to whom a grant applies."""
    access = config.access
    people = access.get_people(grant)
    return [
        user.name
        for user in access.users
        if people.include(access.normalize(user.name), [access.normalize(group) for group in user.groups])
    ]


def warn_of_lost_protection(document: Document, config: Config) -> None:
    for find in (
        _find_merged_sections,
        _find_grants_for_nobody,
        _find_routes_without_the_worst,
        _find_severities_without_trigger,
        _find_unsent_znode_rules,
        _find_silences_of_nothing,
    ):
        for finding in find(document, config):
            document.warning(finding.section, finding.key, finding.advice, secret=finding.is_secret)


# Which lines count


def _find_merged_sections(document: Document, _config: Config) -> Iterator[Finding]:
    """An included file may well override the main one's receiver, but two included files rarely know of each other."""
    included_files = set(map(str, document.included_texts))
    with_kept_denial = {GRANT_PREFIX + denial.name for denial in read_unmerged_denials(document)}
    for (section, key), place in document.replaced_locations.items():
        if key not in document.section(section):  # an empty option of a cluster is removed, so that it's inherited
            continue
        is_named = ":" in section or section == DEFAULTS
        is_weighty = key == "servers" or section.startswith(GRANT_PREFIX)
        is_surprising = (document.location(section, key) if is_weighty else place).file in included_files
        if is_named and key in _KEYS_THAT_TELL_SECTIONS_APART and is_surprising:
            advice = f"both files' sections are merged, so this replaces {place}: rename one, or remove that line"
            if section in with_kept_denial:
                advice += ". The denial also applies as its own file has it"
            yield Finding(section, key, advice, is_secret=key in ("url", "command"))

    for section in document.list_sections(GRANT_PREFIX):
        users, groups = document.location(section, "users"), document.location(section, "groups")
        has_both = document.has(section, "users") and document.has(section, "groups")
        if has_both and users.file != groups.file and not included_files.isdisjoint((users.file, groups.file)):
            advice = f"this is merged with the grant in {groups}, so both have the same role and clusters: rename one"
            yield Finding(section, "users", advice)


# Who gets in


def _find_grants_for_nobody(document: Document, config: Config) -> Iterator[Finding]:
    for grant in config.access.grants:
        section = GRANT_PREFIX + grant.name
        text = document.section(section).get("users") or ""
        has_only_exceptions = all(name.startswith("!") and not is_verbatim(text, name) for name in grant.users)
        if grant.role != "none" and not grant.groups and has_only_exceptions:
            yield Finding(section, "users", "exceptions alone admit nobody: list who gets in before them")


# What reaches which route


def _find_routes_without_the_worst(_document: Document, config: Config) -> Iterator[Finding]:
    """Find routes that get some alerts of a cluster, while nobody gets its loss.

    Whoever has written a `severity` has chosen that.
    """
    for route in config.alerts:
        is_chosen = route.severities or route.on == {"none"} or not route.notifies_firing
        if is_chosen or route.paths or route.asks_for("lost", Severity.CRITICAL):
            continue
        own_clusters = (cluster for cluster in config.clusters if route.covers(cluster.identity))
        if names := [cluster.name for cluster in _list_unheard(config, own_clusters, "lost")]:
            advice = (
                f"no {name_missing_route(config)} gets LOST alerts for {listed(names, _MAX_NAMED_CLUSTERS)}: "
                "add CRITICAL to a route that notifies people. "
                f"If that's intended, add severity = {', '.join(_list_severities(route))}"
            )
            yield Finding(ALERT_PREFIX + route.name, "on", advice)


def _list_severities(route: AlertConfig) -> list[Severity]:
    """Return the severities of which a route asks for any alert."""
    rules = (*rule_options(), *SESSION_LOSS_RULES, "suspended", ZNODE_RULE)
    return [severity for severity in Severity if any(route.asks_for(rule, severity) for rule in rules)]


def _find_severities_without_trigger(document: Document, config: Config) -> Iterator[Finding]:
    """Find routes whose `severity` and `on` contradict each other."""
    for route in config.alerts:
        section = ALERT_PREFIX + route.name
        names_rules = any(not trigger.isupper() for trigger in route.on)  # or none, for escalations
        drops_critical = bool(route.severities) and Severity.CRITICAL not in route.severities
        for severity in map(Severity, sorted(route.severities)):
            rule = "lost" if severity is Severity.CRITICAL else ANY_RULE
            if not names_rules and not route.asks_for(rule, severity):
                triggers = {*(route.on - set(TRIGGERS) if drops_critical else route.on), severity.name}
                advice = (
                    f"this only filters what on asks for, so the route gets no {WORDS_BY_SEVERITY[severity]}: "
                    f"write on = {', '.join(sorted(triggers))}, or remove {severity} here"
                )
                yield Finding(section, "severity", advice)

        asks_for_outages = document.has(section, "on") and not route.on.isdisjoint({"LOST", "CRITICAL"})
        own_clusters = (cluster for cluster in config.clusters if route.covers(cluster.identity))
        if drops_critical and asks_for_outages and not route.paths and _list_unheard(config, own_clusters, "lost"):
            advice = (
                f"this filters out the LOST alerts that on asks for, and no other {name_missing_route(config)} "
                "gets them: add critical"
            )
            yield Finding(section, "severity", advice)


def _find_unsent_znode_rules(_document: Document, config: Config) -> Iterator[Finding]:
    """Find critical znode rules that no route gets, although their clusters have routes."""
    routes = [
        route for route in config.alerts if route.notifies_firing and route.asks_for(ZNODE_RULE, Severity.CRITICAL)
    ]
    for rule in (each for each in config.znode_rules if each.severity == Severity.CRITICAL):
        clusters = [cluster for cluster in config.clusters if rule.covers(cluster.identity)]
        own_routes = [route for route in routes if rule.may_concern(route.paths or None)]
        if _covers_any(config.alerts, clusters) and not _covers_any(own_routes, clusters):
            advice = (
                f"no route gets this rule: add {ZNODE_RULE} to the on of a route for people, "
                "or write severity = warning to only show it in zkdash"
            )
            yield Finding(ZNODE_RULE_PREFIX + rule.name, "path", advice)


def _find_silences_of_nothing(_document: Document, config: Config) -> Iterator[Finding]:
    for silence in config.silences:
        for key, patterns in (("rules", silence.rules), ("subjects", silence.subjects)):
            if patterns and len(list_exceptions(patterns)) == len(patterns):
                advice = "exceptions alone silence nothing: list what is silenced before them"
                yield Finding(SILENCE_PREFIX + silence.name, key, advice)
