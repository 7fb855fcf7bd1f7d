"""Several people at one site, each with their own cookies."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import Any

import aiohttp

from tests.support.fakes.openid import StrictProvider
from tests.support.website.signed import OURS, PASSWORD
from tests.support.website.site import Site

PROD = "/api/v1/clusters/prod"


@dataclass
class Visitor:
    """Somebody who sends the same headers with each request, and follows no redirects."""

    site: Site
    headers: dict[str, str] = field(default_factory=dict)

    async def send(self, method: str, path: str, form: Any = None) -> tuple[int, str]:
        url = self.site.client.make_url(path)
        async with aiohttp.request(method, url, data=form, headers=OURS | self.headers, allow_redirects=False) as reply:
            return reply.status, await reply.text()

    async def status(self, path: str = PROD) -> int:
        return (await self.send("GET", path))[0]

    async def text(self, path: str) -> str:
        status, text = await self.send("GET", path)
        assert status == 200, text
        return text

    async def post(self, path: str, **form: str) -> tuple[int, str]:
        return await self.send("POST", path, form)

    async def create_token(self, role: str = "viewer", **more: str) -> Visitor | None:
        """Return a script with a new token; None if zkdash creates none."""
        _, text = await self.post("/account/tokens", name="a script", role=role, lasts="365", **more)
        token = re.search(r"zkd_[\w-]{43}", text)
        return token and Visitor(self.site, {"Authorization": f"Bearer {token[0]}"})

    async def create_link(self, title: str = "a link", **form: str) -> str:
        """Return the path of a new link; empty if zkdash creates none."""
        form = form or {"of": "/clusters/prod", "kind": "live", "title": title, "lasts": "7d"}
        _, text = await self.post("/shares", **form)
        link = re.search(r"/s/[\w-]{43}", text)
        return link[0] if link else ""


def _take_cookies(site: Site) -> Visitor:
    jar = site.client.session.cookie_jar
    cookies = "; ".join(f"{cookie.key}={cookie.value}" for cookie in jar)
    jar.clear()
    return Visitor(site, {"Cookie": cookies})


async def come_from_provider(site: Site, provider: StrictProvider, name: str, *groups: str, sub: str = "") -> Visitor:
    """Sign in with a new browser. Like Keycloak, the provider leaves out an empty list of groups."""
    provider.claims = {"preferred_username": name, "sub": sub or name} | ({"groups": list(groups)} if groups else {})
    await site.client.get("/sign-in/start")
    return _take_cookies(site)


async def come_with_password(site: Site, name: str) -> Visitor:
    await site.client.post("/sign-in", data={"user": name, "password": PASSWORD}, headers=OURS)
    return _take_cookies(site)


def come_through_proxy(site: Site, name: str, *groups: str) -> Visitor:
    return Visitor(site, {"X-Forwarded-User": name, "X-Forwarded-Groups": ",".join(groups)})
