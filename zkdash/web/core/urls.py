"""URLs of pages, including base_path."""

from __future__ import annotations

from collections.abc import Mapping
from urllib.parse import quote, urlencode, urlsplit

from aiohttp import web
from markupsafe import Markup

from zkdash.web.core import ZKDASH
from zkdash.web.core.team_view import current_team_view

_base_path = ""


def set_base_path(base_path: str) -> None:
    """Set the prefix of all URLs, such as "" or "/zkdash". It's global, because a process serves one site."""
    global _base_path
    _base_path = base_path


def get_base_path() -> str:
    """Return the prefix of all URLs; "" if there is none. In a team view, it ends with the path of its link."""
    view = current_team_view()
    return _base_path if view is None else _base_path + view.path


def url_for(path: str) -> str:
    """Return `path`, which starts with a slash, with base_path in front."""
    return f"{get_base_path()}{path}"


def site_url_for(path: str) -> str:
    """Like `url_for`, but never within a team view: for static files, and for looking up routes."""
    return f"{_base_path}{path}"


def may_open(url: str) -> bool:
    """Return whether a page may link to a URL from `url_for`. Those of a team view only lead to its other pages."""
    view = current_team_view()
    return view is None or view.has_page(urlsplit(url).path.removeprefix(get_base_path()))


def render_href(url: str) -> Markup:
    """Render the attribute href, or nothing if the page may not link to this URL. The link is then plain text."""
    return Markup('href="{}"').format(url) if may_open(url) else Markup()


def absolute_url(address: str, request: web.Request) -> str:
    """Return an absolute URL, based on public_url (which includes base_path) if it's set, else on the request."""
    public_url = request.app[ZKDASH].config.web.public_url
    if public_url:
        return public_url + address.removeprefix(_base_path)
    return f"{request.scheme}://{request.host}{address}"


def path_without_base(request: web.Request) -> str:
    """Return the request's path without base_path: "/api/v1/clusters"."""
    return request.path.removeprefix(get_base_path())


def loggable_path(request: web.Request) -> str:
    """Return the path for the log, without the secret token of a share link."""
    view = current_team_view()
    token = request.match_info.get("token") if view is None else view.token
    return request.path.replace(token, "…") if token else request.path


def url_for_cluster(name: str) -> str:
    """Return the URL of a cluster's page."""
    return url_for(f"/clusters/{quote(name, safe='')}")


def url_for_tag(key: str, value: str) -> str:
    """Return the URL of the overview of the clusters with a tag."""
    return url_for(f"/?q={quote(f'{key}={value}', safe='')}")


def url_for_znode(name: str, path: str = "/") -> str:
    """Return the URL of the znode `path` in the cluster `name`. Slashes aren't encoded."""
    return f"{url_for_cluster(name)}/znodes{quote(path if path.startswith('/') else '/' + path, safe='/')}"


def url_for_event(event_id: int) -> str:
    """Return the URL of an event's page."""
    return url_for(f"/timeline/events/{event_id}")


def url_for_outage(outage_id: int) -> str:
    """Return the URL of an outage's page."""
    return url_for(f"/timeline/outages/{outage_id}")


def url_for_incident(incident_id: int) -> str:
    """Return the URL of an incident's page."""
    return url_for(f"/alerts/incidents/{incident_id}")


def url_for_delivery(delivery_id: str) -> str:
    """Return the URL of a delivery's page."""
    return url_for(f"/alerts/deliveries/{quote(delivery_id, safe='')}")


def url_for_silence(silence_id: int) -> str:
    """Return the URL of a silence's page."""
    return url_for(f"/alerts/silences/{silence_id}")


def url_for_maintenance(silence_id: int) -> str:
    """Return the URL of the form that edits a maintenance."""
    return url_for(f"/alerts/maintenance/{silence_id}")


def url_for_route(name: str) -> str:
    """Return the URL of an alert route's page."""
    return url_for(f"/alerts/routes/{quote(name, safe='')}")


def url_for_timeline(**query: object) -> str:
    """Return the URL of the timeline with these filters. None, "" and () are left out; lists are repeated."""
    return with_query(url_for("/timeline"), query)


def with_query(path: str, query: Mapping[str, object]) -> str:
    """Return `path` with a query string, without empty parameters."""
    parameters = {key: value for key, value in query.items() if value not in (None, "", (), [])}
    return f"{path}?{urlencode(parameters, doseq=True)}" if parameters else path


def url_for_server(cluster: str, server: str) -> str:
    """Return the URL of a server's page."""
    return f"{url_for_cluster(cluster)}/servers/{quote(server, safe='')}"
