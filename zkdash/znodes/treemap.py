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
        side_length = min(width, height)
        row = _choose_row(areas, side_length)
        areas = areas[len(row) :]
        row_thickness = sum(area.size for area in row) / side_length if side_length else 0.0
        is_vertical = width >= height

        offset = 0.0
        for area in row:
            length = area.size / row_thickness if row_thickness else 0.0
            if is_vertical:
                boxes.append(Box(index=area.index, x=x, y=y + offset, width=row_thickness, height=length))
            else:
                boxes.append(Box(index=area.index, x=x + offset, y=y, width=length, height=row_thickness))
            offset += length

        if is_vertical:
            x += row_thickness
            width = max(0.0, width - row_thickness)
        else:
            y += row_thickness
            height = max(0.0, height - row_thickness)
    return boxes


def _choose_row(areas: Sequence[_Area], side_length: float) -> Sequence[_Area]:
    """Return the first areas that together make the squarest boxes along a side of this length."""
    row = areas[:1]
    while len(row) < len(areas):
        longer_row = areas[: len(row) + 1]
        if _find_worst_aspect_ratio(longer_row, side_length) > _find_worst_aspect_ratio(row, side_length):
            break
        row = longer_row
    return row


def _find_worst_aspect_ratio(row: Sequence[_Area], side_length: float) -> float:
    """Return the largest aspect ratio in a row; 1 is a square."""
    total = sum(area.size for area in row)
    if not total or not side_length:
        return float("inf")

    row_thickness = total / side_length
    thickness_squared = row_thickness * row_thickness
    return max(max(thickness_squared / area.size, area.size / thickness_squared) for area in row if area.size)
