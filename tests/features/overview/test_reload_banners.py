"""The banners about a configuration file that was edited."""

from __future__ import annotations

from dataclasses import replace
from unittest import mock

import pytest

from tests.support.website.site import running_site
from zkdash.access.permissions import OPERATOR_OF_ALL
from zkdash.config.edits import ConfigEdits, Edit
from zkdash.features.overview.board import BOARD
from zkdash.zookeeper.topics import CLUSTERS_CHANGED


@pytest.fixture
async def site(tmp_path):
    async with running_site(tmp_path, "a") as running:
        yield running


@pytest.mark.parametrize(("errors", "has_own_banner"), [("one\ntwo", False), ("two", True)])
async def test_edit_that_corrects_some_errors_has_its_own_banner(site, monkeypatch, errors, has_own_banner):
    site.platform.reload_trouble = site.platform.reload_error = "one\ntwo"
    monkeypatch.setattr(ConfigEdits, "pending", Edit({}, errors))
    frame = site.find(BOARD).frames.frame(replace(OPERATOR_OF_ALL, may_configure=True))
    assert ("banner-edited" in frame.banners) is has_own_banner


async def test_notice_of_an_edit_redraws_the_banners_but_changes_no_clusters(site, monkeypatch):
    frames, publish = site.find(BOARD).frames, mock.Mock(wraps=site.bus.publish)
    before = frames.frame(OPERATOR_OF_ALL)
    monkeypatch.setattr(type(site.bus), "publish", publish)
    site.platform.config_edits._announce()
    assert frames.frame(OPERATOR_OF_ALL) is not before
    assert mock.call(CLUSTERS_CHANGED) not in publish.mock_calls
