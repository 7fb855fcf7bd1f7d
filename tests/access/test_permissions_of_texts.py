"""Who may read what people wrote, silence patterns of clusters, and learn how many children a znode has."""

from __future__ import annotations

import pytest

from zkdash.access.permissions import (
    OPERATOR_OF_ALL,
    Grant,
    Permissions,
    Role,
    ZnodePermissions,
    find_reason_against_silencing,
    has_address,
    may_read_text,
    restrict_to_team_view,
)

PROD = Grant("prod", Role.OPERATOR, clusters=("prod-*",))
DENIAL = Grant("keys", None, clusters=("prod-1",), paths=("/apps/shop/keys", "/vault"))


def permissions_of(*grants):
    return Permissions(frozenset(grants))


@pytest.mark.parametrize(
    ("clusters", "text", "may_read"),
    [
        (["prod-1"], "restarting", True),
        (["prod-*"], "monkeys and keystores", True),
        (["prod-2"], "rotating /keys", True),
        (["prod-1"], "see /apps", False),
        (["prod-1"], "rotating the KEYS", False),
        (["prod-1", "prod-2"], "the vault", False),
        (["prod-*"], "the vault", False),
        ([], "the vault", False),
        ([], "restarting", False),
        (["test"], "restarting", False),
    ],
)
def test_text_that_may_name_a_denied_znode_needs_all_of_its_clusters_whole(clusters, text, may_read):
    assert may_read_text(permissions_of(PROD, DENIAL), clusters, text) is may_read


def test_text_about_all_clusters_is_for_people_who_see_them_but_not_for_team_views():
    assert may_read_text(OPERATOR_OF_ALL, [], "see /apps")
    assert not may_read_text(restrict_to_team_view(OPERATOR_OF_ALL, 1, ["a"], ["/"]), ["a"], "restarting")


@pytest.mark.parametrize(
    ("granted", "pattern", "is_covered"),
    [
        ("*", "[ab]", True),
        ("prod-*", "prod-eu-?", True),
        ("prod-?", "prod-?", True),
        ("prod-?", "prod-*", False),
        ("prod-[*]", "prod-*", False),
        ("*]", "[ab]", False),
        ("prod-*", "*", False),
    ],
)
def test_role_covers_a_pattern_only_if_it_covers_all_that_can_match(granted, pattern, is_covered):
    permissions = permissions_of(Grant("ops", Role.OPERATOR, clusters=(granted,)))

    assert permissions.has_role(pattern, Role.OPERATOR) is is_covered
    assert not permissions.has_role(pattern, Role.ADMIN)


@pytest.mark.parametrize(("clusters", "refused"), [([], "*"), (["prod-1", "test", "dev"], "test")])
def test_refused_silence_names_the_first_pattern_of_others(clusters, refused):
    assert find_reason_against_silencing(permissions_of(PROD), clusters) == (
        f"“{refused}” may match clusters that you don't operate. "
        "Name your own clusters, or use the same patterns as your grants."
    )


@pytest.mark.parametrize(
    ("path", "hides_a_child"),
    [("/", True), ("/apps", False), ("/apps/shop", True), ("/zookeeper/quota", True), ("/zookeeper/quota/x", False)],
)
def test_children_are_not_counted_where_one_may_be_denied(path, hides_a_child):
    permissions = permissions_of(PROD, DENIAL)

    assert ZnodePermissions(permissions, "prod-1").hides_a_child(path) is hides_a_child
    assert not ZnodePermissions(permissions, "prod-2").hides_a_child(path)


@pytest.mark.parametrize(("text", "is_found"), [("from 10.0.0.7", True), ("fe80::1", True), ("3.9.2 at 10:30", False)])
def test_addresses_of_clients_are_found_in_text(text, is_found):
    assert has_address(text) is is_found


def test_operator_with_a_denied_cluster_is_not_told_to_use_the_pattern_of_their_grant():
    permissions = permissions_of(PROD, Grant("vault", None, clusters=("vault",)))
    assert find_reason_against_silencing(permissions, ["prod-*"]).endswith("Name each of your own clusters.")
