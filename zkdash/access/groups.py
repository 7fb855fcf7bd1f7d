"""Read a user's groups from a proxy's header or a provider's claim, in the form in which they are stored."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Sequence

UNCLEAR_PREFIX = "\n"
"""Marks an entry that holds something that was sent but isn't clearly a name. It only counts for denials.

No name begins with it, and neither do those that earlier versions stored.
"""
_LIST_ITEM = re.compile(
    r"""
    (?: \B" (?: \\. | [^"\\] )* "?   # a quote within a word, as in O'Neil, opens nothing
      | \B' (?: \\. | [^'\\] )* '
      | \\.
      | [^,]
    )+
    """,
    re.VERBOSE | re.DOTALL,
)
"""The text up to the next comma that is neither quoted nor escaped."""
_PLACEHOLDER = re.compile(
    r"\W*(?:null|nil|none|undefined|no value)\W*|\W*|\{http\..*\}|\$\w+|[$%]\{.*\}\w?", re.IGNORECASE
)
"""What proxies send for a variable that isn't set, such as Apache's (null) or Caddy's name of the variable."""


def read_groups_header(lines: Sequence[str]) -> tuple[str, ...]:
    """Return the groups in all lines of a header, which has names between commas."""
    names = []
    items, unclear = _split_at_commas(",".join(lines))
    for item in items:
        if _decode_header_text(item) == item:
            names.append(item)
        else:
            unclear.append(item)

    if len(lines) > 1:  # each line may be a list with other separators
        unclear += [line for line in lines if line in names and re.search(r"[^\w.-]", line)]
    return _build_groups(names, map(_decode_header_text, unclear))


def _decode_header_text(text: str) -> str:
    sent_bytes = text.encode(errors="surrogateescape")
    try:
        return sent_bytes.decode()
    except UnicodeDecodeError:
        return sent_bytes.decode("latin-1")


def read_groups_claim(claim: object) -> tuple[str, ...]:
    """Return the groups in a claim of any JSON type."""
    items: Sequence[object]
    unclear: list[str] = []
    if isinstance(claim, str) and "=" not in claim:  # a name from LDAP may have commas
        items, unclear = _split_at_commas(claim)
    elif isinstance(claim, list):
        items = claim
    elif isinstance(claim, dict):
        items = [*claim, claim]  # Zitadel's keys are the roles; others may have them in the values
    else:
        items = [claim]

    names = []
    for item in items:
        if isinstance(item, str) and item.isprintable():
            names.append(item)
        else:
            unclear.append(json.dumps(item))
    return _build_groups(names, unclear)


def _split_at_commas(text: str) -> tuple[list[str], list[str]]:
    """Return the names in a list, and the pieces that are only names if quoted or escaped commas separate, too."""
    names = []
    pieces = []
    for item in _LIST_ITEM.findall(text):
        if "," in item:
            pieces += item.split(",")
        else:
            names.append(item)
    return names, pieces


def _build_groups(names: Iterable[str], unclear: Iterable[str]) -> tuple[str, ...]:
    """Return the entries to store. Keycloak sends ops as /ops, which is returned as both."""
    groups = [name.strip() for name in names if name.strip()]
    groups += [group.removeprefix("/") for group in groups if group.startswith("/")]
    groups += [UNCLEAR_PREFIX + text.strip() for text in unclear]
    return tuple(dict.fromkeys(groups))


def list_group_names(groups: Iterable[str]) -> list[str]:
    """Return the entries that are clearly names. Only these can give access."""
    return [group for group in groups if not group.startswith(UNCLEAR_PREFIX)]


def list_possible_names(groups: Iterable[str]) -> list[str]:
    """Return the text of all entries, clear or not."""
    return [group.removeprefix(UNCLEAR_PREFIX) for group in groups]


def has_any_group(groups: Iterable[str]) -> bool:
    """Return whether a proxy has sent more than a placeholder."""
    return not all(map(_PLACEHOLDER.fullmatch, list_possible_names(groups)))
