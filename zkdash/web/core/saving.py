"""Check, save and audit what the forms for clusters, receivers and rules send."""

from __future__ import annotations

import asyncio
from dataclasses import replace

from aiohttp import web

from zkdash.common.words import capitalise
from zkdash.config import Config
from zkdash.config.rules import RULES_SECTION
from zkdash.config.saving import Edit, Trial, save_edit, try_edit
from zkdash.web.core import ZKDASH
from zkdash.web.core.audit import write_audit_entry
from zkdash.web.core.permissions import require_person
from zkdash.web.core.visibility import get_permissions_key

SAVE_ACTIONS = ("", "save", "save-anyway")


def require_may_save(request: web.Request) -> None:
    """Raise 403, with the reason, unless the sender may save clusters, receivers and rules."""
    if refusal := request.app[ZKDASH].access.explain_why_not_save(require_person(request), request):
        raise web.HTTPForbidden(text=refusal)


def may_change_rules(request: web.Request) -> bool:
    return get_permissions_key(request).may_save and not request.app[ZKDASH].config.saved.rule_off_reason


def require_may_change_rules(request: web.Request) -> None:
    """Raise 403, with the reason."""
    require_may_save(request)
    if reason := request.app[ZKDASH].config.saved.rule_off_reason:
        raise web.HTTPForbidden(text=reason)


async def try_out(request: web.Request, *edits: Edit) -> Trial:
    """Return what edits would result in. Raises Refused.

    Whoever may test a connection may try a new section. Only those who may save get one with its stored secrets.
    """
    dashboard = request.app[ZKDASH]
    if any(edit.old_section for edit in edits) or not dashboard.access.may_add_clusters(require_person(request)):
        require_may_save(request)
    return await asyncio.to_thread(try_edit, dashboard.config, *edits)


async def save(request: web.Request, *edits: Edit, action: str = "save") -> None:
    """Save, apply and audit edits, all or none. `action` is the button that was pressed. Raises Refused."""
    require_may_save(request)
    if action == "save-anyway":
        edits = tuple(replace(edit, despite_warnings=True) for edit in edits)
    change_config = request.app[ZKDASH].change_config
    if change_config is None:
        raise web.HTTPServiceUnavailable(text="zkdash is still starting. Try again in a moment.")

    async def write_and_audit(running: Config) -> Config:
        config = await asyncio.to_thread(save_edit, running, *edits)
        for edit in edits:
            await _audit(request, edit, running, config)
        return config

    await asyncio.shield(change_config(write_and_audit))  # a browser that goes away must not leave it half done


def to_sentence(*problems: str, selector: str = "") -> str:
    return f"{capitalise('; '.join(problems), selector).removesuffix('.')}."


async def _audit(request: web.Request, edit: Edit, before: Config, after: Config) -> None:
    """Record the names of the changed options, but no value other than a rule's limits."""
    if edit.settings is None:
        await write_audit_entry(request, "config-remove", edit.section)
        return

    old = before.saved.sections.get(edit.old_section, {})
    new = after.saved.sections[edit.section]
    options = [key for key in {**new, **old} if new.get(key) != old.get(key)]
    details = dict(new) if edit.section.startswith(f"{RULES_SECTION}:") else {"options": ", ".join(options)}
    if edit.old_section not in ("", edit.section):
        details["formerly"] = edit.old_section
    await write_audit_entry(request, "config-change" if edit.old_section else "config-add", edit.section, **details)
