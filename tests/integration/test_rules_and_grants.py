"""If any grant is limited to some paths, new incidents of znode rules don't name the affected znodes."""

from __future__ import annotations

import json
from collections.abc import Callable

import pytest

from tests.support.fakes.webhook import HookSink
from tests.support.processes.zkdash_process import ZkDashProcess
from tests.support.servers.trees import Tree

pytestmark = pytest.mark.zookeeper
CONFIG = """\
[access]
sign_in = proxy
proxy_addresses = 127.0.0.1
[grant:all]
users = ada
[rule:secrets]
path = /zqhidden/*
when = exists
"""
LIMITED = """\
[grant:part]
users = bob
paths = /open
"""


def test_incidents_continue_when_grants_change(tree: Tree, zkdash: Callable[..., ZkDashProcess]) -> None:
    site = zkdash(f"prod={tree.address}", config=CONFIG)

    def open_now() -> list[str]:
        answer = site.get("/api/v1/incidents?open=1", X_Forwarded_User="ada")
        assert answer.status == 200, answer.text
        return sorted(one["subject"] for one in answer.json()["incidents"])

    named = [f"secrets {tree.make(path)}" for path in ("/zqhidden/one", "/zqhidden/two")]
    site.start()
    site.wait_for(lambda: open_now() == named, 10, "both znodes to be reported")
    site.configure(CONFIG + LIMITED)
    site.sighup()
    site.wait_for(lambda: "Configuration reloaded" in site.log, 10, "the new grant")
    tree.make("/zqhidden/three")
    site.wait_for(lambda: len(open_now()) == 3, 10, "a new incident")
    with_alias = open_now()[0]
    assert with_alias.startswith("secrets #")
    assert "zqhidden" not in site.get("/api/v1/incidents", X_Forwarded_User="bob").text

    site.sigterm()
    site.configure(CONFIG)
    site.start()
    named = sorted([*named, f"secrets {tree.make('/zqhidden/four')}"])
    site.wait_for(lambda: open_now() == [with_alias, *named], 10, "the alias to outlast the restart")
    tree.client.delete(f"{tree.root}/zqhidden/three")
    site.wait_for(lambda: open_now() == named, 10, "the new incident to resolve")
    tree.client.delete(f"{tree.root}/zqhidden", recursive=True)
    site.wait_for(lambda: open_now() == [], 10, "all incidents to resolve")
    assert len(site.get("/api/v1/incidents", X_Forwarded_User="ada").json()["incidents"]) == 4


def test_messages_after_a_new_grant_do_not_quote_earlier_names(tree, zkdash):
    def messages():
        return [hit.json()["data"] for hit in hook.hits]

    def was_sent(subject, status):
        sent = [(incident["subject"], incident["status"]) for data in messages() for incident in data["incidents"]]
        return (subject, status) in sent

    with HookSink().serving() as hook:
        config = CONFIG + "[rule:open]\npath = /open/*\nwhen = exists\n"
        config += hook.config(on="znode", group_wait="0s", group_interval="1s")
        site = zkdash(f"prod={tree.address}", config=config).start()
        tree.make("/zqhidden/one")
        site.wait_for(lambda: was_sent("secrets /zqhidden/one", "firing"), 10, "the first message")
        tree.client.delete(f"{tree.root}/zqhidden/one")
        site.wait_for(lambda: was_sent("secrets /zqhidden/one", "resolved"), 10, "the second message")

        site.configure(config + LIMITED)
        site.sighup()
        site.wait_for(lambda: "Configuration reloaded" in site.log, 10, "the new grant")
        tree.make("/open/two")
        site.wait_for(lambda: was_sent("open /open/two", "firing"), 10, "the third message")

        assert (
            "a znode no longer matches the alert condition secrets" in messages()[-1]["incidents"][0]["changed_before"]
        )
        assert "zqhidden" not in json.dumps(messages()[-1])
        (incident,) = site.get("/api/v1/incidents?open=1", X_Forwarded_User="bob").json()["incidents"]
        assert "/open/two" in incident["reason"]
