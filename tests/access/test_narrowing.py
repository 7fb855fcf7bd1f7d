"""Each way to narrow permissions takes away exactly what it says, whatever the grants are."""

from __future__ import annotations

from itertools import product

from hypothesis import given
from hypothesis import strategies as some

from zkdash.access.permissions import (
    Grant,
    Permissions,
    Role,
    Scope,
    restrict_to_clusters,
    restrict_to_scope,
    restrict_to_team_view,
)
from zkdash.common.paths import is_within

CLUSTERS = ("prod-1", "prod-2", "test")
PATHS = ("/", "/apps", "/apps/shop", "/other")
ZNODES = list(product(CLUSTERS, PATHS))

ROLES = some.sampled_from(Role)
SOME_CLUSTERS = some.lists(some.sampled_from(CLUSTERS), unique=True).map(tuple)
GRANTS = some.builds(
    Grant,
    name=some.just("any"),
    role=ROLES | some.none(),
    clusters=some.tuples(some.sampled_from(("*", "prod*", *CLUSTERS))),
    paths=some.tuples(some.sampled_from(PATHS)),
    unmask=some.booleans(),
)
PERMISSIONS = some.builds(Permissions, grants=some.frozensets(GRANTS, max_size=4), ceiling=ROLES)


def list_roles(permissions):
    return {znode: role for znode in ZNODES if (role := permissions.role(*znode))}


def list_unmasked(permissions):
    return [znode for znode in ZNODES if permissions.unmasks(*znode)]


@given(PERMISSIONS, SOME_CLUSTERS)
def test_within_some_clusters_the_roles_stay_and_elsewhere_there_are_none(permissions, clusters):
    expected = {
        (cluster, path): role for (cluster, path), role in list_roles(permissions).items() if cluster in clusters
    }

    assert list_roles(permissions.within(clusters)) == expected


@given(PERMISSIONS, ROLES)
def test_a_cap_lowers_roles_and_hides_nothing(permissions, ceiling):
    expected = {znode: min(role, ceiling) for znode, role in list_roles(permissions).items()}

    assert list_roles(permissions.capped_at(ceiling)) == expected


@given(PERMISSIONS)
def test_masking_hides_secrets_and_keeps_the_roles(permissions):
    masked = permissions.masked()

    assert list_unmasked(masked) == []
    assert list_roles(masked) == list_roles(permissions)


@given(PERMISSIONS, SOME_CLUSTERS, some.sampled_from(PATHS))
def test_a_scope_lets_people_view_what_they_could_see_in_it(permissions, clusters, root):
    in_scope = {(cluster, path) for cluster in clusters or CLUSTERS for path in PATHS if is_within(path, root)}

    restricted = restrict_to_scope(permissions, Scope(clusters, root))

    assert list_roles(restricted) == dict.fromkeys(in_scope & list_roles(permissions).keys(), Role.VIEWER)
    assert list_unmasked(restricted) == []


@given(PERMISSIONS, SOME_CLUSTERS, some.lists(some.sampled_from(PATHS), max_size=2))
def test_a_team_view_has_the_status_of_visible_clusters_and_only_the_chosen_znodes(permissions, clusters, roots):
    chosen = {(cluster, path) for cluster in clusters for path in PATHS for root in roots if is_within(path, root)}

    view = restrict_to_team_view(permissions, 7, clusters, roots)

    assert set(filter(view.sees_cluster, CLUSTERS)) == set(filter(permissions.sees_cluster, clusters))
    assert list_roles(view) == dict.fromkeys(chosen & list_roles(permissions).keys(), Role.VIEWER)
    assert list_unmasked(view) == []


@given(PERMISSIONS, SOME_CLUSTERS)
def test_a_team_view_stays_one_when_it_is_narrowed(permissions, clusters):
    view = restrict_to_team_view(permissions, 7, CLUSTERS, ["/"])

    filtered = restrict_to_clusters(view, clusters)

    assert set(filter(filtered.sees_cluster, CLUSTERS)) == set(filter(view.sees_cluster, clusters))
    for narrowed in (filtered, view.within(clusters), view.masked(), view.capped_at(Role.VIEWER), view.level_under("")):
        assert narrowed.team_view.link_id == 7
