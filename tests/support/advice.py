"""What zkdash tells people, taken from where it stands: the manual, etc/, the pages, and the strings of the source."""

from __future__ import annotations

import ast
import html
import re
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from zkdash.features.help.manual import load_manual_parts

ROOT = Path(__file__).parents[2]
MANUAL = [ROOT / "docs" / entry.file for part in load_manual_parts() for entry in part.entries]
GAP = "…"
"""Stands for what zkdash fills in, or the reader."""
_BLOCK = re.compile(r"^ *```(\w*)\n(.*?)^ *```", re.DOTALL | re.MULTILINE)


@dataclass(frozen=True)
class Passage:
    """A piece of text. `kind` is the language of a block, "code" for code in a line, or "prose"."""

    file: str
    kind: str
    text: str


@cache
def list_passages():
    readers = {
        _read_markdown: [ROOT / "README.md", *MANUAL],
        _read_template: ROOT.glob("templates/**/*.html"),
        _read_source: (file for file in ROOT.glob("zkdash/**/*.py") if "migrations" not in file.parts),
        _read_other_file: [*ROOT.glob("zkdash/**/*.toml"), *ROOT.glob("etc/**/*"), ROOT / "compose.yaml"],
    }
    return [
        Passage(str(file.relative_to(ROOT)), kind, text)
        for read, files in readers.items()
        for file in sorted(filter(Path.is_file, files))
        for kind, text in read(file.read_text())
    ]


def find_all(pattern: str) -> Iterator[tuple[Passage, re.Match[str]]]:
    expression = re.compile(pattern, re.MULTILINE)
    for passage in list_passages():
        for match in expression.finditer(passage.text):
            yield passage, match


def _read_markdown(text):
    for language, block in _BLOCK.findall(text):
        yield language, textwrap.dedent(block)

    prose = _BLOCK.sub("", text)
    for code in re.findall(r"`([^`]+)`", prose):
        yield "code", " ".join(code.replace(r"\|", "|").split())
    yield "prose", re.sub(r"`[^`]+`", GAP, prose)


def _read_template(text):
    text = re.sub(r"\{#.*?#\}|\{%.*?%\}", "", text, flags=re.DOTALL)
    text = re.sub(r"\{\{.*?\}\}", GAP, text, flags=re.DOTALL)
    for code in re.findall(r"<code[^>]*>(.*?)</code>", text, re.DOTALL):
        is_section = re.match(r"\[.+\]\n", code)
        yield "ini" if is_section else "code", html.unescape(code)
    yield "prose", html.unescape(re.sub(r"<code.*?</code>|<[^>]*>", GAP, text, flags=re.DOTALL))


def _read_source(text):
    for string in _list_strings(ast.parse(text)):
        yield "prose", string


def _list_strings(node):
    """Yield the strings below a node, without docstrings."""
    match node:
        case ast.Expr(value=ast.Constant()):
            return
        case ast.Constant(value=str() as string):
            yield string
        case ast.JoinedStr(values=parts):
            yield "".join(part.value if isinstance(part, ast.Constant) else GAP for part in parts)
        case _:
            for child in ast.iter_child_nodes(node):
                yield from _list_strings(child)


def _read_other_file(text):
    yield "file", text
