"""Outages of many clusters in a site, of which those outside a link's filter have a marker."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import replace

from tests.support.until import until
from tests.support.website.site import Site, config_of
from zkdash.alerts.incidents import LOST, Incident
from zkdash.common.tags import parse_tags
from zkdash.zookeeper.topics import CLUSTERS_CHANGED

MARKER = re.compile(r"zqout|10\.66\.66\.66")


def add_connected(site: Site, *names: str) -> None:
    site.add(*map(config_of, names))
    for name in names:
        site[name].connect()


def set_tags(site: Site, tags_by_name: Mapping[str, str], *, is_trusted: bool = True) -> None:
    """Change the tags of clusters, as a reload does."""
    for name, tags in tags_by_name.items():
        config = replace(site[name].config, tags=parse_tags(tags), is_trusted=is_trusted)
        site[name].apply_if_only_label_changed(config)
    site.bus.publish(CLUSTERS_CHANGED)


async def lose(site: Site, *names: str) -> None:
    """Lose clusters at once, and wait for their incidents."""
    for name in names:
        site[name].drop()
        site[name].time_out()
    await until(lambda: all(_find_loss(site, name) for name in names), what="an incident for each cluster")


async def acknowledge(site: Site, name: str, note: str) -> Incident:
    """Acknowledge the loss of a cluster, and wait until pages know it."""
    incident = await site.platform.alerts.actions.acknowledge(_find_loss(site, name).id, "ada", note)
    await until(lambda: _find_loss(site, name).is_acknowledged, what="the acknowledgement")
    return incident


def _find_loss(site: Site, name: str) -> Incident | None:
    groups = site.platform.alerts.current.get(name).groups
    return next((group.first for group in groups if group.first.rule == LOST), None)
