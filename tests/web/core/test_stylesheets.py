"""Style sheets take spaces, font sizes, borders and colours from design tokens."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from zkdash.web.core.assets import find_assets_root

CSS = find_assets_root() / "static" / "css"
COMMENT = re.compile(r"/\*.*?\*/", re.DOTALL)
TOKENS = re.compile(r"@layer tokens \{.*?\n\}", re.DOTALL)
DECLARATION = re.compile(r"(?<![\w-])([a-z-]+):((?:[^;{}\"]|\"[^\"]*\")*)(?=[;}])")
SPACED = re.compile(r"padding|margin|(row-|column-)?gap$|inset|border|outline|font(-size)?$")
LENGTH = re.compile(r"(?<![\w.-])-?\d*\.?\d+(px|rem|pt)\b")
COLOUR = re.compile(r"#[0-9a-fA-F]{3,8}\b|\b(rgb|hsl|oklch|lab)a?\(|\blight-dark\(")

SHEETS = [path.relative_to(CSS).as_posix() for path in sorted(CSS.rglob("*.css"))]


def magic_in(text: str) -> Iterator[str]:
    """Yield declarations with a literal length or colour outside the tokens layer."""
    for name, value in DECLARATION.findall(TOKENS.sub("", COMMENT.sub("", text))):
        if name.startswith("--"):
            continue
        if (SPACED.match(name) and LENGTH.search(value)) or COLOUR.search(value):
            yield f"{name}:{value}"


@pytest.mark.parametrize("sheet", [sheet for sheet in SHEETS if sheet != "tokens.css"])
def test_lengths_and_colours_use_design_tokens(sheet: str) -> None:
    assert list(magic_in((CSS / sheet).read_text())) == []


@pytest.mark.parametrize(
    "bad", ["padding: 3px;", "margin-block: 0.5rem;", "color: #fff;", "border: 1px solid;", "font-size: 12px;",
            "background: light-dark(red, blue);", "gap: 0 -1px;"],
)  # fmt: skip
def test_stylesheet_check_finds_magic_numbers(bad: str) -> None:
    assert list(magic_in(f".a {{ {bad} }}")) == [bad.removesuffix(";")]


def test_every_used_css_variable_exists() -> None:
    text = "".join((CSS / sheet).read_text() for sheet in SHEETS)
    assert set(re.findall(r"var\((--[\w-]+)", text)) <= set(re.findall(r"(--[\w-]+):", text))


def test_numbers_in_columns_have_digits_of_equal_width() -> None:
    assert "time, td, dd { font-variant-numeric: tabular-nums; }" in (CSS / "base.css").read_text()


def test_pages_load_nothing_from_other_hosts() -> None:
    for folder in ("templates", "static/css", "static/js"):
        for path in Path(find_assets_root(), folder).rglob("*.*"):
            found = re.findall(r"(?:src|href|action)=\"(?:https?:)?//|url\([\"']?(?:https?:)?//", path.read_text())
            assert found == [], path
