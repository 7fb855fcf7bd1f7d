"""Add, test, edit and delete a saved znode rule: /alerts/znode-rule, and POST /alerts/saved-rules/remove."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import ClassVar

from aiohttp import web

from zkdash.apps.rule_preview import RulePreview, evaluate_now, suggest_rule_name
from zkdash.config import Config
from zkdash.config.grammar import write_item
from zkdash.config.rules import ZNODE_RULE, ZNODE_RULE_PREFIX, ZnodeRuleConfig
from zkdash.config.saved import RULE_PREFIXES
from zkdash.config.saving import Edit, Refused, stamp_of
from zkdash.features.alerts.cluster_picker import PICKER_FIELDS, Picker, apply_choice, build_picker
from zkdash.features.alerts.rule_limits import format_seconds
from zkdash.features.alerts.rule_list import RuleList, RuleRow
from zkdash.features.alerts.rule_page import render_rules
from zkdash.web.components.open_alerts import list_open_alerts
from zkdash.web.core import ZKDASH, forms, saving
from zkdash.web.core.query import Query
from zkdash.web.core.urls import url_for
from zkdash.web.core.visibility import visible_to
from zkdash.zookeeper import ClusterUnavailable

_FIELDS = ("saved", "stamp", "name", "path", "kind", "value", "for", "severity", "clusters", *PICKER_FIELDS, "action")
_MAX_TESTED_CLUSTERS = 5
_CONDITIONS = {
    "missing": ("Missing", "missing"),
    "exists": ("Exists", "exists"),
    "changed": ("Changed", "changed"),
    "scarce": ("Fewer znodes than", "znodes < {}"),
    "fewer": ("Fewer children than", "children < {}"),
    "more": ("More children than", "children > {}"),
    "older": ("Unchanged for", "age > {}"),
    "matches": ("Data matches", "data matches {}"),
}
"""The words in the form, and how a file says it."""
_VALUE_ADVICE = {
    "older": "enter a duration, such as 10 min or 2 h",
    "matches": "enter an RE2 expression, such as ERROR|FATAL",
    "scarce": "enter a whole number above 0, without separators",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class ZnodeRuleEditor:
    template: ClassVar[str] = "alerts/_znode_rule_editor.html"
    conditions: ClassVar[Mapping[str, tuple[str, str]]] = _CONDITIONS

    typed: Mapping[str, str]
    picker: Picker
    row_id: str
    """Empty for a new rule."""
    problems: Mapping[str, str] = field(default_factory=dict)
    has_only_warnings: bool = False
    is_firing: bool = False
    row: RuleRow | None = None
    """The rule as it would be after saving."""
    tests: Mapping[str, RulePreview | None] = field(default_factory=dict)
    """By cluster; None if that isn't connected."""


async def show_form(request: web.Request) -> web.Response:
    """GET /alerts/znode-rule?name=, or for a new rule ?cluster=&path=. Those who may not save get the list."""
    if not saving.may_change_rules(request):
        raise web.HTTPSeeOther(url_for("/alerts/rules"))
    config, query = request.app[ZKDASH].config, Query(request, ("name", "cluster", "path"))
    typed = dict.fromkeys(_FIELDS, "")
    if name := query.text("name"):
        typed |= _read_saved(config, name)
    else:
        only_cluster = config.clusters[0].name if len(config.clusters) == 1 else ""
        typed |= {"path": query.text("path"), "clusters": query.text("cluster") or only_cluster}
        typed |= {"name": _suggest_free_name(config, typed["path"]), "kind": "missing", "for": "1 min"}
        typed |= {"severity": "critical"}
    editor = await _try_out(request, typed)
    return await render_rules(request, replace(editor, problems={}))


def _read_saved(config: Config, name: str) -> dict[str, str]:
    section = ZNODE_RULE_PREFIX + name
    rule = next((rule for rule in config.znode_rules if rule.name == name), None)
    if rule is None or section not in config.saved.sections or section in config.saved.problems:
        raise web.HTTPNotFound(text="No saved rule has this name. One from a file can only be changed there.")

    condition = rule.condition
    values_by_kind = dict.fromkeys(("scarce", "fewer", "more"), f"{condition.limit:.0f}")
    value = format_seconds(condition.limit) if condition.kind == "older" else values_by_kind.get(condition.kind)
    return {
        "saved": name,
        "stamp": stamp_of(config, section),
        "name": name,
        "path": rule.path,
        "kind": condition.kind,
        "value": value or condition.expression,
        "for": format_seconds(rule.for_s) if rule.for_s else "",
        "severity": rule.severity,
        "clusters": config.saved.sections[section].get("clusters", "*"),
    }


def _suggest_free_name(config: Config, path: str) -> str:
    taken, name = {rule.name for rule in config.znode_rules}, suggest_rule_name(path)
    candidates = (name, *(f"{name}-{number}" for number in range(2, len(taken) + 2)))
    return next(each for each in candidates if each not in taken) if path else ""


async def submit_form(request: web.Request) -> web.Response:
    """POST (see _FIELDS). `action` is save or save-anyway; any other tests the rule."""
    saving.require_may_change_rules(request)
    max_fields = forms.MAX_FIELDS + len(request.app[ZKDASH].config.clusters)
    typed = apply_choice(await forms.read_form(request, _FIELDS, max_fields, unstripped=("path",)))
    if typed["action"] not in saving.SAVE_ACTIONS:
        return await render_rules(request, await _try_out(request, typed))

    try:
        await saving.save(request, _to_edit(typed), action=typed["action"])
    except Refused as refusal:
        return await render_rules(request, _build_editor(request, typed, refusal), status=400)
    return forms.redirect(url_for(f"/alerts/rules#line-{ZNODE_RULE}-{typed['name']}"), "rule-saved")


def _to_edit(typed: Mapping[str, str]) -> Edit:
    """Raises Refused."""
    missing = {"name": "enter a name", "path": "enter the path of a znode", "clusters": "choose a cluster"}
    if problems := {name: text for name, text in missing.items() if not typed[name]}:
        raise Refused(problems)
    if typed["kind"] not in _CONDITIONS:
        raise Refused({"when": "choose a condition"})

    value = typed["value"].replace(" ", "") if typed["kind"] == "older" else typed["value"]
    settings = {
        "path": write_item(typed["path"].lstrip()).replace("$$", "$"),  # a form has no variables
        "when": _CONDITIONS[typed["kind"]][1].format(value),
        **{key: typed[key] for key in ("clusters", "severity", "for")},
    }
    old_section = ZNODE_RULE_PREFIX + typed["saved"] if typed["saved"] else ""
    return Edit(ZNODE_RULE_PREFIX + typed["name"], settings, old_section, typed["stamp"])


def _build_editor(request: web.Request, typed: Mapping[str, str], refusal: Refused | None = None) -> ZnodeRuleEditor:
    problems = dict(refusal.problems) if refusal else {}
    if refusal and not refusal.is_warning and "when" in problems and typed["kind"] in _CONDITIONS:
        problems["when"] = _VALUE_ADVICE.get(typed["kind"], "enter a whole number, without separators")
    problems = {name: saving.to_sentence(text, selector=typed["clusters"]) for name, text in problems.items()}
    is_listed = any(rule.name == typed["saved"] for rule in request.app[ZKDASH].config.znode_rules)
    firing = [
        each.subject.partition(" ")[0] for each in list_open_alerts(visible_to(request)) if each.rule == ZNODE_RULE
    ]
    return ZnodeRuleEditor(
        is_firing=typed["saved"] in firing,
        typed=typed,
        picker=build_picker(request, typed, {}),
        row_id=f"{ZNODE_RULE}-{typed['saved']}" if is_listed else "",
        problems=problems,
        has_only_warnings=refusal is not None and refusal.is_warning,
    )


async def _try_out(request: web.Request, typed: Mapping[str, str]) -> ZnodeRuleEditor:
    try:
        trial = await saving.try_out(request, _to_edit(typed))
    except Refused as refusal:
        return _build_editor(request, typed, refusal)
    rule = next(rule for rule in trial.config.znode_rules if rule.name == typed["name"])
    row = await RuleList(visible_to(request), trial.config).build_row(rule)
    names = row.common.clusters[:_MAX_TESTED_CLUSTERS] if row else ()
    tests = await asyncio.gather(*(_test(request, rule, name) for name in names))
    return replace(_build_editor(request, typed), row=row, tests=dict(zip(names, tests, strict=True)))


async def _test(request: web.Request, rule: ZnodeRuleConfig, name: str) -> RulePreview | None:
    cluster = visible_to(request).clusters.get(name)
    try:
        return await evaluate_now(cluster, rule) if cluster and cluster.is_connected() else None
    except ClusterUnavailable:
        return None


async def remove_section(request: web.Request) -> web.Response:
    """POST /alerts/saved-rules/remove (section, stamp): a znode rule, or saved limits that aren't in use."""
    saving.require_may_save(request)
    typed = await forms.read_form(request, ("section", "stamp"))
    if not typed["section"].startswith(RULE_PREFIXES):
        raise forms.InvalidFields({"section": "Choose a rule on the page Rules."})
    try:
        await saving.save(request, Edit(typed["section"], None, stamp=typed["stamp"], despite_warnings=True))
    except Refused as refusal:
        raise web.HTTPConflict(text=saving.to_sentence(*refusal.problems.values())) from None
    return forms.redirect(url_for("/alerts/rules"), "rule-removed")
