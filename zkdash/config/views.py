"""[view:NAME]: team views that the configuration declares."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace
from itertools import pairwise

from zkdash.common.paths import is_within
from zkdash.common.selectors import get_selector, parse_selector
from zkdash.common.tags import ClusterIdentity
from zkdash.config import values
from zkdash.config.access import GRANT_LIST_TYPES, parse_granted_paths
from zkdash.config.cleaning import Form
from zkdash.config.ini import Document
from zkdash.config.lists import warn_of_unclear_grant
from zkdash.config.options import SectionReader, option, options_of

VIEW_PREFIX = "view:"
_SECRET = re.compile(r"[A-Za-z0-9_-]{32,200}")
_ADVICE = "create one with: openssl rand -hex 32"
_MIN_DISTINCT_STEPS = 10
_MIN_SHARE_OF_DISTINCT_PIECES = 0.75


def _parse_secret(text: str) -> str:
    if not _SECRET.fullmatch(text):
        raise ValueError(f"the secret must have 32 to 200 letters, digits, - and _; {_ADVICE}")
    if not _looks_random(text):
        raise ValueError(f"the secret is too easy to guess; {_ADVICE}")
    return text


def _looks_random(text: str) -> bool:
    """Return False for sequences, repetitions and plain words. No test can prove that a text is random."""
    steps = [ord(second) - ord(first) for first, second in pairwise(text)]
    is_sequence = len(set(steps)) < _MIN_DISTINCT_STEPS or sum(abs(step) <= 1 for step in steps) > 0.6 * len(steps)
    pieces = [text[start : start + 4] for start in range(len(text) - 3)]
    is_repetition = len(set(pieces)) < _MIN_SHARE_OF_DISTINCT_PIECES * len(pieces)

    is_hexadecimal = re.fullmatch(r"[0-9a-fA-F-]+", text) is not None
    in_words = sum(map(len, re.findall(r"[A-Z]?[a-z]{3,}|[A-Z]{4,}(?=[-_]|$)|[-_]|\d+$", text)))
    is_phrase = not is_hexadecimal and in_words > 0.85 * len(text)
    return not (is_sequence or is_repetition or is_phrase)


@dataclass(frozen=True, slots=True)
class ViewConfig:
    """A `[view:NAME]` section: a team view without an owner or an expiry."""

    name: str
    clusters: tuple[str, ...] = option("clusters", "", parse_selector)
    """Clusters: names or patterns, separated by commas, or tags such as env=prod, team=payments. Required."""
    secret: str = option("secret", "", _parse_secret, secret=True, from_file=True, unset="")
    """The end of the view's URL, /s/SECRET: at least 32 random characters, as from openssl rand -hex 32. Required."""
    title: str = option("title", "", values.one_line)
    """The name that readers see. Empty: NAME."""
    paths: tuple[str, ...] = option("paths", "", parse_granted_paths, form=Form.NAMES)
    """Show these znodes, their subtrees and their applications: paths, written as in a grant. Empty: no znodes.
    A subtree that is denied to anybody is only shown if you list it, too."""
    contact: str = option("contact", "", values.one_line)
    """Whom readers should contact in an outage. Put it in quotes if it has a #."""

    @property
    def section(self) -> str:
        return VIEW_PREFIX + self.name

    def shows(self, cluster: ClusterIdentity) -> bool:
        return get_selector(self.clusters).matches_for_access(cluster)


def hides_denied_clusters(
    view_clusters: Collection[str], denied_clusters: Collection[str], denied_paths: Collection[str]
) -> bool:
    """Return whether a declared view leaves out what a denial for some people covers, because only its * selects it.

    A denial of all clusters keeps somebody out, and says nothing about any one of them.
    """
    return "*" in view_clusters and "/" in denied_paths and "*" not in denied_clusters


def list_hidden_subtrees(view_paths: Collection[str], denied_paths: Iterable[str]) -> tuple[str, ...]:
    """Return the paths of a denial for some people that a declared view hides: it contains them, but doesn't list them.

    Anybody can open a view, also those to whom they are denied. Whoever lists such a path means to show it.
    """
    unlisted = [path for path in denied_paths if path not in view_paths]
    return tuple(path for path in unlisted if any(is_within(path, root) for root in view_paths))


def read_views(document: Document) -> tuple[ViewConfig, ...]:
    views: list[ViewConfig] = []
    for section in document.list_sections(VIEW_PREFIX):
        reader = SectionReader(document, section, options_of(ViewConfig))
        view = ViewConfig(reader.name(VIEW_PREFIX), **reader.fields(ViewConfig))
        if reader.is_valid:
            _check_view(reader, view, views)
        views.append(replace(view, title=view.title or view.name))
    return tuple(views)


def _check_view(reader: SectionReader, view: ViewConfig, earlier_views: list[ViewConfig]) -> None:
    warn_of_unclear_grant(reader, "paths", GRANT_LIST_TYPES["paths"])
    if not view.clusters:
        reader.error("", "set clusters to the clusters that it shows")
    if not view.secret:
        reader.error("", f"set secret_file to a file with the secret of its URL; {_ADVICE}")
    elif twin := next((other for other in earlier_views if other.secret == view.secret), None):
        reader.error("", f"it has the same secret as [{twin.section}]; {_ADVICE}")
