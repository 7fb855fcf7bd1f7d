"""The form that edits a team view, GET /shares/{id}/edit. The view keeps its URL and its password."""

from __future__ import annotations

from dataclasses import replace

from aiohttp import web

from zkdash.access.removed_clusters import NONE_REMOVED, list_unconfirmed
from zkdash.access.sharing import ShareLink, TeamScope
from zkdash.common.clock import now_ms
from zkdash.features.sharing.entrance import audit_link
from zkdash.features.sharing.lifetimes import format_expiry, get_expiry, get_kept_expiry, list_lifetimes
from zkdash.features.sharing.links import changing_link, confirm_person, forbid_api_token_callers, require_editable_view
from zkdash.features.sharing.new_link import FORM_FIELDS, ShareForm, list_form_limits, read_share_form, render_form
from zkdash.features.sharing.service import SHARING
from zkdash.web.core import ZKDASH, forms
from zkdash.web.core.query import check_for_unknown_parameters
from zkdash.web.core.urls import url_for


async def show_form(request: web.Request) -> web.Response:
    """GET /shares/{id}/edit"""
    forbid_api_token_callers(request)
    check_for_unknown_parameters(request)
    view = await require_editable_view(request, request.match_info["id"])
    scope = view.team_scope or TeamScope()
    unconfirmed = list_unconfirmed(view.removed_clusters, request.app[ZKDASH].config.clusters)

    is_ending = view.is_over(now_ms()) or view.expires_soon(now_ms())
    longest = list(list_lifetimes(request))[-1]
    can_last_longer = get_expiry(request, longest) > view.expires_at
    must_get_expiry = get_kept_expiry(request, view) != view.expires_at
    typed = {
        "of": "/",
        "kind": "team",
        "name": view.title,
        "contact": view.contact,
        "choose": "pattern" if scope.patterns else "clusters",
        "clusters": ",".join(name for name in scope.clusters if name not in unconfirmed),
        "pattern": ", ".join(scope.patterns),
        "znodes": "yes" if scope.paths else "",
        "paths": "\n".join(scope.paths),
        "lasts": longest if (is_ending and can_last_longer) or must_get_expiry else "",
    }
    return render_form(request, ShareForm(dict.fromkeys(FORM_FIELDS, "") | typed, edited=view))


async def save_view(request: web.Request) -> web.Response:
    """POST /shares/{id}/edit (the form's fields). An admin who edits somebody else's view takes it over."""
    person = await confirm_person(request)
    form = await read_share_form(request.clone(), request)
    if form.problems or form.edited is None:
        return render_form(request, form)

    view = form.edited
    lifetime = form.typed["lasts"]
    edited = replace(
        view,
        title=form.title,
        contact=form.contact,
        team_scope=form.scope,
        expires_at=get_expiry(request, lifetime) if lifetime else get_kept_expiry(request, view),
        limits=list_form_limits(request, form),
        # A cluster that its owner ticks is confirmed.
        removed_clusters=view.removed_clusters if form.typed["choose"] == "pattern" else NONE_REMOVED,
    )
    with changing_link(request):
        await request.app[SHARING].links.edit(view, edited, person)

    if not view.is_owned_by(person):
        await audit_link(request, "share-take-over", view, owner=view.made_by)
    changes = _list_changes(view, edited) + (["limit lifted"] if form.typed["lift"] else [])
    await audit_link(request, "share-edit", edited, changed=", ".join(changes), until=format_expiry(edited.expires_at))
    return forms.redirect(url_for("/shares"), "view-edited")


def _list_changes(before: ShareLink, after: ShareLink) -> list[str]:
    word_by_field = {"title": "name", "team_scope": "scope", "contact": "contact", "expires_at": "expiry"}
    return [word for name, word in word_by_field.items() if getattr(before, name) != getattr(after, name)]
