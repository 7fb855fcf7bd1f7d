"""Each server's connections and requests, which `srvr` reports without a list of clients."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, replace

from zkdash.ensemble.names import name_servers_briefly
from zkdash.ensemble.verdict import EnsembleStatus
from zkdash.features.clusters.chart_panel import format_current_values
from zkdash.features.clusters.servers import ServerRow
from zkdash.features.clusters.views import ClusterViews
from zkdash.store.errors import StoreUnavailable
from zkdash.web.components.numbers import CONNECTIONS, REQUESTS, compute_numbers, get_maximum
from zkdash.web.components.sparkline import to_trend_path
from zkdash.web.core.formatting import format_value


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerLoad:
    """A server's row on the page of connections. `connections` is None if it isn't serving, or doesn't say."""

    row: ServerRow
    brief_name: str
    connections: int | None
    requests: str
    trend_path: str
    checked_at: int | None


async def read_server_loads(views: ClusterViews, cluster: str) -> list[ServerLoad]:
    """Return the load of each server as of its latest probe."""
    with suppress(StoreUnavailable):  # the counts don't need the history
        await views.refresh_sparkline_history(cluster, watched_ms=0)
    history = views.get_sparkline_history(cluster)
    ensemble = views.latest_status(cluster)
    brief_names = name_servers_briefly(ensemble)

    loads = []
    for server in ensemble.servers:
        sample = ensemble.merge_samples(server.name)
        connections = None
        requests = ""
        if sample is not None and sample.ok and CONNECTIONS in sample.metrics:
            connections = round(sample.metrics[CONNECTIONS])
            requests = format_current_values(ensemble, [server.name], history).get(REQUESTS, "")
            requests = requests or _format_rate_since_full_probe(ensemble, server.name)

        buckets = history.series.get((server.name, CONNECTIONS), ()) if history else ()
        load = ServerLoad(
            row=views.build_row(ensemble, server),
            brief_name=brief_names.get(server.name, server.name),
            connections=connections,
            requests=requests,
            trend_path=to_trend_path([get_maximum(bucket) for bucket in buckets], is_current=connections is not None),
            checked_at=sample.at if sample is not None else None,
        )
        loads.append(load)
    return loads


def _format_rate_since_full_probe(ensemble: EnsembleStatus, server: str) -> str:
    """Return a server's request rate before there is a history; "" if that isn't known either."""
    only_this_server = replace(ensemble, samples={server: ensemble.samples[server]})
    rate = compute_numbers(only_this_server, list(ensemble.full_samples.values())).requests_per_s
    return "" if rate is None else f"{format_value(round(rate, 1))}/s"
