"""A site that reloads real configuration files, with an admin who creates links, tokens and silences."""

from __future__ import annotations

import re
from contextlib import asynccontextmanager
from dataclasses import replace

from tests.support.builders.config import Configured
from tests.support.until import until
from tests.support.website.html import Page
from tests.support.website.signed import OURS
from tests.support.website.site import running_site
from tests.support.website.team_views import LINK, team_form

ADMINS = "[access]\nsign_in = proxy\nproxy_addresses = 127.0.0.1\n[grant:admins]\nusers = ada, root\nrole = admin\n"


def section(name, servers, former_name="", tags=""):
    return f"[zookeeper:{name}]\nservers = {servers}\nformer_name = {former_name}\ntags = {tags}\n"


class ReloadingSite:
    def __init__(self, site, folder):
        self.site = site
        self.platform = site.platform
        self.platform.clusters.apply = self._watch
        self._load = Configured(folder)

    def _watch(self, clusters):
        watched = self.platform.clusters.all
        for name in watched.keys() - {cluster.name for cluster in clusters}:
            self.site.remove(name)
        self.site.add(*(cluster for cluster in clusters if cluster.name not in watched))
        for cluster in clusters:
            watched[cluster.name].config = cluster

    async def apply(self, *sections):
        """Reload, without waiting for what follows in the background."""
        running = self.platform.config
        loaded = self._load(ADMINS + "".join(sections))
        config = replace(loaded, store=running.store, web=running.web, rules=running.rules)
        config = replace(config, alerts=loaded.alerts or running.alerts)
        await self.platform.renames.prepare(config)
        self.platform.apply(config)

    async def settled(self):
        platform = self.platform
        await until(lambda: not (platform.waiting_clusters or platform.events.renames.moving_names), what="the rename")
        await self.site.settled()

    async def reload(self, *sections):
        await self.apply(*sections)
        await self.settled()

    async def read(self, path, user="ada", status=200):
        html = await self.site.text(path, status, headers={"X-Forwarded-User": user, "Accept": "text/html"})
        return " ".join(Page(html).text.split())

    async def post(self, path, user="ada", status=200, json=None, **form):
        headers = OURS | {"X-Forwarded-User": user}
        async with self.site.client.post(path, data=None if json else form, json=json, headers=headers) as response:
            text = await response.text()
        assert response.status == status, text
        return text

    async def create_view(self, *clusters, **fields):
        return LINK.search(await self.post("/shares", **team_form(*clusters, **fields)))[1]

    async def share(self, url, kind="live"):
        return LINK.search(await self.post("/shares", of=url, title="A page", lasts="7d", kind=kind))[1]

    async def create_token(self, clusters):
        page = await self.post("/account/tokens", name="script", role="viewer", clusters=clusters, lasts="30")
        return re.search(r"zkd_[\w-]{43}", page)[0]

    async def silence(self, *clusters, **fields):
        body = {"matchers": {"clusters": clusters}, "lasts": "1d", "reason": "noisy"} | fields
        await self.post("/api/v1/silences", status=201, json=body)
        await self.settled()

    async def list_in_link(self, link):
        """Return the clusters in a team view, or in a link to the overview."""
        return set(re.findall(r'id="(?:side|cluster)-([\w-]+)"', await self.site.text(link))) & set(
            self.platform.clusters.all
        )

    async def list_for(self, *, token="", user=""):
        return {each["name"] for each in await self.list_in_api("clusters", token=token, user=user)}

    async def list_in_api(self, kind, query="", *, token="", user="ada"):
        headers = {"Authorization": f"Bearer {token}"} if token else {"X-Forwarded-User": user}
        async with self.site.client.get(f"/api/v1/{kind}?{query}", headers=headers) as response:
            return [] if response.status == 403 else (await response.json())[kind]

    def list_silenced(self):
        return {name for name in self.platform.clusters.all if self.platform.alerts.current.get(name).silence}


@asynccontextmanager
async def reloading_site(folder, **options):
    async with running_site(folder, **options) as site:
        yield ReloadingSite(site, folder)
