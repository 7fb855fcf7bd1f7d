"""Who may try out an edit of a saved section."""

from __future__ import annotations

import contextlib
from types import SimpleNamespace

import pytest
from aiohttp import web

from tests.support.fakes.access import FakeAccess, someone
from zkdash.access.permissions import Role
from zkdash.config.saving import Edit
from zkdash.web.core import ZKDASH, saving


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
