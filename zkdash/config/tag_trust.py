"""Decide whose tags may decide access.

Whoever writes an included file or labels a Service could otherwise tag a cluster so that it escapes a denial, or
appears on a public status page.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from zkdash.config.access import AccessConfig
from zkdash.config.clusters import DEFAULTS, KUBERNETES, ClusterConfig
from zkdash.config.ini import Document
from zkdash.config.options import SectionReader, options_of


def mark_untrusted_clusters(document: Document, clusters: Iterable[ClusterConfig]) -> tuple[ClusterConfig, ...]:
    """Return the clusters, with `is_trusted` False where a source that isn't trusted may have chosen their tags."""
    untrusted_files = {str(file) for file in document.included_texts}
    if _is_allowed(document, "trust_included_tags", untrusted_files):
        untrusted_files = set()
    if not _is_allowed(document, "trust_kubernetes_tags", untrusted_files):
        untrusted_files.add(KUBERNETES.file)

    return tuple(
        replace(cluster, is_trusted=untrusted_files.isdisjoint(_list_sources(document, cluster)))
        for cluster in clusters
    )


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
    return "To trust included files, write [access] trust_included_tags = yes in the main configuration"
