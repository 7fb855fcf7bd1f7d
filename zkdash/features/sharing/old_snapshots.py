"""Remove from snapshots of versions up to 1.2.0 what their readers shouldn't get.

Those versions rendered a filtered page with all clusters, and only marked rows as hidden. A snapshot can't be rendered
again, so its markup is cut when it's served. The classes, ids and texts here are those of the released templates.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from itertools import zip_longest

from markupsafe import Markup
from yarl import URL

from zkdash.access.sharing import ShareLink
from zkdash.features.sharing.snapshot_markup import Element, parse_snapshot
from zkdash.web.core.failures import GENERIC_STORE_ERROR

ROW_CLASSES = ("cluster", "fleet__row", "cell")
RECORDER_STORE_ERROR = re.compile(r"Changes can.t be stored:")
REDUCED_ROW = Markup('<article class="{classes}">{state}<h3 class="cluster__name">{labels}</h3></article>')


def redact_snapshot(share: ShareLink, name_by_label: Mapping[str, str]) -> Markup:
    """Return a link's snapshot without hidden elements, clusters outside its filter, and the database's location."""
    page = parse_snapshot(share.content)
    url = URL(share.address, encoded=True)
    is_filtered_overview = url.path == "/" and _was_filtered_after_rendering(page)

    for element in page.walk():
        if "hidden" in element.attributes:
            element.remove()
    _remove_store_errors(page)

    if is_filtered_overview:
        _remove_empty_groups(page)
        _remove_totals(page)
        _remove_events_of_other_clusters(page)
        for row in page.find_by_class("cluster"):
            if row.id.startswith("together-"):
                _reduce_to_matching_members(row, url.query, name_by_label)
    if url.path == "/timeline" and url.query.get("q"):
        _remove_comparison_with_other_clusters(page, share.clusters)
    if url.path.endswith("/clients") and url.query.get("find"):
        for warning_about_any_client in page.find_by_class("clients__alarm"):
            warning_about_any_client.remove()
    return _to_markup(page)


def _to_markup(element: Element) -> Markup:
    return Markup(str(element))  # noqa: S704 - sanitized when the link was made


def _remove_store_errors(page: Element) -> None:
    for banner in page.find_by_class("banner"):
        if banner.attributes.get("aria-label") == "History of samples":
            for reason in banner.find_by_class("banner__text"):
                reason.children = [GENERIC_STORE_ERROR]

    for note in page.find_by_class("banner__text", "changes__note"):
        if RECORDER_STORE_ERROR.search(note.text):
            note.children = [f"Changes can't be stored. {GENERIC_STORE_ERROR}"]


def _was_filtered_after_rendering(page: Element) -> bool:
    """Return whether an overview has hidden rows, or a count such as "3 of 60"."""
    has_hidden_rows = any("hidden" in row.attributes for row in page.find_by_class(*ROW_CLASSES))
    return has_hidden_rows or any(" of " in size.text for size in page.find_by_class("part__size"))


def _remove_empty_groups(page: Element) -> None:
    for group in page.find_by_tag("tbody") + page.find_by_class("group"):
        if not group.find_by_class(*ROW_CLASSES):
            group.remove()

    titles_and_rows = page.find_by_class("part", "cluster")
    for element, following in zip_longest(titles_and_rows, titles_and_rows[1:]):
        if element.has_class("part") and (following is None or following.has_class("part")):
            element.remove()


def _remove_totals(page: Element) -> None:
    for element in page.walk():
        if element.has_class("part__size", "night", "clusters__calm"):
            element.remove()
        elif element.id == "all-title":
            element.children = ["Clusters"]


def _remove_events_of_other_clusters(page: Element) -> None:
    shown_labels: set[str] = set()
    for heading in page.find_by_class("cluster__name"):
        shown_labels.update(link.text for link in heading.find_by_tag("a")[:1])

    for event in page.find_by_class("recent__event"):
        if not any(label.text in shown_labels for label in event.find_by_tag("strong")[:1]):
            event.remove()


def _reduce_to_matching_members(row: Element, query: Mapping[str, str], name_by_label: Mapping[str, str]) -> None:
    """Reduce a row of several clusters to their state and the matching labels, unless all are known to match.

    Its id, reason, note and lane may be those of any member. The row doesn't say which members run an application or
    are silenced, so none is known to match such a filter.
    """
    labels: list[str] = []
    for member_list in row.find_by_tag("details"):
        labels += [link.text for link in member_list.find_by_tag("a")]
    state_text = "".join(element.text for element in row.find_by_class("cluster__state"))
    filter_terms = query.get("q", "").lower().split()

    matching_labels = []
    for label in labels:
        filter_text = f"{label} {name_by_label.get(label, '')} {state_text}".lower()
        if query.get("state") != "silenced" and all(term in filter_text for term in filter_terms):
            matching_labels.append(label)
    if matching_labels == labels:
        return

    state = Markup().join(map(_to_markup, row.find_by_class("cluster__state", "cluster__since")))
    heading = "; ".join(matching_labels) or "Cluster names hidden"
    row.replace_with(REDUCED_ROW.format(classes=row.attributes["class"], state=state, labels=heading))


def _remove_comparison_with_other_clusters(page: Element, clusters: Collection[str]) -> None:
    """Remove the paragraphs about the selected outage that name one of the `clusters` that has no lane."""
    names_with_lane = {lane.id.removeprefix("lanes-row-") for lane in page.find_by_class("lanes__row")}
    other_names = set(clusters) - names_with_lane
    for explanation in page.find_by_class("explanation"):
        for paragraph in explanation.find_by_tag("p"):
            if other_names.intersection(paragraph.text.replace(",", " ").split()):
                paragraph.remove()
