"""Grouping many clusters by parts of their labels."""

from __future__ import annotations

import pytest

from zkdash.features.overview.groups import (
    Grouping,
    group_clusters,
    guess_grouping,
    list_groupings,
    parse_grouping,
    rank_environment,
)
from zkdash.web.components.labels import find_common_parts, split_label

TEAMS = ["Payments", "Search", "Orders", "Billing", "Ads", "ML", "Core", "Edge", "Video", "Chat"]
SIXTY = tuple(
    f"{team} {stage} {region}" for team in TEAMS for stage in ("prod", "staging", "dev") for region in ("EU", "US")
)
MANY = tuple(
    f"{team}-{region}-{one}" for team in TEAMS for region in ("eu-1", "us-east-1", "ap-1") for one in "abcdefghijkl"
)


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
    labels = tuple((label, label) for label in (*SIXTY, "lonely"))
    found = group_clusters(labels, Grouping((0,)))
    assert found[0] == ("Ads", [label for label in SIXTY if label.startswith("Ads")])
    assert all(Grouping((0,)).split_off_group(label) == ("Ads", label.removeprefix("Ads ")) for label in found[0][1])
    assert ("lonely", ["lonely"]) in found
    assert Grouping((0,)).split_off_group("lonely") == ("lonely", "lonely")
    assert Grouping((1,)).split_off_group("lonely") == ("", "lonely")
    assert group_clusters(labels, Grouping((1,)))[-1] == ("", ["lonely"])


def test_grouping_is_read_from_the_url() -> None:
    for grouping in (Grouping(), Grouping((1,)), Grouping((0, 2))):
        assert parse_grouping(grouping.query_value) == grouping
    for text in ("", "size", "0", "1-2-3", "9"):
        assert parse_grouping(text) is None


def test_production_comes_first() -> None:
    assert sorted(["x-dev", "x", "x-prod", "preprod"], key=rank_environment) == ["x-prod", "x", "x-dev", "preprod"]


def test_common_parts_of_labels_are_found() -> None:
    assert find_common_parts(["search-eu-1-a", "ads-eu-1-b"]) == "eu-1"
    assert find_common_parts(["search", "ads"]) == ""
