"""The account page says a role once, and lists only the exceptions."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.website.signed import by_password, sign_in, user
from tests.support.website.site import running_site
from zkdash.access.permissions import Grant, Permissions, Role
from zkdash.config.access import GrantConfig
from zkdash.features.account.roles import RoleGroup, group_by_role

CLUSTERS = ("kafka-eu", "kafka-us", "prod", "solr", "staging")


def test_role_on_most_clusters_comes_first() -> None:
    grants = {Grant("all", Role.VIEWER), Grant("kafka", Role.ADMIN, clusters=("kafka-*",))}
    assert group_by_role(Permissions(frozenset(grants)), CLUSTERS) == [
        RoleGroup(Role.VIEWER, False, ("prod", "solr", "staging")),
        RoleGroup(Role.ADMIN, False, ("kafka-eu", "kafka-us")),
    ]


def test_role_that_does_not_cover_all_znodes_is_an_exception() -> None:
    grants = {
        Grant("all", Role.VIEWER),
        Grant("secrets", None, clusters=("prod",), paths=("/secrets",)),
        Grant("search", Role.OPERATOR, clusters=("solr",), paths=("/solr",)),
        Grant("hidden", None, clusters=("staging",)),
    }
    assert group_by_role(Permissions(frozenset(grants)), CLUSTERS) == [
        RoleGroup(Role.VIEWER, False, ("kafka-eu", "kafka-us")),
        RoleGroup(Role.VIEWER, True, ("prod",)),
        RoleGroup(Role.OPERATOR, True, ("solr",)),
    ]


@pytest.mark.gate
async def test_page_lists_only_exceptions(tmp_path: Path) -> None:
    access = by_password(tmp_path, user("root"), user("ada"))
    exception = GrantConfig("prod", role="operator", users=("ada",), clusters=("prod",))
    async with running_site(tmp_path, *CLUSTERS, access=replace(access, grants=(*access.grants, exception))) as site:
        await sign_in(site, "root")
        page = await site.text("/account")
        assert page.count("Admin on all 5 clusters") == 1
        assert "Other roles" not in page

        site.client.session.cookie_jar.clear()
        await sign_in(site, "ada")
        page = await site.text("/account")
        assert "Viewer on 4 clusters" in page
        exceptions = page.partition("Other roles")[2].partition("</table>")[0]
        assert "Operator" in exceptions
        assert [name for name in CLUSTERS if name in exceptions] == ["prod"]
