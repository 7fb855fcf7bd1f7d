"""What each section's `clusters` selects, for `zkdash check`, and warnings where that may be a surprise."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from zkdash.common.selectors import ALL, ClusterSelector, get_selector
from zkdash.common.tags import ClusterIdentity
from zkdash.common.words import listed
from zkdash.config.access import GRANT_PREFIX
from zkdash.config.alerts import ALERT_PREFIX, SILENCE_PREFIX
from zkdash.config.clusters import ClusterConfig
from zkdash.config.ini import Document
from zkdash.config.rules import RULES_SECTION, ZNODE_RULE_PREFIX
from zkdash.config.tag_trust import advise_on_trust
from zkdash.config.web import STATUS_PREFIX

if TYPE_CHECKING:
    from zkdash.config import Config

_MAX_NAMED_CLUSTERS = 5


@dataclass(frozen=True, slots=True)
class Selection:
    """A section that chooses clusters. `covers` is its own decision, which for access is stricter than `matches`."""

    section: str
    selector: ClusterSelector
    covers: Callable[[ClusterIdentity], bool]

    def select(self, clusters: Sequence[ClusterConfig]) -> list[str]:
        return [cluster.name for cluster in clusters if self.covers(cluster.identity)]


def list_selections(config: Config) -> Iterator[Selection]:
    for grant in config.access.grants:
        yield Selection(GRANT_PREFIX + grant.name, grant.selector, grant.covers)
    for page in config.sharing.statuses:
        yield Selection(STATUS_PREFIX + page.name, get_selector(page.clusters), page.shows)
    for view in config.sharing.views:
        yield Selection(view.section, get_selector(view.clusters), view.shows)

    selector_by_section = {ALERT_PREFIX + route.name: route.selector for route in config.alerts}
    for silence in config.silences:
        selector_by_section[SILENCE_PREFIX + silence.name] = get_selector(silence.clusters or ALL, silence.labels)
    for name, items in config.rules.selectors.items():
        selector_by_section[f"{RULES_SECTION}:{name}"] = get_selector(items)
    for rule in config.znode_rules:
        selector_by_section[ZNODE_RULE_PREFIX + rule.name] = rule.selector
    for section, selector in selector_by_section.items():
        yield Selection(section, selector, selector.matches)


def warn_of_surprising_selections(document: Document, config: Config) -> None:
    """Warn of tags that match nothing, of tags that aren't trusted, and of what only a former name selects."""
    identities = [cluster.identity for cluster in config.clusters]
    untrusted = [cluster for cluster in config.clusters if not cluster.is_trusted]
    renamed = [cluster for cluster in identities if cluster.former_names]

    for selection in list_selections(config):
        if not document.has(selection.section, "clusters"):
            continue
        messages = [_describe_untrusted_tags(document, selection, untrusted), _describe_renames(selection, renamed)]
        if selection.selector.has_tags:  # names are checked even if their own sections are invalid
            messages.append(selection.selector.describe_mismatch(identities))
        for message in filter(None, messages):
            document.warning(selection.section, "clusters", message)


def _describe_untrusted_tags(document: Document, selection: Selection, untrusted: Sequence[ClusterConfig]) -> str:
    affected = [
        cluster
        for cluster in untrusted
        if selection.covers(cluster.identity) != selection.covers(cluster.identity._replace(is_trusted=True))
    ]
    if not affected:
        return ""
    names = listed([cluster.name for cluster in affected], _MAX_NAMED_CLUSTERS)
    effect = "also denies" if selection.covers(affected[0].identity) else "leaves out"
    advice = advise_on_trust(document, affected[0])
    return f"this {effect} {names}, whose tags or former names aren't from the main configuration. {advice}"


def _describe_renames(selection: Selection, renamed: Sequence[ClusterIdentity]) -> str:
    for cluster in renamed:
        is_covered = selection.covers(cluster)
        if is_covered != selection.covers(cluster._replace(former_names=())):
            effect = "selects" if is_covered else "excludes"
            return f"only a former name {effect} {cluster.name}: add its new name before you remove former_name"
        had_it = selection.covers(cluster._replace(name=cluster.former_names[-1], former_names=()))
        if had_it and not is_covered and not selection.selector.spells_out(cluster.name):
            return f"since its rename, this doesn't select {cluster.name}: add its new name if it should"
    return ""
