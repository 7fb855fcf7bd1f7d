"""Decide whose tags may decide access.

Whoever writes an included file or labels a Service could otherwise tag a cluster so that it escapes a denial, or
appears on a public status page.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from zkdash.common.selector_syntax import has_tag_syntax
from zkdash.config.access import GRANT_PREFIX, AccessConfig
from zkdash.config.cleaning import Form, clean_value
from zkdash.config.clusters import DEFAULTS, KUBERNETES, SAVED, ClusterConfig
from zkdash.config.grammar import remove_doubtful_comments
from zkdash.config.ini import Document
from zkdash.config.options import SectionReader, options_of
from zkdash.config.views import VIEW_PREFIX
from zkdash.config.web import STATUS_PREFIX

_KEYS_THAT_DECIDE_ACCESS = frozenset({"users", "groups", "role", "clusters", "paths", "public"})
_HOW_TO_TRUST_INCLUDES = "To trust included files, write [access] trust_included_tags = yes in the main configuration"


def mark_untrusted_clusters(document: Document, clusters: Sequence[ClusterConfig]) -> tuple[ClusterConfig, ...]:
    """Return the clusters, with `is_trusted` False where a source that isn't trusted may have chosen their tags."""
    untrusted_files = _list_untrusted_files(document)
    if not _is_allowed(document, "trust_kubernetes_tags", untrusted_files):
        untrusted_files.add(KUBERNETES.file)
    if all(document.location(cluster.section) == SAVED for cluster in clusters) and not _selects_for_access(document):
        untrusted_files.discard(SAVED.file)  # whoever saves tags could put these clusters into any view by name

    return tuple(
        replace(cluster, is_trusted=untrusted_files.isdisjoint(_list_sources(document, cluster)))
        for cluster in clusters
    )


def _selects_for_access(document: Document) -> bool:
    sections = (each for each in document.values if each.startswith((GRANT_PREFIX, VIEW_PREFIX, STATUS_PREFIX)))
    return any(document.has(section, "clusters") for section in sections)


def check_overridden_access(document: Document) -> None:
    """Refuse an included file's change to a denial or a public page that the main configuration has by tags.

    If it selects clusters by name, that's only a warning.
    """
    untrusted_files = _list_untrusted_files(document)
    for section, settings in document.main_values.items():
        is_denial = section.startswith(GRANT_PREFIX) and _read_word(settings.get("role", "")) == "none"
        is_page = section.startswith(STATUS_PREFIX)
        if not is_denial and not is_page:
            continue

        what = "a denial" if is_denial else "a status page"
        advice = (
            f"an included file changes {what} of the main configuration: rename its section. {_HOW_TO_TRUST_INCLUDES}"
        )
        is_by_tags = has_tag_syntax(remove_doubtful_comments(settings.get("clusters", "")))
        report = document.error if is_by_tags else document.warning
        for key in document.section(section).keys() & _KEYS_THAT_DECIDE_ACCESS:
            if document.location(section, key).file in untrusted_files:
                report(section, key, advice)


def check_included_views(document: Document) -> None:
    """Refuse an included file that declares or changes a team view, which would publish whatever it likes."""
    untrusted_files = _list_untrusted_files(document)
    for section in document.list_sections(VIEW_PREFIX):
        for key in document.section(section):
            if document.location(section, key).file in untrusted_files:
                advice = f"an included file can't declare or change a team view. {_HOW_TO_TRUST_INCLUDES}"
                document.error(section, key, advice, show=False)
                break


def _read_word(text: str) -> str:
    word, _advice = clean_value(text, Form.WORD)
    return word.lower()


def _list_untrusted_files(document: Document) -> set[str]:
    included_files = {SAVED.file, *map(str, document.included_texts)}
    return set() if _is_allowed(document, "trust_included_tags", included_files) else included_files


def _is_allowed(document: Document, key: str, untrusted_files: set[str]) -> bool:
    if not SectionReader(document, "access", options_of(AccessConfig)).read(key):
        return False
    if document.location("access", key).file in untrusted_files:
        document.warning("access", key, "this has no effect in an included file: move it to the main configuration")
        return False
    return True


def _list_sources(document: Document, cluster: ClusterConfig) -> set[str]:
    """Return the files that have chosen a cluster's tags and former names, or have chosen to leave its tags out."""
    files = {document.location(cluster.section, "tags").file}
    for section, key in ((cluster.section, "former_name"), (DEFAULTS, "tags")):
        if key in document.section(section):
            files.add(document.location(section, key).file)
    if document.location(cluster.section) == KUBERNETES and "tags" in document.section("kubernetes"):
        files.add(document.location("kubernetes", "tags").file)  # it says which labels count
    return files


def advise_on_trust(document: Document, cluster: ClusterConfig) -> str:
    """Return how to let the tags of an untrusted cluster decide access."""
    trusts_kubernetes = SectionReader(document, "access", options_of(AccessConfig)).read("trust_kubernetes_tags")
    is_included = document.location("access", "trust_kubernetes_tags").file in map(str, document.included_texts)
    if document.location(cluster.section) == KUBERNETES and (is_included or not trusts_kubernetes):
        return "To trust the labels in Kubernetes, write [access] trust_kubernetes_tags = yes in the main configuration"
    if document.location(cluster.section) == SAVED:
        return (
            "To trust what is saved in the browser, write [access] trust_included_tags = yes in the main configuration"
        )
    return _HOW_TO_TRUST_INCLUDES
