"""Read the lists of grants, denials and masks from their sections, and warn of lines that aren't clear."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from glob import has_magic

from zkdash.config.grammar import OPENING_QUOTES, format_list, remove_verbatim
from zkdash.config.ini import ConfigProblem, redact
from zkdash.config.options import SectionReader
from zkdash.config.readings import Items, ListType, PathList, Readings, read_granting_lines, read_lines, unique

type UnlikelyItems = tuple[tuple[str, Items], ...]
"""What a denial or a mask also covers, by option, although its writer hardly meant it: a znode "/secrets # why".

Ordinary lines have such readings, too. So these items are kept apart: they cause no warning, and end no snapshot.
"""
_ITEM_WITH_EXCLAMATION_MARK = re.compile(r"""(?:^|[\s,;"'\[])!""")


def warn_of_unclear_grant(reader: SectionReader, key: str, list_type: ListType) -> None:
    """Warn of each line that may not give what its writer meant."""
    if key in reader.invalid:
        return
    for line in read_granting_lines(list_type, reader.text(key)):
        items = list_type.format_items(line.items_if_granting) or "nothing"
        if _has_excepted_path(list_type, line):
            advice = (
                "! doesn't hide just one path, so the path above it gives no access: list only the paths that may be "
                "seen. A grant with role = none hides one from those who sign in. "
                "Put a path with a ! between backticks"
            )
            _warn_of_line(reader, key, line, advice)
        elif line.has_unquoted_ldap_name and key == "users":
            advice = f"it's read as {items}: put each whole LDAP name between backticks, with the ! if it has one"
            _warn_of_line(reader, key, line, advice)
        elif line.has_unquoted_ldap_name:
            advice = (
                f"it's read as {items}, without the parts of an LDAP name that other groups have too. "
                f"{advise_on_ldap_names(line.items_if_granting)}. "
                "If an OpenID provider sends whole LDAP names, put each between backticks"
            )
            _warn_of_line(reader, key, line, advice)
        elif line.looks_mistyped:
            _warn_of_unclear_line(reader, key, list_type, line, how_it_is_read=f"it's read as {items}")


def advise_on_ldap_names(first_parts: Sequence[str]) -> str:
    """Return what to write behind a proxy, which only shows the parts of LDAP names, and who then gets in."""
    if wide := [part for part in first_parts if "=" in part and has_magic(part) and not part.startswith("!")]:
        return (
            f"Behind a proxy, {wide[0]} admits everybody with such a group anywhere in the directory: "
            "list each group by its first part, such as CN=ops"
        )
    return f"Behind a proxy, write {format_list(first_parts)}, which matches such groups anywhere in the directory"


def read_deny_or_mask_list(reader: SectionReader, key: str, list_type: ListType, effect: str) -> Items:
    """Return all that a denial or a mask may mean, and warn of each unclear line. `effect` is "denied" or "masked"."""
    lines = [] if key in reader.invalid else read_lines(list_type, reader.text(key))
    for line in lines:
        items = list_type.format_items(line.items_of_all_readings)
        is_unclear = len(line.possible_readings) > 1 or line.looks_mistyped
        if is_unclear and _has_excepted_path(list_type, line):
            advice = f"! makes no exception for a path: list only those that should be {effect}"
            _warn_of_line(reader, key, line, advice)
        elif len(line.possible_readings) > 1:
            _warn_of_unclear_line(reader, key, list_type, line, how_it_is_read=f"all of these are {effect}: {items}")
        elif line.looks_mistyped:
            _warn_of_unclear_line(reader, key, list_type, line, how_it_is_read=f"it's read as {items}")
    return unique(item for line in lines for item in line.items_of_all_readings)


def find_unlikely_items(
    reader: SectionReader, list_types: Mapping[str, ListType], covered_by_key: Mapping[str, Items]
) -> UnlikelyItems:
    """Return the unlikely items of these options, except what is `covered_by_key` anyway."""
    unlikely_items = []
    for key, list_type in list_types.items():
        raw_text = reader.document.raw_lists.get((reader.section, key), "")
        items = tuple(item for item in list_type.find_unlikely_items(raw_text) if item not in covered_by_key[key])
        if items:
            unlikely_items.append((key, items))
    return tuple(unlikely_items)


def add_unlikely_items[Settings](settings: Settings, unlikely_items: UnlikelyItems) -> Settings:
    """Return a denial or a mask with all that it covers."""
    widened_lists = {key: (*getattr(settings, key), *items) for key, items in unlikely_items}
    return replace(settings, **widened_lists)  # type: ignore[type-var]  # both kinds of settings are dataclasses


def _has_excepted_path(list_type: ListType, line: Readings) -> bool:
    return isinstance(list_type, PathList) and bool(_ITEM_WITH_EXCLAMATION_MARK.search(remove_verbatim(line.text)))


def _warn_of_unclear_line(
    reader: SectionReader, key: str, list_type: ListType, line: Readings, how_it_is_read: str
) -> None:
    spellings = [list_type.format_items(reading) for reading in line.possible_readings if reading]
    if "\n" in reader.text(key):
        remedy = "replace it with " + " or ".join(spellings)
    else:
        remedy = "write " + " or ".join(f"{key} = {spelling}" for spelling in spellings)
    advice = f"this can be read in two ways, and {how_it_is_read}. To be clear, {remedy}"

    has_empty_reading = len(spellings) < len(line.possible_readings)
    if _lacks_closing_quote(line.text):
        advice += f". The closing {line.text[0]} seems to be missing"
    elif has_empty_reading:
        advice += ', or begin a comment with "# "'
    elif len(spellings) == 1:
        advice += " if it's one path, or begin each path with /"
    _warn_of_line(reader, key, line, advice)


def _warn_of_line(reader: SectionReader, key: str, line: Readings, advice: str) -> None:
    location = reader.document.location(reader.section, key)
    reader.document.warnings.append(ConfigProblem(reader.section, key, redact(line.text), advice, location))


def _lacks_closing_quote(text: str) -> bool:
    if not text.startswith(OPENING_QUOTES):
        return False
    quote = text[0]
    return quote.isascii() and text.count(quote) == 1  # other quotes are closed by a different character
