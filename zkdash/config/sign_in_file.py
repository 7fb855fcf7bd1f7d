"""The file beside the database in which `zkdash setup` turns on sign-in and HTTPS."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from pathlib import Path

from zkdash.config.ini import Document, read
from zkdash.config.saved import find_own_file
from zkdash.config.sections import find_forms

SIGN_IN_SUFFIX = ".sign-in.ini"


def read_with_sign_in(
    files: Sequence[Path],
    environ: Mapping[str, str],
    store_url: str | None = None,
    included_texts: Mapping[Path, str] | None = None,
) -> Document:
    """Read the files, and last the one that `zkdash setup` wrote, unless they have their own sign-in."""
    document = read(files, environ, find_forms, included_texts)
    path = find_own_file(store_url or document.section("store").get("url") or "", environ, SIGN_IN_SUFFIX)
    has_sign_in = (document.section("access").get("sign_in") or "none").lower() != "none"
    if path and not has_sign_in and os.path.lexists(path):
        document = read([*files, path], environ, find_forms, included_texts)
    return document
