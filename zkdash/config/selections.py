"""What each section's `clusters` selects, for `zkdash check`, and warnings where that may be a surprise."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from zkdash.common.retired_names import is_retired
from zkdash.common.selector_slips import describe_slip, guess_intended_tags
from zkdash.common.selectors import ALL, ClusterSelector, Reading, get_selector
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
    gives_access: bool = False
    is_denial: bool = False

    def select(self, clusters: Sequence[ClusterConfig]) -> list[str]:
        return [cluster.name for cluster in clusters if self.covers(cluster.identity)]


def list_selections(config: Config) -> Iterator[Selection]:
    for grant in config.access.grants:
        is_denial = grant.role == "none"
        section = GRANT_PREFIX + grant.name
        yield Selection(section, grant.selector, grant.covers, gives_access=not is_denial, is_denial=is_denial)
    for page in config.sharing.statuses:
        yield Selection(STATUS_PREFIX + page.name, get_selector(page.clusters), page.shows, gives_access=page.public)
    for view in config.sharing.views:
        yield Selection(view.section, get_selector(view.clusters), view.shows, gives_access=True)

    for route in config.alerts:
        yield Selection(ALERT_PREFIX + route.name, route.selector, route.covers)
    for silence in config.silences:
        selector = get_selector(silence.clusters or ALL, silence.labels)
        yield Selection(SILENCE_PREFIX + silence.name, selector, partial(selector.matches, reading=Reading.NARROW))
    for name, items in config.rules.selectors.items():
        selector = get_selector(items)
        yield Selection(f"{RULES_SECTION}:{name}", selector, selector.matches)
    for rule in config.znode_rules:
        yield Selection(ZNODE_RULE_PREFIX + rule.name, rule.selector, rule.covers)


def warn_of_surprising_selections(document: Document, config: Config) -> None:
    """Warn of tags that match nothing, of likely slips, of tags that aren't trusted, and of renames."""
    identities = [cluster.identity for cluster in config.clusters]
    untrusted = [cluster for cluster in config.clusters if not cluster.is_trusted]
    renamed = [cluster for cluster in identities if cluster.former_names]

    for selection in list_selections(config):
        if not document.has(selection.section, "clusters"):
            for message in _describe_renames(selection, renamed):
                document.warning(selection.section, "label", message)
            continue
        messages = [_describe_untrusted_tags(document, selection, untrusted), *_describe_renames(selection, renamed)]
        if selection.selector.has_tags:  # names are checked even if their own sections are invalid
            messages.extend(_describe_tags(selection, identities))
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


def _describe_tags(selection: Selection, clusters: Sequence[ClusterIdentity]) -> list[str]:
    if mismatch := selection.selector.describe_mismatch(clusters):
        return [mismatch]
    return [describe_slip(selection.selector, clusters), *_describe_escapes(selection, clusters)]


def _describe_escapes(selection: Selection, clusters: Sequence[ClusterIdentity]) -> Iterator[str]:
    """Name the clusters that a section would hide, if it weren't for a tag that is missing or seems misspelt."""
    if not selection.gives_access and not selection.is_denial:
        return
    effect = "doesn't deny" if selection.is_denial else "includes"

    for requirement in dict.fromkeys(selection.selector.list_requirements()):
        escaping = []
        for cluster, corrected in guess_intended_tags(requirement, clusters):
            is_shown = selection.covers(cluster) == selection.gives_access
            if is_shown and selection.covers(corrected) != selection.covers(cluster):
                escaping.append(cluster.name)
        if escaping:
            yield (
                f"this {effect} {listed(escaping, _MAX_NAMED_CLUSTERS)}, whose tag {requirement.key} is missing or "
                "may be misspelt: correct the tags, or set a default in [zookeeper]"
            )


def _describe_renames(selection: Selection, renamed: Sequence[ClusterIdentity]) -> Iterator[str]:
    for cluster in renamed:
        is_covered = selection.covers(cluster)
        used_names = [name for name in cluster.former_names if not is_retired(name)]
        had_it = any(selection.covers(cluster.under_name(name)) for name in used_names)
        if is_covered != selection.covers(cluster._replace(former_names=())):
            effect = "selects" if is_covered else "excludes"
            yield f"only a former name {effect} {cluster.name}: add its new name before you remove former_name"
        elif had_it and not is_covered and cluster.name not in selection.selector.list_spelt_out(is_negated=True):
            yield f"since its rename, this doesn't select {cluster.name}: add its new name if it should"
