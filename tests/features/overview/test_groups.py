"""Grouping clusters by their tags, or by parts of their labels."""

from __future__ import annotations

import pytest

from zkdash.common.tags import ClusterIdentity, parse_tags
from zkdash.features.overview.groups import (
    Grouping,
    choose_grouping,
    group_clusters,
    guess_grouping,
    list_groupings,
    offer_groupings,
    parse_grouping,
    rank_environment,
)
from zkdash.web.components.labels import describe_what_is_common, split_label

TEAMS = ["Payments", "Search", "Orders", "Billing", "Ads", "ML", "Core", "Edge", "Video", "Chat"]
SIXTY = tuple(
    f"{team} {stage} {region}" for team in TEAMS for stage in ("prod", "staging", "dev") for region in ("EU", "US")
)
MANY = tuple(
    f"{team}-{region}-{one}" for team in TEAMS for region in ("eu-1", "us-east-1", "ap-1") for one in "abcdefghijkl"
)


def cluster(label: str, tags: str = "") -> ClusterIdentity:
    return ClusterIdentity(label, label, parse_tags(tags))


@pytest.mark.parametrize(
    ("label", "found"),
    [
        ("Payments prod EU", ("Payments", "prod", "EU")),
        ("payments-prod-us-east-1", ("payments", "prod", "us-east-1")),
        ("ml-ap-1-a", ("ml", "ap-1", "a")),
        ("Online shop / prod", ("Online shop", "prod")),
        ("zk7", ("zk7",)),
    ],
)
def test_parts_of_a_label(label: str, found: tuple[str, ...]) -> None:
    assert split_label(label) == found


def test_guessed_groups_have_reasonable_sizes() -> None:
    assert guess_grouping(SIXTY) == Grouping((0,))
    assert guess_grouping(MANY) == Grouping((0, 1))
    assert guess_grouping(tuple(f"cluster-{number}" for number in range(60))) == Grouping()
    assert guess_grouping(tuple(f"{stage}-{number}" for stage in ("prod", "dev") for number in range(40))) == Grouping(
        (0,)
    )
    assert list_groupings(SIXTY)[Grouping((2,))] == "EU, US"


@pytest.mark.parametrize(
    ("labels", "offered"),
    [
        (SIXTY, ["1", "2", "3", "1-2", "1-3", "2-3"]),
        ([f"acme {label} x{number}" for number, label in enumerate(SIXTY)], ["2", "3", "4", "2-3", "2-4", "3-4"]),
        (["other", "old", *(f"acme {number}" for number in range(60))], []),
        ([*(f"one-{number}" for number in range(50)), *(f"eu-{letter}-{letter}" for letter in "abcdefghij")], ["1"]),
        ([f"{team} {stage} {stage} tier" for team in TEAMS for stage in ("prod", "dev")], ["1", "2"]),
    ],
    ids=["all parts", "one value for all and one for each", "nearly one for all", "few have it", "the same twice"],
)
def test_only_groups_that_help_to_find_a_cluster_are_offered(labels: list[str], offered: list[str]) -> None:
    assert [grouping.query_value for grouping in list_groupings(tuple(labels))] == offered


def test_group_heading_shows_common_prefix() -> None:
    labels = tuple(map(cluster, (*SIXTY, "lonely")))
    found = group_clusters(labels, Grouping((0,)))
    assert found[0] == ("Ads", sorted(label for label in SIXTY if label.startswith("Ads")))
    assert all(Grouping((0,)).split_off_group(label) == ("Ads", label.removeprefix("Ads ")) for label in found[0][1])
    assert ("lonely", ["lonely"]) in found
    assert Grouping((0,)).split_off_group("lonely") == ("lonely", "lonely")
    assert Grouping((1,)).split_off_group("lonely") == ("", "lonely")
    assert group_clusters(labels, Grouping((1,)))[-1] == ("", ["lonely"])


def test_grouping_is_read_from_the_url() -> None:
    for grouping in (Grouping(), Grouping((1,)), Grouping((0, 2)), Grouping(tag_key="none")):
        assert parse_grouping(grouping.query_value) == grouping
    for text in ("", "size", "0", "1-2-3", "9", "tag:", "tag:a b"):
        assert parse_grouping(text) is None


def test_tags_that_divide_the_clusters_are_offered_and_the_first_helpful_one_is_the_default() -> None:
    few = tuple(cluster(f"c-{n}", f"org=acme, id={n}, team=t{n % 3}, env={'prod' if n else 'qa'}") for n in range(6))
    assert list(offer_groupings(few, are_many=False).values()) == ["env", "id", "team"]
    for wanted in (None, Grouping(tag_key="org"), Grouping(tag_key="gone"), Grouping((0,))):
        assert choose_grouping(few, wanted, are_many=False) == Grouping(tag_key="env")
    for wanted in (Grouping(), Grouping(tag_key="id")):
        assert choose_grouping(few, wanted, are_many=False) == wanted

    one_has_a_tag = (cluster("lonely", "env=prod"), *map(cluster, SIXTY))
    assert choose_grouping(one_has_a_tag, None, are_many=True) == Grouping((0,))
    assert choose_grouping(one_has_a_tag, Grouping((2,)), are_many=True) == Grouping((2,))


def test_groups_of_a_tag_begin_with_production_and_end_with_the_clusters_without_it() -> None:
    clusters = (cluster("a"), cluster("b", "env=dev"), cluster("c", "env=prod"), cluster("d", "env=Prod"))
    groups = group_clusters(clusters, Grouping(tag_key="env"))
    assert groups == [("prod", ["c"]), ("Prod", ["d"]), ("dev", ["b"]), ("", ["a"])]


@pytest.mark.parametrize(
    ("rank", "clusters"),
    [
        (0, [cluster("x-prod"), cluster("casino-prod"), cluster("x-dev", "env=prod"), cluster("x-prod", "team=dev")]),
        (1, [cluster("x"), cluster("x-prod", "env=blue")]),
        (2, [cluster("x-dev"), cluster("preprod"), cluster("shop-non-prod"), cluster("Shop pre prod")]),
        (2, [cluster("x-prod", "environment=staging"), cluster("x", "env=nonprod")]),
    ],
)
def test_production_comes_first(rank: int, clusters: list[ClusterIdentity]) -> None:
    assert list(map(rank_environment, clusters)) == [rank] * len(clusters)


def test_what_clusters_have_in_common_is_only_guessed_without_tags() -> None:
    assert describe_what_is_common([cluster("search-eu-1-a"), cluster("ads-eu-1-b", "env=prod")]) == "in eu-1"
    assert describe_what_is_common([cluster("search"), cluster("ads")]) == ""
    assert describe_what_is_common([cluster("a-x", "dc=eu, env=qa"), cluster("b-x", "dc=eu")]) == "with dc=eu"
    assert describe_what_is_common([cluster("a-prod", "env=prod"), cluster("b-non-prod", "env=qa")]) == ""


def test_upper_case_does_not_divide_a_region() -> None:
    assert describe_what_is_common([cluster("Kafka, AP"), cluster("hdfs ap"), cluster("Solr-Ap")]) == "in AP"
    clusters = (cluster("Kafka AP"), cluster("hdfs ap"), cluster("Solr EU"))
    assert [(title, len(found)) for title, found in group_clusters(clusters, Grouping((1,)))] == [("ap", 2), ("EU", 1)]
