"""Complete the demo's first page before its URL is printed. By itself, zkdash fills it in over several seconds."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterable
from dataclasses import replace

from zkdash.access.permissions import ANONYMOUS
from zkdash.access.sharing import NewShareLink, TeamScope
from zkdash.common.clock import now_ms
from zkdash.common.tasks import Work
from zkdash.demo.mailbox import POLL_INTERVAL_S, Mailbox
from zkdash.demo.measuring import Measurements
from zkdash.demo.teams import TEAMS
from zkdash.features.notes.audiences import fingerprint_access
from zkdash.features.overview.board import BOARD
from zkdash.features.sharing.service import SHARING
from zkdash.store.outages import OutageFilter, OutageKind
from zkdash.store.queries import Upsert, save
from zkdash.store.schema import outage_notes
from zkdash.web.components.numbers import REQUESTS
from zkdash.web.core import SitePart
from zkdash.web.site import Site

SAMPLE_NOTE = {"by": "Demo", "text": "Sample history: the demo made this up, and the servers' states during it."}
FIGURES_TIMEOUT_S = 120.0
"""Well below the time after which the demo gives up on its zkdash."""
_MAX_SAMPLE_OUTAGES = 100
_RETRY_DELAY_S = 0.5


class FirstPage(SitePart):
    """Reads at once what the overview shows, adds the sample notes and the team views, and then tells the mailbox."""

    def __init__(self, site: Site, mailbox: Mailbox, measurements: Measurements) -> None:
        super().__init__(site.dashboard)
        self._board = site.app[BOARD]
        self._links = site.app[SHARING].links
        self._mailbox = mailbox
        self._measurements = measurements
        self._sample_history_until = mailbox.read_state().sample_history_until

    def background(self) -> Iterable[Work]:
        return (self._complete,)

    async def _complete(self) -> None:
        await asyncio.gather(self._show_sample_history(), self._show_figures())
        self._show_measured_request_rates()
        await asyncio.to_thread(self._mailbox.mark_ready, await self._create_team_views())

    async def _create_team_views(self) -> dict[str, str]:
        """Return their paths by the teams' titles."""
        path_by_team = {}
        for team in TEAMS:
            scope = TeamScope(clusters=team.clusters, paths=team.paths)
            view = NewShareLink(f"{team.title} (sample data)", address="", lasts_ms=None, team_scope=scope)
            _, token = await self._links.make(view, ANONYMOUS)
            path_by_team[team.title] = f"s/{token}"
        return path_by_team

    async def _show_figures(self) -> None:
        with contextlib.suppress(TimeoutError):  # the pages work without them, and fill them in later
            async with asyncio.timeout(FIGURES_TIMEOUT_S):
                await asyncio.gather(*map(self._read_applications, self._measurements))
                while not all(map(self._is_probed, self._measurements)):  # noqa: ASYNC110 - only during the start
                    await asyncio.sleep(POLL_INTERVAL_S)
                await asyncio.gather(*map(self._show_latency, self._measurements))

    async def _show_sample_history(self) -> None:
        await self._mark_sample_outages()
        await self._board.read_history()

    async def _read_applications(self, name: str) -> None:
        while not self._is_connected(name):  # noqa: ASYNC110 - only during the start
            await asyncio.sleep(POLL_INTERVAL_S)
        while (await self._dashboard.apps.refresh_if_older(name)).trouble:  # noqa: ASYNC110 - each round is a new try
            await asyncio.sleep(_RETRY_DELAY_S)

    def _is_connected(self, name: str) -> bool:
        cluster = self._dashboard.clusters.get(name)
        return cluster is not None and cluster.is_connected()

    def _is_probed(self, name: str) -> bool:
        return self._is_connected(name) and not self._board.table_rows.meters[name].numbers.is_partial

    async def _show_latency(self, name: str) -> None:
        """A stock server only has one after zkdash's first sync. Its row would wait for the next round of probes."""
        meter = self._board.table_rows.meters[name]
        while meter.numbers.latency_ms is None:
            await asyncio.sleep(POLL_INTERVAL_S)
            if meter.update_if_more_is_known(self._dashboard.ensemble.latest(name)):
                self._board.cards[name].table_row_cache.clear()

    async def _mark_sample_outages(self) -> None:
        """Add a note to each made-up outage that says so."""
        kinds = (OutageKind.DOWNTIME, OutageKind.PLANNED, OutageKind.DISCONNECT, OutageKind.APPLICATION)
        filters = OutageFilter(until=self._sample_history_until, kinds=kinds)
        while True:
            outages = await self._dashboard.outages.find(filters, _MAX_SAMPLE_OUTAGES)
            if outages and not self._dashboard.outages.is_incomplete:
                break
            await asyncio.sleep(POLL_INTERVAL_S)

        # With their own ids, the notes aren't added twice if this task fails and is run again.
        note = SAMPLE_NOTE | {"at": now_ms(), "author_access": fingerprint_access(ANONYMOUS.permissions)}
        rows = [note | {"id": outage.id, "outage_id": outage.id} for outage in outages]
        await self._dashboard.store.write(save, Upsert(outage_notes, rows))

    def _show_measured_request_rates(self) -> None:
        """The demo has just measured them. zkdash would only know them after its second round of probes."""
        for name, servers in self._measurements.items():
            meter = self._board.table_rows.meters[name]
            requests_per_s = sum(server.growth[REQUESTS] for server in servers.values())
            if servers and meter.numbers.requests_per_s is None:
                meter.numbers = replace(meter.numbers, requests_per_s=requests_per_s)
                self._board.cards[name].table_row_cache.clear()
