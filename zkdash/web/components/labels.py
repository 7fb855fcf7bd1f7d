"""The parts of clusters' labels, such as the region, and what several clusters have in common."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from functools import lru_cache

from zkdash.common.tags import ClusterIdentity, format_tags

REGION = re.compile(
    r"\b(?:us|eu|ap|sa|ca|af|me|cn|il|uk|mx|asia|europe|africa|australia|northamerica|southamerica)"
    r"(?:-(?:gov|north|south|east|west|central|northeast|northwest|southeast|southwest))?-?\d+[a-z]?\b",
    re.IGNORECASE,
)
"""A cloud region. Its hyphens don't separate parts: eu-1, us-east-1, europe-west4."""
SEPARATOR = re.compile(r"[\s,_.:-]+")
MAX_LABEL_PARTS = 5
type Traits = frozenset[tuple[str, str] | str]
"""What a cluster may have in common with others: its tags, and the parts of its label in lower case."""


@lru_cache(5000)
def split_label(label: str) -> tuple[str, ...]:
    """Split a label or a name into its parts: "payments-prod-eu-1" -> ("payments", "prod", "eu-1").

    Slashes separate parts that consist of several words.
    """
    if "/" in label:
        return tuple(part.strip() for part in label.split("/") if part.strip())[:MAX_LABEL_PARTS]

    with_protected_hyphens = REGION.sub(lambda region: region[0].replace("-", "\0"), label)
    return tuple(part.replace("\0", "-") for part in SEPARATOR.split(with_protected_hyphens) if part)[:MAX_LABEL_PARTS]


def describe_what_is_common(clusters: Sequence[ClusterIdentity]) -> str:
    """Return the tags that all clusters share: "with region=eu". Unless all have tags, guess from labels: "in eu-1"."""
    first = clusters[0]
    traits = find_common_traits(clusters)
    if all(cluster.tags for cluster in clusters):
        tags = tuple(tag for tag in first.tags if tag in traits)
        return f"with {format_tags(tags)}" if tags else ""

    parts = [part for part in split_label(first.label) if part.casefold() in traits]
    return f"in {' '.join(parts)}" if parts else ""


def find_common_traits(clusters: Sequence[ClusterIdentity]) -> Traits:
    return frozenset.intersection(*map(list_traits, clusters))


def list_traits(cluster: ClusterIdentity) -> Traits:
    return frozenset((*cluster.tags, *(part.casefold() for part in split_label(cluster.label))))


def keep_named_clusters(label_by_name: Mapping[str, str], words: Sequence[str]) -> list[str]:
    """Return the clusters that a filter's lower-case words pick out among these; all if the words name none of them."""
    text_by_name = {name: f"{name} {label}".lower() for name, label in label_by_name.items()}
    all_texts = " ".join(text_by_name.values())
    naming_words = [word for word in words if word in all_texts]
    if all(word in label_by_name for word in naming_words) and len(naming_words) > 1:  # a list, such as "shop payroll"
        return naming_words
    return [name for name, text in text_by_name.items() if all(word in text for word in naming_words)]
