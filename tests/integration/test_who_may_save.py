"""Who can save clusters and receivers in a running zkdash, and that no save is lost."""

from __future__ import annotations

import re
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlencode

import pytest

from tests.support.network.http import OUR_FORM, request
from tests.support.processes.share_links import share
from tests.support.website.signed import PASSWORD, ada_is_admin, user
from tests.support.website.team_views import team_form
from zkdash.access.sessions import TOKEN_PREFIX
from zkdash.config.access import write_users
from zkdash.config.saved import read_saved
from zkdash.demo import free_port

pytestmark = pytest.mark.gate

SAVING = "[web]\nlisten = 127.0.0.1:0\nsave_in_browser = yes\n"
GRANTS = """\
[grant:viewers]
users = viewer
[grant:operators]
users = operator
role = operator
[grant:more-admins]
users = denied
role = admin
[grant:denial]
users = denied
role = none
paths = /secrets
[grant:team]
users = team
role = admin
clusters = prod
"""
NEW_RECEIVER = "/alerts/receivers/new"
HOOK = f"http://127.0.0.1:{free_port()}/s3cret"


def post(dash, path, headers, **fields):
    return request(dash.port, "POST", path, headers=OUR_FORM | headers, body=urlencode(fields).encode())


def sign_in(dash, name):
    response = post(dash, "/sign-in", {}, user=name, password=PASSWORD, next="/")
    return {"Cookie": response.headers["set-cookie"].partition(";")[0]}


def try_to_save(dash, headers, prefix=""):
    """Return the statuses for a new cluster, a new receiver, and a test of that."""
    servers = f"127.0.0.1:{free_port()}"
    return {
        post(
            dash, f"{prefix}/add-cluster", headers, do="save-untested", name="new", servers=servers, admin="off"
        ).status,
        post(dash, prefix + NEW_RECEIVER, headers, action="check", name="hook", url=HOOK).status,
        post(dash, prefix + NEW_RECEIVER, headers, action="save", name="hook", url=HOOK).status,
    }


def list_saved(dash):
    saved = read_saved(dash.folder / "zkdash.saved.ini")
    assert not saved.damage
    return list(saved.sections)


def test_only_an_admin_without_denials_saves_and_that_is_audited(zkdash, tmp_path):
    dash = zkdash(f"prod=127.0.0.1:{free_port()}", config=SAVING + ada_is_admin(tmp_path) + GRANTS)
    others = ("viewer", "operator", "denied", "team")
    write_users(tmp_path / "users", map(user, ("ada", *others)))
    dash.start()
    ada = sign_in(dash, "ada")
    page = post(dash, "/account/tokens", ada, name="script", role="admin", lasts="30").text
    token = {"Authorization": "Bearer " + re.search(rf"{TOKEN_PREFIX}[\w-]{{20,}}", page)[0]}
    link = share(dash.port, cookie=ada["Cookie"], **team_form("prod"))

    for name in others:
        assert try_to_save(dash, sign_in(dash, name)) == {403}, name
    assert try_to_save(dash, token) == {403}
    assert try_to_save(dash, ada | {"Sec-Fetch-Site": "cross-site", "Origin": "https://elsewhere.example"}) == {403}
    assert try_to_save(dash, {}) == {401}, "signed out, with what was typed"
    assert try_to_save(dash, {}, prefix=link) <= {403, 404, 405}
    assert list_saved(dash) == []

    assert try_to_save(dash, ada) == {200, 303}
    assert list_saved(dash) == ["zookeeper:new", "alert:hook"]
    audit = dash.get("/audit", **ada).text
    assert all(section in audit for section in list_saved(dash))
    assert "s3cret" not in audit + dash.log


def test_visitor_of_a_zkdash_that_listens_like_the_image_cannot_save(zkdash):
    port = free_port()
    web = f"[web]\nlisten = 127.0.0.1:0, 0.0.0.0:{port}\nwithout_sign_in = anyone may look and silence alerts\n"
    dash = zkdash(config=f"{web}save_in_browser = yes\n").start()
    assert try_to_save(dash, {}) == {403}


def test_saves_take_turns_and_a_kill_loses_none_that_was_confirmed(zkdash):
    dash = zkdash(config=SAVING).start()
    assert try_to_save(dash, {"X-Forwarded-For": "10.0.0.1"}) == {403}

    def add(number):
        try:
            return post(dash, NEW_RECEIVER, {}, action="save", name=f"r{number}", url=f"{HOOK}/{number}").status
        except OSError:
            return None

    with ThreadPoolExecutor(6) as pool:
        assert list(pool.map(add, range(6))) == [303] * 6
        later = pool.map(add, range(6, 40))
        dash.wait_for(lambda: len(list_saved(dash)) > 7, 0, "further saves")
        dash.kill9()
        statuses = [303] * 6 + list(later)

    confirmed = {f"r{number}" for number, status in enumerate(statuses) if status == 303}
    assert confirmed <= set(re.findall(r"/alerts/routes/(\w+)/edit", dash.start().get("/alerts/receivers").text))
    assert add(99) == 303
