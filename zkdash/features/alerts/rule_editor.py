"""Change a rule's limits, turn it off or reset it: /alerts/rules/{rule}. See rule_form.py for the fields."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import ClassVar

from aiohttp import web

from zkdash.config import Config
from zkdash.config.rules import RuleConfig, RuleOption, default_rule_settings, rule_options
from zkdash.config.saving import Refused
from zkdash.features.alerts.rule_form import RuleForm
from zkdash.features.alerts.rule_limits import Limits, describe_limits, is_per_second
from zkdash.features.alerts.rule_list import RuleList, RuleRow
from zkdash.features.alerts.rule_page import list_clusters_with_only_srvr, render_rules
from zkdash.rules.catalog import incident_types
from zkdash.rules.metric import MetricAbove
from zkdash.rules.rule import IncidentType
from zkdash.web.components.open_alerts import list_open_alerts
from zkdash.web.core import ZKDASH, forms
from zkdash.web.core.saving import SAVE_ACTIONS, may_change_rules, require_may_change_rules, save, to_sentence, try_out
from zkdash.web.core.urls import url_for
from zkdash.web.core.visibility import visible_to

_CHANGED_MEANWHILE = (
    "Somebody has changed this rule since you opened it. Cancel to see that, or save again to replace it."
)
_SOURCE_BY_RULE = {
    **dict.fromkeys(("certificate", "outstanding-requests", "znodes"), ""),
    **dict.fromkeys(("disk-stall", "election", "followers-behind", "restarted"), "mntr"),
    **dict.fromkeys(("sessions-lost", "sessions-silent"), "dump"),
    **dict.fromkeys(("diverged", "snapshot-overdue"), "AdminServer"),
    **dict.fromkeys(("heap", "jvm-deadlock"), "metricsProvider"),
    "disk-use": "conf",
}
"""Other rules about a metric need `mntr`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RuleEditor:
    template: ClassVar[str] = "alerts/_rule_editor.html"

    form: RuleForm
    row: RuleRow | None
    """The rule as it would be after saving, or as it is if the form has problems."""
    default: Limits
    unit: str
    problems: Mapping[str, str] = field(default_factory=dict)
    ended_alerts: int = 0
    """How many open alerts it would turn off. `changed_alerts` would get other limits."""
    changed_alerts: int = 0
    receivers_of_alerts: Sequence[str] = ()
    is_asking: bool = False
    needed_source: str = ""
    with_only_srvr: Sequence[str] = ()

    @property
    def row_id(self) -> str:
        return self.form.rule.name


def _require_rule(request: web.Request) -> RuleOption:
    require_may_change_rules(request)
    rule = rule_options().get(request.match_info["rule"])
    if rule is None:
        raise web.HTTPNotFound(text="No rule with this name can be changed.")
    return rule


async def show_form(request: web.Request) -> web.Response:
    """GET. Those who may not change the rule get the list."""
    if not may_change_rules(request):
        raise web.HTTPSeeOther(url_for("/alerts/rules"))
    form = RuleForm.for_saved(request.app[ZKDASH].config, _require_rule(request))
    return await render_rules(request, await _try_out(request, form))


async def submit_form(request: web.Request) -> web.Response:
    """POST. `action` is save or save-anyway. Others only show the form again: check, add, reset or remove-NUMBER."""
    rule, config = _require_rule(request), request.app[ZKDASH].config
    fields = RuleForm.list_fields(config, rule)
    typed = await forms.read_form(request, fields, len(fields))
    form = RuleForm.from_fields(config, rule, typed).after(typed["action"])
    editor = await _try_out(request, form)
    if typed["action"] not in SAVE_ACTIONS:
        return await render_rules(request, editor)

    if form.stamp != form.current_stamp:
        editor = replace(editor, form=replace(form, stamp=form.current_stamp), problems={"": _CHANGED_MEANWHILE})
    if editor.problems:
        return await render_rules(request, editor, status=400)
    if editor.ended_alerts and typed["action"] != "save-anyway":
        return await render_rules(request, replace(editor, is_asking=True))

    try:
        if edits := form.to_edits():
            await save(request, *edits)
    except Refused as refusal:
        problem = _CHANGED_MEANWHILE if "name" in refusal.problems else to_sentence(*refusal.problems.values())
        return await render_rules(request, replace(editor, problems={"": problem}), status=400)
    return forms.redirect(url_for(f"/alerts/rules#line-{rule.name}"), "rule-saved")


async def _try_out(request: web.Request, form: RuleForm) -> RuleEditor:
    """Return the form with its problems, or with what saving it would do."""
    config, problems = form.config, form.find_problems()
    try:
        if not problems and (edits := form.to_edits()):
            config = (await try_out(request, *edits)).config
    except Refused as refusal:
        problems = {"": to_sentence(*refusal.problems.values())}

    visible, rule = visible_to(request), incident_types()[form.rule.name]
    row = await RuleList(visible, config).build_row(rule)
    before, after = (_list_settings_of_alerts(request, each, rule.name) for each in (form.config, config))
    changes = [new for old, new in zip(before, after, strict=True) if old != new]
    needed_source = _find_needed_source(rule)
    return RuleEditor(
        form=form,
        row=row,
        default=describe_limits(rule, default_rule_settings()[rule.name]),
        unit="" if form.rule.unit in ("bytes", "duration") else (form.rule.unit or "") + "/s" * is_per_second(rule),
        problems=problems,
        ended_alerts=changes.count(None),
        changed_alerts=len(changes) - changes.count(None),
        receivers_of_alerts=row.firing.receivers if row and row.firing and not row.firing.is_silenced else (),
        needed_source=needed_source,
        with_only_srvr=list_clusters_with_only_srvr(visible) if needed_source else (),
    )


def _find_needed_source(rule: IncidentType) -> str:
    """Return what a rule needs from the servers; "" if `srvr` is enough."""
    is_metric = isinstance(getattr(rule, "condition", None), MetricAbove)
    return _SOURCE_BY_RULE.get(rule.name, "mntr" if is_metric else "")


def _list_settings_of_alerts(request: web.Request, config: Config, rule: str) -> list[RuleConfig | None]:
    alerts = [alert for alert in list_open_alerts(visible_to(request)) if alert.rule == rule]
    return [config.rules.for_cluster(alert.cluster)[rule] for alert in alerts]
