"""Rendering of responses: the Jinja environment, pages, fragments and JSON."""

from __future__ import annotations

import hashlib
import os
import shutil
import sys
from collections.abc import Callable, Hashable, Mapping, MutableMapping
from contextlib import suppress
from functools import cache, lru_cache, partial
from importlib.util import cache_from_source
from pathlib import Path
from typing import Any

import jinja2
import orjson
from aiohttp import web
from jinja2.bccache import Bucket, FileSystemBytecodeCache
from jinja2.runtime import Context
from markupsafe import Markup

import zkdash
from zkdash.common.clock import format_duration, format_iso_time, now_ms
from zkdash.common.events import CAUSE_WORDS, explain
from zkdash.common.installation import Installation
from zkdash.common.invisible import escape_in_prose, escape_invisible
from zkdash.common.log import RepeatedWarning, get_logger
from zkdash.common.moments import is_moment
from zkdash.common.words import count, format_exact_size, format_size, listed
from zkdash.config import Config
from zkdash.config.sign_in_file import explain_why_unavailable, list_own_files
from zkdash.ensemble.names import add_server_ids, map_to_brief_names, name_servers_on_shared_hosts
from zkdash.ensemble.refusals import Refusals, do_all_refuse_mntr, find_refusals, find_refusals_in_report
from zkdash.timeline.wording import format_subject
from zkdash.web.core import (
    DEMO_PANEL,
    LIVE,
    MOMENT_NOTES,
    RAIL_VIEWS,
    SHARE_MODES,
    ZKDASH,
    formatting,
    menus,
    urls,
    words,
)
from zkdash.web.core.actions import can_operate, operates_only_some_clusters
from zkdash.web.core.assets import find_assets_root, get_assets
from zkdash.web.core.elements import is_live_update, live_part
from zkdash.web.core.maintenance_menu import find_menu_maintenance, find_menu_silences
from zkdash.web.core.permissions import current_person, get_policy, get_route
from zkdash.web.core.query import IGNORED_PARAMETERS
from zkdash.web.core.team_view import current_team_view
from zkdash.web.core.template_loader import UnindentingLoader, remove_indentation
from zkdash.web.core.urls import url_for
from zkdash.web.core.visibility import VisibleClusters, get_permissions_key, visible_to
from zkdash.web.core.words import render_mark_icons
from zkdash.znodes.holders import ServersReport
from zkdash.znodes.huge_lists import estimate_heap_mb
from zkdash.znodes.reader import ClusterReader
from zkdash.znodes.usage import is_near_max_buffer
from zkdash.zookeeper import paths
from zkdash.zookeeper.admin.whitelist import KEEP_EXISTING_WORDS

L = get_logger(__name__)
_warn_of_failed_template = RepeatedWarning(L, "A plugin's template failed.")

CACHE_FOLDER_PREFIX = "templates-"
MAX_LIVE_URL_LENGTH = 8000
"""Pages with longer URLs aren't live, because the URL of their websocket would be too long."""
PINNED_COOKIE = "zkdash-pinned"
RECENT_COOKIE = "zkdash-recent"
MAX_PINNED_CLUSTERS = 20
MAX_RECENT_CLUSTERS = 5
PACKAGE = Path(zkdash.__file__).parent
SENT_FORM: web.RequestKey[Mapping[str, str]] = web.RequestKey("sent_form")
FLASH_COOKIE = "zkdash-done"
FLASH_TTL_S = 60


class CompiledTemplates(FileSystemBytecodeCache):
    """A cache of compiled templates that is discarded when zkdash's code changes.

    Jinja applies filters to constants at compile time, so compiled templates depend on the code of the filters.
    """

    def __init__(self, beside: Path | None = None) -> None:
        beside = beside or Path(cache_from_source(__file__)).parent
        self._folder = beside / f"{CACHE_FOLDER_PREFIX}{_fingerprint_source_code()}"
        super().__init__(str(self._folder))

    def load_bytecode(self, bucket: Bucket) -> None:
        """Load a cached template, if there is one."""
        with suppress(OSError):
            super().load_bytecode(bucket)

    def dump_bytecode(self, bucket: Bucket) -> None:
        """Cache a template. If that's impossible, the next start compiles it again."""
        if sys.dont_write_bytecode:
            return
        with suppress(OSError):
            if not self._folder.is_dir():
                for outdated_folder in self._folder.parent.glob(f"{CACHE_FOLDER_PREFIX}*"):
                    shutil.rmtree(outdated_folder, ignore_errors=True)
                self._folder.mkdir(parents=True, exist_ok=True)
            super().dump_bytecode(bucket)
            # Jinja lets only the owner read it, but root may compile for another user. The directory follows the umask.
            file = self._folder / (self.pattern % bucket.key)
            file.chmod(self._folder.stat().st_mode & 0o644)


def _fingerprint_source_code() -> str:
    """Return a fingerprint of all modules by their sizes and modification times, like Python's own cache.

    The times are whole seconds, because the layers of a container image keep no more.
    """
    digest = hashlib.sha256()
    for path in sorted(PACKAGE.rglob("*.py")):
        stat = path.stat()
        digest.update(f"{path.relative_to(PACKAGE)} {stat.st_size} {int(stat.st_mtime)}\n".encode())
    return digest.hexdigest()[:16]


FRAME_RENDERER: web.AppKey[Any] = web.AppKey("frames")
"""The app key of the board, which renders the frame around every page."""
ICON = Markup('<svg class="icon" viewBox="0 0 24 24" aria-hidden="true" focusable="false">{}</svg>')


class _Environment(jinja2.Environment):
    def make_globals(self, d: MutableMapping[str, Any] | None) -> MutableMapping[str, Any]:
        """Return the globals as a plain dictionary. Jinja's ChainMap is slow, and read again for each import."""
        return {**self.globals, **d} if d else self.globals


@cache
def environment() -> jinja2.Environment:
    """Return the Jinja environment: everything is escaped, and undefined names are errors."""
    env = _Environment(
        loader=UnindentingLoader(find_assets_root() / "templates"),
        autoescape=True,
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        auto_reload=False,
        cache_size=-1,
        bytecode_cache=CompiledTemplates(),
    )
    _add_filters(env)
    _add_globals(env)
    return env


def _add_filters(env: jinja2.Environment) -> None:
    env.filters.update(
        browser=formatting.format_user_agent,
        child_name=formatting.render_child_name,
        date_field=formatting.render_date_attributes,
        day=formatting.format_utc_day,
        figures=formatting.mark_numbers,
        hex_id=formatting.hex_id,
        name=formatting.render_name,
        number=formatting.render_number,
        percent=formatting.format_percent,
        sentence=formatting.render_sentence,
        short=formatting.render_shortened,
        timed=formatting.mark_times,
        utc=formatting.format_utc,
        iso=format_iso_time,
        visible=escape_invisible,
        prose=escape_in_prose,
        with_ids=add_server_ids,
        last_name=paths.last_name,
        plain_duration=format_duration,
        duration=lambda ms: formatting.mark_numbers(format_duration(ms)),
        size=lambda size: formatting.mark_numbers(format_size(size)),
        exact_size=lambda size: formatting.mark_numbers(format_exact_size(size)),
    )


def _add_globals(env: jinja2.Environment) -> None:
    env.globals.update({name: function for name, function in vars(urls).items() if name.startswith("url_for_")})
    env.globals.update(
        asset=lambda name: get_assets().url(name),
        icon=icon,
        is_near_max_buffer=is_near_max_buffer,
        time=formatting.render_time,
        count=lambda *number_and_noun: formatting.mark_numbers(count(*number_and_noun)),
        listed=listed,
        explain=lambda cause, reason: formatting.render_sentence(formatting.mark_times(explain(cause, reason))),
        explain_incident=lambda incident, server_names={}: formatting.render_sentence(
            formatting.mark_times(add_server_ids(words.explain_incident(incident), server_names))
        ),
        event_word=words.name_event_state,
        cause_words=CAUSE_WORDS,
        cause_explained=words.TEXTS["causes"],
        url_for=urls.url_for,
        get_base_path=urls.get_base_path,
        site_url_for=urls.site_url_for,
        may_open=urls.may_open,
        link_to=urls.render_href,
        subject_of=lambda alert: format_subject(alert.rule, alert.subject),
        team_view=current_team_view,
        is_moment=is_moment,
        live_part=live_part,
        child_path=paths.join,
        estimate_heap_mb=estimate_heap_mb,
        mark_icons=render_mark_icons,
        with_query=urls.with_query,
        main_places=menus.list_main_pages,
        rail_entry=menus.find_rail_entry,
        rail_parts=menus.list_rail_parts,
        cluster_menu=menus.build_cluster_menu,
        term=words.render_glossary_link,
        rule_words=words.format_rule_name,
        alert_name=words.format_alert_name,
        somebody=words.ANONYMOUS_ACTOR,
        matchers_in_words=words.describe_matchers,
        silence_state=words.silence_state,
        kind_words=words.KIND_WORDS,
        delivery_kind=words.name_delivery_kind,
        incident_level=words.choose_incident_level,
        rule_event_level=words.choose_rule_event_level,
        delivery_word=words.name_delivery_state,
        delivery_icons=words.STATE_ICONS,
        keep_existing_words=KEEP_EXISTING_WORDS,
        refusals_of_several_clusters=Refusals(),
        pid=os.getpid,
        render_plugin_template=render_plugin_template,
    )


@jinja2.pass_context
def render_plugin_template(context: Context, name: str, source: str) -> Markup | None:
    """Render an application's template with the variables of the calling one. Returns None if that fails."""
    try:
        return Markup(_compile_plugin_template(source).render(context.get_all()))  # noqa: S704 - it has escaped them
    except Exception as error:  # a plugin's template may raise anything
        _warn_of_failed_template(plugin=name, error=repr(error))
        return None


@cache
def _compile_plugin_template(source: str) -> jinja2.Template:
    return environment().from_string(remove_indentation(source))


def compile_templates() -> None:
    """Load every template, so that no request has to wait for it."""
    env = environment()
    for name in env.list_templates():
        env.get_template(name)


@cache
def icon(name: str) -> Markup:
    """Render an icon of static/vendor/icons. Screen readers skip it, because there is text beside it."""
    return ICON.format(Markup(get_assets().read_icon_markup(name)))  # noqa: S704 - one of our own files


def fragment(template: str, **context: Any) -> Markup:
    """Render a template as markup."""
    return Markup(environment().get_template(template).render(**context))  # noqa: S704 - escaped by the template


def cache_markup(max_entries: int, render_markup: Callable[..., Markup]) -> Callable[..., Markup]:
    """Return a function that keeps the results of `render_markup`, apart for each team view because of their URLs."""

    @lru_cache(max_entries)
    def render_below(_base_path: str, /, *arguments: Hashable, **keywords: Hashable) -> Markup:
        return render_markup(*arguments, **keywords)

    return lambda *arguments, **keywords: render_below(urls.get_base_path(), *arguments, **keywords)


def is_partial(request: web.Request) -> bool:
    """Return whether htmx requests only a part of the page. Boosted links and restored history need the whole page."""
    headers = request.headers
    return (
        headers.get("HX-Request") == "true"
        and headers.get("HX-Request-Type", "partial") == "partial"
        and "HX-Boosted" not in headers
        and "HX-History-Restore-Request" not in headers
    )


def read_pinned_and_recent_clusters(request: web.Request) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the pinned and the recently visited clusters from this browser's cookies (see static/js/side.js)."""
    viewer = get_permissions_key(request)
    sees_many_clusters = request.app[FRAME_RENDERER].has_many_clusters(viewer)
    if not sees_many_clusters:
        return (), ()  # the sidebar lists all of them

    clusters = VisibleClusters(request.app[ZKDASH], viewer)
    pinned = _read_names_from_cookie(request, PINNED_COOKIE, clusters)[:MAX_PINNED_CLUSTERS]
    recent = _read_names_from_cookie(request, RECENT_COOKIE, clusters)[:MAX_RECENT_CLUSTERS]
    return pinned, tuple(name for name in recent if name not in pinned)


def _read_names_from_cookie(request: web.Request, cookie: str, clusters: VisibleClusters) -> tuple[str, ...]:
    names = request.cookies.get(cookie, "").split("~")
    kept_names = [name for name in names if name][: MAX_PINNED_CLUSTERS + MAX_RECENT_CLUSTERS]
    return tuple(dict.fromkeys(map(clusters.find_present_name, kept_names)))


def _choose_layout(request: web.Request) -> str:
    """Return the template that a page extends."""
    if is_live_update():
        return "live/content.html"
    if is_partial(request):
        return "components/main_only.html"
    return "base.html" if current_person(request) else "bare.html"


def render_page(request: web.Request, template: str, **context: Any) -> str:
    """Return a page's HTML, or only its `main` block for htmx. Pages use `{% extends layout %}`."""
    return environment().get_template(template).render(_build_common_context(request) | context)


def _build_common_context(request: web.Request) -> dict[str, Any]:
    """Return the variables that every page has."""
    person = current_person(request)
    route = get_route(request)
    page_url = str(request.rel_url).removeprefix(urls.get_base_path()) or "/"
    is_live = request.method != "POST" and route in request.app[LIVE] and len(page_url) <= MAX_LIVE_URL_LENGTH
    is_in_team_view = current_team_view() is not None
    config = request.app[ZKDASH].config

    return {
        "layout": _choose_layout(request),
        "sent_form": request.get(SENT_FORM, {}),
        "signed_in": person if person is not None and person.via != "none" and not is_in_team_view else None,
        "other_places": menus.list_other_pages(person),
        "status_places": menus.list_status_pages(person, config.sharing.statuses, config.clusters),
        "role": person.role.word if person is not None else "",
        "acts_in_part": operates_only_some_clusters(person),
        "acts_on": partial(can_operate, person),
        "label": visible_to(request).clusters.label,
        "server_ids": lambda cluster: name_servers_on_shared_hosts(request.app[ZKDASH].ensemble.latest(cluster)),
        "server_names": lambda cluster: map_to_brief_names(request.app[ZKDASH].ensemble.latest(cluster)),
        "find_refusals": partial(_find_refusals, request),
        "refuses_mntr": lambda cluster: do_all_refuse_mntr(request.app[ZKDASH].ensemble.latest(cluster)),
        "is_checking_again": lambda target: request.headers.get("HX-Target", "").endswith(f"#{target}"),
        "menu_maintenance": partial(find_menu_maintenance, visible_to(request)),
        "menu_silences": partial(find_menu_silences, visible_to(request)),
        "board": request.app[FRAME_RENDERER],
        "frame_parameters": {},  # a part of the content adds to them if the frame should keep it live
        "viewer": get_permissions_key(request),
        "policy": get_policy(request),
        "own": read_pinned_and_recent_clusters(request),
        "rail_grouping": request.app[FRAME_RENDERER].read_saved_grouping(request),
        "rail_views": request.get(RAIL_VIEWS, ()),
        "moment_notes": request.get(MOMENT_NOTES, ""),
        "demo_panel": request.get(DEMO_PANEL, ""),
        "missing_groups": request.app[ZKDASH].access.missing_groups if person and person.is_admin else None,
        "now": now_ms(),
        "has_file": bool(list_own_files(config.files)),
        "setup_command": partial(_format_setup_command, config),
        "here": page_url,
        "live_page": page_url if is_live else "",
        "is_shareable": route in request.app[SHARE_MODES] and MOMENT_NOTES not in request and not is_in_team_view,
        "ignored": request.get(IGNORED_PARAMETERS, ()),
        "offers_undo": bool(_find_acknowledged_clusters(request)),
    }


def _find_refusals(request: web.Request, cluster: str, report: ServersReport | None = None) -> Refusals | None:
    """Return which commands a cluster's servers have refused for a report, or else to the probes."""
    status = request.app[ZKDASH].ensemble.latest(cluster)
    return find_refusals(status) if report is None else find_refusals_in_report(status, report)


def _format_setup_command(config: Config) -> str:
    """Return the command that turns on sign-in for this zkdash; "" if it's on, or needs another way."""
    if explain_why_unavailable(config.files, config.store.url, config.web, config.access):
        return ""
    installation = config.origin.installation if config.origin else Installation({}, ())
    url = ["--url", "https://HOST:PORT"] if installation.is_image and not config.web.public_url else []
    return installation.format_command("setup", "YOUR_NAME", *url)


def render(request: web.Request, template: str, *, status: int = 200, **context: Any) -> web.Response:
    """Respond with a template: a page, only its `main` block for htmx, or a partial (`_name.html`) as it is.

    Every template can use `board.frame(viewer)`, `now` (UTC ms), `done` (the message about the last action) and
    `sent_form` (the fields of the form that it responds to) besides `context`.
    """
    is_whole_page = not is_partial(request)
    html = render_page(request, template, **context, done=read_flash_message(request) if is_whole_page else "")

    response = web.Response(text=html, status=status, content_type="text/html", headers={"Vary": "HX-Request"})
    if is_whole_page and _read_flash_cookie(request):
        response.del_cookie(FLASH_COOKIE, path=url_for("/"), httponly=True, samesite="Strict")
    return response


def json_response(body: Mapping[str, object], status: int = 200) -> web.Response:
    """Respond with JSON."""
    return web.Response(body=orjson.dumps(body), status=status, content_type="application/json")


def read_flash_message(request: web.Request) -> str:
    """Return the message about the last action; empty for none.

    After an acknowledgement, the cookie also names its clusters, and the message offers to undo it.
    """
    if clusters := _find_acknowledged_clusters(request):
        return fragment("components/_acknowledged.html", clusters=clusters)
    flash_key, _, _clusters = _read_flash_cookie(request).partition("~")
    return words.TEXTS["done"].get(flash_key, "")


def _read_flash_cookie(request: web.Request) -> str:
    """In a team view, the cookie is about something that its reader has done elsewhere."""
    return request.cookies.get(FLASH_COOKIE, "") if current_team_view() is None else ""


def _find_acknowledged_clusters(request: web.Request) -> list[ClusterReader]:
    """Return the visible clusters whose incidents the last action has acknowledged."""
    action, *names = _read_flash_cookie(request).split("~")
    if action != "acknowledged":
        return []
    clusters = map(visible_to(request).clusters.get, names)
    return [cluster for cluster in clusters if cluster is not None]
