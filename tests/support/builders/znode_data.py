"""Examples of znodes' data and how it's displayed, and names that would break a page that doesn't escape them."""

from __future__ import annotations

from pathlib import Path

from zkdash.znodes.formats import DetectedData, Lines
from zkdash.znodes.formats.registry import detect, render_body

JAVA = dict(
    line.split()
    for line in Path(__file__).parents[2].joinpath("data").joinpath("java_serialised.txt").read_text().splitlines()[1:]
)
HBASE = b"\xff\x00\x00\x00\x14master:1600012345678PBUF\x0a\x0d\x0a\x04host\x10\x80\x7d\x18\xff\xff\x01"


def text_of(data: bytes, view: str = "") -> str:
    recognised = detect(data)
    shown = render_body(recognised, view or recognised.best.view)
    assert isinstance(shown, Lines)
    return shown.text


def views(recognised: DetectedData) -> list[str]:
    return [reading.view for reading in recognised.readings]


HOSTILE_ZNODES = {
    "/apps/shop/prices (draft 2%).csv": b"sku,price\nA-1,9.90\nA-2,19.90\n",
    "/apps/shop/<script>alert(1)</script>": b"<img src=x onerror=alert(1)>",
}
