"""Permissions for all combinations of roles and grants."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as some

from zkdash.access.permissions import (
    NO_PERMISSIONS,
    OPERATOR_OF_ALL,
    Decision,
    Grant,
    Permissions,
    Person,
    RequiredRole,
    Role,
    Scope,
    ZnodePermissions,
    decide,
    permissions_for,
    restrict_to_scope,
    sees_no_less,
)

SEES_PROD = Grant("sees", Role.VIEWER, users=("ada",), clusters=("prod*",))
RUNS_APPS = Grant("runs", Role.OPERATOR, groups=("ops",), paths=("/apps",))
NO_SECRETS = Grant("none", None, users=("*",), paths=("/apps/secret",))


def permissions(*grants: Grant, user: str = "ada", groups: tuple[str, ...] = ("ops",)) -> Permissions:
    return permissions_for(grants, user, groups)


def test_grant_applies_to_users_and_groups() -> None:
    given_to_ada = permissions(SEES_PROD, RUNS_APPS, user="ada", groups=())
    assert given_to_ada.grants == {SEES_PROD}
    assert permissions(SEES_PROD, RUNS_APPS, user="bob").grants == {RUNS_APPS}
    assert permissions(SEES_PROD, user="bob", groups=()) == NO_PERMISSIONS


def test_highest_role_applies() -> None:
    both = permissions(SEES_PROD, RUNS_APPS)
    assert (both.role("prod", "/"), both.role("prod", "/apps/x")) == (Role.VIEWER, Role.OPERATOR)


def test_deny_overrides_other_grants() -> None:
    strict = permissions(Grant("all", Role.ADMIN, users=("*",)), NO_SECRETS)
    assert strict.role("prod", "/apps/secret") is None
    assert strict.role("prod", "/apps/secret/deep") is None
    assert strict.role("prod", "/apps/secrets") is Role.ADMIN
    assert not strict.sees_whole("prod")


def test_parents_of_visible_znodes_show_only_their_names() -> None:
    only_apps = permissions(RUNS_APPS)
    assert (only_apps.sees("prod", "/"), only_apps.sees_name("prod", "/")) == (False, True)
    assert (only_apps.sees("prod", "/apps"), only_apps.sees_name("prod", "/other")) == (True, False)
    assert only_apps.sees_cluster("prod")


def test_cluster_without_a_grant_does_not_exist() -> None:
    assert not permissions(SEES_PROD).sees_cluster("staging")
    assert not permissions(Grant("all", Role.VIEWER, users=("*",)), Grant("no", None, users=("*",))).sees_cluster(
        "prod"
    )


def test_a_role_limit_never_adds_permissions() -> None:
    assert permissions(RUNS_APPS).capped_at(Role.VIEWER).role("prod", "/apps") is Role.VIEWER
    assert permissions(SEES_PROD).capped_at(Role.ADMIN).role("prod") is Role.VIEWER


def test_unmasking_requires_an_explicit_grant() -> None:
    unmasking = Grant("unmask", Role.VIEWER, users=("*",), paths=("/apps",), unmask=True)
    mixed = permissions(unmasking, SEES_PROD, NO_SECRETS)
    assert (mixed.unmasks("prod", "/apps/x"), mixed.unmasks("prod", "/x")) == (True, False)
    assert not mixed.unmasks("prod", "/apps/secret")
    assert not OPERATOR_OF_ALL.unmasks("prod", "/")


PATHS = ("/", "/a", "/a/b", "/ab")
grants = some.builds(
    Grant,
    name=some.just("x"),
    role=some.sampled_from([None, *Role]),
    users=some.just(("*",)),
    clusters=some.lists(some.sampled_from(["*", "p*", "prod"]), min_size=1, max_size=2).map(tuple),
    paths=some.lists(some.sampled_from(PATHS), min_size=1, max_size=2).map(tuple),
    unmask=some.booleans(),
)


@pytest.mark.slow
@given(some.frozensets(grants, max_size=4), some.sampled_from(PATHS))
def test_additional_denial_never_adds_permissions(given_ones: frozenset[Grant], path: str) -> None:
    before, after = Permissions(given_ones), Permissions(given_ones | {Grant("no", None, users=("*",), paths=("/a",))})
    assert (after.role("prod", path) or 0) <= (before.role("prod", path) or 0)
    assert after.unmasks("prod", path) <= before.unmasks("prod", path)
    assert after.sees_name("prod", path) <= before.sees_name("prod", path)


@given(some.frozensets(grants, max_size=4), some.sampled_from(PATHS))
def test_visible_znodes_belong_to_visible_clusters(given_ones: frozenset[Grant], path: str) -> None:
    one = Permissions(given_ones)
    assert not one.sees("prod", path) or (one.sees_name("prod", "/") and one.sees_name("prod", path))
    assert one.sees_whole("prod") <= all(one.sees("prod", each) for each in PATHS)


@pytest.mark.parametrize("need", RequiredRole)
@pytest.mark.parametrize("role", [None, *Role])
@pytest.mark.parametrize("cluster", [None, "prod", "hidden"])
def test_route_requires_its_role(need: RequiredRole, role: Role | None, cluster: str | None) -> None:
    person = Person(Permissions(frozenset({Grant("x", role, users=("*",), clusters=("prod",))})))
    if need is RequiredRole.NOTHING:
        expected = Decision.YES
    elif cluster == "hidden" or (cluster and role is None):
        expected = Decision.NOT_THERE
    elif role is None or role < need.value or (need is RequiredRole.ADMIN and cluster is None):
        expected = Decision.FORBIDDEN
    else:
        expected = Decision.YES
    assert decide(person, need, cluster) is expected


@pytest.mark.parametrize("need", RequiredRole)
def test_anonymous_visitor_must_sign_in(need: RequiredRole) -> None:
    assert decide(None, need) is (Decision.YES if need is RequiredRole.NOTHING else Decision.SIGN_IN)


def test_global_actions_require_an_admin_of_all_clusters() -> None:
    everywhere = Grant("all", Role.ADMIN, users=("*",))
    some_denied = Grant("no", None, users=("*",), clusters=("x*",))
    assert permissions(everywhere).is_admin
    assert permissions(everywhere, NO_SECRETS).is_admin  # a denied path doesn't prevent access to the audit log
    for grants_of_one in (
        [replace(everywhere, clusters=("prod*",))],
        [replace(everywhere, paths=("/apps",))],
        [replace(everywhere, role=Role.OPERATOR)],
        [everywhere, some_denied],
    ):
        assert not permissions(*grants_of_one).is_admin
    assert not permissions(everywhere).capped_at(Role.OPERATOR).is_admin
    assert not permissions(everywhere).within(["prod"]).is_admin


def test_quota_is_visible_only_with_permission_for_its_subtree() -> None:
    denied = permissions(SEES_PROD, Grant("no", None, users=("*",), paths=("/apps/secret",)))
    sight = ZnodePermissions(denied, "prod")
    quota = "/zookeeper/quota"
    for path in ("/apps/secret", "/apps/secret/deep", "/apps/secret/zookeeper_stats", "/apps/zookeeper_limits"):
        assert not sight.sees_name(quota + path), path
    for path in ("", "/apps", "/other/zookeeper_stats"):
        assert sight.sees(quota + path), path
    assert not any(sight.sees_whole(path) for path in ("/", "/zookeeper", quota, f"{quota}/apps"))
    assert sight.sees_whole(f"{quota}/other")
    assert sight.hides_a_child(f"{quota}/apps")
    some_paths = ZnodePermissions(
        permissions(Grant("x", Role.VIEWER, users=("*",), paths=("/zookeeper", "/apps"))), "prod"
    )
    assert some_paths.sees(f"{quota}/apps/zookeeper_stats")
    assert not some_paths.sees_name(f"{quota}/other")
    assert not some_paths.sees_whole("/zookeeper")


@pytest.mark.slow
@given(some.frozensets(grants, max_size=3), some.frozensets(grants, max_size=3))
def test_sees_no_less_compares_every_visible_znode(before: frozenset[Grant], after: frozenset[Grant]) -> None:
    then, now = Permissions(before), Permissions(after)
    every = ("/", "/a", "/a/b", "/a/b/c", "/a/c", "/ab", "/ab/c", "/c")
    lost = [path for path in every if then.sees("prod", path) and not now.sees("prod", path)]
    assert sees_no_less(now, then, ("prod",)) is (lost == [])


def test_denial_in_one_cluster_applies_to_files_of_an_unknown_cluster() -> None:
    strict = permissions(RUNS_APPS, replace(NO_SECRETS, clusters=("prod",)))
    assert not strict.sees("~backup~0x1", "/apps/secret")
    assert strict.sees("~backup~0x1", "/apps/shop")
    assert strict.sees("test~backup~0x1", "/apps/secret")


def test_scope_never_widens_a_grant() -> None:
    wider = restrict_to_scope(permissions(RUNS_APPS), Scope(path="/"))
    assert (wider.role("prod", "/apps"), wider.role("prod", "/other")) == (Role.VIEWER, None)
    assert not restrict_to_scope(permissions(RUNS_APPS), Scope(path="/other")).sees_cluster("prod")


def test_operator_who_is_capped_at_viewer_has_no_grants_of_an_operator() -> None:
    assert permissions(RUNS_APPS).capped_at(Role.VIEWER).at_least(Role.OPERATOR) == NO_PERMISSIONS


def test_limit_to_some_clusters_adds_none() -> None:
    limited = permissions(SEES_PROD).within(["prod-1", "test"])
    assert [name for name in ("prod-1", "prod-2", "test") if limited.sees_cluster(name)] == ["prod-1"]


def test_past_moment_shows_no_clients() -> None:
    assert ZnodePermissions(OPERATOR_OF_ALL, "prod").sees_clients()
    assert not ZnodePermissions(OPERATOR_OF_ALL, "prod~backup~0x1").sees_clients()
