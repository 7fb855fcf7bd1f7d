"""Conversion between dataclasses and rows, and cleaning of text for the database."""

from __future__ import annotations

import enum
from collections.abc import Mapping
from functools import cache
from typing import Any, cast, get_args, get_type_hints

type Row = Mapping[Any, Any]
"""Column name -> value."""


def to_row(instance: Any) -> dict[str, Any]:
    """Convert a dataclass to a row. Enums are replaced by their values."""
    row = {}
    for name in instance.__dataclass_fields__:
        value = getattr(instance, name)
        row[name] = value.value if isinstance(value, enum.Enum) else value
    return row


def to_row_without_id(instance: object) -> dict[str, Any]:
    """Convert a dataclass to a row without an id, which the database assigns."""
    row = to_row(instance)
    row.pop("id", None)
    return row


def from_row[T](dataclass_type: type[T], row: Row, /, **overrides: object) -> T:
    """Create a dataclass from a row. Additional columns are ignored, and values of enum fields become enums."""
    field_names = cast(Any, dataclass_type).__dataclass_fields__
    values = {name: row[name] for name in field_names if name not in overrides}

    for name, enum_type in _find_enum_fields(dataclass_type).items():  # type: ignore[arg-type]  # a type is hashable
        if values.get(name) is not None:
            values[name] = enum_type(values[name])
    return dataclass_type(**values, **overrides)


@cache
def _find_enum_fields(dataclass_type: type) -> Mapping[str, type[enum.Enum]]:
    """Return the fields that hold an enum (or None), each with its enum type."""
    enum_types = {}
    for name, hint in get_type_hints(dataclass_type).items():
        alternatives = get_args(hint)  # those of `Severity | None`
        field_type = alternatives[0] if alternatives else hint
        if isinstance(field_type, type) and issubclass(field_type, enum.Enum):
            enum_types[name] = field_type
    return enum_types
