"""Conversion between dataclasses and rows, and cleaning of text for the database."""

from __future__ import annotations

import enum
from collections.abc import Mapping
from functools import cache
from typing import Any, TypeAlias, TypeVar, cast, get_args, get_type_hints

T = TypeVar("T")
Row: TypeAlias = Mapping[Any, Any]
"""Column name -> value."""


def words(value: Any) -> dict[str, Any]:
    """Convert a dataclass to a row. Enums are replaced by their values."""
    return {name: getattr(field := getattr(value, name), "value", field) for name in value.__dataclass_fields__}


def new_row(value: object) -> dict[str, Any]:
    """Convert a dataclass to a row without an id, which the database assigns."""
    return {name: field for name, field in words(value).items() if name != "id"}


def of_row(kind: type[T], row: Row, **values: object) -> T:
    """Create a dataclass from a row. Additional columns are ignored, and `values` override columns.

    Values of enum fields are converted to the enum.
    """
    fields = {name: row[name] for name in cast(Any, kind).__dataclass_fields__ if name not in values}
    for name, kind_of_enum in _enums(kind).items():  # type: ignore[arg-type]  # a type is hashable
        if fields.get(name) is not None:
            fields[name] = kind_of_enum(fields[name])
    return kind(**fields, **values)


@cache
def _enums(kind: type) -> Mapping[str, type[enum.Enum]]:
    """Return the dataclass fields that hold an enum (or None), each with its enum type."""
    types = {name: next(iter(get_args(hint)), hint) for name, hint in get_type_hints(kind).items()}
    return {name: each for name, each in types.items() if isinstance(each, type) and issubclass(each, enum.Enum)}


def storable(text: str) -> str:
    """Replace characters that PostgreSQL or UTF-8 can't store: NUL and lone surrogates."""
    return text.encode("utf-8", "replace").decode().replace("\0", "\ufffd")
