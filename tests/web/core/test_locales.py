"""Numbers in pages are marked up so that the browser can localise them."""

from __future__ import annotations

import re

import pytest

from zkdash.web.core.assets import find_assets_root
from zkdash.web.core.formatting import mark_numbers, render_number
from zkdash.web.core.rendering import environment


def test_numbers_that_locales_write_differently_are_in_data_elements() -> None:
    source = '{{ 999|number }}, {{ count(2000, "znode") }} in {{ 400|duration }}'
    drawn = environment().from_string(source).render()
    assert drawn == '999, <data value="2000">2,000</data> znodes in <data value="0.4">0.4</data> s'
    assert render_number(1_234_567.5) == '<data value="1234567.5">1,234,567.5</data>'


@pytest.mark.parametrize(
    ("text", "found"),
    [
        ("zk-1:2181 is 1,204 transactions behind.", ["1,204"]),
        ("up 3.2 s, 12.5 % of it", ["3.2", "12.5"]),
        ("10.0.0.1:2181 runs 3.8.4, /a/1,234 has x=1,000 and [::1]", []),
        ("1,23 and 1,2345 and 1.5 apples and v1.5 s", []),
        ("1.5 KiB (1,536 bytes)", ["1.5", "1,536"]),
        ("–", []),
        ("-1,204", ["-1,204"]),
        ("0.35", ["0.35"]),
    ],
)
def test_sentences_format_only_real_numbers(text: str, found: list[str]) -> None:
    assert re.findall("<data [^>]*>([^<]*)</data>", mark_numbers(text)) == found


PIECE = re.compile(r"\{\{.*?\}\}|\{%.*?%\}|\{#.*?#\}", re.DOTALL)
MARKUP = re.compile(
    r"\| *(number|duration|size|exact_size|figures|sentence|timed)\b(?!.*striptags)|\b(count|time|explain)\((?!.*strip)"
)


def test_filters_that_return_elements_are_not_used_in_attributes() -> None:
    texts = []
    for path in find_assets_root().glob("templates/**/*.html"):
        pieces = PIECE.split(path.read_text())
        expressions = PIECE.findall(path.read_text())
        inside = False
        for text, expression in zip(pieces, expressions, strict=False):
            for sign in re.findall(r'<[a-z]|=?"|>', text):
                inside = sign == '="' or (inside and sign not in ('"', ">"))
            if inside and MARKUP.search(expression) and ".count(" not in expression:
                texts.append(f"{path.name}: {expression}")
    assert texts == []
