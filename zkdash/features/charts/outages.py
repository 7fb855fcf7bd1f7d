"""The outages of all charted clusters, as bands."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import replace

from zkdash.features.clusters.chart_panel import Band, list_bands
from zkdash.status.outages import Outage


def list_named_bands(
    outages: Sequence[Outage], label_by_names: Mapping[tuple[str, ...], str], *, since: int, until: int, now: int
) -> list[Band]:
    """Return the bands, oldest first, each with the label of its line. An outage of shared servers has one band."""
    outages_by_cluster = defaultdict(list)
    for outage in outages:
        outages_by_cluster[outage.cluster].append(outage)

    named_bands = []
    for names, label in label_by_names.items():
        bands: list[Band] = []
        for name in names:
            own_bands = list_bands(outages_by_cluster[name], since, until, now)
            bands += [band for band in own_bands if not _overlaps_any(band, bands, now)]
        named_bands += [replace(band, label=f"{label}: {band.label}") for band in bands]
    return sorted(named_bands, key=lambda band: band.start)


def _overlaps_any(band: Band, others: Sequence[Band], now: int) -> bool:
    return any(band.start <= (other.end or now) and other.start <= (band.end or now) for other in others)
