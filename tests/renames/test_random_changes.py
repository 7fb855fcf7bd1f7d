"""Under random renames, removals and reuses of names, nobody gains a cluster or its past, and no route loses one.

The judge tells clusters apart by who they are, and shares no code with zkdash. SEEDS=50 tries more stories.
"""

from __future__ import annotations

import os
import random
from dataclasses import dataclass, field
from itertools import count

import pytest

from tests.support.website.reloading import reloading_site, section

NAMES = ["dev-a", "dev-b", "prod-a", "prod-b", "dev-c", "other"]
STEPS = 10
SECRET = "3f9a1c7e5b2d8046f1e9c3a7b5d20864"


@dataclass(eq=False)
class Cluster:
    name: str
    server: str
    env: str
    former_names: list = field(default_factory=list)
    all_names: set = field(default_factory=set)


# `is_named` says whether it's the cluster that the selector means by dev-a.
SELECTORS = {
    "dev-*": lambda name, env, is_named: name.startswith("dev-"),
    "dev-a, prod-*": lambda name, env, is_named: is_named or name.startswith("prod-"),
    "cluster=dev-a": lambda name, env, is_named: is_named,
    'cluster=~"dev-a|prod-.*"': lambda name, env, is_named: is_named or name.startswith("prod-"),
    "cluster!=prod-*": lambda name, env, is_named: not name.startswith("prod-"),
    'cluster!~"dev-.*"': lambda name, env, is_named: not name.startswith("dev-"),
    "cluster!=dev-a": lambda name, env, is_named: not is_named,
    "cluster=dev-*, env=test": lambda name, env, is_named: name.startswith("dev-") and env == "test",
    "cluster=dev-a or env=prod": lambda name, env, is_named: is_named or env == "prod",
    "env!=prod": lambda name, env, is_named: env != "prod",
}


class Fleet:
    def __init__(self, seed):
        self.random = random.Random(seed)
        self.servers = (f"zk{number}" for number in count())
        self.watched = [Cluster(name, next(self.servers), "test" if "dev" in name else "prod") for name in NAMES[:3]]
        self.named = self.watched[0]
        self.removed = []
        self.story = []
        # By chance alone, few stories would do all of this to the cluster that the selectors name.
        self.fate = ["rename", "remove", self.random.choice(["add", "rename"])]

    def change(self):
        cluster = self.random.choice([*self.watched, *({self.named} & set(self.watched))])
        taken = {name for each in self.watched for name in (each.name, *each.former_names)}
        free = [name for name in (*NAMES, self.named.name, self.named.name) if name not in taken]
        returning = [each for each in self.removed if each.name in free]
        action = self.random.choice(["rename", "rename", "forget", "remove", "add", "add", "return", "move", "tag"])
        if self.fate and self.random.random() < 0.5:
            action = self.fate.pop(0)
            if self.named in self.watched:
                cluster, free = self.named, [name for name in free if "dev" not in name]
            else:
                free = [name for name in free if name == self.named.name]

        if action == "rename" and free:
            cluster.former_names.append(cluster.name)
            cluster.all_names.add(cluster.name)
            cluster.name = self.random.choice(free)
        elif action == "forget" and cluster.former_names:
            cluster.former_names.clear()
        elif action == "remove" and len(self.watched) > 1:
            cluster.former_names.clear()
            self.watched.remove(cluster)
            self.removed.append(cluster)
        elif action == "add" and free:
            self.watched.append(cluster := Cluster(self.random.choice(free), next(self.servers), "test"))
        elif action == "return" and returning:
            self.removed.remove(cluster := returning[0])
            self.watched.append(cluster)
        elif action == "move":
            cluster.server = next(self.servers)
        elif action == "tag":
            cluster.env = "prod" if cluster.env == "test" else "test"
        else:
            return self.change()

        if cluster in self.watched:  # zkdash can't follow a removed cluster once another one has its name
            self.removed = [each for each in self.removed if each.name != cluster.name]
        return self.story.append(f"{action} {cluster}")

    def write(self, selector):
        yield "[grant:all]\nusers = denied\n"
        for each in self.watched:
            yield section(each.name, each.server, ", ".join(each.former_names), f"env={each.env}")
        kinds = [
            "[grant:allow]\nusers = granted",
            "[grant:deny]\nusers = denied\nrole = none",
            "[status:page]\npublic = yes",
            f"[view:view]\nsecret = {SECRET}",
        ]
        for kind in kinds:
            yield f"{kind}\nclusters = {selector}\n"
        # A route with a list of names that aren't watched is an error.
        yield f"[alert:pager]\nurl = http://127.0.0.1:9/\non = none\nclusters = {as_condition(selector)}\n"


def as_condition(selector):
    return selector if "cluster" in selector or "=" in selector else f"cluster in ({selector})"


class Pasts:
    """Gives each cluster an event that tells whose it is, and judges who reads it."""

    def __init__(self, dash, fleet, token):
        self.dash = dash
        self.fleet = fleet
        self.cluster_by_reason = {}
        self.readers = {"grant": {"user": "granted"}, "denial": {"user": "denied"}, "token": {"token": token}}
        self.unreadable = dict.fromkeys(self.readers, frozenset())
        """The removed clusters whose past a reader didn't have after the last change."""

    async def add_events(self):
        for cluster in set(self.fleet.watched) - set(self.cluster_by_reason.values()):
            reason = f"past {len(self.cluster_by_reason)}"
            self.cluster_by_reason[reason] = cluster
            self.dash.site[cluster.name].connect()
            self.dash.site[cluster.name].drop(reason)
            self.dash.site[cluster.name].connect()
        await self.dash.settled()

    async def read(self, **reader):
        """Return the clusters whose event somebody finds by asking for every name, with the name that it has."""
        names = {*NAMES, *await self.dash.platform.events.clusters()}
        events = await self.dash.list_in_api("events", f"cluster={','.join(names)}", **reader)
        return {self.cluster_by_reason[each["reason"]]: each["cluster"] for each in events if "past" in each["reason"]}

    async def check_while_moving(self):
        for kind, reader in self.readers.items():
            gained = self.unreadable[kind].intersection(await self.read(**reader)) - set(self.fleet.watched)
            assert not gained, "\n".join([kind, *self.fleet.story])

    async def check(self):
        story = "\n".join(self.fleet.story)
        name_by_cluster = await self.read(user="ada")
        assert set(name_by_cluster) == set(self.cluster_by_reason.values()), story
        assert len(set(name_by_cluster.values())) == len(name_by_cluster), story
        assert all(name_by_cluster[cluster] == cluster.name for cluster in self.fleet.watched), story

        removed = name_by_cluster.keys() - self.fleet.watched
        for kind, reader in self.readers.items():
            readable = set(await self.read(**reader))
            assert {each.name for each in readable - removed} == await self.dash.list_for(**reader), f"{kind}: {story}"
            assert not readable & removed & self.unreadable[kind], f"{kind}: {story}"
            self.unreadable[kind] = removed - readable


@pytest.mark.parametrize("seed", range(int(os.environ.get("SEEDS", len(SELECTORS)))))
async def test_nobody_gains_a_cluster_and_no_route_loses_one(tmp_path, seed):
    selector, says = list(SELECTORS.items())[seed % len(SELECTORS)]
    fleet = Fleet(seed)
    async with reloading_site(tmp_path) as dash:
        await dash.reload(*fleet.write(selector))
        view, link = await dash.create_view(pattern=selector), await dash.share(f"/?q={selector}")
        token = await dash.create_token(selector)
        await dash.silence(*selector.split(", "))
        untouched = set(fleet.watched)
        pasts = Pasts(dash, fleet, token)
        await pasts.add_events()

        for _ in range(STEPS):
            fleet.change()
            await dash.apply(*fleet.write(selector))
            at_once = await dash.list_for(token=token)
            await pasts.check_while_moving()
            await dash.settled()
            await pasts.add_events()
            await pasts.check()
            config = dash.platform.config

            stored = {
                "team view": await dash.list_in_link(view),
                "live page": await dash.list_in_link(link),
                "token": await dash.list_for(token=token),
                "token at once": at_once,
                "silence": dash.list_silenced(),
            }
            showing = {
                "grant": await dash.list_for(user="granted"),
                "declared view": await dash.list_in_link(f"/s/{SECRET}"),
                "status page": {
                    each.name for each in config.clusters if config.sharing.statuses[0].shows(each.identity)
                },
            }
            guarding = {
                "denial": {each.name for each in fleet.watched} - await dash.list_for(user="denied"),
                "route": {each.name for each in config.clusters if config.alerts[0].covers(each.identity)},
            }

            for cluster in fleet.watched:
                story = "\n".join([f"{selector} and {cluster}", *fleet.story])
                is_meant = says(cluster.name, cluster.env, cluster is fleet.named)
                # Exclusions follow renames, and a name that is left out wins over patterns. Nothing else may lose one.
                is_certain = (cluster in untouched and not cluster.all_names) or (
                    cluster is fleet.named and "!" not in selector
                )
                for kind, names in stored.items():
                    assert (cluster.name in names) == is_meant or (is_meant and not is_certain), f"{kind}: {story}"

                own_names = (cluster.name, *cluster.former_names)
                by_name = [says(name, cluster.env, "dev-a" in own_names) for name in own_names]
                is_negated = "!" in selector
                for kind, names in showing.items():
                    assert (cluster.name in names) == (all(by_name) if is_negated else by_name[0]), f"{kind}: {story}"
                for kind, names in guarding.items():
                    assert (cluster.name in names) == (by_name[0] if is_negated else any(by_name)), f"{kind}: {story}"
