"""On stock servers, every page of the navigation says what it shows, or how to get it."""

from __future__ import annotations

import re
from collections.abc import Iterator
from urllib.parse import parse_qsl, urlsplit

import pytest
from playwright.sync_api import Page, expect

from tests.support.servers.stock import CLUSTER, EPHEMERAL_ZNODE, PERSISTENT_ZNODE, stock_setup

SETTINGS = ("4lw.commands.whitelist", "admin.enableServer")
RAW_ERROR = re.compile(
    r"not in (the|4lw\S+) whitelist|not in 4lw|no AdminServer at|Errno|Traceback|\b[A-Z]\w+(Error|Exception)\b"
    r"|\b(undefined|NaN|nan)\b|[:=] None\b(?! [a-z])"
)
NAVIGATION = ", ".join(
    (
        "nav:not(.range, .pager, .way, .manual-menu, .node-menu__group, [aria-label='Data format']) a",
        "#maintenance a",
        "a[href*='/servers/']",
    )
)
"""The sidebar, tabs and sub-tabs, a cluster's menu, and its servers."""
REFERENCE = ("/help", "/glossary", "/api")
"""These pages don't depend on the servers, and quote settings and errors on purpose."""
FILTERS = "main :is(form[method=get]:not(.path-bar), [role=search], .range):not(.enable *):visible"
LOADING_BUTTONS = "main a.button[hx-get]:visible"
COLUMNS_WITH_DASH_FOR_ZERO = ("Outages", "Downtime", "Maintenance", "Longest outage")
FIND_DASHES = """main => {
  const hasOnlyDashes = (values) => values.length > 0 && values.every((value) => /^\\s*–\\s*$/.test(value.textContent));
  const lists = [...main.querySelectorAll("dl")].filter((list) => hasOnlyDashes([...list.querySelectorAll("dd")]));
  const columns = [...main.querySelectorAll("thead th")].filter((head) => {
    const cells = head.closest("table").querySelectorAll(`tbody tr > :nth-child(${head.cellIndex + 1})`);
    return hasOnlyDashes([...cells]);
  });
  return [...lists, ...columns].map((element) => element.textContent.trim().replace(/\\s+/g, " "));
}"""


def find_flaws(page: Page) -> Iterator[str]:
    """Yield what is wrong with the open page, also in its closed folds. This clicks the buttons that load something."""
    main = page.locator("main")
    text = " ".join(main.text_content().split())
    for setting in SETTINGS:
        if text.count(setting) > 1:
            yield f"advice twice: {setting}"
    if error := RAW_ERROR.search(text):
        yield f"raw error: {error[0]}"
    for title in main.evaluate(FIND_DASHES):
        if title not in COLUMNS_WITH_DASH_FOR_ZERO:
            yield f"only dashes: {title}"

    if shows_advice_instead_of_content(page):
        for control in page.locator(f"{FILTERS}, {LOADING_BUTTONS}").all():
            yield f"control that can't work: {control.get_attribute('aria-label') or control.inner_text()}"
    elif page.locator(LOADING_BUTTONS).count():
        button = page.locator(LOADING_BUTTONS).first
        label = button.inner_text()
        button.click()
        wait_until_loaded(page)
        if shows_advice_instead_of_content(page):
            yield f"control that can't work: {label}"


def shows_advice_instead_of_content(page: Page) -> bool:
    """Beside results, the advice is folded."""
    return SETTINGS[0] in page.locator("main").inner_text() or page.locator("section.enable:visible").count() > 0


def wait_until_loaded(page: Page) -> None:
    expect(page.locator("main :is([aria-busy=true], .htmx-request)")).to_have_count(0)


def walk(page: Page, origin: str) -> Iterator[str]:
    """Open every page that the navigation leads to, and yield its path and query."""
    addresses = ["/", EPHEMERAL_ZNODE, PERSISTENT_ZNODE]
    known_pages = set(map(identify_page, addresses))
    for address in addresses:
        assert page.goto(origin + address).status == 200, address
        wait_until_loaded(page)
        for href in page.locator(NAVIGATION).evaluate_all("links => links.map((link) => link.href)"):
            found = href.removeprefix(origin).partition("#")[0]
            if found.startswith("/") and not found.startswith(REFERENCE) and identify_page(found) not in known_pages:
                known_pages.add(identify_page(found))
                addresses.append(found)
        yield address


def identify_page(address: str) -> tuple[str, frozenset[tuple[str, str]]]:
    """Links that differ only in their time range, or in the page that they came from, lead to the same page."""
    url = urlsplit(address)
    return url.path, frozenset(pair for pair in parse_qsl(url.query) if pair[0] not in ("range", "of"))


def has_first_measurements(page: Page, origin: str) -> bool:
    """Just after the start, request rates and the sync latency aren't known yet."""
    for address in ("/", f"{CLUSTER}/clients"):
        page.goto(origin + address)
        if page.locator("main").evaluate(FIND_DASHES):
            return False
    return True


def test_no_page_nags_or_is_left_empty(page, tmp_path):
    with stock_setup(tmp_path) as (dash, ensemble):
        dash.wait_for(lambda: has_first_measurements(page, dash.url("")), 30, "a value in each column")
        flaws_by_address = {address: list(find_flaws(page)) for address in walk(page, dash.url(""))}
        page.goto(dash.url("/alerts/rules"))
        assert "can't fire in" in page.locator("main").inner_text()

    report = "\n".join(f"{address}: {flaws}" for address, flaws in flaws_by_address.items() if flaws)
    assert not report, report
    expected = {"/next", "/alerts/rules", f"{CLUSTER}/losses", f"{CLUSTER}/changes", f"{EPHEMERAL_ZNODE}?tab=holder"}
    assert expected <= flaws_by_address.keys()
    assert sum("/servers/" in address for address in flaws_by_address) >= len(ensemble.servers)


@pytest.mark.parametrize(
    ("content", "flaw"),
    [
        ("<details>4lw.commands.whitelist</details><details>4lw.commands.whitelist</details>", "advice twice"),
        ("<p>zk1:2181 cons, dump: not in 4lw.commands.whitelist</p>", "raw error"),
        ("<dl><dt>Heap</dt><dd>–</dd><dt>Disk</dt><dd> – </dd></dl>", "only dashes"),
        ("<table><thead><tr><th>Server<th>Heap<tbody><tr><th>zk1<td>–<tr><th>zk2<td>–</table>", "only dashes"),
        ("<form method='get'><input></form><p>4lw.commands.whitelist</p>", "control that can't work"),
        (
            "<a class='button' hx-get='/' onclick='this.outerHTML = `4lw.commands.whitelist`'>List watchers</a>",
            "control that can't work",
        ),
    ],
)
def test_each_flaw_is_noticed(open_page, content, flaw):
    page = open_page(own=True)
    page.set_content(f"<main>{content}</main>")
    assert [found.partition(":")[0] for found in find_flaws(page)] == [flaw]
