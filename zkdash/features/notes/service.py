"""Ask for a review of the notes that earlier versions published."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from zkdash.common.log import get_logger
from zkdash.common.tasks import Work
from zkdash.features.notes import queries
from zkdash.store.errors import StoreUnavailable
from zkdash.web.core import SitePart

L = get_logger(__name__)


class ReviewReminder(SitePart):
    """Logs a warning at each start, until all of them have been saved or retracted."""

    def background(self) -> Iterable[Work]:
        return (self._remind,)

    async def _remind(self) -> None:
        if not self._dashboard.config.sharing.statuses:
            return
        with suppress(StoreUnavailable):
            if count := await self._dashboard.store.read(queries.count_unreviewed):
                L.warning(
                    "Review your published notes at /notes: versions up to 1.3 also showed them on the status pages "
                    "of other clusters on the same servers.",
                    struct_data={"notes": count},
                )
