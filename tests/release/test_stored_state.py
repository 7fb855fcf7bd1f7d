"""The state directories and backups of people who only used the forms and `zkdash setup` open whole.

zkdash runs with its clock set to the day of the recording, because links and tokens expire, and old rows are deleted.
"""

import lzma
import re
import subprocess
import sys
import time
from collections import Counter
from datetime import UTC, datetime

import pytest

from tests.release.record import RELEASES, unpack
from tests.support.deadlines import patience_s
from tests.support.network.https_client import HttpsClient
from tests.support.website.html import Page
from zkdash.cli.setup_certificate import ensure_certificate
from zkdash.config import load
from zkdash.demo import free_port, python_environment

STORED_AT = {"1.8.0": datetime(2027, 1, 5, 19, 20, tzinfo=UTC), "2.0.0": datetime(2027, 1, 9, 20, 5, tzinfo=UTC)}
PASSWORD_LINK = "/sign-in/password?user=dan%40example.com#RRR8rtfRQO7OOY7aTo0ALa0VPaMrE9ZKYTznud3rm2s"
X509_V_FLAG_NO_CHECK_TIME = 0x200000
"""OpenSSL's flag, for which Python has no name. The certificate in a backup expires, too."""


def unpack_state(version, folder):
    unpack(RELEASES / version / "state.tar.xz", folder)
    ensure_certificate(folder / "zkdash.setup.crt", folder / "zkdash.setup.key", "localhost")
    return folder


def restore_backup(version, folder):
    backup = lzma.decompress((RELEASES / version / "backup.sqlite.xz").read_bytes())
    environment = python_environment(STATE_DIRECTORY=str(folder))
    subprocess.run([sys.executable, "-m", "zkdash", "restore", "-"], input=backup, env=environment, check=True)
    return folder


def load_saved(state):
    return load([], {"STATE_DIRECTORY": str(state), "HOME": str(state)})


def read_ini_files(state):
    return {file.name: file.read_bytes() for file in state.glob("*.ini")}


def replace_ports(state):
    """The recorded ports of servers and receivers may be in use on this machine."""
    saved = state / "zkdash.saved.ini"
    saved.write_text(re.sub(r"\b218\d\d\b", lambda _: str(free_port()), saved.read_text()))


def start(zkdash, version, state):
    """Start zkdash, and return a function that makes a new visitor."""
    port = free_port()
    dash = zkdash("--listen", f"127.0.0.1:{port}", environment={"STATE_DIRECTORY": str(state)})
    dash.config_file.unlink()
    dash.set_clock(STORED_AT[version].timestamp() - time.time())
    dash.launch().wait_for(lambda: "zkdash: https://" in dash.log, 2 * patience_s(), "zkdash to say its address")

    def visit(headers=()):
        visitor = HttpsClient(f"https://localhost:{port}", state / "zkdash.setup.crt", headers)
        visitor.context.verify_flags |= X509_V_FLAG_NO_CHECK_TIME
        return visitor

    return visit


def sign_in(person, name):
    assert person.post("/sign-in", {"user": name, "password": f"{name}-long-password", "next": ""}).status == 303
    return person


def assert_common_past_is_kept(admin, outage_end):
    outage = admin.get("/api/v1/outages/1").json()
    assert (outage["cluster"], outage["title"], outage["ended_at"]) == ("orders", "No quorum", outage_end)
    assert admin.get("/api/v1/silences/1").json()["matchers"]["subjects"] == ["127.0.0.1:21813"]
    sent = admin.get("/api/v1/deliveries?state=sent").json()["deliveries"]
    assert Counter(each["route"] for each in sent) == {"hook": 2, "chat": 2, "mail": 2}
    assert admin.get("/clusters/shop").headers["location"] == "/clusters/orders"
    assert "reader" in Page(admin.get("/clusters/orders/settings").text).attribute("value")
    assert [admin.get(f"/alerts/routes/{name}/edit").status for name in ("hook", "chat", "mail")] == [200, 200, 200]


def open_link(guest, link):
    response = guest.follow(guest.get(link))
    assert response.status == 200
    return response.text


@pytest.mark.slow
@pytest.mark.parametrize("version", STORED_AT)
def test_saved_files_mean_the_same(version, tmp_path):
    config = load_saved(unpack_state(version, tmp_path))

    orders, staging = config.clusters
    assert (orders.name, orders.label, orders.former_names) == ("orders", "Orders – Zürich", ("shop",))
    assert orders.servers == (("127.0.0.1", 21811), ("127.0.0.1", 21812), ("127.0.0.1", 21813))
    assert orders.auth == (("digest", "reader:pa$$ #wörd;1"),)
    assert dict(orders.tags) == {"env": "prod", "team": "shop"}
    assert (staging.name, staging.servers) == ("staging", (("127.0.0.1", 21814),))
    assert [(route.name, route.type, route.clusters) for route in config.alerts] == [
        ("hook", "webhook", ("*",)),
        ("chat", "apprise", ("orders",)),
        ("mail", "apprise", ("*",)),
    ]
    assert config.warnings == ()


@pytest.mark.slow
def test_saved_rules_and_heartbeat_of_2_0_mean_the_same(tmp_path):
    config = load_saved(unpack_state("2.0.0", tmp_path))

    assert config.alerting.heartbeat_url == "http://127.0.0.1:21881/beat"
    (rule,) = config.znode_rules
    assert (rule.name, rule.path, rule.clusters) == ("kasse", "/services/kasse-ü/*", ("orders",))
    assert (rule.condition.expression, rule.severity, rule.for_s) == (r"state=(ERROR|FATAL) #\d+$", "warning", 60)
    for cluster, expected in (("orders", (1500, None, 600)), ("staging", (2000, 8000, 300))):
        limits = config.rules.for_cluster(cluster)
        latency = limits["average-latency"]
        assert (latency.warning, latency.critical, latency.for_s) == expected
        assert limits["watches"] is None


@pytest.mark.gate
def test_backup_of_2_0_restores_the_files_of_its_state_directory(tmp_path):
    restored, state = restore_backup("2.0.0", tmp_path / "restored"), unpack_state("2.0.0", tmp_path / "state")

    for name in ("zkdash.saved.ini", "zkdash.sign-in.ini", "zkdash.users"):
        assert (restored / name).read_bytes() == (state / name).read_bytes()


@pytest.mark.gate
def test_state_of_1_8_opens_whole(zkdash, tmp_path):
    state = unpack_state("1.8.0", tmp_path / "state")
    replace_ports(state)
    files = read_ini_files(state)
    visit = start(zkdash, "1.8.0", state)

    guest, ada, bob = visit(), sign_in(visit(), "ada"), sign_in(visit(), "bob")
    script = visit([("Authorization", "Bearer zkd_S5rOKTC4sAtIBmI0TzvF9irT_v0YHTR4jRvbEjgUTFM")])
    assert [each.get("/api/v1/clusters").status for each in (guest, ada, bob, script)] == [401, 200, 200, 200]
    assert [each.get("/api/v1/audit").status for each in (guest, ada, bob, script)] == [401, 200, 403, 403]

    assert_common_past_is_kept(ada, "2027-01-05T19:12:26.243Z")

    team_view = open_link(guest, "/s/3Lu89be_v5OP3vtUQmQqagKp_ilyFfIIgyRNZNDGRgw")
    assert "Shop team" in Page(team_view).text
    assert "staging" not in team_view
    assert "Timeline" in Page(open_link(guest, "/s/a4_ARHxBKGX9VIOxcf_sW6SOtyIe9CaN36oMMdYK30A")).text
    assert "No quorum for 29 s" in Page(open_link(guest, "/s/MGWUE98_ELX6S87A6xwJHw_lV81OZlSgmriX47mhwH4")).text
    assert read_ini_files(state) == files


@pytest.mark.gate
@pytest.mark.parametrize("make_state", [unpack_state, restore_backup], ids=["directory", "backup"])
def test_state_of_2_0_opens_whole(make_state, zkdash, tmp_path):
    state = make_state("2.0.0", tmp_path / "state")
    replace_ports(state)
    files = read_ini_files(state)
    visit = start(zkdash, "2.0.0", state)

    guest, dan = visit(), visit()
    ada, bob, zoe = (sign_in(visit(), name) for name in ("ada", "bob", "zoë"))
    script = visit([("Authorization", "Bearer zkd_vYme4Mq8ddiMNE8uzgi6EHMwX183u9CYGbt97yqhpiA")])
    path, _, code = PASSWORD_LINK.partition("#")
    form = {"code": code, "password": "dan-long-password", "again": "dan-long-password"}
    assert [each.post(path, form).status for each in (dan, visit())] == [303, 400]

    people = (guest, zoe, script, bob, ada, dan)
    assert [each.get("/api/v1/clusters").status for each in people] == [401, 200, 200, 200, 200, 200]
    assert [each.get("/alerts/maintenance/new").status for each in people[1:]] == [403, 403, 200, 200, 200]
    assert [each.get("/api/v1/audit").status for each in people] == [401, 403, 403, 403, 200, 200]

    assert_common_past_is_kept(ada, "2027-01-09T19:57:55.573Z")
    alert = Page(ada.get("/alerts/incidents/3").text).text
    assert "Die Platte ist voll – später 🧑‍💻" in alert
    assert "I take over" in alert

    team_view = open_link(guest, "/s/mxTKO67uxzbW2Gh_nMJzcbPDxQRqYwNtzDNOa83ueU8")
    assert "Shop team" in Page(team_view).text
    assert "staging" not in team_view
    assert "Charts" in Page(open_link(guest, "/s/UeqYv5W7Dkti9ICShxNVHpWNIQ4v1WnUUqpmeYnnCzk")).text
    assert "History" in Page(open_link(guest, "/s/Yc0GjOWiPpezFgZCx0snb41kcBWJ6IJg05q5EoYySE0")).text
    assert read_ini_files(state) == files
