"""Add, test, edit and remove a saved receiver: /alerts/receivers/new and /alerts/routes/{route}/edit."""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import replace

from aiohttp import web

from zkdash.config.alerts import ALERT_PREFIX, AlertConfig
from zkdash.config.saving import Edit, Refused
from zkdash.features.alerts.receiver_form import FIELDS, ReceiverForm, recognise
from zkdash.features.alerts.receiver_scope import ScopeAdvice, build_scope_advice
from zkdash.features.alerts.receiver_tests import UNSAVED_TESTS, ReceiverTest, run_test
from zkdash.features.alerts.receivers import Sources
from zkdash.features.alerts.routes import require_route
from zkdash.features.alerts.tabs import read_tabs
from zkdash.store.errors import StoreUnavailable
from zkdash.web.core import ZKDASH, forms
from zkdash.web.core.audit import write_audit_entry
from zkdash.web.core.permissions import require_person
from zkdash.web.core.rendering import render
from zkdash.web.core.saving import SAVE_ACTIONS, require_may_save, save, try_out
from zkdash.web.core.urls import url_for, url_for_route
from zkdash.web.core.visibility import get_permissions_key, visible_to


async def show_form(request: web.Request) -> web.Response:
    """GET. Those who may not save get the receiver's page, or the list, which says how to add one."""
    config = request.app[ZKDASH].config
    name = request.match_info.get("route")
    if not get_permissions_key(request).may_save:
        raise web.HTTPSeeOther(url_for_route(require_route(request).name) if name else url_for("/alerts/receivers"))
    if name is None:
        return await _render(request, ReceiverForm.for_new(config))
    if ALERT_PREFIX + name not in config.saved.sections:
        raise web.HTTPNotFound(
            text="No saved receiver has this name. One from a configuration file can only be changed there."
        )
    return await _render(request, await _recognise_url(request, ReceiverForm.for_saved(config, name)))


async def submit_form(request: web.Request) -> web.Response:
    """POST (see FIELDS). `action` or `add_path` is the button that was pressed; "check" only updates the hints."""
    if "route" in request.match_info and not get_permissions_key(request).may_save:
        require_route(request)  # a hidden one looks like a missing one
    require_may_save(request)
    config = request.app[ZKDASH].config
    typed = await forms.read_form(request, FIELDS, forms.MAX_FIELDS + len(config.clusters))
    form = await _recognise_url(request, ReceiverForm(config, typed, request.match_info.get("route", "")))
    if typed["add_path"]:
        return await _render(request, form.with_added_path())

    try:
        return await _act(request, form, typed["action"])
    except Refused as refusal:
        form = replace(form, problems=refusal.problems, has_only_warnings=refusal.is_warning)
        return await _render(request, form, status=400)


async def _act(request: web.Request, form: ReceiverForm, action: str) -> web.Response:
    """Raises Refused."""
    match action:
        case "check":
            return await _render(request, form)
        case "replace":
            return await _render(request, replace(form, recognition=None, problems={}))
        case "copy":
            return await _render(request, form, lines=form.to_text())
        case "test":
            route = await _try_route(request, form.to_edit())
            # It counts even if the browser leaves, as it does after a quick click on Save receiver.
            return await _render(request, form, test=await asyncio.shield(_send_test(request, form, route)))
        case _ if action in SAVE_ACTIONS:
            await save(request, form.to_edit(), action=action)
            await request.app[ZKDASH].alerts.wait_for_routes()
            await _record_earlier_test(request, form)
            return forms.redirect(url_for("/alerts/receivers"), "receiver-saved")
        case "remove" if form.old_name:
            await save(request, replace(form.to_removal(), despite_warnings=True))  # the form has asked
            return forms.redirect(url_for("/alerts/receivers"), "receiver-removed")
    raise forms.InvalidFields({"action": "Unknown action. Use one of the form's buttons."})


async def _recognise_url(request: web.Request, form: ReceiverForm) -> ReceiverForm:
    """Try the URL alone, so that a mistake in another field doesn't hide what it is."""
    if not form.url_to_check:
        return form
    try:
        route = await _try_route(request, Edit(ALERT_PREFIX + form.suggested_name, {"url": form.url_to_check}))
    except Refused as refusal:
        return replace(form, problems={**form.problems, **refusal.problems})
    return replace(form, recognition=await asyncio.to_thread(recognise, route))


async def _try_route(request: web.Request, edit: Edit) -> AlertConfig:
    """Raises Refused."""
    trial = await try_out(request, edit)
    return next(route for route in trial.config.alerts if ALERT_PREFIX + route.name == edit.section)


async def _advise_on_scope(request: web.Request, form: ReceiverForm) -> ScopeAdvice | None:
    try:
        draft = form.to_draft()
        config = (await try_out(request, draft)).config
    except Refused:
        return None
    route = next(route for route in config.alerts if ALERT_PREFIX + route.name == draft.section)
    return await build_scope_advice(visible_to(request), config, route, is_for_team=form.is_for_team)


async def _send_test(request: web.Request, form: ReceiverForm, route: AlertConfig) -> ReceiverTest:
    by = forms.determine_actor(request, require_person(request), {}, {})
    await write_audit_entry(request, "route-test", f"route {route.name} (unsaved)", by=by)
    dashboard = request.app[ZKDASH]
    test = await run_test(route, by, dashboard.config)
    request.app[UNSAVED_TESTS].note(test)

    for saved in dashboard.config.alerts:  # it's being edited, or has been saved in the meantime
        if saved.name in (form.old_name, form.name) and saved.settings == route.settings:
            await dashboard.alerts.wait_for_routes()
            await _record_test(request, saved)
    return test


async def _record_earlier_test(request: web.Request, form: ReceiverForm) -> None:
    """A receiver that was in use before may have failed since its test."""
    settings_before = [route.settings for route in form.config.alerts if route.name == form.old_name]
    for saved in request.app[ZKDASH].config.alerts:
        if saved.name == form.name and saved.settings not in settings_before:
            await _record_test(request, saved)


async def _record_test(request: web.Request, saved: AlertConfig) -> None:
    if test := request.app[UNSAVED_TESTS].take(saved):
        with contextlib.suppress(StoreUnavailable):  # it only counts as untested
            await request.app[ZKDASH].alerts.actions.record_attempted_test(test.delivery, test.to_attempt())


async def _render(
    request: web.Request,
    form: ReceiverForm,
    *,
    status: int = 200,
    test: ReceiverTest | None = None,
    lines: str = "",
) -> web.Response:
    return render(
        request,
        "alerts/receiver_edit.html",
        status=status,
        tabs=await read_tabs(visible_to(request)),
        form=form,
        advice=await _advise_on_scope(request, form),
        sources=Sources(form.config),
        test=test,
        lines=lines,
    )
