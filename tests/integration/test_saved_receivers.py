"""Receivers that are saved in the browser, in a running zkdash and without JavaScript."""

from __future__ import annotations

import contextlib
import re
import sqlite3
from urllib.parse import urlencode

import pytest

from tests.support.fakes.webhook import HookSink
from tests.support.network.http import OUR_FORM, request
from zkdash.demo import free_port

SAVING = "[web]\nlisten = 127.0.0.1:0\nsave_in_browser = yes\n"
NEW = "/alerts/receivers/new"
EDIT = "/alerts/routes/hook/edit"


@pytest.fixture
def old():
    with HookSink().serving() as sink:
        yield sink


@pytest.fixture
def new():
    with HookSink().serving() as sink:
        yield sink


def submit(dash, path, action, **fields):
    body = urlencode({"action": action, **fields}).encode()
    return request(dash.port, "POST", path, headers=OUR_FORM | {"Accept": "text/html"}, body=body)


def read_audit_log(dash):
    """Only admins may open its page, and without sign-in there are none."""
    with contextlib.closing(sqlite3.connect(dash.folder / "zkdash.sqlite")) as database:
        return database.execute("SELECT action, what, details FROM audit ORDER BY id").fetchall()


def read_stamp(dash):
    return re.search('name="stamp" value="([^"]+)"', dash.get(EDIT).text)[1]


@pytest.mark.main_way
def test_receiver_is_tested_saved_renamed_and_removed(zkdash, old):
    dash = zkdash(config=SAVING).start()
    url = f"{old.url}/t0ken-in-url"
    assert "Add your first receiver" in dash.get("/alerts/receivers").text

    old.answer(401)
    assert re.search("rejected the test.*401.*Next step", submit(dash, NEW, "test", url=url).text, re.DOTALL)
    old.answer(204)
    result = submit(dash, NEW, "test", url=url, secret="sign-s3cret", name="hook").text
    assert re.search("accepted the test.*204 No Content in.*cluster.lost", result, re.DOTALL)
    assert old.hits[-1].is_signed_with(b"sign-s3cret")
    assert [(hit.json()["type"], hit.json()["data"].get("cluster")) for hit in old.hits] == [("test", None)] * 2
    assert [what for action, what, _ in read_audit_log(dash) if action == "route-test"] == [
        "route webhook (unsaved)",
        "route hook (unsaved)",
    ]
    assert not list(dash.folder.glob("*.saved.ini"))

    assert submit(dash, NEW, "save", url=url, secret="sign-s3cret", name="hook").status == 303
    assert re.search("OK.*LOST and anything critical.*Test, .*Edit", dash.get("/alerts/receivers").text, re.DOTALL)
    stamp = read_stamp(dash)
    pages = [dash.get(path).text for path in (EDIT, "/alerts/receivers", "/alerts/routes/hook")]
    pages += [submit(dash, EDIT, action, stamp=stamp).text for action in ("check", "replace", "copy", "test")]
    assert not re.search("t0ken|s3cret", repr([pages, dash.log, read_audit_log(dash)]))
    assert "your last receiver" in pages[0]

    assert submit(dash, EDIT, "save", stamp=stamp, send="lost").status == 303
    for action in ("save", "test", "remove"):
        assert "after you opened this form" in submit(dash, EDIT, action, stamp=stamp).text

    warned = {"stamp": read_stamp(dash), "name": "ops", "choose": "pattern", "pattern": "prdo"}
    assert "Save anyway" in submit(dash, EDIT, "save", **warned).text
    assert submit(dash, EDIT, "save-anyway", **warned).status == 303
    assert dash.get(EDIT).status == 404
    assert re.search('id="route-ops".*No clusters.*Test, ', dash.get("/alerts/receivers").text, re.DOTALL)

    renamed = "/alerts/routes/ops/edit"
    stamp = re.search('name="stamp" value="([^"]+)"', dash.get(renamed).text)[1]
    assert submit(dash, renamed, "remove", stamp=stamp).status == 303
    assert "Add your first receiver" in dash.get("/alerts/receivers").text


def test_health_is_that_of_the_last_test_in_the_form_and_follows_a_rename(zkdash, old, new):
    def read_health():
        rows = re.findall('id="route-([^"]+)".*?</svg>([^<]+)', dash.get("/alerts/receivers").text, re.DOTALL)
        return dict(rows)

    dash = zkdash(config=SAVING).start()
    old.answer(500)
    for action in ("test", "save"):
        submit(dash, NEW, action, url=old.url, name="hook")
    assert read_health() == {"hook": "Failing"}

    submit(dash, EDIT, "save", stamp=read_stamp(dash), name="ops")
    submit(dash, NEW, "save", url=new.url, name="hook")
    assert read_health() == {"ops": "Failing", "hook": "Untested"}

    submit(dash, EDIT, "test", stamp=read_stamp(dash))
    assert read_health() == {"ops": "Failing", "hook": "OK"}
    assert (len(old.hits), len(new.hits)) == (1, 1)


def test_receiver_of_a_team_is_saved_without_changing_that_of_the_owner(zkdash, old, new):
    dash = zkdash(config=SAVING).start()
    submit(dash, NEW, "save", url=old.url, name="hook")
    (file,) = dash.folder.glob("*.saved.ini")
    before = file.read_text()

    assert submit(dash, NEW, "save", url=new.url, name="team", scope="team", paths="/kafka/\r\n/a").status == 303
    assert file.read_text() == f"{before}\n[alert:team]\nurl = {new.url}\npaths = /kafka, /a\n"

    assert submit(dash, EDIT, "save", stamp=read_stamp(dash), scope="cluster", leave_to_teams="yes").status == 303
    assert "Whole cluster, except what teams get" in dash.get("/alerts/receivers").text


def test_new_url_gets_neither_the_stored_secret_nor_the_old_url(zkdash, old, new):
    dash = zkdash(f"gone=127.0.0.1:{free_port()}", config=f"{SAVING}[zookeeper]\nsession_timeout = 1s\n").start()
    old.answer(503)
    submit(dash, NEW, "save", url=f"{old.url}/t0ken-in-url", secret="sign-s3cret", name="hook")
    dash.wait_for(lambda: old.hits, 30, "the alert, which stays queued")

    for action in ("test", "save", "save-anyway"):
        refusal = submit(dash, EDIT, action, stamp=read_stamp(dash), url=new.url)
        assert (refusal.status, "enter this again" in refusal.text) == (400, True)
    assert new.hits == []

    assert submit(dash, EDIT, "save", stamp=read_stamp(dash), url=new.url, remove_secret="yes").status == 303
    dash.wait_for(lambda: new.types("gone"), 0, "the queued alert at the new URL")
    assert all(hit.is_signed_with(b"sign-s3cret") for hit in old.hits)
    for hit in new.hits:
        assert "webhook-signature" not in hit.headers
        assert not re.search("t0ken|s3cret", repr(hit))


def test_list_names_files_and_unused_receivers_which_can_be_corrected(zkdash, old):
    dash = zkdash(config=SAVING + old.config())
    saved_file = dash.folder / "zkdash.saved.ini"
    saved_file.write_text("[alert:hook]\nurl = syslog://s3cret\n")
    dash.start()

    page = dash.get("/alerts/receivers").text
    assert re.search("sink.*zkdash.conf.*Saved, but not in use.*hook.*kind of URL.*Edit", page, re.DOTALL)
    assert "s3cret" not in page + dash.get(EDIT).text
    assert dash.get("/alerts/routes/sink/edit").status == 404
    assert submit(dash, "/alerts/routes/sink/edit", "test").status == 400
    assert submit(dash, NEW, "test", url=f"workflows://127.0.0.1:1/a/b?template={saved_file}").status == 400

    assert submit(dash, EDIT, "save", stamp=read_stamp(dash), url=old.url).status == 303
    assert "not in use" not in dash.get("/alerts/receivers").text


def test_without_saving_the_lines_to_copy_stay_and_nothing_is_sent(zkdash, old):
    dash = zkdash().start()

    assert re.search(r"\[alert:team\].*save_in_browser", dash.get("/alerts/receivers").text, re.DOTALL)
    assert dash.get(NEW).headers["location"] == "/alerts/receivers"
    assert [submit(dash, NEW, action, url=old.url).status for action in ("check", "test", "save")] == [403] * 3
    assert old.hits == []


def test_rules_lead_to_where_a_receiver_for_lost_sessions_can_get_more(zkdash, old):
    def find_link(dash):
        link = re.search(r'href="([^"]+)">\s*Send critical alerts to', dash.get("/alerts/rules").text)
        return link and link[1]

    dash = zkdash(f"gone=127.0.0.1:{free_port()}", config=SAVING).start()
    submit(dash, NEW, "save", url=old.url, name="hook", send="lost")
    assert find_link(dash) == EDIT
    submit(dash, EDIT, "save", stamp=read_stamp(dash), send="critical")
    assert find_link(dash) is None

    submit(dash, EDIT, "remove", stamp=read_stamp(dash))
    dash.configure(SAVING + old.config(on="LOST, RECOVERED"))
    dash.sighup()
    assert dash.wait_for(lambda: find_link(dash), 0, "the reload") == "/alerts/routes/sink#send-critical"
    line = 'id="send-critical".*zkdash.conf.*on = LOST, CRITICAL, RECOVERED<'
    assert re.search(line, dash.get("/alerts/routes/sink").text, re.DOTALL)
