"""Who may try out an edit of a saved section, and what the audit log says of it."""

from __future__ import annotations

import contextlib
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from aiohttp import web

from tests.support.fakes.access import FakeAccess, someone
from zkdash.access.permissions import Role
from zkdash.config import load
from zkdash.config.saving import Edit, try_edit
from zkdash.features.clusters import form_page
from zkdash.web.core import ZKDASH, saving, visibility


@pytest.mark.parametrize(
    ("role", "old_section", "is_allowed"),
    [(Role.ADMIN, "", True), (Role.ADMIN, "alert:a", False), (Role.OPERATOR, "", False)],
)
async def test_while_saving_is_off_only_an_admin_may_try_and_only_a_new_section(
    monkeypatch, role, old_section, is_allowed
):
    monkeypatch.setattr(saving, "require_person", lambda _request: someone(role))
    monkeypatch.setattr(saving, "try_edit", lambda _config, _edit: "tried")
    request = SimpleNamespace(app={ZKDASH: SimpleNamespace(access=FakeAccess(), config=None)})

    with contextlib.nullcontext() if is_allowed else pytest.raises(web.HTTPForbidden):
        assert await saving.try_out(request, Edit("alert:a", {}, old_section)) == "tried"


@pytest.fixture
def config(tmp_path):
    return load([], {"STATE_DIRECTORY": str(tmp_path)})


@pytest.mark.parametrize("role", [Role.ADMIN, Role.OPERATOR])
def test_pages_only_offer_the_forms_to_those_who_may_use_them(monkeypatch, config, role):
    monkeypatch.setattr(visibility, "current_person", lambda _request: someone(role))
    monkeypatch.setattr(visibility, "get_permissions", lambda _request: someone(role).permissions)
    request = SimpleNamespace(app={ZKDASH: SimpleNamespace(access=FakeAccess(), config=config)})

    assert visibility.get_permissions_key(request).may_configure is (role is Role.ADMIN)


@pytest.mark.parametrize(("via", "is_allowed"), [("session", True), ("none", False)])
def test_on_a_public_address_only_a_signed_in_admin_may_test_a_connection(monkeypatch, config, via, is_allowed):
    monkeypatch.setattr(form_page, "require_person", lambda _request: replace(someone(Role.ADMIN), via=via))
    public = replace(config, web=replace(config.web, listen=(("192.0.2.1", 2180),)))

    with contextlib.nullcontext() if is_allowed else pytest.raises(web.HTTPForbidden):
        form_page.require_trusted_user(SimpleNamespace(app={ZKDASH: SimpleNamespace(config=public)}))


async def test_audit_log_only_names_the_options_that_have_changed(monkeypatch, config):
    write = AsyncMock()
    monkeypatch.setattr(saving, "write_audit_entry", write)
    before = try_edit(config, Edit("zookeeper:a", {"servers": "zk1", "label": "A"})).config
    after = try_edit(config, Edit("zookeeper:a", {"servers": "zk1", "tags": "env=prod"})).config

    await saving._audit(None, Edit("zookeeper:a", {}, "zookeeper:a"), before, after)

    write.assert_awaited_once_with(None, "config-change", "zookeeper:a", options="tags, label")
