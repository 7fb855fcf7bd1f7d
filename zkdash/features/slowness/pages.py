"""The section of a cluster's page that says why it's slow."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from aiohttp import web
from markupsafe import Markup

from zkdash.common.checks import CheckResult
from zkdash.common.sentences import Sentence
from zkdash.common.words import as_sentence
from zkdash.features.slowness.causes import SINGLE_CLIENT_KINDS, Slowness
from zkdash.features.slowness.service import SlownessService
from zkdash.web.core.reader import Reader
from zkdash.web.core.rendering import fragment
from zkdash.web.core.visibility import visible_to
from zkdash.znodes.reader import ClusterReader

SLOWNESS: web.AppKey[SlownessService] = web.AppKey("slowness")


@dataclass(frozen=True, slots=True)
class CauseRow:
    text: str
    advice: str
    links_to_clients: bool
    makes_clients_wait: bool


async def read_checks(request: web.Request, cluster: ClusterReader) -> Sequence[CheckResult]:
    """Return which causes zkdash can look for."""
    return request.app[SLOWNESS].get_checks(cluster.name)


async def render_section(request: web.Request, cluster: ClusterReader) -> Markup:
    """Render why a cluster is slow; empty if it isn't, or if that isn't known."""
    causes = request.app[SLOWNESS].get_causes(cluster.name)
    reader = visible_to(request).reader
    rows = [
        CauseRow(
            text=describe_cause(cause, cluster, reader),
            advice=cause.advice if reader.policy.advice else "",
            links_to_clients=cause.kind in SINGLE_CLIENT_KINDS and cluster.may_see_clients(),
            makes_clients_wait=cause.makes_clients_wait,
        )
        for cause in causes
    ]
    return fragment(
        "slowness/_section.html",
        cluster=cluster,
        causes=rows,
        makes_clients_wait=any(cause.makes_clients_wait for cause in causes),
    )


def describe_cause(cause: Slowness, cluster: ClusterReader, reader: Reader) -> str:
    """Return a cause with the names that the reader may see."""
    has_no_chroot = cluster.config.path == "/"  # otherwise, the servers' paths aren't the cluster's
    sentence = Sentence(cause.to_phrases(with_path=has_no_chroot), cluster.name)
    return f"{as_sentence(reader.redact_sentence(sentence))}."
