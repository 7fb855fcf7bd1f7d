"""Importing this ends pytest with advice if the tools for development aren't installed."""

from __future__ import annotations

import sys
from importlib.util import find_spec

if not all(map(find_spec, ("kazoo", "hypothesis", "pytest_asyncio", "playwright"))):
    sys.exit("zkdash: the tests need the extra dev. Run make test, or: pip install -c constraints.txt -e '.[dev]'")
