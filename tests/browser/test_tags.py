"""Tags on the overview: grouping, filtering by a click or by typing, and a change while the page is open."""

from __future__ import annotations

import re
from contextlib import closing
from pathlib import Path

from playwright.sync_api import Page, expect

from tests.support.browser.axe import violations
from tests.support.browser.overflow import fits
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.timeouts import LONG_SESSION_S
from tests.support.servers.zookeeper import ZooKeeperServer

TAGS = {
    "kafka-a": "env=prod, team=pay",
    "kafka-b": "env=staging, team=pay",
    "solr-a": "env=prod, team=find",
    "solr-b": "env=staging, team=find",
}


def test_tags_group_and_filter_and_changes_apply_at_once(
    zookeeper: ZooKeeperServer, tmp_path: Path, page: Page
) -> None:
    def to_config(tags_by_name: dict[str, str]) -> str:
        return f"[zookeeper]\nsession_timeout = {LONG_SESSION_S}s\nprobe = no\napp = off\n" + "".join(
            f"[zookeeper:{name}]\nservers = {zookeeper.address}\ntags = {tags}\n" for name, tags in tags_by_name.items()
        )

    rows = page.locator(".fleet__name a:visible")
    titles = page.locator(".fleet__group:visible")
    field = page.get_by_role("searchbox", name="Filter")
    with closing(ZkDashProcess(tmp_path, to_config(TAGS)).start()) as dash:
        page.goto(dash.url("/"))
        expect(rows).to_have_text(["kafka-a", "solr-a", "kafka-b", "solr-b"])
        expect(titles).to_have_text(["env=prod", "env=staging"])
        assert violations(page) == {}
        page.get_by_label("Group by").select_option(label="team")
        expect(titles).to_have_text(["team=find", "team=pay"])

        page.locator("#cluster-kafka-a").get_by_role("link", name="env=prod").click()
        expect(rows).to_have_text(["solr-a", "kafka-a"])
        titles.get_by_role("link", name="team=pay").press("Enter")
        expect(field).to_have_value("env=prod, team=pay")
        expect(rows).to_have_text(["kafka-a"])

        dash.configure(to_config(TAGS | {"solr-a": "env=prod, team=pay", "solr-b": "env=staging"}))
        dash.sighup()
        expect(rows).to_have_text(["kafka-a", "solr-a"])
        expect(page.locator("#cluster-solr-a .tags")).to_have_text("env=prod")
        expect(page.locator(".side__title")).to_have_text(["team=pay", "Other"])

        field.fill("kafka env=")
        expect(page.locator("#selector-note")).to_contain_text("a value of env is missing")
        expect(rows).to_have_count(0)
        page.keyboard.type("staging")
        expect(rows).to_have_text(["kafka-b"])
        expect(page.locator("#selector-note")).to_be_hidden()
        expect(page).to_have_url(re.compile(r"q=kafka\+env%3Dstaging"))
        field.fill("solr")
        expect(rows).to_have_text(["solr-a", "solr-b"])
        expect(field).to_have_value("solr")

        page.set_viewport_size({"width": 390, "height": 900})
        fits(page, 390)
        assert not any(dash.page_repairs().values())
