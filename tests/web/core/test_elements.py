"""What is sent to an open page turns its live elements into those of the newest rendering."""

from __future__ import annotations

import re
from xml.etree.ElementTree import Element, fromstring, tostring

import pytest
from hypothesis import given, settings
from markupsafe import Markup

from tests.support.browser.live_elements import Part, pages
from zkdash.web.core.elements import (
    LiveElements,
    build_stamp,
    collect_elements,
    diff_elements,
    is_live_update,
    live_part,
    to_hx_partial,
)

PARTIAL = re.compile(r'<hx-partial id="([^"]+)" hx-swap="(\w+)">(.*?)</hx-partial>', re.DOTALL)
Rows = dict[str, str]


def rendered(rows: Rows, title: str = "", attributes: str = "") -> LiveElements:
    """Return the elements of a page that has a list of rows below a heading."""
    with collect_elements() as elements:
        lines = (live_part(name, Markup('<li id="{}">{}</li>').format(name, text)) for name, text in rows.items())
        row_list = live_part("list", Markup('<ul id="list"{}>{}</ul>').format(attributes, Markup("").join(lines)))
        live_part("page", Markup('<main id="page"><h1>{}</h1>{}').format(title, row_list))
    return elements


def sent(before: LiveElements, after: LiveElements) -> list[tuple[str, str]]:
    """Return the ids of the elements that are sent, each with the way in which it's put into the page."""
    return [(name, swap) for name, swap, _ in PARTIAL.findall("".join(diff_elements(before, after)))]


def test_only_the_innermost_changed_element_is_sent() -> None:
    assert sent(rendered({"a": "1", "b": "1"}), rendered({"a": "1", "b": "2"})) == [("b", "outerMorph")]
    assert sent(rendered({"a": "1"}), rendered({"a": "1"})) == []


def test_new_and_removed_rows_are_sent_without_the_others() -> None:
    assert sent(rendered({"b": "1"}), rendered({"a": "1", "b": "1"})) == [("list", "afterbegin")]
    assert sent(rendered({"a": "1", "b": "1"}), rendered({"a": "1", "c": "1"})) == [("b", "delete"), ("a", "afterend")]


def test_element_with_a_new_order_or_text_is_sent_whole() -> None:
    assert sent(rendered({"a": "1", "b": "1"}), rendered({"b": "1", "a": "1"})) == [("list", "outerMorph")]
    assert sent(rendered({"a": "1"}, "old"), rendered({"a": "1"}, "new")) == [("page", "outerMorph")]


def test_order_of_rows_that_the_browser_sorts_is_not_sent() -> None:
    before = rendered({"a": "1", "b": "1", "c": "1"}, attributes=" data-sorted")
    after = rendered({"b": "1", "d": "1", "a": "2"}, attributes=" data-sorted")
    assert sent(before, after) == [("c", "delete"), ("b", "afterend"), ("a", "outerMorph")]


def test_marks_only_count_while_an_open_page_is_rendered() -> None:
    assert live_part("a", Markup("<p>")) == "<p>"
    assert not is_live_update()
    with collect_elements():
        assert is_live_update()


def test_neighbouring_new_rows_are_added_after_one_that_the_page_has() -> None:
    assert sent(rendered({"a": "1"}), rendered({"a": "1", "b": "1", "c": "1"})) == [("a", "afterend")]


def swap_like_htmx(body: Element, message: str) -> None:
    """Apply a message as htmx does: it finds all targets first, and drops the parts whose target is missing or gone."""
    tasks = [(body.find(f".//*[@id='{name}']"), swap, html) for name, swap, html in PARTIAL.findall(message)]
    for target, swap, html in tasks:
        parent = next((element for element in body.iter() if target in list(element)), None)
        if parent is None:
            continue
        new, index = list(parse(html)), list(parent).index(target)
        if swap == "afterbegin":
            target[:0] = new
        elif swap == "afterend":
            parent[index + 1 : index + 1] = new
        else:  # a morph doesn't promise to keep the element
            parent[index : index + 1] = new


def parse(html: str) -> Element:
    return fromstring(f"<body>{html.replace(' data-part', '')}</body>")  # noqa: S314 - the test's own markup


@pytest.mark.long
@settings(max_examples=300)
@given(pages(), pages())
def test_messages_turn_the_old_page_into_the_new_one(before: Part, after: Part) -> None:
    body = parse(before.render())
    swap_like_htmx(body, "".join(diff_elements(before.elements(), after.elements())))
    assert tostring(body) == tostring(parse(after.render()))


def test_stamp_changes_with_the_ids_but_not_with_their_order_or_text() -> None:
    assert build_stamp("/", rendered({"a": "1", "b": "1"})) == build_stamp("/", rendered({"b": "2", "a": "1"}))
    assert build_stamp("/", rendered({"a": "1", "b": "1"})) != build_stamp("/", rendered({"a": "1", "c": "1"}))


def test_id_of_a_target_stays_text() -> None:
    assert to_hx_partial('"><b>', "") == '<hx-partial id="&#34;&gt;&lt;b&gt;" hx-swap="outerMorph"></hx-partial>'


def test_a_new_viewer_gets_everything_once() -> None:
    text = "".join(diff_elements({}, rendered({"a": "1", "b": "2"}, "title")))
    assert text.count("<hx-partial") == 1
    expected = '<main id="page"><h1>title</h1><ul id="list"><li id="a">1</li><li id="b">2</li></ul>'
    assert expected in text.replace(" data-part", "")
