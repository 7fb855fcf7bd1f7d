"""What a token could do before it was reassigned, which goes on limiting it. Pure."""

from __future__ import annotations

import json
from collections.abc import Iterable
from dataclasses import replace
from typing import NamedTuple

from zkdash.access.link_limits import Limit, apply_limit, parse_limit, record_grants
from zkdash.access.permissions import Grant, Permissions, Role
from zkdash.common.tags import ClusterIdentity


class TokenLimit(NamedTuple):
    """The znodes on which a token had a role. `role` is its word."""

    role: str
    unmask: bool
    where: Limit


def record_limits(permissions: Permissions) -> str:
    """Return the limits that allow exactly these permissions, as they are stored."""
    denials = {grant for grant in permissions.grants if grant.is_denial}
    limits = []
    for grant in permissions.grants:
        if grant.role is not None:
            where = record_grants(Permissions(frozenset({replace(grant, role=Role.OPERATOR), *denials})))
            limits.append(TokenLimit(min(grant.role, permissions.ceiling).word, grant.unmask, where))
    return format_limits(limits)


def format_limits(limits: Iterable[TokenLimit]) -> str:
    return json.dumps(sorted(set(limits)))


def parse_limits(text: str) -> list[TokenLimit]:
    return [TokenLimit(role, unmask, parse_limit(where)) for role, unmask, where in json.loads(text)]


def apply_limits(permissions: Permissions, text: str, clusters: tuple[ClusterIdentity, ...]) -> Permissions:
    """Return what both the permissions and the stored limits allow. `clusters` are all that are watched."""
    grants: set[Grant] = set()
    for limit in parse_limits(text):
        for grant in apply_limit(permissions, limit.where, clusters).grants:
            role = grant.role and min(grant.role, Role[limit.role.upper()])
            grants.add(replace(grant, role=role, unmask=grant.unmask and limit.unmask))
    return replace(permissions, grants=frozenset(grants))
