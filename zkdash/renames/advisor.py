"""What admins should know about names: renames that the configuration may lack, changed selectors, and reused names."""

from __future__ import annotations

from collections.abc import Mapping

from zkdash.common.bus import Bus
from zkdash.common.clock import now_ms
from zkdash.common.log import NOTICE, get_logger
from zkdash.common.retired_names import is_retired
from zkdash.config import Config
from zkdash.config.topics import CONFIG_NOTICES_CHANGED
from zkdash.renames.names import KnownName, find_refused_names, suggest_former_names
from zkdash.renames.notices import read_notices
from zkdash.renames.reuse import list_retired_histories
from zkdash.store import Store
from zkdash.timeline.renames import RenameLog, RenameNotice, RetiredHistory

L = get_logger(__name__)


class RenameAdvisor:
    def __init__(self, bus: Bus, store: Store, log: RenameLog) -> None:
        self.suggestions: Mapping[str, tuple[str, ...]] = {}
        """The value that `former_name` should probably have, by the name of the cluster."""
        self.notices: list[RenameNotice] = []
        self.retired_histories: list[RetiredHistory] = []
        self._bus = bus
        self._store = store
        self._log = log

    async def update(self, config: Config, known: Mapping[str, KnownName]) -> None:
        """Raises StoreUnavailable."""
        self._update_suggestions(config, known)
        self._update_retired_histories(config, known)
        await self._update_notices(config)

    def warn_of_ineffective_lines(self, config: Config, known: Mapping[str, KnownName]) -> None:
        for former_name, name in find_refused_names(config.clusters, known).items():
            L.warning(
                "An included file can't give a cluster the history of one with other servers or another path.",
                struct_data={"cluster": name, "former_name": former_name},
            )
        claimed = {name for cluster in config.clusters for name in cluster.former_names if is_retired(name)}
        for name in claimed - {rename.name for rename in self._log.stored}:
            L.warning("No history has this retired name. Copy it from /about.", struct_data={"former_name": name})

    def _update_retired_histories(self, config: Config, known: Mapping[str, KnownName]) -> None:
        histories = list_retired_histories(config, known, self._log, now_ms())
        if histories == self.retired_histories or self._log.pending:  # one may be about to be given back
            return
        for history in set(histories).difference(self.retired_histories):
            if history.is_recent and history.line_to_restore:
                L.warning(
                    "A cluster has the name of a removed one, but other servers or another path, so it doesn't get "
                    "that one's history. If it's the same cluster, set this option in its section.",
                    struct_data={"cluster": history.former_name, "line": history.line_to_restore},
                )
        self.retired_histories = histories
        self._bus.publish(CONFIG_NOTICES_CHANGED)

    async def _update_notices(self, config: Config) -> None:
        clusters = [cluster.identity for cluster in config.clusters]
        notices = await read_notices(self._store, clusters, self._log, now_ms())
        if notices == self.notices:
            return
        for notice in set(notices).difference(self.notices):
            details = {notice.kind: notice.id, "owner": notice.owner, "cluster": notice.cluster}
            if notice.is_widened:
                L.warning(
                    "A rename by zkdash 1.4 may have added a cluster by mistake. See /about.", struct_data=details
                )
            else:
                L.log(NOTICE, "A pattern no longer includes a renamed cluster.", struct_data=details)
        self.notices = notices
        self._bus.publish(CONFIG_NOTICES_CHANGED)

    def _update_suggestions(self, config: Config, known: Mapping[str, KnownName]) -> None:
        suggestions = suggest_former_names(config.clusters, known, now_ms())
        for name in config.kubernetes_names:
            suggestions.pop(name, None)  # it has no section
        if suggestions == self.suggestions:
            return
        for name, former_names in suggestions.items() - self.suggestions.items():
            L.warning(
                "A cluster seems to have been renamed. To keep its history, add this line to its section.",
                struct_data={"cluster": name, "line": f"former_name = {', '.join(former_names)}"},
            )
        self.suggestions = suggestions
        self._bus.publish(CONFIG_NOTICES_CHANGED)
