"""Accessibility checks, screenshots and Lighthouse cover every page."""

from __future__ import annotations

import pytest

from tests import lighthouse
from tests.support.browser.pages import CRAWL_PAGES, ENSEMBLE_PAGES, PLAIN_PAGES, SIGNED_IN_PAGES
from tests.support.website.routes import pages_without

ALONE = {"/components"}
"""Only tests/browser/test_components.py checks this page."""
LOOKED_AT = {
    "axe, at all widths": (
        *PLAIN_PAGES.values(),
        *CRAWL_PAGES.values(),
        *ENSEMBLE_PAGES.values(),
        *SIGNED_IN_PAGES,
        *ALONE,
    ),
    "lighthouse": lighthouse.PAGES,
}
ADD_TO = {"axe, at all widths": "tests/support/browser/pages.py", "lighthouse": "tests/lighthouse.py"}


@pytest.mark.parametrize("who", LOOKED_AT)
def test_every_page_has_a_browser_test(who: str) -> None:
    assert pages_without(LOOKED_AT[who]) == [], (
        f"add their parameters to EXAMPLES in tests/support/website/routes.py, or a URL of each to {ADD_TO[who]}"
    )


def test_page_without_a_browser_test_is_reported() -> None:
    everything = LOOKED_AT["axe, at all widths"]
    without_one = pages_without(address for address in everything if not address.startswith("/compare"))
    assert without_one == ["/compare"]
