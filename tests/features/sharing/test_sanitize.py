"""Shared pages contain no links, buttons or scripts."""

from __future__ import annotations

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from zkdash.features.sharing.sanitizing import sanitize

NOTHING = '<p class="a">before</p><p>after</p>'


@pytest.mark.parametrize(
    "gone",
    [
        "<form action=/x><input name=a><button>Go</button></form>",
        "<script>alert(1)</script>",
        "<style>p { color: red }</style>",
        "<nav><a href=/>Home</a></nav>",
        '<iframe src="https://evil.example"></iframe>',
        '<meta http-equiv="refresh" content="0">',
        '<link rel="stylesheet" href="/x">',
        "<noscript><p>x</p></noscript>",
        "<template><p>x</p></template>",
        "<section data-not-shared><h2>Take it on</h2><div><div></div></div></section>",
        '<a class="button" href="/x">Press</a>',
        '<a href="/x" download>Download</a>',
        "<article hidden><p>x</p></article>",
        "<dialog open><p>x</p></dialog>",
    ],
)
def test_interactive_elements_are_removed_completely(gone: str) -> None:
    assert sanitize(f'<p class="a">before</p>{gone}<p>after</p>') == NOTHING


@pytest.mark.parametrize(
    "unlisted",
    [
        "<output name=token>secret</output>",
        "<new-field><p>secret</p></new-field>",
        "<video><source><track>secret</video>",
        "<animate/>",
        "</stray>",
    ],
)
def test_element_that_nobody_listed_is_not_shared(unlisted: str) -> None:
    assert sanitize(f'<p class="a">before</p>{unlisted}<p>after</p>') == NOTHING


def test_attribute_that_nobody_listed_is_not_shared() -> None:
    assert sanitize('<p data-new-field="secret" id="a">text</p>') == '<p id="a">text</p>'


@pytest.mark.parametrize(
    ("html", "left"),
    [
        ('<a class="x" href="/y">text</a>', '<a class="x">text</a>'),
        ('<a href="javascript:alert(1)">text</a>', "<a>text</a>"),
        ('<a href="#part">text</a>', '<a href="#part">text</a>'),
        ('<p onclick="x()" hx-get="/x" hx-trigger="load" style="a" data-href="/x">t</p>', "<p>t</p>"),
        ('<img src="/x" srcset="/x" alt="x">', "<img>"),
        (
            '<svg viewBox="0 0 1 1" overflow="visible"><path d="M0 0"/></svg>',
            '<svg viewBox="0 0 1 1" overflow="visible"><path d="M0 0"/></svg>',
        ),
        ("<p>&lt;script&gt; &amp; é</p>", "<p>&lt;script&gt; &amp; é</p>"),
        ('<p title="&quot;&gt;&lt;b&gt;">t</p>', '<p title="&quot;&gt;&lt;b&gt;">t</p>'),
        ("<p>a<br>b<hr></p>", "<p>a<br>b<hr></p>"),
        ("<!-- secret --><p>t</p>", "<p>t</p>"),
        # needed to show an axis in the reader's time zone
        (
            '<text x="5%" data-at="1" data-form="clock">0:00</text>',
            '<text x="5%" data-at="1" data-form="clock">0:00</text>',
        ),
        # needed to fold tables, and to show the full text of what was shortened
        ('<td data-label="Down" data-id="7">1</td>', '<td data-label="Down">1</td>'),
        ('<span class="short" data-whole="/a/b">/a</span>', '<span class="short" data-whole="/a/b">/a</span>'),
    ],
)
def test_remaining_elements_have_no_links_or_scripts(html: str, left: str) -> None:
    assert sanitize(html) == left


@given(st.text(alphabet="<>/=\"' abhrefscriptonfm:-&#;!", max_size=80))
def test_sanitizer_removes_dangerous_markup(html: str) -> None:
    left = str(sanitize(html))
    assert re.search(r"<(script|form|iframe|style|meta|link|input|button)\b", left) is None
    assert re.search(r"<[^>]*\s(on\w+|src|action|hx-[\w-]+)\s*=", left) is None
    assert re.search(r'<[^>]*\shref="(?!#)', left) is None
