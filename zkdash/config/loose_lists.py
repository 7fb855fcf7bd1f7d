"""The loose reading of a list, which only denials and masks cover. Pure.

Unlike grammar.py, it replaces full-width signs, removes quotes within paths, and splits wherever an item may end:
"/secrets, vault" is two items.
"""

from __future__ import annotations

import re
import unicodedata

from zkdash.config.cleaning import clean_list


def split_names(line: str) -> list[str]:
    return _split_words(clean_list(unicodedata.normalize("NFC", line), keeps_names=True))


def _split_words(text: str) -> list[str]:
    matches = re.findall(r'"([^"]+)"|([^\s,;]+)', re.sub(r"\s+", " ", text))
    return [quoted or bare for quoted, bare in matches]


def split_fields(line: str) -> list[str]:
    """Also understand a|b, .*name.* and name: as people write them for other programs."""
    fields = []
    for word in _split_words(clean_list(line).replace("|", ",")):
        field = word.rstrip(":=")
        if field.startswith(".*"):
            field = field.replace(".*", "*")
        if field:
            fields.append(field)
    return fields


def split_paths(line: str, item_start_pattern: str = "/") -> list[str]:
    """`item_start_pattern` is an expression for the first character of an item."""
    paths = []
    for item in _split_before_each_item(line, item_start_pattern):
        if "/" in item:
            paths.append(item)
        else:
            paths.extend(re.findall(r"[^\s,;]+", item))
    return paths


def split_masked_paths(line: str) -> list[str]:
    return split_paths(line, item_start_pattern="[/*]")


def split_json_paths(line: str) -> list[str]:
    return _split_before_each_item(line, r"\$")


def _split_before_each_item(line: str, item_start_pattern: str) -> list[str]:
    separator = rf"\s*\n\s*|[,;]\s+|[,;\s]+(?={item_start_pattern}|$)"
    return [item for item in re.split(separator, clean_list(line)) if item]
