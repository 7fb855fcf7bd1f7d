"""What the form of a receiver says about its scope: what each path covers, and who else gets the same alerts."""

import asyncio
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from zkdash.alerts.coverage import Handover, Overlap, find_handovers, find_overlaps
from zkdash.apps.application import Application, ApplicationStatus
from zkdash.apps.coverage import is_within_any
from zkdash.common.paths import is_within
from zkdash.common.words import listed
from zkdash.config import Config
from zkdash.config.alerts import AlertConfig
from zkdash.config.rules import ZnodeRuleConfig
from zkdash.features.alerts.receiver_form import write_path
from zkdash.web.components.applications import visible_applications
from zkdash.web.core.visibility import Visible
from zkdash.zookeeper import paths

_MAX_NAMES = 4


class Contents(NamedTuple):
    """What can have alerts about znodes in a cluster."""

    statuses: Sequence[ApplicationStatus]
    rules: Sequence[ZnodeRuleConfig] = ()

    @property
    def applications(self) -> list[Application]:
        return [status.application for status in self.statuses]


class Offer(NamedTuple):
    """An application, and the path that covers all of it."""

    title: str
    home: str

    @property
    def line(self) -> str:
        return write_path(self.home)


@dataclass(frozen=True, slots=True, kw_only=True)
class ScopeAdvice:
    covered_by_path: Mapping[str, Sequence[str]]
    offers: Sequence[Offer]
    unsearched_clusters: Sequence[str]
    overlaps: Sequence[Overlap]
    handovers: Sequence[Handover]
    without_team: Sequence[str]
    """The titles of the applications that no team takes over as a whole."""


async def build_scope_advice(visible: Visible, config: Config, route: AlertConfig, *, is_for_team: bool) -> ScopeAdvice:
    """`config` is the one after saving `route`. Only for those who may save, who see all receivers and znodes."""
    contents, unsearched = {}, []
    for cluster in visible.clusters:
        identity = cluster.config.identity
        if route.covers(identity):
            found = visible_applications(visible.unfiltered.apps.latest(cluster.name), cluster)
            rules = [rule for rule in config.znode_rules if rule.covers(identity)]
            contents[cluster.name] = Contents(found.monitored, rules)
            if found.at is None:
                unsearched.append(cluster.name)

    def advise() -> ScopeAdvice:
        lookup = visible.alerts.names_of_clusters
        handovers = [] if is_for_team else find_handovers(config, route, lookup)
        return ScopeAdvice(
            covered_by_path={path: describe_path(path, route.paths, contents) for path in route.paths},
            offers=list_offers(route.paths, contents),
            unsearched_clusters=unsearched,
            overlaps=[] if is_for_team and not route.paths else find_overlaps(config, route, lookup),
            handovers=handovers,
            without_team=_list_titles_without_team(handovers, contents),
        )

    return await asyncio.to_thread(advise)  # it compares every receiver in every cluster


def describe_path(path: str, team_paths: Sequence[str], contents: Mapping[str, Contents]) -> list[str]:
    """Return a line for everything that one of a team's paths covers, such as "Kafka in prod and staging"."""
    clusters_by_words: dict[tuple[str, str], dict[str, None]] = defaultdict(dict)
    for cluster, (statuses, rules) in contents.items():
        for status in statuses:
            application = status.application
            title = application.type.title
            if is_within(application.home, path):
                clusters_by_words[title, ""][cluster] = None
            elif _is_unknown_part(path, status):
                clusters_by_words[f"Not found in {title}", ". Check its spelling"][cluster] = None
            elif any(place.contains(path) or is_within(place.path, path) for place in application.places):
                is_covered = _is_covered(application, team_paths)
                caveat = "" if is_covered else ". Its general problems go to the cluster's owner"
                clusters_by_words[f"Part of {title}", caveat][cluster] = None
        for rule in rules:
            if rule.may_concern((path,)):
                clusters_by_words[f"Znode rule {rule.name}", ""][cluster] = None
    return [f"{what} in {listed(names, _MAX_NAMES)}{caveat}" for (what, caveat), names in clusters_by_words.items()]


def _is_unknown_part(path: str, status: ApplicationStatus) -> bool:
    """Return whether a path is beside an application's services or topics, and isn't one of them."""
    if status.model is None or status.application.type.together:
        return False
    coverage = status.coverage
    if status.incomplete or coverage.part_count > 1 or is_within_any(path, coverage.gaps):
        return False  # it may be among those that weren't read

    part_paths = {group.path for group in status.model.member_groups() or () if group.path}
    part_paths |= {part.path for part in status.model.named_parts(status.application.root.rstrip("/"))}
    known_paths = part_paths | {problem.path for problem in status.problems}
    is_beside_parts = any(paths.parent(each) == paths.parent(path) for each in part_paths)
    return is_beside_parts and not any(is_within(each, path) for each in known_paths)


def list_offers(team_paths: Sequence[str], contents: Mapping[str, Contents]) -> list[Offer]:
    """Return the applications that the paths don't cover. Locks all over the tree have no home that a team can have."""
    applications = (application for each in contents.values() for application in each.applications)
    uncovered = (each for each in applications if each.home != "/" and not _is_covered(each, team_paths))
    return sorted({Offer(application.type.title, application.home) for application in uncovered})


def _list_titles_without_team(handovers: Sequence[Handover], contents: Mapping[str, Contents]) -> list[str]:
    titles = set()
    for cluster, content in contents.items():
        team_paths = [path for each in handovers if cluster in each.clusters for path in each.team.paths]
        titles |= {each.type.title for each in content.applications if not _is_covered(each, team_paths)}
    return sorted(titles)


def _is_covered(application: Application, team_paths: Iterable[str]) -> bool:
    home = application.home
    return any(is_within(home, path) for path in team_paths)
