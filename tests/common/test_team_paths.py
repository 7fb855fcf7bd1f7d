import pytest
from hypothesis import given
from hypothesis import strategies as st

from zkdash.common.paths import is_within
from zkdash.common.team_paths import (
    MAX_PATHS,
    concerns,
    find_common_ancestor,
    from_stored_paths,
    is_wholly_within,
    join_stored_paths,
    to_stored_paths,
)

PATH = st.lists(st.sampled_from(["a", "ab", "A", "b", "c", "%"]), max_size=4).map(lambda names: "/" + "/".join(names))


@pytest.mark.parametrize(
    ("paths", "team", "expected"),
    [
        ([], ("/kafka",), True),
        ([], (), True),
        (["/kafka"], None, True),
        (["/kafka"], (), False),
        (["/kafka/brokers/ids"], ("/solr", "/kafka"), True),
        (["/kafka-connect"], ("/kafka",), False),
        (["/old/kafka"], ("/kafka",), False),
        (["/"], ("/kafka",), False),
        (["/services"], ("/services/billing",), False),
        (["/services/*"], ("/services/billing/eu",), True),
        (["/services/*"], ("/kafka",), False),
        (["/solr/x\n/kafka"], ("/kafka",), False),
    ],
)
def test_record_concerns_a_team_if_it_has_no_paths_or_one_of_the_teams(paths, team, expected):
    assert concerns(to_stored_paths(paths), team) is expected


def test_too_many_paths_become_their_parents():
    services = [f"/services/s{number}/instances" for number in range(MAX_PATHS + 1)]
    stored = to_stored_paths([*services, "/kafka"])

    assert from_stored_paths(stored) == ["/kafka", "/services/*"]
    assert join_stored_paths(stored, to_stored_paths(["/services/new"])) == stored
    assert is_wholly_within(stored, ["/kafka", "/services"])
    assert not is_wholly_within(stored, ["/kafka", *services])


@given(st.lists(PATH, min_size=1, max_size=MAX_PATHS), PATH)
def test_few_paths_are_judged_exactly(paths, root):
    stored = to_stored_paths(paths)
    assert concerns(stored, (root,)) == any(is_within(path, root) for path in paths)
    assert is_wholly_within(stored, [root]) == all(is_within(path, root) for path in paths)


@given(st.sets(PATH, min_size=30, max_size=90), st.sets(PATH, min_size=30, max_size=90))
def test_joining_never_loses_a_team_and_settles(first, second):
    addition = to_stored_paths(second)
    joined = join_stored_paths(to_stored_paths(first), addition)

    assert len(from_stored_paths(joined)) <= MAX_PATHS
    assert all(concerns(joined, (path,)) for path in first | second)
    assert join_stored_paths(joined, addition) == joined


def test_common_ancestor_compares_whole_names():
    assert find_common_ancestor(["/a/bc/d", "/a/bd"]) == "/a"
    assert find_common_ancestor(["/a/b/*"]) == "/a/b"
    assert find_common_ancestor([]) == find_common_ancestor(["/*"]) == "/"
