"""Switching to the same page of another cluster."""

from __future__ import annotations

import pytest

from tests.support.website.routes import ROUTES as ROUTES  # its import fills the menus
from zkdash.features.help.switching import url_for_same_page


@pytest.mark.parametrize(
    ("url", "expected"),
    [
        ("/clusters/a", "/clusters/b"),
        ("/clusters/a/znodes/x%20y/z?tab=acl&after=n", "/clusters/b/znodes/x%20y/z?tab=acl"),
        ("/clusters/a/usage?path=%2Fx", "/clusters/b/usage?path=%2Fx"),
        ("/clusters/a/charts?range=7d&server=zk1", "/clusters/b/charts?range=7d"),
        ("/clusters/a/clients/10.0.0.1", "/clusters/b/clients"),
        ("/clusters/a/servers/zk1:2181", "/clusters/b"),
        ("/timeline?cluster=a&range=24h", "/timeline?cluster=b&range=24h"),
        ("https://example.com/clusters/a", "/clusters/b"),
        ("//", "/clusters/b"),
    ],
)
def test_switch_keeps_what_means_the_same_in_every_cluster(url: str, expected: str) -> None:
    assert url_for_same_page("b", url) == expected
