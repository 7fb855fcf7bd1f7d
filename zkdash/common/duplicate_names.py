"""If two included files define different clusters with one name, the earlier gets a name such as prod.duplicate-shop.

Denials and routes recognise the written name in it, also after that cluster has been removed.
"""

from __future__ import annotations

import re
from collections.abc import Container
from itertools import chain, count

_MARK = ".duplicate-"
_MAX_FILE_CHARACTERS = 20


def to_written_name(name: str) -> str:
    """Return the name in a duplicate's section. Any other name stays as it is."""
    return name.partition(_MARK)[0]


def choose_duplicate_name(name: str, file_stem: str, taken_names: Container[str]) -> str:
    """Return a name with that of the cluster's file, and with a number if that is taken."""
    first = name + _MARK + re.sub(r"[^A-Za-z0-9_-]", "_", file_stem)[:_MAX_FILE_CHARACTERS]
    numbered = (f"{first}.{number}" for number in count(2))
    return next(each for each in chain([first], numbered) if each not in taken_names)
