"""The notice about clusters whose outages would notify nobody. Each browser can hide it for some of them."""

from __future__ import annotations

import hashlib
from base64 import urlsafe_b64encode
from collections.abc import Sequence
from dataclasses import dataclass

from aiohttp import web

from zkdash.config.clusters import ClusterConfig
from zkdash.web.core import ZKDASH
from zkdash.web.core.elements import is_live_update
from zkdash.web.core.visibility import get_permissions_key

HIDDEN_COOKIE = "zkdash-unheard"
ALL_CLUSTERS = "*"
_KEY_LENGTH = 6
_MAX_HIDDEN = 500
"""A cookie can have 4,096 bytes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UnheardNotice:
    """`scope` is the cluster whose page shows it, or ALL_CLUSTERS. The keys are in the format of the cookie."""

    scope: str
    clusters: Sequence[str]
    keys: str
    hidden_clusters: Sequence[str]
    hidden_keys: str
    is_any_covered: bool
    """Whether a receiver gets other alerts of one of the `clusters`."""
    heard_by_teams: Sequence[str]
    """Those of the `clusters` and `hidden_clusters` whose outages only teams get."""
    lacks_receivers: bool


def build_unheard_notice(request: web.Request, scope: str = ALL_CLUSTERS) -> UnheardNotice | None:
    """Return None for whoever comes through a link."""
    viewer = get_permissions_key(request)
    if not viewer.policy.controls:
        return None

    hidden_keys = read_hidden_keys(request)
    shown, hidden = [], []
    for cluster in _list_visible_unheard(request):
        if scope not in (ALL_CLUSTERS, cluster.name):
            continue
        if _to_key(cluster) in hidden_keys:
            hidden.append(cluster)
        else:
            shown.append(cluster)

    dashboard = request.app[ZKDASH]
    coverage, on_same_ensemble = dashboard.alerts.coverage, dashboard.clusters.on_same_ensemble
    return UnheardNotice(
        scope=scope,
        clusters=[cluster.name for cluster in shown],
        keys=_format_keys(shown),
        hidden_clusters=[cluster.name for cluster in hidden],
        hidden_keys=_format_keys(hidden),
        is_any_covered=any(cluster.name not in coverage.without_any_route for cluster in shown),
        heard_by_teams=[
            each.name for each in shown + hidden if not coverage.heard_by_teams.isdisjoint(on_same_ensemble(each.name))
        ],
        lacks_receivers=viewer.sees_every_cluster and not dashboard.config.alerts,
    )


def read_hidden_keys(request: web.Request) -> frozenset[str]:
    """Live updates have no cookies, so a page passes the keys on in the URL of its frame."""
    text = request.query.get("hidden", "") if is_live_update() else request.cookies.get(HIDDEN_COOKIE, "")
    return frozenset(text.split("~"))


def add_to_hidden_keys(request: web.Request, keys: str) -> str:
    """Return the cookie's new value, without the clusters that have been removed or have got a receiver."""
    hidden_keys = read_hidden_keys(request).union(keys.split("~"))
    return _format_keys([cluster for cluster in _list_visible_unheard(request) if _to_key(cluster) in hidden_keys])


def _list_visible_unheard(request: web.Request) -> list[ClusterConfig]:
    dashboard = request.app[ZKDASH]
    viewer = get_permissions_key(request)
    unheard = dashboard.alerts.coverage.list_unheard(dashboard.clusters.on_same_ensemble)
    return [cluster for cluster in unheard if viewer.sees_cluster(cluster.name)]


def _format_keys(clusters: Sequence[ClusterConfig]) -> str:
    return "~".join(map(_to_key, clusters[:_MAX_HIDDEN]))


def _to_key(cluster: ClusterConfig) -> str:
    """It's shorter than most names, and another cluster that takes the name doesn't inherit it."""
    digest = hashlib.sha256(repr((cluster.name, sorted(cluster.servers))).encode()).digest()
    return urlsafe_b64encode(digest).decode()[:_KEY_LENGTH]
