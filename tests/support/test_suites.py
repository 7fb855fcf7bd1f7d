"""A test that starts a site or a process is long unless it's marked, however it starts it."""

from __future__ import annotations

from contextlib import asynccontextmanager
from functools import cache

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.processes import forked
from tests.support.suites import derive_markers
from tests.support.website.site import config_of
from tests.support.website.site import running_site as start_site


@asynccontextmanager
async def two_clusters(folder):
    async with start_site(folder, "a", "b") as site:
        yield site


class Commands:
    @staticmethod
    @cache
    def read_version():
        return forked.run_zkdash("--version")


@pytest.fixture
async def fleet(tmp_path):
    async with two_clusters(tmp_path) as site:
        yield site


@pytest.fixture
def first_cluster(fleet):
    return fleet["a"]


def uses_a_helper(tmp_path):
    return lambda: two_clusters(tmp_path)


def uses_a_fixture_of_a_fixture(first_cluster):
    return first_cluster.name


def uses_a_class():
    return Commands.read_version()


@given(st.text())
def uses_hypothesis(argument):
    forked.run_zkdash(argument)


def starts_nothing(tmp_path):
    return config_of(tmp_path.name)


@pytest.mark.parametrize(
    ("name", "written", "derived"),
    [
        ("starts_nothing", set(), set()),
        ("uses_a_helper", set(), {"site", "only_pushes", "long"}),
        ("uses_a_helper", {"main_way"}, {"site", "only_pushes"}),
        ("uses_a_helper", {"main_way", "postgresql"}, {"site", "long"}),
        ("uses_a_fixture_of_a_fixture", set(), {"site", "only_pushes", "long"}),
        ("uses_a_class", set(), {"process", "long"}),
        ("uses_a_class", {"main_way"}, {"process"}),
        ("uses_a_helper", {"gate"}, {"site", "only_pushes", "long"}),
        ("uses_a_class", {"gate", "main_way"}, {"process"}),
        ("uses_hypothesis", set(), {"process", "long"}),
    ],
)
def test_markers_follow_from_what_a_test_starts(request, name, written, derived):
    item = pytest.Function.from_parent(request.node.parent, name=name)
    assert derive_markers(item, written) == derived
