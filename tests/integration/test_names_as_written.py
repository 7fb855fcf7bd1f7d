"""Denials and masks hold on a real server, however their paths and names are written."""

from __future__ import annotations

from urllib.parse import quote, urlencode

import pytest

pytestmark = [pytest.mark.gate, pytest.mark.zookeeper]
DENIED = ["/tenants/Acme, Inc", "/配置：生产", "/tenants/Acme #2", "/tenants/C # 2", "/北京、上海"]
MASKED = ["/keys/my api key", "/keys/Acme, Inc", "/keys/old # 1"]
CONFIG = """\
[access]
sign_in = proxy
proxy_addresses = 127.0.0.1
[grant:all]
users = ada, bob, eve
role = admin
[grant:guest]
users = guest
paths = /shops/Acme #2
[grant:tenants]
users = bob
role = none
paths = {denied}
[grant:extern]
groups = contractors, #extern, Domain Guests
role = none
[masking]
paths = *api key*
  /keys/Acme, Inc
  /keys/old # 1
""".format(denied="\n  ".join(DENIED))


def test_awkward_names_are_denied_and_masked(tree, zkdash):
    for path in [*DENIED, *MASKED, "/shops/Acme #2", "/shops/Acme"]:
        tree.make(path, b"zqvalue")
    site = zkdash(f"prod={tree.address}", config=CONFIG).start()
    site.wait_for(lambda: "CONNECTED" in site.get("/api/v1/clusters", X_Forwarded_User="ada").text, 10, "a session")

    def can_read(user, path, groups=""):
        urls = [f"/api/v1/clusters/prod/znodes?{urlencode({'path': path})}", f"/clusters/prod/znodes{quote(path)}"]
        answers = [site.get(url, X_Forwarded_User=user, X_Forwarded_Groups=groups) for url in urls]
        return any("zqvalue" in answer.text for answer in answers)

    assert [path for path in DENIED if can_read("ada", path)] == DENIED
    assert [path for path in DENIED if can_read("bob", path)] == []
    assert [path for path in MASKED if can_read("ada", path)] == []
    assert [path for path in ("/shops/Acme #2", "/shops/Acme") if can_read("guest", path)] == ["/shops/Acme #2"]
    groups = ["#extern", "Domain Guests", "staff"]
    assert [group for group in groups if can_read("eve", "/shops/Acme", group)] == ["staff"]

    advice = "replace it with `/tenants/Acme, Inc` or /tenants/Acme, /Inc"
    assert advice in site.log
    assert advice in site.get("/about", X_Forwarded_User="ada").text
    about_for_bob = site.get("/about", X_Forwarded_User="bob").text
    assert "[grant:tenants] paths" in about_for_bob
    assert "Acme" not in about_for_bob
    assert "[grant:tenants]" not in site.get("/about", X_Forwarded_User="guest").text
