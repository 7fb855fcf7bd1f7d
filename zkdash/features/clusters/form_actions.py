"""Test, add, change and remove a cluster: POST /add-cluster and POST /remove-cluster."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from dataclasses import replace

from aiohttp import web

from zkdash.common.words import as_sentence
from zkdash.config import Config
from zkdash.config.clusters import CLUSTER_PREFIX, ClusterConfig
from zkdash.config.saved import Problems
from zkdash.config.saving import Edit, Refused, section_as_text, stamp_of
from zkdash.ensemble.trial import try_cluster
from zkdash.features.clusters.connection_result import ConnectionResult, connects_alike, describe_test
from zkdash.features.clusters.form_page import Outcome, Step, render_form, require_trusted_user
from zkdash.features.clusters.name_suggestion import suggest_name
from zkdash.web.components.cluster_form import FIELDS, ClusterForm, explain_why_not_saved, to_settings
from zkdash.web.core import ZKDASH
from zkdash.web.core.forms import read_form, read_text_field, redirect
from zkdash.web.core.saving import require_may_save, save, try_out
from zkdash.web.core.urls import url_for, url_for_cluster

MAX_FIELD_LENGTH = 2000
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
    body = await read_form(request, (*FIELDS, "do"))
    step = body["do"]
    if step not in ("", *Step):
        raise web.HTTPBadRequest(text=f"Invalid do. Allowed: {', '.join(Step)}.")
    if step in SAVING_STEPS or body["saved"]:
        require_may_save(request)

    form, problems = _read_fields(body)
    if problems:
        return await render_form(request, form, Outcome(problems), status=400)

    form = _fill_in_name(form, request.app[ZKDASH].config)
    try:
        return await _take_step(request, form, step)
    except Refused as refusal:
        return await render_form(request, form, _describe_refusal(refusal), status=400)


def _read_fields(body: Mapping[str, str]) -> tuple[ClusterForm, Problems]:
    problems: dict[str, str] = {}
    typed = {name: read_text_field(body, name, MAX_FIELD_LENGTH, problems) for name in FIELDS}
    typed["password"] = body["password"]  # with all of its spaces
    if typed["servers"]:
        typed["servers"] = body["servers"].strip().replace("\r\n", "\n")  # its lines may be several settings
    return ClusterForm(**typed), _to_fields(problems)


def _fill_in_name(form: ClusterForm, config: Config) -> ClusterForm:
    """Suggest a name for a new cluster, unless one was typed."""
    if form.saved or form.name not in ("", form.suggested):
        return replace(form, suggested="")

    taken = {section.removeprefix(CLUSTER_PREFIX) for section in config.saved.sections}
    for cluster in config.clusters:
        taken.update((cluster.name, *cluster.former_names))
    name = suggest_name(form.servers, taken)
    return replace(form, name=name, suggested=name)


async def _take_step(request: web.Request, form: ClusterForm, step: str) -> web.Response:
    """Raises Refused."""
    running = request.app[ZKDASH].config
    old_section = CLUSTER_PREFIX + form.saved if form.saved else ""
    if old_section and form.stamp != stamp_of(running, old_section):  # so the stored credentials may be others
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
    if step in SAVING_STEPS and not (result and result.has_failed):
        await save(request, edit)
        return redirect(url_for_cluster(form.name), "cluster-saved" if form.saved else "cluster-added")

    shows_lines = step in ("", Step.COPY) or bool(explain_why_not_saved(request))
    lines = section_as_text(edit.section, trial.config.saved.sections[edit.section]) if shows_lines else ""
    outcome = Outcome(result=result, config_lines=lines)
    return await render_form(request, form, outcome, status=400 if step in SAVING_STEPS else 200)


async def _test_connection(cluster: ClusterConfig) -> ConnectionResult:
    async with CONNECTION_TEST_SLOTS:
        return describe_test(cluster, await try_cluster(cluster))


def _describe_refusal(refusal: Refused) -> Outcome:
    problems = _to_fields(refusal.problems)
    if not refusal.is_warning:
        return Outcome(problems)
    return Outcome(
        warnings=tuple(f"{LABEL_BY_FIELD[name]}: {text}" if name else text for name, text in problems.items())
    )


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
