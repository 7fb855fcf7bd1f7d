"""Divides a rectangle into smaller ones whose areas are in proportion to given numbers."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Box:
    """A rectangle in a treemap, and the index of the number that it represents."""

    index: int
    x: float
    y: float
    width: float
    height: float


@dataclass(frozen=True, slots=True)
class _Area:
    index: int
    size: float


def squarify(numbers: Sequence[float], width: float, height: float) -> list[Box]:
    """Return boxes that fill `width` x `height`, one for each positive number. `numbers` are sorted, largest first."""
    # Rows are laid along the shorter side of the free space. A row grows as long as that makes its boxes squarer.
    total = sum(number for number in numbers if number > 0)
    if not total:
        return []
    scale = width * height / total
    areas = [_Area(index, number * scale) for index, number in enumerate(numbers) if number > 0]

    boxes: list[Box] = []
    x = y = 0.0
    while areas:
        side = min(width, height)
        row = _choose_row(areas, side)
        areas = areas[len(row) :]
        depth = sum(area.size for area in row) / side if side else 0.0
        is_vertical = width >= height

        offset = 0.0
        for area in row:
            length = area.size / depth if depth else 0.0
            if is_vertical:
                boxes.append(Box(index=area.index, x=x, y=y + offset, width=depth, height=length))
            else:
                boxes.append(Box(index=area.index, x=x + offset, y=y, width=length, height=depth))
            offset += length

        if is_vertical:
            x += depth
            width = max(0.0, width - depth)
        else:
            y += depth
            height = max(0.0, height - depth)
    return boxes


def _choose_row(areas: Sequence[_Area], side: float) -> Sequence[_Area]:
    """Return the first areas that together make the squarest boxes along a side of this length."""
    row = areas[:1]
    while len(row) < len(areas):
        longer_row = areas[: len(row) + 1]
        if _find_worst_ratio(longer_row, side) > _find_worst_ratio(row, side):
            break
        row = longer_row
    return row


def _find_worst_ratio(row: Sequence[_Area], side: float) -> float:
    """Return the largest aspect ratio in a row; 1 is a square."""
    total = sum(area.size for area in row)
    if not total or not side:
        return float("inf")

    depth = total / side
    square = depth * depth
    return max(max(square / area.size, area.size / square) for area in row if area.size)
