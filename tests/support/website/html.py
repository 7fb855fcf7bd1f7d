"""The text, links and elements of an HTML page, parsed with the standard library."""

from __future__ import annotations

from html.parser import HTMLParser
from urllib.parse import urljoin

VOID = {"area", "base", "br", "col", "embed", "hr", "img", "input", "link", "meta", "source", "track", "wbr"}


class Page(HTMLParser):
    """`tags` are (name, attributes) of every element, `links` the href of every <a>, absolute within the site."""

    def __init__(self, text: str, url: str = "/") -> None:
        super().__init__(convert_charrefs=True)
        self.url = url
        self.tags: list[tuple[str, dict[str, str]]] = []
        self.links: list[str] = []
        self.pieces: list[str] = []
        self._silent = 0
        self.feed(text)
        self.close()

    @property
    def text(self) -> str:
        """Return the text of the page, without scripts and styles."""
        return "".join(self.pieces)

    @property
    def line(self) -> str:
        """Return the text with single spaces."""
        return " ".join(self.text.split())

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        attributes = {name: value or "" for name, value in attrs}
        self.tags.append((tag, attributes))
        if tag == "a" and "href" in attributes:
            self.links.append(urljoin(self.url, attributes["href"]))
        if tag in ("script", "style"):
            self._silent += 1

    def handle_endtag(self, tag: str) -> None:
        if tag in ("script", "style"):
            self._silent -= 1

    def handle_data(self, data: str) -> None:
        if not self._silent:
            self.pieces.append(data)

    def attribute(self, name: str) -> list[str]:
        """Return the values of an attribute, on any element."""
        return [attributes[name] for _, attributes in self.tags if name in attributes]
