"""Read the overview's cards and rows. A card has the first name among its clusters."""

from __future__ import annotations

import re

from tests.support.website.html import Page


def list_cards(html):
    return re.findall(r'<article (?!hidden)[^>]*id="failure-([^"]+)"', html)


def list_rows(html):
    return re.findall(r'<tr (?!hidden)[^>]*id="cluster-([^"]+)"', html)


def find_card(html, name):
    """Return the markup of a card; empty if there is none."""
    found = re.search(rf'<article [^>]*id="failure-{re.escape(name)}".*?</article>', html, re.DOTALL)
    return found[0] if found else ""


def read_card(html, name):
    return " ".join(Page(find_card(html, name)).text.split())
