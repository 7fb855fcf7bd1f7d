"""The present rows of the expanded branches, which an open tree requests."""

from __future__ import annotations

import re
from urllib.parse import urlencode

import pytest

from tests.support.processes.zkdash_process import ZkDashProcess
from zkdash.features.znodes.tree import MAX_BRANCHES, MAX_ROWS_PER_BRANCH

pytestmark = pytest.mark.main_way


def build_url(*branches: str) -> str:
    return "/clusters/up/tree?" + urlencode({"branch": branches}, doseq=True)


@pytest.mark.parametrize(
    ("branch", "names"),
    [
        ("2,/many", ["n000", "n001"]),
        ("1,n250/many", ["n250"]),
        ("2,n250-deleted/many", ["n251", "n252"]),
        (f"{MAX_ROWS_PER_BRANCH},n448/many", ["n448", "n449"]),
        ("2,/deleted", []),
    ],
)
def test_branch_has_its_number_of_rows_from_its_first_name(
    zkdash: ZkDashProcess, branch: str, names: list[str]
) -> None:
    text = zkdash.get(build_url(branch)).text

    assert f'data-branch="{branch}">' in text
    assert re.findall(r'<a class="tree__link"[^>]*>(n\d+)</a>', text) == names


def test_unreadable_branch_is_not_live_but_the_others_are(zkdash: ZkDashProcess) -> None:
    text = zkdash.get(build_url("2,/acl/closed", "2,/many")).text

    assert 'data-branch="2,/acl/closed" data-not-live>' in text
    assert 'data-branch="2,/many">' in text


def test_number_of_branches_and_rows_is_limited(zkdash: ZkDashProcess) -> None:
    branches = ["1,/many"] * MAX_BRANCHES

    assert zkdash.get(build_url(*branches)).status == 200
    assert zkdash.get(build_url(*branches, "1,/")).status == 400
    assert zkdash.get(build_url(f"{MAX_ROWS_PER_BRANCH + 1},/many")).status == 400
    assert zkdash.get(build_url("0,/many")).status == 400
