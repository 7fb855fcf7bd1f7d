"""A former name that an untrusted source has given to a cluster only ever counts against access."""

from __future__ import annotations

import pytest

from zkdash.common.selectors import get_selector, parse_selector
from zkdash.common.tags import ClusterIdentity

TRUSTED = ClusterIdentity("vault", tags=(("env", "test"),), former_names=("shop",))
UNTRUSTED = TRUSTED._replace(is_trusted=False)


def selector(text):
    return get_selector(parse_selector(text))


@pytest.mark.parametrize("text", ["shop", "cluster=shop", "cluster=shop, env=test"])
def test_it_gives_no_access(text):
    assert selector(text).matches_for_access(TRUSTED)
    assert not selector(text).matches_for_access(UNTRUSTED)


@pytest.mark.parametrize("text", ["cluster!=shop", "cluster!=sh*"])
def test_it_excludes_from_access(text):
    assert selector(text).matches_for_access(UNTRUSTED._replace(former_names=()))
    assert not selector(text).matches_for_access(UNTRUSTED)


@pytest.mark.parametrize("text", ["shop", "sh*", "cluster=shop, env=prod"])
def test_it_keeps_a_denial(text):
    assert not selector(text).matches_for_denial(UNTRUSTED._replace(former_names=()))
    assert selector(text).matches_for_denial(UNTRUSTED)


def test_it_makes_no_exception_from_a_denial():
    assert not selector("cluster!=shop").matches_for_denial(TRUSTED)
    assert selector("cluster!=shop").matches_for_denial(UNTRUSTED)
