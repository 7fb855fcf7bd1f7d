"""Docstrings that zkdash shows to users, such as help texts and the meaning of the API's fields."""

from __future__ import annotations

import ast
import inspect
import sys
import textwrap
from types import ModuleType


def read_docstring(described: type | ModuleType) -> str:
    """Return the docstring of a class or module. With `python -OO`, which drops them, it's read from the source."""
    are_docstrings_kept = sys.flags.optimize < 2  # python -OO drops them
    if are_docstrings_kept:
        return inspect.cleandoc(described.__doc__ or "")
    source = ast.parse(textwrap.dedent(inspect.getsource(described)), optimize=0)
    definition = source if isinstance(described, ModuleType) else source.body[0]
    if not isinstance(definition, ast.Module | ast.ClassDef):
        return ""
    return ast.get_docstring(definition) or ""
