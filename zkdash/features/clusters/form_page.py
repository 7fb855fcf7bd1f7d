"""The page with the form for a cluster: GET /add-cluster and GET /clusters/{name}/settings."""

from __future__ import annotations

import enum
from contextlib import suppress
from dataclasses import dataclass, field, replace

from aiohttp import web

from zkdash.access.audit import AuditEntry
from zkdash.common.selectors import ALL
from zkdash.config import Config, values
from zkdash.config.clusters import CLUSTER_PREFIX, COMMAND_LINE, KUBERNETES, ClusterConfig
from zkdash.config.grammar import write_item
from zkdash.config.saved import RULE_PREFIXES, Problems
from zkdash.config.saving import list_names_of, stamp_of
from zkdash.config.selections import list_selections
from zkdash.features.clusters.connection_result import ConnectionResult, describe_servers
from zkdash.store.access import AuditFilter
from zkdash.store.errors import StoreUnavailable
from zkdash.web.components.cluster_form import ClusterForm, build_form_variables, fill_from_config, fill_from_settings
from zkdash.web.core import ZKDASH
from zkdash.web.core.permissions import require_person
from zkdash.web.core.query import check_for_unknown_parameters
from zkdash.web.core.rendering import is_partial, render
from zkdash.web.core.saving import require_may_save
from zkdash.web.core.visibility import get_permissions_key, require_cluster

MAX_AUDIT_ENTRIES = 500


class Step(enum.StrEnum):
    """What a button of the form asks for, in the field `do`. Without one, it's a test that also shows the lines."""

    CHECK = "check"
    COPY = "copy"
    TEST = "test"
    SAVE = "save"
    SAVE_UNTESTED = "save-untested"
    SAVE_DESPITE_WARNINGS = "save-despite-warnings"


@dataclass(frozen=True, slots=True)
class Outcome:
    """What the form shows beside its fields. `problems` are by field, with "" for the whole form.

    `found_servers` are offered in place of a connection string that can't be read.
    """

    problems: Problems = field(default_factory=dict)
    warnings: tuple[str, ...] = ()
    result: ConnectionResult | None = None
    found_servers: str = ""
    config_lines: str = ""
    shows_more_options: bool = False


@dataclass(frozen=True, slots=True)
class Dependants:
    """The sections that name a cluster, or select no other, by what its removal does to them."""

    continuing: list[str] = field(default_factory=list)
    emptied: list[str] = field(default_factory=list)
    deleted: list[str] = field(default_factory=list)


async def show_new_cluster(request: web.Request) -> web.Response:
    """GET /add-cluster?unused=: the empty form, or that of a saved cluster that isn't in use."""
    require_trusted_user(request)
    check_for_unknown_parameters(request, ("unused",))
    name = request.query.get("unused")
    if name is None:
        return await render_form(request, ClusterForm(), Outcome())

    require_may_save(request)
    config = request.app[ZKDASH].config
    if CLUSTER_PREFIX + name not in config.saved.unused:
        raise web.HTTPNotFound(text="This cluster has been corrected or removed.")
    return await render_form(request, _fill_from_saved(config, name), Outcome())


async def show_settings(request: web.Request) -> web.Response:
    """GET /clusters/{name}/settings?record=: `record` is a path to fill in beside the recorded ones."""
    cluster = require_cluster(request)
    require_trusted_user(request)
    check_for_unknown_parameters(request, ("record",))

    dashboard = request.app[ZKDASH]
    if not _is_saved_and_in_use(dashboard.config, cluster.name) or not get_permissions_key(request).may_save:
        return _render_read_only(request, cluster.config)

    ensemble = dashboard.ensemble.latest(cluster.name)
    result = describe_servers(ensemble) if ensemble and cluster.is_connected() else None
    form = _fill_from_saved(dashboard.config, cluster.name)
    if path := request.query.get("record"):
        item = write_item(path).replace("$$", "$")  # a form has no variables
        form = replace(form, record=", ".join(filter(None, (form.record, item))))
    return await render_form(request, form, Outcome(result=result, shows_more_options=bool(path)))


def _is_saved_and_in_use(config: Config, name: str) -> bool:
    section = CLUSTER_PREFIX + name
    return section in config.saved.sections and section not in config.saved.problems


def _fill_from_saved(config: Config, name: str) -> ClusterForm:
    section = CLUSTER_PREFIX + name
    return fill_from_settings(name, config.saved.sections[section], stamp_of(config, section))


def _render_read_only(request: web.Request, cluster: ClusterConfig) -> web.Response:
    config = request.app[ZKDASH].config
    if not get_permissions_key(request).sees_whole(cluster.name):
        cluster = replace(cluster, record=())  # it may name denied znodes

    place = config.origin.places.get(cluster.section) if config.origin else None
    if _is_saved_and_in_use(config, cluster.name):
        origin = "browser"
    elif place and place.file in map(str, config.files):
        origin = "file"
    else:
        origin = {COMMAND_LINE: "command line", KUBERNETES: "kubernetes", None: ""}.get(place, "environment")

    return render(
        request,
        "clusters/settings.html",
        **build_form_variables(request, fill_from_config(cluster)),
        outcome=Outcome(),
        read_only=cluster,
        origin=origin,
        place=place,
        up_name=cluster.name,
    )


async def render_form(request: web.Request, form: ClusterForm, outcome: Outcome, status: int = 200) -> web.Response:
    """Respond with the page, or for its script with only the form."""
    config = request.app[ZKDASH].config
    page = "clusters/settings.html" if form.saved else "clusters/add.html"
    return render(
        request,
        "clusters/_form.html" if is_partial(request) and request.method == "POST" else page,
        status=status,
        **build_form_variables(request, form),
        outcome=outcome,
        up_name=form.saved if _is_saved_and_in_use(config, form.saved) else "",
        dependants=_find_dependants(config, form.saved),
        addition=await _find_addition(request, form.saved) if form.saved else None,
    )


def _find_dependants(config: Config, name: str) -> Dependants:
    names = list_names_of(config, name)
    dependants = Dependants()
    for selection in list_selections(config):
        items = selection.selector.items
        is_saved = selection.section in config.saved.sections and selection.section not in config.saved.problems
        names_it = not names.isdisjoint(selection.selector.list_spelt_out())
        names_only_it = names_it and all(item in names or item.startswith("!") for item in items)
        if names_only_it and is_saved and selection.section.startswith(RULE_PREFIXES):
            dependants.deleted.append(selection.section)
        elif names_only_it or (items != ALL and selection.select(config.clusters) == [name]):
            dependants.emptied.append(selection.section)
        elif names_it:
            dependants.continuing.append(selection.section)
    return dependants


async def _find_addition(request: web.Request, name: str) -> AuditEntry | None:
    """Return the entry about who has added a saved cluster, if the audit log still has it."""
    section = CLUSTER_PREFIX + name
    with suppress(StoreUnavailable):  # the form works without it
        wanted = AuditFilter(actions=("config-add", "config-change", "config-remove"))
        for entry in await request.app[ZKDASH].audit.entries(wanted, MAX_AUDIT_ENTRIES):
            if entry.what != section:
                continue
            if entry.action != "config-change":
                return entry if entry.action == "config-add" else None
            section = entry.details.get("formerly", section)
    return None


def require_trusted_user(request: web.Request) -> None:
    """Raise 403 unless the user is an admin, or there is no sign-in and zkdash listens only on this machine.

    A connection test lets the user connect to any address in zkdash's network, so it requires trust.
    """
    person = require_person(request)
    listen_addresses = request.app[ZKDASH].config.web.listen
    is_signed_in = person.via != "none"
    if not is_signed_in and not all(values.is_loopback(host) for host, _ in listen_addresses):
        raise web.HTTPForbidden(
            text="Without sign-in, connection tests and settings are only allowed if zkdash listens on localhost."
        )
    if is_signed_in and not person.is_admin:
        raise web.HTTPForbidden(text="Only admins of all clusters can add a cluster, or open its settings.")
