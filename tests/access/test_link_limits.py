"""A link that was taken over shows what both of its owners may share, also of later and renamed clusters."""

from __future__ import annotations

import json

import pytest

from zkdash.access.link_limits import RecordedGrant, apply_limit, parse_limit, record_grants
from zkdash.access.permissions import OPERATOR_OF_ALL, Grant, Permissions, Role
from zkdash.common.tags import ClusterIdentity
from zkdash.renames.references import rename_in_link_limits
from zkdash.timeline.renames import Rename

PAYMENTS = (("team", "payments"),)
CLUSTERS = (
    ClusterIdentity("pay", tags=PAYMENTS),
    ClusterIdentity("pay-included", tags=PAYMENTS, is_trusted=False),
    ClusterIdentity("search"),
)
RENAME = Rename(1, "dev-shop", "prod-shop", at=5, last_event_id=10, is_late=False, is_finished=True)


def allow(*clusters):
    return RecordedGrant(is_denial=False, clusters=clusters, paths=("/",))


def deny(*clusters):
    return RecordedGrant(is_denial=True, clusters=clusters, paths=("/",))


@pytest.mark.parametrize(
    ("limit", "seen"),
    [
        ((), []),
        ((allow("pay*"),), ["pay", "pay-included"]),
        ((allow("team=payments"),), ["pay"]),
        ((allow("*"), deny("team=payments")), ["search"]),
        ((allow("*"), deny("search")), ["pay", "pay-included", "removed"]),
    ],
)
def test_limit_selects_clusters_as_grants_do(limit, seen):
    permissions = apply_limit(OPERATOR_OF_ALL, limit, CLUSTERS)
    assert list(filter(permissions.sees_cluster, ["pay", "pay-included", "search", "removed"])) == seen


def test_limit_gives_nothing_that_the_owner_lacks():
    owner = Permissions(frozenset({Grant("", Role.OPERATOR, clusters=("*y", "search"), paths=("/a",))}))
    permissions = apply_limit(owner, (allow("p*"),), CLUSTERS)

    assert [cluster.name for cluster in CLUSTERS if permissions.sees(cluster.name, "/a")] == ["pay"]
    assert not permissions.sees("pay", "/b")


def test_tags_are_recorded_instead_of_their_clusters_and_viewing_is_left_out():
    by_tags = Grant("", Role.OPERATOR, clusters=("pay",), tag_selector="team=payments")
    assert record_grants(Permissions(frozenset({by_tags, Grant("", Role.VIEWER)}))) == (allow("team=payments"),)


@pytest.mark.parametrize(
    ("limit", "is_seen"),
    [
        ((allow("dev-shop"),), True),
        ((allow("dev-*"),), False),
        ((allow("cluster!=dev-shop"),), False),
        ((allow("*"), deny("dev-shop")), False),
        ((allow("*"), deny("dev-*")), False),
        ((allow("*"), deny("cluster=dev-*")), False),
        ((allow("*"), deny("cluster!=dev-*")), False),
        ((allow("*"), deny("cluster!=dev-shop")), True),
    ],
)
def test_rename_lifts_no_denial_and_extends_no_pattern(limit, is_seen):
    with_former_name = (ClusterIdentity("prod-shop", former_names=("dev-shop",)),)
    assert apply_limit(OPERATOR_OF_ALL, limit, with_former_name).sees_cluster("prod-shop") is is_seen

    row = rename_in_link_limits(RENAME, {"limits": json.dumps([limit]), "owner_grants": json.dumps(limit)})
    assert rename_in_link_limits(RENAME, row) == row
    for stored in (*json.loads(row["limits"]), json.loads(row["owner_grants"])):
        for clusters in (with_former_name, (ClusterIdentity("prod-shop"),)):
            assert apply_limit(OPERATOR_OF_ALL, parse_limit(stored), clusters).sees_cluster("prod-shop") is is_seen
