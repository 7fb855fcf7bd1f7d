"""Text for people: numbers with their nouns, sizes, sentences and lists."""

from __future__ import annotations

import re
from collections.abc import Iterable

SIZE_UNITS = ("KiB", "MiB", "GiB", "TiB", "PiB", "EiB")
SOMEBODY = "somebody"
"""Stands for a user who has given no name."""


def count(number: int, singular: str, plural: str = "") -> str:
    """Format a number with its noun: count(1, "znode") -> "1 znode", count(2000, "znode") -> "2,000 znodes"."""
    if number == 1:
        return f"{number:,} {singular}"
    return f"{number:,} {plural or singular + 's'}"


def format_size(size: float) -> str:
    """Format a number of bytes: "1 byte", "999 bytes", "1.5 KiB", "51 GiB"."""
    highest_bit = max(int(size).bit_length() - 1, 0)
    unit_index = min(highest_bit // 10, len(SIZE_UNITS))
    units = ("byte" if size == 1 else "bytes", *SIZE_UNITS)

    size_in_unit = size / 1024**unit_index
    significant_digits = 3 if size_in_unit < 10 else 4  # "2.008 KiB" reads as thousands in half of the world
    return f"{size_in_unit:,.{significant_digits}g} {units[unit_index]}"


def format_exact_size(size: int) -> str:
    """Format a number of bytes with all its digits: "999 bytes", "1.5 KiB (1,536 bytes)"."""
    return format_size(size) if size < 1024 else f"{format_size(size)} ({size:,} bytes)"


def capitalise(text: str, selector: str = "") -> str:
    """Capitalise the first letter of a text, unless it begins with "zkdash", or with a name from this selector."""
    is_name = text.partition(" ")[0] in re.split(r"[\s,=!]+", selector)
    return text if is_name or text.startswith("zkdash") else text[:1].upper() + text[1:]


def as_sentence(text: str) -> str:
    """Capitalise a text, unless its first word isn't purely letters, such as a server's address."""
    first_word = text.partition(" ")[0].rstrip(",;")
    return capitalise(text) if first_word.isalpha() else text


def listed(names: Iterable[object], most: int | None = None) -> str:
    """Join names: "a, b and c". If there are more than `most`, the rest are counted: "a, b and 7 more"."""
    texts = [str(name) for name in names]
    if most is not None and len(texts) > most:
        texts = [*texts[: most - 1], f"{len(texts) - most + 1:,} more"]
    return f"{', '.join(texts[:-1])} and {texts[-1]}" if len(texts) > 1 else "".join(texts)


def abridge(text: str, max_chars: int) -> str:
    """Return the text, or its beginning and "…" if it's longer than `max_chars`."""
    return text if len(text) <= max_chars else f"{text[: max_chars - 1]}…"


def first_sentence(text: str) -> str:
    """Shorten a text to its first sentence, without the full stop."""
    return text.partition(". ")[0].rstrip(".")


def describe_excess(length: int, longest: int) -> str:
    """Return why a field's text is refused."""
    return f"this has {length:,} characters, but at most {longest:,} are allowed"
