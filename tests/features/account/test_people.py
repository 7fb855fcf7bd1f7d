"""After zkdash setup, admins change people and rules in the browser, and nobody else does."""

from __future__ import annotations

import html
import io
import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.processes.team import PASSWORD, running_team
from tests.support.website.team_views import team_form
from zkdash.access.password_links import LIFETIME_S, LinkState, check_link, count_links_of, make_link
from zkdash.cli.program import main
from zkdash.config.access import ARGON2_HASH, User
from zkdash.demo import free_port

USERS = "/account/everybody"
HEAP_OFF = {"cluster-0": "*", "state-0": "off", "action": "save"}


@pytest.fixture(scope="module")
def team(tmp_path_factory):
    with running_team(tmp_path_factory.mktemp("team")) as running:
        yield running


def change(sender, user, action, role=""):
    return sender.post(USERS, {"user": user, "action": action, "role": role})


def test_link_looks_like_a_hash_and_ends():
    link = make_link("ädá", now=0)
    user, admins = User("bob", link.hash), {"ädá": User("ädá", "", ("role:admin",))}.get

    assert ARGON2_HASH.fullmatch(link.hash)
    assert ARGON2_HASH.fullmatch(make_link("ä" * 100, now=0).hash)
    assert link.secret not in link.hash
    assert check_link(user, link.secret, admins, now=LIFETIME_S * 1000 - 1) is LinkState.VALID
    assert check_link(user, link.secret, admins, now=LIFETIME_S * 1000) is LinkState.EXPIRED
    assert check_link(user, link.hash.rpartition("$")[2], admins, now=0) is LinkState.UNKNOWN


def test_only_the_right_secret_reveals_why_a_link_has_ended():
    link, nobody = make_link("ada", now=0), {}.get
    user = User("bob", link.hash)

    assert check_link(user, link.secret, nobody, now=0) is LinkState.REVOKED
    assert {check_link(each, "wrong", nobody, now) for each in (user, None) for now in (0, link.ends_at)} == {
        LinkState.UNKNOWN
    }


def test_only_working_links_count_for_their_maker():
    ada = User("Ada", "", ("role:admin",))
    users = [User("x", make_link(maker, now).hash) for maker, now in (("ada", 0), ("ada", 1000), ("eve", 1000))]

    assert count_links_of(ada, users, str.casefold, now=LIFETIME_S * 1000) == 1
    assert count_links_of(User("Ada", ""), users, str.casefold, now=0) == 0


def test_demotion_counts_password_links_which_then_give_the_reason(team, capsys):
    link = team.read_link(change(team.invite("meg", "admin"), "newcomer", "add", "viewer"))
    page, _, secret = link.partition("#")
    check = {"code": secret, "action": "check"}

    assert "1 unused password link that they created" in change(team.ada, "meg", "role", "operator").text
    assert team.visitor().post(page, check).status == 204
    assert change(team.ada, "meg", "role-anyway", "operator").status == 303
    assert "is no longer an admin" in team.visitor().post(page, check).text

    assert change(team.ada, "meg", "role", "admin").status == 303
    for role, is_warned in (("admin", False), ("viewer", True)):
        assert main(["user", "role", "meg", role, "-c", str(team.dash.config_file)]) == 0
        assert ("this ends 1 unused password link" in capsys.readouterr().err) is is_warned


@pytest.mark.gate
def test_link_ends_when_its_maker_is_removed(team):
    link = team.read_link(change(team.invite("leaver", "admin"), "puppet", "add", "admin"))
    for page in (USERS, "/account/remove?user=leaver"):
        assert "1 unused password link that they created" in team.ada.get(page).text
    team.ada.post("/account/remove", {"user": "leaver"})

    assert team.choose_password(team.visitor(), link).status == 400
    assert "Link revoked" in team.ada.get(USERS).text.partition(">puppet<")[2].partition("</tr>")[0]


@pytest.mark.gate
def test_link_works_once_and_its_secret_is_nowhere(team):
    older = team.read_link(change(team.ada, "bob", "add", "operator"))
    assert "Never" in team.ada.get(USERS).text.partition(">bob<")[2].partition("</tr>")[0]
    link = team.read_link(change(team.ada, "bob", "reset"))
    page, _, secret = link.partition("#")
    bob = team.visitor()

    assert bob.get(page).text.replace("bob", "x") == bob.get(page.replace("bob", "zed")).text.replace("zed", "x")
    assert team.choose_password(bob, older).status == 400
    assert team.choose_password(bob, link, "short").status == 400
    assert team.choose_password(bob, link).status == 303
    assert "Operator" in bob.get("/account").text
    assert "no longer works" in team.choose_password(team.visitor(), link).text
    assert not [file for file in team.folder.rglob("*") if file.is_file() and secret.encode() in file.read_bytes()]
    assert all(words in team.ada.get("/audit?who=").text for words in ("added a person</td>", "reset a password</td>"))


def test_sign_in_page_names_the_command_for_a_forgotten_password(team):
    assert "zkdash user password NAME" in team.visitor().get("/sign-in").text


def test_own_password_needs_the_current_one_and_ends_other_sessions(team):
    eve = team.invite("eve", "viewer")
    other, script = team.sign_in("eve"), team.create_token(eve, "viewer")
    typed = {"password": "another password", "again": "another password"}

    assert "current password" in eve.post("/account/password", typed | {"current": "wrong"}).text
    assert eve.post("/account/password", typed | {"current": PASSWORD}).status == 303
    assert [each.get("/api/v1/clusters").status for each in (eve, other, script)] == [200, 401, 200]

    team.ada.post(USERS, {"user": "eve", "action": "reset", "revoke_tokens": "1"})
    assert [each.get("/api/v1/clusters").status for each in (eve, script)] == [401, 401]


def test_role_and_removal_apply_at_once_and_a_name_passes_nothing_on(team):
    dan = team.invite("dan", "operator")
    script = team.create_token(dan, "operator")
    view = re.search(r"/s/[\w-]{20,}", dan.post("/shares", team_form("prod")).text)[0] + "/clusters/prod"

    assert "will stop working" in change(team.ada, "dan", "role", "viewer").text
    assert team.visitor().get(view).status == 200
    change(team.ada, "dan", "role-anyway", "viewer")
    assert "dan is now a viewer" in team.ada.get(USERS).text
    assert [each.get("/alerts/maintenance/new").status for each in (dan, script)] == [403, 403]
    assert team.visitor().get(view).status == 410

    lines = team.users_file.read_text().splitlines(keepends=True)
    team.users_file.write_text("".join(line for line in lines if not line.startswith("dan:")))
    new_dan = team.invite("dan", "operator")
    assert (script.get("/api/v1/clusters").status, team.visitor().get(view).status) == (401, 410)

    assert team.ada.post("/account/remove", {"user": "dan"}).status == 303
    assert "dan:" not in team.users_file.read_text()
    assert new_dan.get("/api/v1/clusters").status == 401


def test_admin_remains_when_two_demote_each_other(team):
    assert [change(team.ada, "ADA", action, "viewer").status for action in ("role", "reset")] == [409, 409]
    one, two = team.invite("one", "admin"), team.invite("two", "admin")

    with ThreadPoolExecutor() as pool:
        list(pool.map(change, (one, two), ("two", "one"), ["role"] * 2, ["operator"] * 2))

    assert sorted(each.get("/audit").status for each in (one, two)) == [200, 403]


@pytest.mark.parametrize("name", ["ADA", "a:b", "*", "a\nb", "x" * 101])
def test_bad_name_is_refused_and_stays_in_the_form(team, name):
    answer = change(team.ada, name, "add", "admin")
    assert answer.status == 400
    assert f'value="{html.escape(name)}"' in answer.text


def test_stored_name_that_no_new_user_may_have_is_managed_on_the_page(team):
    ada = next(line for line in team.users_file.read_text().splitlines() if line.startswith("ada:"))
    team.users_file.write_text(f"{team.users_file.read_text()}{ada.replace('ada:', 'corp/kim:', 1)}\n")

    assert change(team.ada, "corp/kim", "role", "operator").status == 303
    assert team.choose_password(team.visitor(), team.read_link(change(team.ada, "corp/kim", "reset"))).status == 303
    assert team.ada.post("/account/remove", {"user": "corp/kim"}).status == 303
    assert "corp/kim" not in team.users_file.read_text()


def test_damaged_users_file_is_not_overwritten(team):
    intact = team.users_file.read_text()
    team.users_file.write_text(f"{intact}half a line\n")
    try:
        assert change(team.ada, "new", "add", "viewer").status == 409
        assert team.users_file.read_text() == f"{intact}half a line\n"
    finally:
        team.users_file.write_text(intact)


@pytest.mark.gate
def test_only_an_admin_in_a_browser_saves(team):
    operator, viewer = team.invite("olga", "operator"), team.invite("vic", "viewer")
    view = re.search(r"/s/[\w-]{20,}", team.ada.post("/shares", team_form("prod")).text)[0]
    stamp = re.search(r'name="stamp" value="(\w+)"', team.ada.get("/alerts/rules/heap").text)[1]
    forms = {
        USERS: {"user": "vic", "action": "role", "role": "admin"},
        "/alerts/rules/heap": HEAP_OFF | {"stamp": stamp},
        "/alerts/znode-rule": {"name": "a", "path": "/a", "kind": "exists", "clusters": "prod"},
        "/alerts/heartbeat": {"url": "http://127.0.0.1:1/beat"},
    }
    before = team.users_file.read_text(), team.saved_file.read_text()
    from_other_site = {"Origin": "https://other.example", "Content-Type": "application/x-www-form-urlencoded"}
    script = team.create_token(team.ada, "admin")

    for path, form in forms.items():
        assert [each.post(path, form).status for each in (operator, viewer, script)] == [403] * 3, path
        assert team.visitor().post(view + path, form).status in (403, 404, 405), path
        assert team.ada.send("POST", path, from_other_site, b"action=save").status == 403, path
    assert "Edit</span>" not in operator.get("/alerts/rules").text
    assert (team.users_file.read_text(), team.saved_file.read_text()) == before

    assert [team.ada.post(path, form).status for path, form in forms.items()] == [303] * 4
    audit_log = team.ada.get("/audit").text
    assert all(text in audit_log for text in ("heap: off", "rule:a", "heartbeat_url", "role: admin"))
    assert "/beat" not in audit_log + team.ada.get("/alerts/receivers").text
    assert "since you opened it" in team.ada.post("/alerts/rules/heap", forms["/alerts/rules/heap"]).text


def test_own_grants_make_people_read_only_and_a_limited_admin_saves_nothing(team):
    lim = team.invite("lim", "viewer")
    team.reload("[grant:pay]\nusers = lim\nrole = admin\nclusters = prod\n")
    try:
        page = team.ada.get(USERS).text
        assert "Add a person" not in page
        assert re.search(r"(?s)>lim<.*?Admin in part.*?Admin on prod.*?zkdash.conf:\d+ <code>\[grant:pay]", page)
        assert change(team.ada, "lim", "reset").status == 403
        assert [lim.post(path, {}).status for path in (USERS, "/alerts/rules/heap", "/alerts/heartbeat")] == [403] * 3
        assert "Change password" in lim.get("/account").text
    finally:
        team.reload("")


@pytest.mark.gate
@pytest.mark.parametrize(
    ("name", "config", "keeps_password"),
    [
        ("rex", "[grant:no-secrets]\nusers = *\nrole = none\npaths = /secrets\n", False),
        ("roy", "[web]\nsave_in_browser = no\n", True),
    ],
)
def test_removal_ends_the_password_whenever_zkdash_writes_the_users_file(team, name, config, keeps_password):
    team.invite(name, "admin")
    team.reload(config)
    try:
        assert ("can sign in again" in team.ada.get(f"/account/remove?user={name}").text) is keeps_password
        assert team.ada.post("/account/remove", {"user": name}).status == 303
        assert ("The password still works" if keeps_password else "Person removed.") in team.ada.get(USERS).text
        signing_in = team.visitor().post("/sign-in", {"user": name, "password": PASSWORD})
        assert signing_in.status == (303 if keeps_password else 403)
    finally:
        team.reload("")


def test_command_says_the_role_and_is_audited(team, monkeypatch, capsys):
    def run(*arguments):
        assert main(["user", *arguments, "-c", str(team.dash.config_file)]) == 0
        return "".join(capsys.readouterr())

    monkeypatch.setattr("sys.stdin", io.StringIO(f"{PASSWORD}\n"))
    earlier_entries = team.ada.get("/audit").text.count("with: zkdash user")
    assert "fay is an operator." in run("add", "fay", "--role", "operator")
    run("role", "fay", "admin")

    assert run("role", "fay") == "admin\n"
    assert team.sign_in("fay").get("/audit").text.count("with: zkdash user") == earlier_entries + 2


def test_name_that_the_command_removes_and_adds_at_once_inherits_no_token(team, monkeypatch):
    script = team.create_token(team.invite("gus", "operator"), "operator")
    monkeypatch.setattr("sys.stdin", io.StringIO(f"{PASSWORD}\n"))
    for action in ("remove", "add"):
        assert main(["user", action, "gus", "-c", str(team.dash.config_file)]) == 0
    team.sign_in("gus")

    team.dash.wait_for(lambda: script.get("/api/v1/clusters").status == 401, 0, "the end of the token")


def test_only_admins_are_asked_whether_a_cluster_was_renamed(team):
    viewer, operator = team.invite("val", "viewer"), team.invite("otto", "operator")
    servers = f"servers = 127.0.0.1:{free_port()}\nadmin = off\nsession_timeout = 1s\n"
    try:
        team.reload(f"[zookeeper:before]\n{servers}")
        team.dash.wait_for(lambda: '"before"' in team.ada.get("/api/v1/events").text, 30, "its first event")
        team.reload(f"[zookeeper:after]\n{servers}")
        team.dash.wait_for(lambda: "banner-renamed" in team.ada.get("/").text, 30, "the question")
        assert ["banner-renamed" in each.get("/").text for each in (viewer, operator)] == [False, False]
    finally:
        team.reload("")
