"""What a finished configuration does, and warnings of valid lines that take a protection away.

Nothing here changes a value, or decides: it asks what decides at run time. Each warning names a spelling that ends it.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

from zkdash.common.events import Severity
from zkdash.common.globs import list_exceptions
from zkdash.common.paths import is_within
from zkdash.common.selectors import ALL
from zkdash.common.tags import ClusterIdentity
from zkdash.common.words import listed
from zkdash.config.access import GRANT_PREFIX, GrantConfig
from zkdash.config.alerts import ALERT_PREFIX, SESSION_LOSS_RULES, SILENCE_PREFIX, TRIGGERS, AlertConfig
from zkdash.config.clusters import (
    DEFAULTS,
    ClusterConfig,
)
from zkdash.config.grammar import always_begins_item, split_items, write_item
from zkdash.config.ini import Document
from zkdash.config.masking import DEFAULT_FIELDS, MASKING_LIST_TYPES, PASSWORD_FIELDS
from zkdash.config.route_words import ANY_RULE, WORDS_BY_SEVERITY
from zkdash.config.rules import ZNODE_RULE, ZNODE_RULE_PREFIX, rule_options

if TYPE_CHECKING:
    from zkdash.config import Config

_MAX_NAMED_CLUSTERS = 5
_KEYS_THAT_TELL_SECTIONS_APART = frozenset(
    {"servers", "url", "url_file", "command", "users", "groups", "clusters", "path", "paths"}
)
_LIKE_AN_EXCEPTION = re.compile(r"!(?:[\s`\"'].*)?|-.+|not|except")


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


def _list_unheard(config: Config, clusters: Iterable[ClusterConfig], rule: str) -> list[ClusterConfig]:
    """Return those of the clusters whose critical alerts of a rule no route gets."""

    def is_heard(cluster: ClusterIdentity) -> bool:
        return any(gets_critical_alert(route, rule, cluster) for route in config.alerts)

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
        _find_unmasked_fields,
        _find_grants_for_others,
        _find_misspelt_exceptions,
        _find_paths_above_cluster,
        _find_views_of_denied_clusters,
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
    for (section, key), place in document.replaced_locations.items():
        if key not in document.section(section):  # an empty option of a cluster is removed, so that it's inherited
            continue
        is_named = ":" in section or section == DEFAULTS
        is_weighty = key == "servers" or section.startswith(GRANT_PREFIX)
        is_surprising = (document.location(section, key) if is_weighty else place).file in included_files
        if section == "masking" and key in (*MASKING_LIST_TYPES, "expressions"):
            advice = f"this replaces the list in {place}, which no longer masks anything: write a single list"
            yield Finding(section, key, advice, is_secret=key == "expressions")
        elif is_named and key in _KEYS_THAT_TELL_SECTIONS_APART and is_surprising:
            advice = f"both files' sections are merged, so this replaces {place}: rename one, or remove that line"
            yield Finding(section, key, advice, is_secret=key in ("url", "command"))

    for section in document.list_sections(GRANT_PREFIX):
        users, groups = document.location(section, "users"), document.location(section, "groups")
        has_both = document.has(section, "users") and document.has(section, "groups")
        if has_both and users.file != groups.file and not included_files.isdisjoint((users.file, groups.file)):
            advice = f"this is merged with the grant in {groups}, so both have the same role and clusters: rename one"
            yield Finding(section, "users", advice)


# Who gets in, and what is hidden


def _find_unmasked_fields(_document: Document, config: Config) -> Iterator[Finding]:
    masking = config.masking
    if not masking.enabled or masking.inherited_fields:
        return
    usual = [pattern for pattern in DEFAULT_FIELDS if not pattern.startswith("!")]
    missing = [pattern for pattern in usual if pattern not in masking.fields]
    if not masking.fields:
        yield Finding("masking", "fields", "not even passwords are masked: remove this line, or write !* to mask none")
    elif len(missing) > len(usual) / 2:  # too short for an edited copy
        advice = (
            f"with {PASSWORD_FIELDS}, this replaces the default list, so {listed(missing, 3)} aren't masked: "
            f"leave out {PASSWORD_FIELDS}, and your names add to that list"
        )
        yield Finding("masking", "fields", advice)


def _find_grants_for_others(document: Document, config: Config) -> Iterator[Finding]:
    """Find grants that apply to other people than they seem to."""
    for grant in config.access.grants:
        section = GRANT_PREFIX + grant.name
        if grant.role == "none":
            for key, names in (("users", grant.users), ("groups", grant.groups)):
                if any(_is_exception(document, section, key, name) for name in names):
                    advice = "a denial has no exceptions: list whom it denies. Put a name with a ! between backticks"
                    yield Finding(section, key, advice)
        elif "*" in grant.users and (groups := [group for group in grant.groups if not group.startswith("!")]):
            advice = (
                f"* is everybody, so people outside {listed(groups)} get this role too: remove the *. "
                f"If everybody is meant, remove {listed(groups)} from groups"
            )
            yield Finding(section, "users", advice)
        elif not grant.groups and all(_is_exception(document, section, "users", name) for name in grant.users):
            yield Finding(section, "users", "exceptions alone admit nobody: list who gets in before them")


def _find_misspelt_exceptions(document: Document, config: Config) -> Iterator[Finding]:
    for grant in config.access.grants:
        section = GRANT_PREFIX + grant.name
        for key, names in (("users", grant.users), ("groups", grant.groups)):
            for name in filter(_LIKE_AN_EXCEPTION.fullmatch, names if grant.role != "none" else ()):
                if name.startswith("!") or not _is_verbatim(document, section, key, name):
                    yield Finding(section, key, 'this leaves nobody out: write an exception as !eve or "!Ext Staff"')


def _find_paths_above_cluster(document: Document, config: Config) -> Iterator[Finding]:
    """Find masks and denials whose paths begin with their cluster's own, so that they hide nothing."""
    masking = config.masking
    for path, cluster, inner_path in _list_paths_above_cluster(masking.paths, config.clusters):
        is_masked = inner_path in masking.paths or masking.hides_path(inner_path)
        if masking.enabled and not is_masked and not _is_verbatim(document, "masking", "paths", path):
            yield Finding("masking", "paths", _advise_on_path(path, cluster, inner_path))

    for grant in config.access.grants:
        section = GRANT_PREFIX + grant.name
        clusters = [cluster for cluster in config.clusters if grant.role == "none" and grant.covers(cluster.identity)]
        for path, cluster, inner_path in _list_paths_above_cluster(grant.paths, clusters):
            is_denied = any(is_within(inner_path, denied) for denied in grant.paths)
            if not is_denied and not _is_verbatim(document, section, "paths", path):
                yield Finding(section, "paths", _advise_on_path(path, cluster, inner_path))


def _list_paths_above_cluster(
    paths: Iterable[str], clusters: Sequence[ClusterConfig]
) -> Iterator[tuple[str, ClusterConfig, str]]:
    """Yield each such path, its first cluster, and how that spells it. One for an unrelated ensemble is left out."""
    ensembles_with_root = [set(cluster.servers) for cluster in clusters if cluster.path == "/"]
    with_own_path = [
        cluster
        for cluster in clusters
        if cluster.path != "/" and (not ensembles_with_root or set(cluster.servers) in ensembles_with_root)
    ]
    for path in paths:
        if cluster := next((each for each in with_own_path if is_within(path, each.path)), None):
            yield path, cluster, path.removeprefix(cluster.path) or "/"


def _advise_on_path(path: str, cluster: ClusterConfig, inner_path: str) -> str:
    return (
        f"in {cluster.name}, paths begin below {cluster.path}, so this hides {cluster.path}{path}: "
        f"add {write_item(inner_path)}, or put {path} between backticks if that's intended"
    )


def _find_views_of_denied_clusters(_document: Document, config: Config) -> Iterator[Finding]:
    """Find views of all clusters, although some are denied to some people. Whoever selects clusters has chosen them."""
    denials = [grant for grant in config.access.grants if grant.role == "none" and "/" in grant.paths]
    for_everybody = [grant for grant in denials if "*" in (*grant.users, *grant.groups)]
    of_some_clusters = [grant for grant in denials if grant.clusters != ALL]

    for view in config.sharing.views:
        if view.clusters != ALL:
            continue
        names = []
        for cluster in config.clusters:
            is_hidden = any(grant.covers(cluster.identity) for grant in for_everybody)
            if not is_hidden and any(grant.covers(cluster.identity) for grant in of_some_clusters):
                names.append(cluster.name)
        if names:
            advice = (
                f"anybody with its link sees {listed(names, _MAX_NAMED_CLUSTERS)}, in spite of a denial: "
                "instead of *, list the names or tags of the clusters to show"
            )
            yield Finding(view.section, "clusters", advice)


def _is_exception(document: Document, section: str, key: str, name: str) -> bool:
    return name.startswith("!") and not _is_verbatim(document, section, key, name)


def _is_verbatim(document: Document, section: str, key: str, item: str) -> bool:
    """Return whether a name or a path is between backticks. /a/ is also read as /a and /a/*."""
    written = split_items(document.section(section).get(key) or "", always_begins_item)
    return any(each.is_verbatim and each.text.strip("/*") == item.strip("/*") for each in written)


# What reaches which route


def _find_routes_without_the_worst(_document: Document, config: Config) -> Iterator[Finding]:
    """Find routes that get some alerts of a cluster, while nobody gets its loss.

    Whoever has written a `severity` has chosen that.
    """
    for route in config.alerts:
        is_chosen = route.severities or route.on == {"none"} or not route.notifies_firing
        if is_chosen or route.asks_for("lost", Severity.CRITICAL):
            continue
        own_clusters = (cluster for cluster in config.clusters if route.covers(cluster.identity))
        if names := [cluster.name for cluster in _list_unheard(config, own_clusters, "lost")]:
            advice = (
                f"no route gets LOST alerts for {listed(names, _MAX_NAMED_CLUSTERS)}: add CRITICAL to a route that "
                f"notifies people. If that's intended, add severity = {', '.join(_list_severities(route))}"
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
        if drops_critical and asks_for_outages and _list_unheard(config, own_clusters, "lost"):
            advice = "this filters out the LOST alerts that on asks for, and no other route gets them: add critical"
            yield Finding(section, "severity", advice)


def _find_unsent_znode_rules(_document: Document, config: Config) -> Iterator[Finding]:
    """Find critical znode rules that no route gets, although their clusters have routes."""
    routes = [
        route for route in config.alerts if route.notifies_firing and route.asks_for(ZNODE_RULE, Severity.CRITICAL)
    ]
    for rule in (each for each in config.znode_rules if each.severity == Severity.CRITICAL):
        clusters = [cluster for cluster in config.clusters if rule.covers(cluster.identity)]
        if _covers_any(config.alerts, clusters) and not _covers_any(routes, clusters):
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
