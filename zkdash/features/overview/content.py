"""The content of the overview and of the wall screen."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

from markupsafe import Markup

from zkdash.access.permissions import Permissions
from zkdash.common.clock import now_ms
from zkdash.common.priority import in_slices
from zkdash.features.overview.cards import Card, Cards, Element, Section, TableRow
from zkdash.features.overview.groups import Grouping, offer_groupings
from zkdash.features.overview.history import RecentHistory
from zkdash.features.overview.problem_rows import ProblemRows
from zkdash.features.overview.recent_events import RecentEvents
from zkdash.features.overview.table import COLUMN_TITLES, COLUMNS_HIDDEN_IN_SHARE_LINKS, DEFAULT_ORDER, SortOrder
from zkdash.features.overview.table_rows import TableRows
from zkdash.web.components.maintenance import list_upcoming_maintenance
from zkdash.web.core import Dashboard
from zkdash.web.core.rendering import fragment
from zkdash.web.core.urls import get_base_path, url_for, with_query

MAX_NAMED_ON_WALL = 100
"""Up to this number of clusters, the wall shows those without a tile by name. With more, each is a mark."""


class Content:
    """Puts rows, tiles and cells together."""

    def __init__(
        self,
        dashboard: Dashboard,
        cards: Cards,
        history: RecentHistory,
        problem_rows: ProblemRows,
        table_rows: TableRows,
        recent_events: RecentEvents,
    ) -> None:
        self._dashboard = dashboard
        self._cards = cards
        self._history = history
        self._problem_rows = problem_rows
        self._table_rows = table_rows
        self._recent_events = recent_events

    async def render_uncached_rows(self, viewer: Permissions, order: SortOrder = DEFAULT_ORDER) -> None:
        """Render all missing rows, a few at a time."""
        async for name in in_slices(self.list_unrendered_names(viewer, order)):
            self._render_row_into_cache(name, viewer, order)

    def _render_row_into_cache(self, name: str, viewer: Permissions, order: SortOrder) -> None:
        """Render a cluster's row, unless the cluster no longer exists."""
        if name not in self._cards.get_visible_names(viewer):
            return
        if self._cards[name].section is Section.HEALTHY:
            self._table_rows.get_table_row(name, order, viewer)
        else:
            self._problem_rows.get_row(self._cards[name], viewer)

    def list_unrendered_names(self, viewer: Permissions, order: SortOrder) -> list[str]:
        """Return the clusters whose rows haven't been rendered yet."""
        return [
            name
            for name in self._cards.get_visible_names(viewer)
            if not self._is_rendered(self._cards[name], self._cards.simplify_permissions(name, viewer), order)
        ]

    def _is_rendered(self, card: Card, permissions: Permissions, order: SortOrder) -> bool:
        if card.section is Section.HEALTHY:
            return (order, permissions) in card.table_row_cache
        return permissions in card.row_cache

    def render_content(
        self,
        viewer: Permissions,
        grouping: Grouping | None = None,
        order: SortOrder = DEFAULT_ORDER,
        query: Mapping[str, object] | None = None,
        *,
        lists_events: bool = True,
        is_selected: Callable[[str], bool] = lambda _name: True,
    ) -> Markup:
        """Return the overview of the visible clusters. The links that sort it keep the parameters in `query`."""
        if not self._cards.get_visible_names(viewer):
            return self._render_nothing(viewer)

        has_many_clusters = self._cards.has_many_clusters(viewer)
        if order == DEFAULT_ORDER:
            offered_groupings = offer_groupings(self._cards.list_identities(viewer), are_many=has_many_clusters)
        else:
            grouping = Grouping()
            offered_groupings = {}
        grouping, groups = self._cards.group_visible(viewer, grouping)

        table_groups = []
        healthy_rows: list[TableRow] = []
        for group in groups:
            rows = self._list_sorted_table_rows(filter(is_selected, group.cluster_names), order, viewer)
            table_groups.append((group.title, rows))
            healthy_rows += rows

        columns = [
            (column, title, _url_for_order(query or {}, order.get_order_after_click(column)))
            for column, title in COLUMN_TITLES.items()
        ]
        cards = [card for card in self._cards.list_visible(viewer) if is_selected(card.cluster.name)]
        names = {card.cluster.name for card in cards}
        shows_events = lists_events and names and not has_many_clusters
        return fragment(
            "overview/_board.html",
            problem_rows=self._problem_rows.render_rows(cards, viewer, has_many_clusters=has_many_clusters),
            upcoming_maintenance=list_upcoming_maintenance(self._dashboard, [card.cluster for card in cards], now_ms()),
            table_groups=table_groups,
            connected_count=len(healthy_rows),
            unknown_health_count=sum(not row.is_healthy for row in healthy_rows),
            order=order,
            columns_hidden_in_share_links=COLUMNS_HIDDEN_IN_SHARE_LINKS,
            columns=columns,
            offered_groupings=offered_groupings,
            chosen_grouping=grouping,
            recent_events=self._recent_events.render(viewer, names) if shows_events else None,
            watched_since=self._history.get_recent_watch_start(now_ms()),
        )

    def _render_nothing(self, viewer: Permissions) -> Markup:
        return fragment("overview/_nothing.html", viewer=viewer)

    def _list_sorted_table_rows(self, names: Iterable[str], order: SortOrder, viewer: Permissions) -> list[TableRow]:
        healthy_names = [name for name in names if self._cards[name].section is Section.HEALTHY]
        rows = [self._table_rows.get_table_row(name, order, viewer) for name in healthy_names]
        return sorted(rows, key=lambda row: row.sort_key, reverse=order.is_descending)

    def render_wall(self, viewer: Permissions, grouping: Grouping | None) -> Markup:
        """Return the wall screen's tiles, and a cell for each cluster if there are many."""
        cluster_count = len(self._cards.get_visible_names(viewer))
        if not cluster_count:
            return self._render_nothing(viewer)

        has_many_clusters = self._cards.has_many_clusters(viewer)
        grouping, groups = self._cards.group_visible(viewer, grouping)
        cell_groups = []
        if has_many_clusters:
            for title, names in groups:
                cells = [Element(f"cell-{name}", self._get_cell(name, grouping)) for name in names]
                cell_groups.append((title or ("Other" if grouping.tag_key else ""), cells))

        return fragment(
            "overview/_tiles.html",
            tiles=self._problem_rows.render_tiles(
                viewer, groups if grouping.tag_key else (), has_many_clusters=has_many_clusters
            ),
            groups=cell_groups,
            density="marks" if cluster_count > MAX_NAMED_ON_WALL else "names",
        )

    def _get_cell(self, name: str, grouping: Grouping) -> Markup:
        """Return a cluster's cell in a group, which leaves out the group's part of the label."""
        card = self._cards[name]
        key = (get_base_path(), grouping)
        if key not in card.cell_cache:
            _, short_label = grouping.split_off_group(card.label)
            card.cell_cache[key] = fragment(
                "overview/_cell.html",
                cluster=card.cluster,
                symbol=card.symbol,
                word=card.word,
                short_label=short_label,
            )
        return card.cell_cache[key]


def _url_for_order(query: Mapping[str, object], order: SortOrder) -> str:
    return with_query(url_for("/"), {**query, "sort": order.query_value})
