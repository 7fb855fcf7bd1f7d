"""All URLs of the website, as its features declare them."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest.mock import Mock
from urllib.parse import urlsplit

from zkdash.config import Config
from zkdash.config.store import StoreConfig
from zkdash.config.web import WebConfig
from zkdash.features.api_docs.api import DOCUMENT
from zkdash.platform import Platform
from zkdash.web.core import LIVE, SHARE_MODES


async def _build_platform() -> Platform:
    return Platform(Mock(), Config((), WebConfig(), StoreConfig("sqlite:///never-opened")), Mock())


with ThreadPoolExecutor(1) as _thread:  # whoever imports this may have an event loop
    _SITE = _thread.submit(asyncio.run, _build_platform()).result().site
ROUTES = tuple(_SITE.routes)
LIVE_PAGES = [route.name for route in ROUTES if route.is_page and route.name in _SITE.app[LIVE]]
"""The routes of all pages that update themselves."""
SHAREABLE_PAGES = _SITE.app[SHARE_MODES]
"""How each page can be shared, by route."""
ROLES_OF_ROUTES = {(route.method, route.name): route.role for route in ROUTES}
"""The role that each route requires, by method and path."""

EXAMPLES = {"address": "127.0.0.1", "page": "access", "rule": "heap"}
"""Values of the parameters of URLs, with which the tests open each page. `{name}` is always a cluster."""


def api_document() -> dict[str, Any]:
    """Return the OpenAPI document."""
    return _SITE.app[DOCUMENT].content


def feature_of(route) -> str:
    """Return the name of the feature that has added a route."""
    handler = getattr(route.handler, "__self__", route).handler  # an operation of the API wraps its handler
    return handler.__module__.removeprefix("zkdash.features.").partition(".")[0]


def pages_without(addresses: Iterable[str]) -> list[str]:
    """Return the pages that none of these URLs shows, ignoring a prefix in capitals (another zkdash process)."""
    ways = [(re.compile(re.sub(r"\{\w+\}", "[^/]+", re.sub(r"\{\w+:.*\}", ".*", page.path))), page) for page in ROUTES]
    left = {page.handler: page.path for page in ROUTES if page.is_page}
    for address in addresses:
        path = urlsplit(re.sub(r"^[A-Z]+", "", address)).path
        shown = next((page.handler for way, page in ways if page.method == "GET" and way.fullmatch(path)), None)
        left.pop(shown, None)  # type: ignore[arg-type]  # None is no handler
    return list(left.values())


def further_pages(listed: Iterable[str], cluster: str) -> list[str]:
    """Return the URLs of all pages that aren't listed and have no parameters without an example."""
    values = EXAMPLES | {"name": cluster}
    urls = [re.sub(r"\{(\w+)\}", lambda match: values.get(match[1], match[0]), page) for page in pages_without(listed)]
    return [url for url in urls if "{" not in url]
