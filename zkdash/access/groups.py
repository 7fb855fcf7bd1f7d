"""Read a user's groups from a proxy's header or a provider's claim, in the form in which they are stored."""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence

UNCLEAR_PREFIX = "\n"
"""Marks the entry that holds, as JSON, whatever was sent but isn't clearly a name. It only counts for denials.

No name begins with it, and neither do those that earlier versions stored.
"""


def read_groups_header(lines: Sequence[str]) -> tuple[str, ...]:
    """Return the groups in all lines of a header, which has names between commas."""
    names = []
    unclear = []
    for name in ",".join(lines).split(","):
        sent_bytes = name.encode(errors="surrogateescape")
        try:
            names.append(sent_bytes.decode())
        except UnicodeDecodeError:
            unclear.append(sent_bytes.decode("latin-1"))

    if len(lines) > 1:
        for name in names:
            if " " in name and name in lines:  # a whole line, which may be a list with spaces
                unclear.extend(name.split())
    return _build_groups(names, unclear)


def read_groups_claim(claim: object) -> tuple[str, ...]:
    """Return the groups in a claim of any JSON type."""
    items: Sequence[object]
    if isinstance(claim, str):
        items = [claim] if "=" in claim else claim.split(",")  # a name from LDAP may have commas
    elif isinstance(claim, list):
        items = claim
    elif isinstance(claim, dict):
        items = [*claim, claim]  # Zitadel's keys are the roles; others may have them in the values
    else:
        items = [claim]

    names = []
    unclear = []
    for item in items:
        if isinstance(item, str) and item.isprintable():
            names.append(item)
        else:
            unclear.append(item)
    return _build_groups(names, unclear)


def _build_groups(names: Iterable[str], unclear: Sequence[object]) -> tuple[str, ...]:
    """Return the entries to store. Keycloak sends ops as /ops, which is returned as both."""
    groups = [name.strip() for name in names if name.strip()]
    groups += [group.removeprefix("/") for group in groups if group.startswith("/")]
    if unclear:
        groups.append(UNCLEAR_PREFIX + json.dumps(unclear))
    return tuple(dict.fromkeys(groups))


def list_group_names(groups: Iterable[str]) -> list[str]:
    """Return the entries that are clearly names. Only these can give access."""
    return [group for group in groups if not group.startswith(UNCLEAR_PREFIX)]
