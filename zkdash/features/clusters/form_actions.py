"""Test, add, change and remove a cluster: POST /add-cluster and POST /remove-cluster."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import asdict, replace

from aiohttp import web

from zkdash.common.words import as_sentence, describe_excess
from zkdash.config import Config
from zkdash.config.clusters import CLUSTER_PREFIX, ClusterConfig
from zkdash.config.connection_strings import ConnectionString, find_servers
from zkdash.config.pasted_servers import read_pasted_servers
from zkdash.config.saved import Problems
from zkdash.config.saving import MAX_VALUE_LENGTH, Edit, Refused, is_unchanged, section_as_text
from zkdash.config.values import WRITE_SERVERS, NoServerList
from zkdash.ensemble.trial import try_cluster
from zkdash.features.clusters.connection_result import ConnectionResult, connects_alike, describe_test
from zkdash.features.clusters.form_page import Outcome, Step, render_form, require_trusted_user
from zkdash.features.clusters.name_suggestion import suggest_name
from zkdash.web.components.cluster_form import FIELDS, ClusterForm, explain_why_not_saved, to_settings
from zkdash.web.core import ZKDASH
from zkdash.web.core.forms import read_form, redirect
from zkdash.web.core.saving import require_may_save, save, try_out
from zkdash.web.core.urls import url_for, url_for_cluster
from zkdash.web.core.visibility import visible_to

MAX_START_WAIT_S = 10.0
CONNECTION_TEST_SLOTS = asyncio.Semaphore(2)
"""Limits concurrent tests, because each one probes arbitrary servers that a user has entered."""
SAVING_STEPS = (Step.SAVE, Step.SAVE_UNTESTED, Step.SAVE_DESPITE_WARNINGS)
LABEL_BY_FIELD = {
    "servers": "Connection string",
    "name": "Name",
    "user": "User",
    "password": "Password",
    "label": "Label",
    "tags": "Tags",
    "admin": "AdminServer",
    "record": "Record changes",
    "former_name": "Former names",
}
FIELD_BY_OPTION = {"auth": "password", "sasl": "password", "path": "servers"}


async def submit_form(request: web.Request) -> web.Response:
    """POST /add-cluster"""
    require_trusted_user(request)
    body = await read_form(request, (*FIELDS, "do"), unstripped=("password",))
    step = body["do"]
    if step not in ("", *Step):
        raise web.HTTPBadRequest(text=f"Invalid do. Allowed: {', '.join(Step)}.")
    if step in SAVING_STEPS or body["saved"]:
        require_may_save(request)

    form = ClusterForm(**{name: body[name] for name in FIELDS})
    try:
        form = _clean_fields(form)
        form = _fill_in_name(form, _read_connection(form), request.app[ZKDASH].config)
        return await _take_step(request, form, step)
    except Refused as refusal:
        return await render_form(request, form, _describe_refusal(refusal), status=400)
    except NoServerList:
        outcome = Outcome(_to_fields({"servers": WRITE_SERVERS}), found_servers=find_servers(form.servers))
        return await render_form(request, form, outcome, status=400)


def _clean_fields(form: ClusterForm) -> ClusterForm:
    """Raises Refused."""
    typed = asdict(form)
    if too_long := {name: text for name, text in typed.items() if len(text) > MAX_VALUE_LENGTH}:
        raise Refused({name: describe_excess(len(text), MAX_VALUE_LENGTH) for name, text in too_long.items()})
    on_one_line = {name: " ".join(text.split()) for name, text in typed.items()}
    return ClusterForm(**on_one_line | {"servers": form.servers.replace("\r\n", "\n"), "password": form.password})


def _read_connection(form: ClusterForm) -> ConnectionString:
    """Raises NoServerList and Refused."""
    if not form.servers:
        raise Refused({"servers": "enter a connection string, such as zk1:2181,zk2:2181,zk3:2181"})
    try:
        return read_pasted_servers(form.servers)
    except NoServerList:
        raise
    except ValueError as error:
        raise Refused({"servers": str(error)}) from None


def _fill_in_name(form: ClusterForm, connection: ConnectionString, config: Config) -> ClusterForm:
    """Suggest a name for a new cluster, unless one was typed."""
    if form.saved or form.name not in ("", form.suggested):
        return replace(form, suggested="")

    taken = {section.removeprefix(CLUSTER_PREFIX) for section in config.saved.sections}
    for cluster in config.clusters:
        taken.update((cluster.name, *cluster.former_names))
    name = suggest_name(connection, taken)
    return replace(form, name=name, suggested=name)


async def _take_step(request: web.Request, form: ClusterForm, step: str) -> web.Response:
    """Raises Refused."""
    running = request.app[ZKDASH].config
    old_section = CLUSTER_PREFIX + form.saved if form.saved else ""
    if old_section and not is_unchanged(running, old_section, form.stamp):  # so the stored credentials may be others
        raise Refused({"": "this cluster was changed or removed after you opened this form. Open its settings again"})

    edit = Edit(
        section=CLUSTER_PREFIX + form.name,
        settings=to_settings(form, running.saved.sections.get(old_section, {})),
        old_section=old_section,
        stamp=form.stamp,
        despite_warnings=step == Step.SAVE_DESPITE_WARNINGS,
    )
    trial = await try_out(request, edit)
    cluster = next(each for each in trial.config.clusters if each.section == edit.section)

    is_connection_new = not any(each.name == form.saved and connects_alike(each, cluster) for each in running.clusters)
    needs_test = step in ("", Step.TEST) or (step == Step.SAVE and is_connection_new)
    result = await _test_connection(cluster) if needs_test else None
    needs_confirmation = (result and result.has_failed) or (trial.warnings and not edit.despite_warnings)
    if step in SAVING_STEPS and not needs_confirmation:
        await save(request, edit)
        page_url = url_for_cluster(form.name) if await _wait_until_monitored(request, form.name) else url_for("/")
        return redirect(page_url, "cluster-saved" if form.saved else "cluster-added")

    shows_lines = step in ("", Step.COPY) or bool(explain_why_not_saved(request))
    lines = section_as_text(edit.section, trial.config.saved.sections[edit.section]) if shows_lines else ""
    outcome = Outcome(warnings=_label_warnings(trial.warnings), result=result, config_lines=lines)
    return await render_form(request, form, outcome, status=400 if step in SAVING_STEPS else 200)


async def _wait_until_monitored(request: web.Request, name: str) -> bool:
    """Under a removed cluster's name, that begins when the old history has moved. Until then, a banner says so."""
    with suppress(TimeoutError):
        async with asyncio.timeout(MAX_START_WAIT_S):
            while visible_to(request).clusters.get(name) is None:  # noqa: ASYNC110 - it's rare, and brief
                await asyncio.sleep(0.05)
            return True
    return False


async def _test_connection(cluster: ClusterConfig) -> ConnectionResult:
    async with CONNECTION_TEST_SLOTS:
        return describe_test(cluster, await try_cluster(cluster))


def _describe_refusal(refusal: Refused) -> Outcome:
    if refusal.is_warning:
        return Outcome(warnings=_label_warnings(refusal.problems))
    return Outcome(_to_fields(refusal.problems))


def _label_warnings(warnings: Problems) -> tuple[str, ...]:
    return tuple(f"{LABEL_BY_FIELD[name]}: {text}" if name else text for name, text in _to_fields(warnings).items())


def _to_fields(problems: Problems) -> Problems:
    """Return each problem as a sentence at the field that has it, or for the whole form."""
    sentences = {}
    for option, message in problems.items():
        name = FIELD_BY_OPTION.get(option, option)
        sentences[name if name in LABEL_BY_FIELD else ""] = _to_sentence(message)
    return sentences


def _to_sentence(message: str) -> str:
    return as_sentence(message) + ("" if message.endswith(".") else ".")


async def remove_cluster(request: web.Request) -> web.Response:
    """POST /remove-cluster"""
    require_may_save(request)
    body = await read_form(request, ("saved", "stamp"))
    section = CLUSTER_PREFIX + body["saved"]
    try:
        await save(request, Edit(section, None, old_section=section, stamp=body["stamp"], despite_warnings=True))
    except Refused as refusal:
        reasons = " ".join(map(_to_sentence, refusal.problems.values()))
        raise web.HTTPConflict(text=f"The cluster wasn't removed. {reasons}") from None
    return redirect(url_for("/"), "cluster-removed")
