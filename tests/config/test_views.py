"""[view:NAME]: its secret, and what an included file may do with it."""

from __future__ import annotations

import pytest

from tests.support.builders.config import Configured
from zkdash.cli.check import describe
from zkdash.config import reload_named_files

SECRET = "5f0c8e7b19d24a63b7e1c90a4d86f3527ac1e04b9d3862f7"
ROTATED = "Qm7xT2c9Lr0vZ8bK4nW1yH6sD3fJ5gA_pE-uXiOtN2k"
VIEW = """
[general]
include = conf.d/*.conf
[zookeeper]
servers = zk1
[zookeeper:shop]
tags = env=prod
[zookeeper:demo]
[view:support]
clusters = env=prod
secret_file = secret
paths = /brokers, /services
contact = "#oncall"
"""


@pytest.fixture
def configured(tmp_path):
    configured = Configured(tmp_path)
    configured.file(f"{SECRET}\n", "secret")
    return configured


def test_check_lists_what_a_view_selects_but_not_its_secret(configured):
    configured.file("[zookeeper:new]\ntags = env=prod", "conf.d/team.conf")
    config = configured(VIEW)

    (view,) = config.sharing.views
    assert (view.title, view.paths, view.contact) == ("support", ("/brokers", "/services"), "#oncall")
    assert "[view:support] selects shop\n" in describe(config)
    of_all = configured(VIEW.replace("clusters = env=prod", "clusters = *"))
    assert "[view:support] selects shop, demo, new\n" in describe(of_all)
    assert any("this leaves out new" in warning for warning in config.warnings)
    assert SECRET not in repr(config) + describe(config)


@pytest.mark.parametrize(
    "secret",
    [
        SECRET[:31],
        f"{SECRET}/a",
        "z" * 40,
        "changeme" * 5,
        "0123456789abcdef" * 4,
        "abcdefghijklmnopqrstuvwxyz0123456789",
        "this-is-the-secret-of-the-support-view-2026",
        "REPLACE_THIS_WITH_A_RANDOM_SECRET_VALUE",
    ],
)
def test_weak_secret_is_refused(configured, secret):
    configured.file(secret, "secret")
    error = configured.error(VIEW)

    assert "openssl rand -hex 32" in error
    assert secret not in error


def test_view_needs_clusters_and_a_secret_of_its_own(configured):
    assert "set clusters" in configured.error(f"{VIEW}[view:other]\nsecret = {ROTATED}")
    assert "set secret_file" in configured.error(f"{VIEW}[view:other]\nclusters = *")
    assert "same secret as [view:support]" in configured.error(f"{VIEW}[view:other]\nclusters = *\nsecret = {SECRET}")


def test_rotated_file_applies_unless_its_secret_is_weak(configured, tmp_path):
    config = reload_named_files(configured(VIEW), {tmp_path / "secret": f"{ROTATED}\n"})
    assert config.sharing.views[0].secret == ROTATED

    config = reload_named_files(config, {tmp_path / "secret": "sesame\n"})
    assert config.sharing.views[0].secret == ROTATED
    assert "secret_file" in config.origin.ignored_changes[0]


@pytest.mark.parametrize(
    "included",
    ["[view:support]\nclusters = *", "[view:support]\npaths = /", f"[view:mine]\nsecret = {ROTATED}\nclusters = *"],
)
def test_included_file_neither_declares_nor_changes_a_view(configured, included):
    configured.file(included, "conf.d/team.conf")

    error = configured.error(VIEW)
    assert "conf.d/team.conf:2" in error
    assert ROTATED not in error
    assert configured.errors(f"{VIEW}[access]\ntrust_included_tags = yes") == []
