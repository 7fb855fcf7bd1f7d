"""Random pages of live elements, for the tests of the messages that turn one into another."""

from __future__ import annotations

from dataclasses import dataclass

from hypothesis import strategies as st
from markupsafe import Markup

from zkdash.web.core.elements import LiveElements, collect_elements, live_part


@dataclass(frozen=True)
class Part:
    """A live element. One without a text is a list, whose rows can be added and removed without the others."""

    id: str
    text: str = ""
    children: tuple[Part, ...] = ()

    def render(self) -> Markup:
        children = Markup("").join(child.render() for child in self.children)
        return live_part(self.id, Markup('<div id="{}">{}{}</div>').format(self.id, self.text, children))

    def elements(self) -> LiveElements:
        with collect_elements() as elements:
            self.render()
        return elements


@st.composite
def pages(draw: st.DrawFn) -> Part:
    """A page with two lists. Between two pages, rows come, go, change, and move within a list or to the other."""
    names = draw(st.lists(st.sampled_from("abcdefgh"), unique=True))
    if draw(st.integers(0, 3)):  # usually in the same order, or nearly every list would be sent whole
        names.sort()
    lists: dict[str, list[Part]] = {"upper": [], "lower": []}
    for name in names:
        inner = (Part(f"{name}-inner", draw(st.sampled_from("12"))),) if draw(st.booleans()) else ()
        lists[draw(st.sampled_from(["upper", "upper", "lower"]))].append(Part(name, draw(st.sampled_from("12")), inner))
    title = draw(st.sampled_from(["title"] * 5 + ["other title"]))
    return Part("page", title, tuple(Part(name, children=tuple(rows)) for name, rows in lists.items()))
