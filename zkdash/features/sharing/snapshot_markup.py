"""The markup of a stored snapshot as a tree, from which elements can be removed without changing the rest.

Snapshots were sanitized, so `<`, `>` and the quotes of attributes are escaped wherever they aren't syntax.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from html import unescape

from zkdash.features.sharing.sanitizing import VOID_ELEMENTS

TAG_OR_TEXT = re.compile(r"<(?P<is_end>/)?(?P<tag>[\w-]+)(?P<attributes>[^<>]*)>|[^<]+|<")
ATTRIBUTE = re.compile(r'([\w:-]+)(?:="([^"]*)")?')


@dataclass(eq=False, slots=True)
class Element:
    """An element. Its tags and the strings in `children` are markup."""

    tag: str = ""
    attributes: dict[str, str] = field(default_factory=dict)
    start_tag: str = ""
    children: list[Element | str] = field(default_factory=list)
    end_tag: str = ""

    def __str__(self) -> str:
        return self.start_tag + "".join(map(str, self.children)) + self.end_tag

    @property
    def id(self) -> str:
        return self.attributes.get("id", "")

    @property
    def text(self) -> str:
        return "".join(unescape(item) if isinstance(item, str) else item.text for item in self.children)

    def has_class(self, *names: str) -> bool:
        """Return whether it has one of these classes."""
        return any(name in names for name in self.attributes.get("class", "").split())

    def walk(self) -> Iterator[Element]:
        """Yield all elements in this one, in the order of the page."""
        for item in self.children:
            if isinstance(item, Element):
                yield item
                yield from item.walk()

    def find_by_class(self, *names: str) -> list[Element]:
        return [element for element in self.walk() if element.has_class(*names)]

    def find_by_tag(self, tag: str) -> list[Element]:
        return [element for element in self.walk() if element.tag == tag]

    def replace_with(self, markup: str) -> None:
        """Put markup in the element's place. Searches find neither of them afterwards."""
        self.tag = self.start_tag = self.end_tag = ""
        self.attributes = {}
        self.children = [markup]

    def remove(self) -> None:
        self.replace_with("")


def parse_snapshot(html: str) -> Element:
    """Return an element without tags that contains the snapshot."""
    root = Element()
    open_elements = [root]
    for token in TAG_OR_TEXT.finditer(html):
        tag = token["tag"]
        if tag and not token["is_end"]:
            element = Element(tag, dict(ATTRIBUTE.findall(token["attributes"])), start_tag=token[0])
            open_elements[-1].children.append(element)
            if tag not in VOID_ELEMENTS and not token[0].endswith("/>"):
                open_elements.append(element)
        elif tag and any(element.tag == tag for element in open_elements):
            while open_elements[-1].tag != tag:
                open_elements.pop()  # its end tag was left out
            open_elements.pop().end_tag = token[0]
        else:
            open_elements[-1].children.append(token[0])
    return root
