"""How released versions split a list. What they denied or masked stays so, and nothing else uses this. Pure.

tests/config/test_lists.py compares these with what the releases really read.
"""

from __future__ import annotations

import re
import unicodedata

from zkdash.config.cleaning import Form, clean_list, clean_value


def split_lines_like_v1_0(text: str) -> list[str]:
    """Versions 0.1 and 1.0 took each line as a path, with its quotes and its comment."""
    return [line.strip() for line in text.split("\n") if line.strip()]


def split_names_like_v1_0(text: str) -> list[str]:
    """Versions 0.1 and 1.0 separated names only by commas and white space."""
    return re.findall(r"[^,\s]+", text)


def split_names_like_v1_1(line: str) -> list[str]:
    return _split_words(clean_list(unicodedata.normalize("NFC", line), keeps_names=True))


def _split_words(text: str) -> list[str]:
    matches = re.findall(r'"([^"]+)"|([^\s,;]+)', re.sub(r"\s+", " ", text))
    return [quoted or bare for quoted, bare in matches]


def split_fields_like_v1_1(line: str) -> list[str]:
    """Version 1.1 also took a|b, .*name.* and name: as people write them for other programs."""
    fields = []
    for word in _split_words(clean_list(line).replace("|", ",")):
        field = word.rstrip(":=")
        if field.startswith(".*"):
            field = field.replace(".*", "*")
        if field:
            fields.append(field)
    return fields


def split_paths_like_v1_1(line: str, item_start_pattern: str = "/") -> list[str]:
    """`item_start_pattern` is an expression for the first character of an item."""
    paths = []
    for item in _split_before_each_item(line, item_start_pattern):
        if "/" in item:
            paths.append(item)
        else:
            paths.extend(re.findall(r"[^\s,;]+", item))
    return paths


def split_masked_paths_like_v1_1(line: str) -> list[str]:
    return split_paths_like_v1_1(line, item_start_pattern="[/*]")


def split_json_paths_like_v1_1(line: str) -> list[str]:
    return _split_before_each_item(line, r"\$")


def clean_expressions_like_v1_1(text: str) -> str:
    """Version 1.1 removed comments and quotes from expressions that begin like a URL."""
    cleaned_text, _advice = clean_value(text, Form.EXACT)
    return cleaned_text


def _split_before_each_item(line: str, item_start_pattern: str) -> list[str]:
    separator = rf"\s*\n\s*|[,;]\s+|[,;\s]+(?={item_start_pattern}|$)"
    return [item for item in re.split(separator, clean_list(line)) if item]
