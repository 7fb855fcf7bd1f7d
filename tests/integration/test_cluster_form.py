"""The form adds, changes, renames and removes a cluster, also without JavaScript."""

from __future__ import annotations

import re
from urllib.parse import urlencode

from kazoo.security import make_digest_acl

from tests.support.fakes.webhook import HookSink
from tests.support.network.faults import Proxy
from tests.support.network.http import Answer, request
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.trees import Tree
from tests.support.website.html import Page
from zkdash.demo import free_port

CONFIG = "[zookeeper]\napp = off\n[web]\nsave_in_browser = yes\n"
PASSWORD = "p$ss#w0rd"


def post(dash: ZkDashProcess, path: str = "/add-cluster", /, **fields: str) -> Answer:
    headers = {"Content-Type": "application/x-www-form-urlencoded", "Origin": dash.url("")}
    return request(dash.port, "POST", path, headers=headers, body=urlencode(fields).encode())


def read_stamp(answer: Answer) -> str:
    return next(each["value"] for _tag, each in Page(answer.text).tags if each.get("name") == "stamp")


def test_cluster_with_credentials_is_added_renamed_and_removed(zkdash, tree: Tree, link: Proxy) -> None:
    tree.make("/secret", acl=[make_digest_acl("me", PASSWORD, all=True)])
    dash = zkdash(config=CONFIG).start()
    servers = f"{tree.server.address}{tree.root}/secret"

    refused = post(dash, servers=servers, name="prod", do="save")
    assert "Next step: Enter credentials below." in Page(refused.text).line
    assert 'id="fold-credentials" open' in refused.text
    assert "Add anyway" in refused.text
    assert dash.api("/clusters")["clusters"] == []

    form = {"servers": servers, "name": "prod", "credentials": "digest", "user": "me"}
    added = post(dash, **form, password=PASSWORD, do="save")
    assert (added.status, added.headers["location"]) == (303, "/clusters/prod")
    dash.wait_state("prod", "CONNECTED")

    record_url = "/clusters/prod/settings?record=%2Fjobs"
    assert f'href="{record_url}"' in dash.get("/clusters/prod/changes?path=/jobs&only=1").text
    filled_in = dash.get(record_url).text
    assert 'id="fold-more" open' in filled_in
    assert 'name="record" value="/jobs"' in filled_in

    settings = dash.get("/clusters/prod/settings")
    form |= {"saved": "prod", "stamp": read_stamp(settings)}
    tested, copied = post(dash, **form, do="test"), post(dash, **form, do="copy")
    assert "Digest, user me" in settings.text
    assert "zkdash can read the znodes." in tested.text
    assert "auth = USER:PASSWORD" in copied.text
    assert "w0rd" not in settings.text + tested.text + copied.text + dash.log

    elsewhere = post(dash, **form | {"servers": link.address}, do="test")
    assert 'id="field-password-wrong"' in elsewhere.text
    assert link.accepted == 0

    assert post(dash, **form | {"name": "orders"}, do="save").headers["location"] == "/clusters/orders"
    assert "changed or removed after you opened this form" in post(dash, **form, do="save").text
    settings = dash.get("/clusters/orders/settings")
    assert "Added on" in settings.text

    assert post(dash, "/remove-cluster", saved="orders", stamp=form["stamp"]).status == 409
    assert post(dash, "/remove-cluster", saved="orders", stamp=read_stamp(settings)).status == 303
    assert dash.api("/clusters")["clusters"] == []

    form = {"servers": servers, "name": "again", "do": "save-untested"}
    post(dash, **form)
    dash.wait_for(lambda: "the settings of again" in dash.get("/").text, 0, "the question about a rename")
    form |= {"saved": "again", "stamp": read_stamp(dash.get("/clusters/again/settings"))}
    assert post(dash, **form, former_name="orders").status == 303
    dash.wait_for(lambda: "Was a cluster renamed?" not in dash.get("/").text, 0, "the question to go")
    assert 'value="orders"' in dash.get("/clusters/again/settings").text
    tree.client.delete(f"{tree.root}/secret")


def test_warning_needs_confirmation_and_an_unused_cluster_can_be_corrected(zkdash, link: Proxy) -> None:
    dash = zkdash(config=CONFIG).start()
    form = {"servers": link.address, "name": "prod", "record": "/config/*"}

    warned = post(dash, **form, do="save-untested")
    assert "isn't a wildcard" in Page(warned.text).line
    assert "Add anyway" in warned.text
    assert post(dash, **form, do="save-despite-warnings").status == 303

    dash.configure(f"{CONFIG}[zookeeper:prod]\nservers = {link.address}\n")
    dash.sighup()
    dash.wait_for(lambda: "/add-cluster?unused=prod" in dash.get("/add-cluster").text, 0, "the unused cluster")
    assert "Defined in the configuration file" in dash.get("/clusters/prod/settings").text
    assert "banner-reload" not in dash.get("/").text
    assert re.search(r"^zkdash_config_last_reload_successful\S* 1", dash.get("/metrics").text, re.MULTILINE)

    stamp = read_stamp(dash.get("/add-cluster?unused=prod"))
    assert post(dash, servers=link.address, name="other", saved="prod", stamp=stamp, do="save-untested").status == 303
    assert {cluster["name"] for cluster in dash.api("/clusters")["clusters"]} == {"prod", "other"}
    assert dash.get("/add-cluster?unused=prod").status == 404


def test_removal_names_what_used_a_former_name_and_a_receiver_still_hears_the_end(zkdash) -> None:
    def save(name: str, **fields: str) -> None:
        assert post(dash, name=name, servers=servers, do="save-despite-warnings", **fields).status == 303

    pages = "[status:shop]\nclusters = prod\n[status:rest]\nclusters = dev\n[status:web]\nclusters = ord*\n"
    config = CONFIG.replace("app = off", "app = off\nadmin = off\nsession_timeout = 1s") + pages
    dash = zkdash(f"dev=127.0.0.1:{free_port()}", config=config).start()
    servers = f"127.0.0.1:{free_port()}"
    save("prod")
    save("orders", saved="prod", stamp=read_stamp(dash.get("/clusters/prod/settings")))

    with HookSink().serving() as sink:
        receiver = {"name": "hook", "url": sink.url, "choose": "clusters", "clusters": "dev,orders", "action": "save"}
        assert post(dash, "/alerts/receivers/new", **receiver).status == 303
        dash.wait_for(lambda: "orders" in repr([hit.json() for hit in sink.hits]), 30, "the alert")

        settings = dash.get("/clusters/orders/settings")
        assert "will go on without it: <b>receiver hook</b>." in settings.text
        assert re.search(r"until you change them: <b>status page shop</b>\W+<b>status page web</b>\.", settings.text)
        assert post(dash, "/remove-cluster", saved="orders", stamp=read_stamp(settings)).status == 303

        assert "orders" not in (dash.folder / "zkdash.saved.ini").read_text()
        dash.wait_for(lambda: "No longer monitored" in repr([hit.json() for hit in sink.hits]), 30, "the alert's end")
