"""Remove from snapshots of versions up to 1.3.0 what their readers shouldn't get.

Up to 1.2.0, a filtered page had all clusters, and rows were only marked as hidden. 1.3.0 showed too much on two pages.
A snapshot can't be rendered again, so its markup is cut when it's served.
The classes, ids and texts here are those of the released templates.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping
from itertools import zip_longest

from markupsafe import Markup

from zkdash.common.filter_text import list_words
from zkdash.features.sharing.pages import SharedPage
from zkdash.features.sharing.snapshot_markup import Element, parse_snapshot
from zkdash.features.sharing.snapshot_styles import MARK
from zkdash.web.components.labels import keep_named_clusters
from zkdash.web.core.failures import GENERIC_STORE_ERROR
from zkdash.zookeeper.paths import is_within

ROW_CLASSES = ("cluster", "fleet__row", "cell")
RECORDER_STORE_ERROR = re.compile(r"Changes can.t be stored:")
NOTIFICATION = re.compile(r"notified|notifying|hasn.t accepted the message|follows unless")
COMPARISON = re.compile(r"Within seconds, |[\d,]+ other clusters? w|There.s no other cluster")
ACKNOWLEDGEMENT_NOTE = re.compile(r"(?<= acknowledged): “")
RECORDED_ROOTS = re.compile(r"Recorded( now)?:")
CHILD_TOTAL = re.compile(r", [\d,]+ in all")
ABOUT_ALL_CLIENTS = re.compile(r"owns? ephemeral znodes|sessions open: the last request")
OTHER_EPHEMERALS = re.compile(r"Other ephemeral|Showing the first|None\b|Unknown: no server|[\d,]+ outside ")
LOST_AT_ONCE = re.compile(r"\d+ clusters at once")
NOTHING_SENT_OR_SILENCED = ("not tried", "nothing sent yet", "Nothing has been sent yet.", "No silences.")
NO_MATCHES = """<p class="blank"><strong>No cluster matches this link's filter.</strong></p>"""
REDUCED_ROW = Markup('<article class="{classes}">{state}<h3 class="cluster__name">{labels}</h3></article>')


def redact_snapshot(
    html: str, shared: SharedPage, name_by_label: Mapping[str, str], other_routes: Collection[str]
) -> Markup:
    """Return a snapshot without hidden elements, anything outside its filter, and the database's location.

    `other_routes` are the alert routes of the clusters that its URL leaves out.
    """
    if mark := MARK.match(html):
        return _redact_marked_snapshot(html[mark.end() :], shared, name_by_label)

    page = parse_snapshot(html)
    _remove_all(element for element in page.walk() if "hidden" in element.attributes)
    _remove_store_errors(page)
    _replace_promises_to_load(page)
    _remove_routes(page, other_routes)
    _apply_filter(page, shared, name_by_label)
    return _to_markup(page)


def _redact_marked_snapshot(html: str, shared: SharedPage, name_by_label: Mapping[str, str]) -> Markup:
    words = list(list_words(shared.request.query.get("q", "")))
    if shared.route == "/alerts" and words:
        page = parse_snapshot(html)
        for row in page.find_by_class("incident"):
            _remove_neighbours(row, words, name_by_label)
        return _to_markup(page)
    if shared.route == "/clusters/{name}/holder":
        page = parse_snapshot(html)
        _remove_other_ephemerals(page)
        return _to_markup(page)
    return Markup(html)  # noqa: S704 - sanitized when the link was made


def _apply_filter(page: Element, shared: SharedPage, name_by_label: Mapping[str, str]) -> None:
    query = shared.request.query
    path = "/" + query.get("path", "").strip("/")
    match shared.route:
        case "/" if query.get("q") or query.get("state"):
            _redact_overview(page, query, name_by_label)
        case "/timeline" if query.get("q"):
            _remove_notes_and_notifications(page)
            _remove_comparison_with_other_clusters(page)
        case "/timeline" if shared.scope.clusters:
            _remove_comparison_with_other_clusters(page)
        case "/alerts" if shared.scope.clusters:
            _correct_empty_alert_lists(page)
        case "/search":
            _redact_search(page)
        case "/clusters/{name}/clients" if query.get("find") or query.get("address"):
            _redact_clients(page)
        case "/clusters/{name}/changes" | "/clusters/{name}/restore" if path != "/":
            _redact_recording_notes(page, path)
        case "/clusters/{name}/apps/{app}":
            _redact_application(page, path)
        case "/clusters/{name}/holder":
            _remove_other_ephemerals(page)
        case "/clusters/{name}/znodes" | "/clusters/{name}/znodes/{path}":
            _cut_off(page.find_by_class("pager"), CHILD_TOTAL)


def _remove_all(elements: Iterable[Element]) -> None:
    for element in elements:
        element.remove()


def _cut_off(elements: Iterable[Element], pattern: re.Pattern[str]) -> None:
    """Reduce each element that contains the pattern to the text before it."""
    for element in elements:
        if match := pattern.search(element.text):
            element.children = [Markup.escape(element.text[: match.start()])]


def _to_markup(element: Element) -> Markup:
    return Markup(str(element))  # noqa: S704 - sanitized when the link was made


def _remove_store_errors(page: Element) -> None:
    for banner in page.find_by_class("banner"):
        if banner.attributes.get("aria-label") == "History of samples":
            for reason in banner.find_by_class("banner__text"):
                reason.children = [GENERIC_STORE_ERROR]

    for note in page.find_by_class("banner__text", "changes__note", "blank"):
        if RECORDER_STORE_ERROR.search(note.text):
            note.children = [f"Changes can't be stored. {GENERIC_STORE_ERROR}"]


def _replace_promises_to_load(page: Element) -> None:
    """These versions stored the placeholders of what scripts load later."""
    for chart in page.find_by_class("charts"):
        chart.replace_with('<p class="quiet">This snapshot was created without charts.</p>')
    for part in page.find_by_class("part"):
        if part.id == "holder" and "aria-busy" in part.attributes:
            part.replace_with('<p class="quiet">This snapshot was created without the client.</p>')


def _remove_routes(page: Element, routes: Collection[str]) -> None:
    for line in _find_notification_lines(page):
        words = " ".join(span.text for span in line.find_by_tag("span")).split()
        if any(route in words for route in routes):
            line.remove()

    for row in page.find_by_tag("tr"):
        if any(cell.text in routes for cell in row.find_by_class("deliveries__to")):
            row.remove()


def _find_notification_lines(page: Element) -> list[Element]:
    lines = page.find_by_class("fact", "sequence__line", "course__line")
    for steps in page.find_by_class("explanation__steps"):
        lines += steps.find_by_tag("li")
    return [line for line in lines if NOTIFICATION.search(line.text)]


def _remove_notes_and_notifications(page: Element) -> None:
    """Remove all of them, because a snapshot doesn't say which incidents also affected a cluster outside its filter."""
    for acknowledgement in page.find_by_class("on-it"):
        _remove_all(note for note in acknowledgement.find_by_tag("span") if note.text.startswith(": "))
    for steps in page.find_by_class("explanation__steps"):
        _cut_off(steps.find_by_class("soft"), ACKNOWLEDGEMENT_NOTE)
    _remove_all(_find_notification_lines(page))


# The overview


def _redact_overview(page: Element, query: Mapping[str, str], name_by_label: Mapping[str, str]) -> None:
    _remove_empty_groups(page)
    _remove_totals(page)
    _remove_events_of_other_clusters(page)
    _remove_notes_and_notifications(page)
    _remove_all(page.find_by_class("cluster__acts"))

    if not page.find_by_class(*ROW_CLASSES):
        for board in page.find_by_class("board"):
            board.replace_with(NO_MATCHES)
    for row in page.find_by_class("cluster"):
        if row.id.startswith("together-"):
            _reduce_to_matching_members(row, query, name_by_label)


def _remove_empty_groups(page: Element) -> None:
    for group in page.find_by_tag("tbody") + page.find_by_class("group", "fleet"):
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


# Other pages


def _remove_neighbours(row: Element, words: list[str], name_by_label: Mapping[str, str]) -> None:
    """Reduce a row of Alerts to the clusters that the filter names. Its details may be those of any of its clusters."""
    label_by_name = {name_by_label.get(label, label): label for label in _list_labels_in_row(row, name_by_label)}
    named = keep_named_clusters(label_by_name, words)
    if len(named) == len(label_by_name):
        return

    for where in row.find_by_class("incident__where"):
        where.children = [Markup("; ").join(label_by_name[name] for name in named)]
    _remove_all(row.find_by_class("incident__why", "incident__others"))
    for cell in row.find_by_tag("td"):
        column = cell.attributes.get("data-label")
        if column == "Notifications":
            cell.children = ['<p class="soft">Hidden</p>']
        elif column != "Duration":
            _remove_all(cell.find_by_class("table__note"))


def _list_labels_in_row(row: Element, known_labels: Collection[str]) -> list[str]:
    text = "".join(where.text for where in row.find_by_class("incident__where")[:1]).strip()
    if LOST_AT_ONCE.match(text):
        text = row.find_by_class("incident__why")[0].text.strip().partition(". ")[0]
    if text in known_labels:
        return [text]
    return text.split("; " if "; " in text else ", ")


def _remove_other_ephemerals(page: Element) -> None:
    _remove_all(page.find_by_class("children--paths"))
    _remove_all(line for line in page.find_by_tag("h4") + page.find_by_tag("p") if OTHER_EPHEMERALS.match(line.text))


def _remove_comparison_with_other_clusters(page: Element) -> None:
    for explanation in page.find_by_class("explanation"):
        _cut_off(explanation.find_by_tag("p"), COMPARISON)


def _correct_empty_alert_lists(page: Element) -> None:
    """Don't claim that there were no deliveries or silences: those that also covered other clusters were left out."""
    for claim in page.find_by_class("tag", "route__last", "quiet"):
        if claim.text.strip().startswith(NOTHING_SENT_OR_SILENCED):
            claim.children = ["None that you can see." if claim.has_class("quiet") else "unknown"]


def _redact_search(page: Element) -> None:
    _remove_all(page.find_by_class("run__all", "commands"))
    _remove_all(clusters for clusters in page.find_by_class("run__parts") if len(clusters.find_by_tag("li")) > 1)


def _redact_clients(page: Element) -> None:
    _remove_all(page.find_by_class("clients__alarm"))
    _remove_all(note for note in page.find_by_class("clients__note") if ABOUT_ALL_CLIENTS.search(note.text))
    for header in page.find_by_class("sheet__head")[:1]:
        for totals in header.find_by_tag("p"):
            totals.children = ["filtered by address"]


def _redact_recording_notes(page: Element, path: str) -> None:
    _cut_off(page.find_by_class("blank"), RECORDED_ROOTS)
    for note in page.find_by_class("changes__note", "blank"):
        named_paths = [word.rstrip(".,:") for word in note.text.split() if word.startswith("/")]
        is_within_filter = all(is_within(named, path) or is_within(path, named) for named in named_paths)
        if note.tag == "p" and not is_within_filter:
            note.children = ["A note about recording is hidden, because it names other znodes."]


def _redact_application(page: Element, path: str) -> None:
    """Remove the unreadable znodes outside the part that a page shows, such as a single lock."""
    is_whole_application = bool(page.find_by_class("app__summary"))
    if is_whole_application:
        return
    for section in page.find_by_tag("section"):
        if section.attributes.get("aria-labelledby") == "unclear-title":
            for row in section.find_by_tag("li"):
                if not any(is_within(link.text, path) for link in row.find_by_tag("a")):
                    row.remove()
