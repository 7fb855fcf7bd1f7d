"""Grants in [grant:NAME] sections."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.builders.config import Configured
from tests.support.website.signed import user
from zkdash.config.access import GrantConfig, write_users


@pytest.fixture
def configured(tmp_path: Path) -> Configured:
    return Configured(tmp_path)


def test_grant_has_people_role_clusters_and_paths(configured: Configured) -> None:
    text = """\
    [grant:ops]
    users = ada, b*
    groups = ops
    role = operator
    clusters = prod-*
    paths = /apps/
      /with a space
    unmask = yes
    """
    assert configured(text).access.grants == (
        GrantConfig(
            "ops",
            role="operator",
            users=("ada", "b*"),
            groups=("ops",),
            clusters=("prod-*",),
            paths=("/apps", "/with a space"),
            unmask=True,
        ),
    )


def test_grant_defaults_to_the_least_permissions(configured: Configured) -> None:
    assert configured("[grant:all]\nusers = *\n").access.grants == (GrantConfig("all", users=("*",)),)


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("role = viewer", "set users, groups, or both; * means all signed-in users"),
        ("users = *\nrole = root", "write viewer, operator, admin, or none to deny"),
        ("users = *\nrole = none\nunmask = yes", "a grant that denies access can't unmask secrets"),
        ("users = *\npaths = a/../b", "can't contain . or .."),
        ("users = *\npaths =", "write at least one path, such as /"),
        ("users = *\npaths = /secrets/*", "write a path without * and ?: it includes everything below it"),
        ("users = *\nunmask = perhaps", "write yes or no"),
        ("users = *\nrolle = viewer", "role"),
    ],
)
def test_invalid_grant_options_are_reported(configured: Configured, text: str, said: str) -> None:
    assert said in configured.error(f"[grant:one]\n{text}\n")


@pytest.mark.parametrize("paths", ["/secrets, /keys", "/secrets /keys", "/secrets; keys", "/secrets\n  /keys  # all"])
def test_denial_covers_every_listed_path(configured: Configured, paths: str) -> None:
    text = f"[grant:one]\ngroups = 'ZK Admins', ops\nrole = none\npaths = {paths}\n"
    (grant,) = configured(text).access.grants
    assert (grant.paths[-2:], grant.groups) == (("/secrets", "/keys"), ("ZK Admins", "ops"))


def test_invalid_grant_name_is_reported(configured: Configured) -> None:
    assert "a name has 1 to 100 letters" in configured.error("[grant:no name]\nusers = *\n")


@pytest.mark.parametrize(
    ("text", "warning"),
    [
        ("users = *\nclusters = prod-*, prdo-2", "prdo-2 matches no cluster: did you mean prod-1?"),
        ("users = *\nclusters = test", "test matches no cluster: there are prod-1"),
        ("users = BOBB", "bobb matches no user: did you mean bob?"),
        ("groups = op", "op matches no group: did you mean ops?"),
        ("users = *\nclusters = prod-1", ""),
        ("users = B*\ngroups = OPS\nclusters = prod-?", ""),
    ],
)
@pytest.mark.parametrize("role", ["viewer", "none"])
def test_grant_for_an_unknown_name_causes_a_warning(configured: Configured, text: str, warning: str, role: str) -> None:
    write_users(configured.folder / "users", [user("bob", "ops")])
    access = "[access]\nsign_in = basic\nusers_file = users\n"
    found = configured(f"{access}[grant:one]\nrole = {role}\n{text}\n", clusters=("prod-1=zk1",)).warnings
    assert [line.partition("[grant:one] ")[2].partition(": ")[2] for line in found] == ([warning] if warning else [])


def test_grants_cause_a_warning_if_nobody_signs_in(configured: Configured) -> None:
    (line,) = configured("[grant:one]\nusers = *\nrole = none\n").warnings
    assert "[grant:one]: this grant applies to nobody, because nobody signs in" in line


def test_grant_for_groups_without_a_groups_claim_is_warned_of(configured: Configured) -> None:
    text = """\
    [zookeeper:prod]
    servers = localhost:2181
    [access]
    sign_in = oidc
    issuer = https://sso.example
    client_id = zkdash
    groups_claim =
    [grant:ops]
    groups = ops
    """
    assert "set [access] groups_claim" in str(configured(text).warnings)


@pytest.mark.parametrize(
    ("written", "granted"),
    [
        ("CN=zk,CN=Users,DC=corp,DC=example", ("CN=zk",)),
        ("CN=ZK Users, OU=Groups, DC=example", ("CN=ZK Users",)),
        ("ops cn=a,o=example, cn=b,ou=groups,o=example, 'ZK Admins'", ("ops", "cn=a", "cn=b", "ZK Admins")),
    ],
)
def test_unquoted_ldap_name_does_not_admit_the_whole_directory(
    configured: Configured, written: str, granted: tuple[str, ...]
) -> None:
    config = configured(f"[grant:one]\ngroups = {written}\n")
    assert config.access.grants[0].groups == granted
    assert any("without the parts of an LDAP name" in warning for warning in config.warnings)


@pytest.mark.parametrize(
    ("written", "granted"),
    [("OU=Ops", ("OU=Ops",)), ("CN=a, CN=b", ("CN=a", "CN=b")), ("`CN=a,DC=example`", ("CN=a,DC=example",))],
)
def test_quoted_ldap_names_and_single_parts_stay_as_written(
    configured: Configured, written: str, granted: tuple[str, ...]
) -> None:
    assert configured(f"[grant:one]\ngroups = {written}\n").access.grants[0].groups == granted
