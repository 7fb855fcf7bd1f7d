"""The same selectors choose the same clusters in every place, and changed tags and names apply at once."""

from __future__ import annotations

import json
import re
import sqlite3
from contextlib import closing
from html import unescape
from urllib.parse import urlencode

import aiohttp
import pytest

from tests.support.builders.config import QUIET, Configured
from tests.support.fakes.webhook import HookSink
from tests.support.network.http import OUR_FORM, request
from tests.support.processes.forked import run_zkdash
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.timeouts import LONG_SESSION_S
from tests.support.website.site import close_code
from tests.support.website.team_views import LINK, team_form
from zkdash.common.clock import now_ms
from zkdash.features.alerts.maintenance_times import to_time_fields
from zkdash.features.alerts.silence_schedule import Schedule

TAGS = {
    "pay-eu": "env=prod, team=payments, region=eu-1",
    "pay-test": "env=test, team=payments, region=eu-2",
    "search-us": "env=prod, team=search, region=us-1",
    "untagged": "",
}
ALL = set(TAGS)
TABLE = {
    "pay-*, untagged": {"pay-eu", "pay-test", "untagged"},
    "env=prod": {"pay-eu", "search-us"},
    "env=prod, team=payments": {"pay-eu"},
    '{env="prod", region=~"us-[0-9]{1,2}"}': {"search-us"},
    "env!=prod": {"pay-test", "untagged"},
    "region in (eu-2, us-*)": {"pay-test", "search-us"},
    "cluster=pay-*, env notin (prod)": {"pay-test"},
    "{env=test, team=payments} or cluster=untagged": {"pay-test", "untagged"},
    "env=test, team=search": set(),
    "cluster=dev-search": {"search-us"},
    "cluster!=dev-search": ALL - {"search-us"},
    "cluster in (dev-*, pay-eu)": {"pay-eu"},
}
FOLLOWED = {"cluster in (dev-*, pay-eu)": {"search-us"}}
"""What routes, znode rules and denials select besides, because search-us was called dev-search."""
AMBIGUOUS = "env=prod, test"
ADVICE = "test may be a name or another value"
ADMIN = "[access]\nsign_in = proxy\nproxy_addresses = 127.0.0.1\n[grant:root]\nusers = root\nrole = admin\n"


def write_clusters(zookeeper, tree, tags):
    defaults = (
        f"servers = {zookeeper.address}\npath = {tree.root}\nsession_timeout = {LONG_SESSION_S}s\nprobe = no\napp = off"
    )
    sections = (f"[zookeeper:{name}]\ntags = {text}\n" for name, text in tags.items())
    return f"[zookeeper]\n{defaults}\n{''.join(sections)}{QUIET}\n{ADMIN}"


def write_sections(name, selector, hook_url):
    """Return one section of each kind with this selector."""
    sections = (
        f"[alert:{name}]\nurl = {hook_url}/{name}\non = znode\ngroup_wait = 0",
        f"[rule:{name}]\npath = /missing",
        f"[status:{name}]\npublic = yes",
        f"[grant:{name}]\nusers = granted-{name}",
        f"[grant:deny-{name}]\nusers = denied-{name}\nrole = none",
        f"[silence:{name}]\nrules = fsync\nreason = r\nauthor = a\nends = 2099-01-01T00:00Z\nmaintenance = yes\n"
        f"public_message = config {name}",
    )
    return "".join(f"{section}\nclusters = {selector}\n" for section in sections)


class Visitor:
    def __init__(self, dash, name="root"):
        self.dash = dash
        self.headers = {"X-Forwarded-User": name}

    def get(self, path, **query):
        return request(self.dash.port, "GET", f"{path}?{urlencode(query)}" if query else path, headers=self.headers)

    def api(self, resource, **query):
        answer = self.get(f"/api/v1/{resource}", **query)
        assert answer.status == 200, answer.text
        return answer.json()

    def submit(self, path, **form):
        return request(self.dash.port, "POST", path, headers=OUR_FORM | self.headers, body=urlencode(form).encode())

    def silence(self, clusters, **fields):
        body = {"matchers": {"clusters": clusters, "rules": ["fsync"]}, "lasts": "1h", "reason": "r"} | fields
        headers = self.headers | {"Content-Type": "application/json"}
        return request(self.dash.port, "POST", "/api/v1/silences", headers=headers, body=json.dumps(body).encode())

    def list_clusters(self, **query):
        return {cluster["name"] for cluster in self.api("clusters", **query)["clusters"]}

    def list_connected(self):
        return {cluster["name"] for cluster in self.api("clusters")["clusters"] if cluster["state"] == "CONNECTED"}

    def create_team_view(self, pattern):
        return self.submit("/shares", **team_form(pattern=pattern))

    def create_token(self, clusters):
        return self.submit("/account/tokens", name="script", role="viewer", clusters=clusters, lasts="30")


@pytest.fixture(scope="module")
def hooks():
    with HookSink().serving() as sink:
        yield sink


@pytest.fixture(scope="module")
def root(zookeeper, tree_of_file, hooks, tmp_path_factory):
    tree_of_file.make("/needle")
    config = write_clusters(zookeeper, tree_of_file, TAGS)
    config = config.replace("[zookeeper:search-us]", "[zookeeper:search-us]\nformer_name = dev-search")
    config += "[rule:everywhere]\npath = /missing\n[grant:all]\nusers = denied-*\n"
    config += "".join(write_sections(f"s{number}", selector, hooks.url) for number, selector in enumerate(TABLE))
    dash = ZkDashProcess(tmp_path_factory.mktemp("selectors"), config).start()
    try:
        visitor = Visitor(dash)
        alert_count = sum(map(len, (ALL, *TABLE.values(), *FOLLOWED.values())))
        dash.wait_for(lambda: len(list_firing(visitor)) == alert_count, 0, "znode rules")
        yield visitor
    finally:
        dash.close()


def list_firing(visitor, **query):
    incidents = visitor.api("incidents", rule="znode", open=1, **query)["incidents"]
    return {(incident["subject"].split()[0], incident["cluster"]) for incident in incidents}


def list_notified(hooks, route):
    messages = (hit.json()["data"] for hit in hooks.hits if hit.path == f"/hook/{route}")
    return {incident["cluster"] for message in messages for incident in message["incidents"]}


def list_in_maintenance(visitor, message):
    clusters = visitor.api("clusters")["clusters"]
    return {
        each["name"] for each in clusters for one in each["status"]["maintenance"] if one["public_message"] == message
    }


def list_in_team_view(dash, link):
    return {name for name in ALL if dash.get(f"{link}/clusters/{name}").status == 200}


def list_on_status_page(dash, page):
    return {name for name in ALL if dash.get(f"/status/{page}/badge.svg?cluster={name}").status == 200}


def list_on_page(visitor, path, selector, **query):
    """Return the clusters that a filtered page lists."""
    content = visitor.get(path, q=selector, **query).text.partition("<main")[2].partition("</main>")[0]
    listed = re.sub(r"<form.*?</form>|<p class=\"selector-note.*?</p>", "", content, flags=re.DOTALL)
    return {name for name in ALL if re.search(f">{name}<", listed.partition("Recent activity")[0])}


def select_in_team_view(root, selector):
    answer = root.create_team_view(selector)
    if answer.status == 400 and "matches no cluster" in answer.text:
        return set()
    return list_in_team_view(root.dash, LINK.search(answer.text)[1])


def select_with_token(root, selector):
    answer = root.create_token(selector)
    if answer.status == 400 and "matches no cluster" in answer.text:
        return set()
    script = Visitor(root.dash)
    script.headers = {"Authorization": "Bearer " + re.search(r"zkd_[\w-]{43}", answer.text)[0]}
    return script.list_clusters()


def select_in_search(root, selector):
    answer = root.get("/api/v1/search", name="needle", cluster=selector)
    if answer.status == 400 and "Cluster not found" in answer.text:
        return set()
    return {line["cluster"] for line in map(json.loads, answer.text.splitlines()) if "path" in line}


def select_in_thresholds(folder, selector):
    sections = "".join(f"[zookeeper:{name}]\nservers = zk1\ntags = {text}\n" for name, text in TAGS.items())
    sections = sections.replace("[zookeeper:search-us]", "[zookeeper:search-us]\nformer_name = dev-search")
    rules = Configured(folder)(f"{sections}[rules:some]\nclusters = {selector}\napp_behind = off").rules
    return {name for name in ALL if rules.for_cluster(name)["app-behind"] is None}


@pytest.mark.parametrize(("number", "selector"), list(enumerate(TABLE)))
def test_every_place_selects_the_same_clusters(root, hooks, tmp_path, number, selector):
    dash, name, expected = root.dash, f"s{number}", TABLE[selector]
    form = {"rules": "fsync", "reason": "r", "public_message": f"form {name}"}
    form |= to_time_fields(Schedule(None, None, ""), now_ms())
    planned = root.submit("/alerts/maintenance", clusters=selector, **form)
    assert (planned.status, "No cluster matches" in planned.text) == ((303, False) if expected else (400, True))
    items = selector.split(", ")  # as somebody would fill a JSON list
    assert root.silence(items, maintenance=True, public_message=f"api {name}").status == 201
    dash.wait_for(lambda: list_in_maintenance(root, f"api {name}") >= expected, 0, "the silences")
    followed = expected | FOLLOWED.get(selector, set())
    dash.wait_for(lambda: list_notified(hooks, name) >= followed, 0, "the notifications")

    check = run_zkdash("check", "-c", str(dash.config_file), "--clusters", selector)
    selected = {
        "route": list_notified(hooks, name),
        "znode rule": {cluster for rule, cluster in list_firing(root) if rule == name},
        "thresholds": select_in_thresholds(tmp_path, selector),
        "configured silence": list_in_maintenance(root, f"config {name}"),
        "maintenance form": list_in_maintenance(root, f"form {name}"),
        "silence API": list_in_maintenance(root, f"api {name}"),
        "grant": Visitor(dash, f"granted-{name}").list_clusters(),
        "denial": ALL - Visitor(dash, f"denied-{name}").list_clusters(),
        "status page": list_on_status_page(dash, name),
        "team view": select_in_team_view(root, selector),
        "token": select_with_token(root, selector),
        "overview": list_on_page(root, "/", selector),
        "wall screen": list_on_page(root, "/", selector, view="wall"),
        "timeline": list_on_page(root, "/timeline", selector),
        "uptime": list_on_page(root, "/timeline/uptime", selector),
        "alerts": list_on_page(root, "/alerts", selector),
        "API: clusters": root.list_clusters(cluster=selector),
        "API: events": {event["cluster"] for event in root.api("events", cluster=selector)["events"]},
        "API: incidents": {cluster for _, cluster in list_firing(root, cluster=selector)},
        "API: uptime": {row["cluster"] for row in root.api("uptime", cluster=selector)["clusters"]},
        "API: search": select_in_search(root, selector),
        "command line": set(check.stdout.split()),
    }
    assert selected == dict.fromkeys(selected, expected) | dict.fromkeys(("route", "znode rule", "denial"), followed)
    assert check.returncode == (0 if expected else 1)


def test_every_place_refuses_an_ambiguous_selector(root):
    silences = root.api("silences")
    resources = ("clusters", "events", "incidents", "outages", "uptime", "forecasts", "audit", "search")
    answers = [
        root.submit("/alerts/silences", clusters=AMBIGUOUS, rules="fsync", lasts="1h", reason="r"),
        root.silence(AMBIGUOUS.split(", ")),
        root.create_team_view(AMBIGUOUS),
        root.create_token(AMBIGUOUS),
        *(root.get(f"/api/v1/{resource}", cluster=AMBIGUOUS) for resource in resources),
    ]

    assert [(answer.status, ADVICE in answer.text) for answer in answers] == [(400, True)] * len(answers)
    assert root.api("silences") == silences
    for page in ("/", "/timeline", "/timeline/uptime", "/alerts"):
        assert (list_on_page(root, page, AMBIGUOUS), ADVICE in root.get(page, q=AMBIGUOUS).text) == (set(), True)
    preview = root.get("/alerts/silences/preview", clusters=AMBIGUOUS, rules="fsync", maintenance="yes").text
    assert ADVICE in preview
    assert "Silences" not in preview
    check = run_zkdash("check", "-c", str(root.dash.config_file), "--clusters", AMBIGUOUS)
    assert (check.returncode, check.stdout, ADVICE in check.stderr) == (2, "", True)


def test_ambiguous_exclusion_is_refused(root):
    answers = [
        root.submit("/alerts/silences", clusters="pay-*, !pay-eu", rules="fsync", lasts="1h", reason="r"),
        root.create_token("pay-*, !pay-eu"),
        root.get("/api/v1/clusters", cluster="pay-*,!pay-eu"),
    ]
    assert [(answer.status, "write cluster!=pay-eu" in answer.text) for answer in answers] == [(400, True)] * 3


def test_api_accepts_an_exclusion_as_it_did_and_leaves_that_cluster_out(root):
    assert root.silence(["pay-*", "!pay-eu"], maintenance=True, public_message="not eu").status == 201
    root.dash.wait_for(lambda: list_in_maintenance(root, "not eu"), 0, "the silence")
    assert list_in_maintenance(root, "not eu") == {"pay-test"}


def test_api_reads_a_list_within_one_item(root):
    assert root.silence([","], maintenance=True, public_message="in one").status == 201
    assert root.silence(["pay-eu, untagged"], maintenance=True, public_message="in one").status == 201
    root.dash.wait_for(lambda: list_in_maintenance(root, "in one"), 0, "the silence")
    assert list_in_maintenance(root, "in one") == {"pay-eu", "untagged"}


def test_selector_without_items_never_means_all(root):
    assert root.submit("/alerts/silences", clusters=";", rules="fsync", lasts="1h", reason="r").status == 400
    assert root.create_token(";").status == 400
    assert root.list_clusters(cluster=" ") == set()


def test_forms_show_what_tags_match(root):
    def preview(selector):
        return unescape(root.get("/alerts/silences/preview", clusters=selector).text)

    assert "Silences all alerts in pay-eu and search-us." in preview("env=prod")
    assert "prd matches no value of env: did you mean prod?" in preview("env=prd")
    assert "No matching clusters." in preview("env=prd")
    assert "no cluster has the tag evn: did you mean env?" in preview("evn!=prod")
    summary = " ".join(root.submit("/shares/summary", **team_form(pattern="env=*")).text.split())
    assert 'value="env=prod"' in root.get("/shares/new", of="/?q=env%3Dprod").text
    assert "(currently 3 clusters: pay-eu, pay-test, search-us, and any added later)" in summary


TEAMS = """
[grant:payments]
users = pat
role = operator
clusters = team=payments
[grant:guests]
users = gus
[grant:no-prod]
users = gus
role = none
clusters = env=prod
[status:tests]
clusters = env=test
public = yes
[alert:both]
url = http://127.0.0.1:9/
on = none
clusters = team in (payments, search)
"""


def start(zkdash, config):
    dash = zkdash(config=config).start()
    dash.wait_for(lambda: Visitor(dash).list_connected() == ALL, 0, "all sessions")
    return dash


def reload(dash, config):
    reloads = dash.log.count("Configuration reloaded.")
    dash.configure(config)
    dash.sighup()
    dash.wait_for(lambda: dash.log.count("Configuration reloaded.") > reloads, 0, "the reload")


def test_team_sees_and_silences_only_what_has_its_tag(zkdash, zookeeper, tree):
    dash = start(zkdash, write_clusters(zookeeper, tree, TAGS) + TEAMS)
    root, pat = Visitor(dash), Visitor(dash, "pat")
    assert root.silence(["team in (payments, search)"]).status == 201

    assert pat.silence(["team=payments, env!=dev"]).status == 201
    for too_wide in ("env=prod", "team=payments or env=test", "pay-*"):
        assert "may match clusters that you don't operate" in pat.silence([too_wide]).text
    assert [each["matchers"]["clusters"] for each in pat.api("silences")["silences"]] == [["team=payments, env!=dev"]]

    assert pat.get("/alerts/silences").text.count("End now") == 1

    pages = (
        "/",
        "/alerts/receivers",
        "/alerts/routes/both",
        "/alerts/rules",
        "/alerts/silences",
        "/clusters/pay-eu",
        "/account",
    )
    resources = ("/api/v1/clusters", "/api/v1/clusters/pay-eu", "/api/v1/alert-routes", "/metrics")
    for path in (*pages, *resources):
        answer = pat.get(path)
        assert (path, answer.status, re.findall(r"us-1|payments, search|team=search", answer.text)) == (path, 200, [])
    assert "team in (payments, search)" in root.get("/alerts/routes/both").text
    assert "there are payments</p>" in pat.get("/alerts/silences/preview", clusters="team=search").text


async def test_changed_tag_applies_at_once_without_a_new_session(zkdash, zookeeper, tree):
    dash = start(zkdash, write_clusters(zookeeper, tree, TAGS) + TEAMS)
    root, guest = Visitor(dash), Visitor(dash, "gus")
    link = LINK.search(root.create_team_view("env=test").text)[1]
    assert list_on_status_page(dash, "tests") == list_in_team_view(dash, link) == {"pay-test"}
    events = root.api("events")
    (old_event, *_) = root.api("events", cluster="search-us")["events"]

    async with (
        aiohttp.ClientSession(dash.url(""), headers=guest.headers) as session,
        session.ws_connect("/live?page=/clusters/pay-test") as page,
        session.ws_connect(f"{link}/live?page=/clusters/pay-test") as view,
    ):
        tags = TAGS | {"pay-test": "env=prod", "pay-eu": "env=test"}
        reload(dash, write_clusters(zookeeper, tree, tags) + TEAMS)
        assert list_on_status_page(dash, "tests") == list_in_team_view(dash, link) == {"pay-eu"}
        assert guest.list_clusters() == {"pay-eu", "untagged"}
        assert [await close_code(page), await close_code(view)] == [aiohttp.WSCloseCode.GOING_AWAY] * 2
    assert root.api("events") == events

    del tags["search-us"]
    reload(dash, write_clusters(zookeeper, tree, tags) + TEAMS)
    assert root.get(f"/api/v1/events/{old_event['id']}").status == 200
    assert guest.get(f"/api/v1/events/{old_event['id']}").status == 404
    assert guest.api("events", cluster="search-us")["events"] == []


def test_old_urls_lead_to_the_new_name_only_for_those_who_see_it(zkdash, zookeeper, tree):
    dash = start(zkdash, write_clusters(zookeeper, tree, TAGS) + TEAMS)
    root, pat = Visitor(dash), Visitor(dash, "pat")
    link = LINK.search(root.submit("/shares", **team_form("search-us")).text)[1]
    other_link = LINK.search(root.submit("/shares", **team_form("pay-eu")).text)[1]

    config = write_clusters(zookeeper, tree, TAGS) + TEAMS + "[status:old]\nclusters = search-us\npublic = yes\n"
    reload(dash, config.replace("[zookeeper:search-us]", "[zookeeper:finder]\nformer_name = search-us"))

    redirects = {
        "/clusters/search-us": "/clusters/finder",
        "/clusters/search-us/znodes/clusters/search-us/%20": "/clusters/finder/znodes/clusters/search-us/%20",
        "/api/v1/clusters/search-us/znodes?path=/search-us": "/api/v1/clusters/finder/znodes?path=/search-us",
        "/timeline?cluster=pay-eu&cluster=search-us": "/timeline?cluster=pay-eu&cluster=finder",
        "/compare?left=search-us:/search-us&right=pay-eu:/": "/compare?left=finder:/search-us&right=pay-eu:/",
        f"{link}/clusters/search-us": f"{link}/clusters/finder",
    }
    answers = {url: root.get(url) for url in redirects}
    assert {url: answer.headers.get("location") for url, answer in answers.items()} == redirects
    assert {answer.status for answer in answers.values()} == {307}
    assert dash.get(f"{link}/clusters/finder").status == 200
    assert root.list_clusters(cluster="search-us") == {"finder"}
    assert dash.get("/status/old/badge.svg?cluster=search-us").status == 200

    for answer in (pat.get("/clusters/search-us"), root.get(f"{other_link}/clusters/search-us")):
        assert (answer.status, "finder" in answer.text) == (404, False)
    assert pat.list_clusters(cluster="search-us") == set()


def test_name_that_is_reused_at_a_restart_is_left_out_from_the_first_request(zkdash, zookeeper, tree):
    config = write_clusters(zookeeper, tree, TAGS)
    dash = start(zkdash, config)
    root = Visitor(dash)
    link = LINK.search(root.submit("/shares", **team_form("pay-eu", "untagged")).text)[1]
    assert root.silence(["untagged"]).status == 201
    reload(dash, config.replace("[zookeeper:untagged]\ntags = \n", ""))

    def is_removal_stored():
        with closing(sqlite3.connect(next(dash.folder.rglob("*.sqlite")))) as database:
            return database.execute("SELECT name FROM cluster_names WHERE removed_at IS NOT NULL").fetchall()

    dash.wait_for(is_removal_stored, 0, "the removal")
    dash.sigterm()
    dash.configure(config.replace("[zookeeper:untagged]", "[zookeeper:untagged]\npath = /zookeeper"))
    dash.start()
    assert list_in_team_view(dash, link) == {"pay-eu"}
    assert [silence["state"] for silence in root.api("silences")["silences"]] == ["over"]
