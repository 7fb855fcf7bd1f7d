"""The middleware that identifies the user and checks their role, and redirects to and from the sign-in page."""

from __future__ import annotations

from urllib.parse import unquote, urlsplit

from aiohttp import web
from aiohttp.typedefs import Handler

from zkdash.access.groups import list_group_names
from zkdash.access.permissions import NO_PERMISSIONS, Decision, Permissions, Person, RequiredRole, Role, decide
from zkdash.access.policies import ReaderPolicy
from zkdash.common.log import NOTICE, get_logger
from zkdash.web.core import REQUIRED_ROLES, ZKDASH
from zkdash.web.core.urls import get_base_path, path_without_base, site_url_for, url_for, with_query

MAX_LOGGED_PATH_LENGTH = 200
"""The maximum length of a URL in the log."""
L = get_logger(__name__)
PERSON: web.RequestKey[Person | None] = web.RequestKey("person")
SIGN_IN_MESSAGE = "Sign in to see this."
NEEDS_TOKEN = "Sign in, or send a valid API token: Authorization: Bearer zkd_…"  # noqa: S105 - an example
NO_VALID_TOKENS = "Sign-in is off, so no token is valid. Send the request without one, or turn on sign-in."
PATHS_FOR_PROGRAMS = ("/api/", "/live", "/metrics")
PATHS_FOR_OUTSIDERS = ("/s/", "/status/", "/static/", "/favicon.", "/healthz", "/readyz")
"""A proxy may open only these to people outside the team, even if zkdash itself has no sign-in."""
MAX_RETURN_URL_LENGTH = 2000


class OperatorRequired(web.HTTPForbidden):
    """The user may look, but not act."""


@web.middleware
async def authorize(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Check the user's permissions before the handler runs.

    Users who aren't signed in are redirected or get 401. A hidden cluster is a 404, a missing permission a 403.
    """
    request[PERSON] = await request.app[ZKDASH].access.identify(request)
    if request.match_info.http_exception is None:  # otherwise the handler answers 404 or 405
        authorize_person(request)
    return await handler(request)


def authorize_person(request: web.Request) -> None:
    """Raise unless the sender of the request has the role that its route requires."""
    person = current_person(request)
    required_role = get_required_role(request)
    cluster = request.match_info.get("name")
    match decide(person, required_role, cluster):
        case Decision.SIGN_IN:
            raise sign_in_required(request)
        case Decision.NOT_THERE:
            raise cluster_not_found(cluster or "")
        case Decision.FORBIDDEN:
            _log_denial(request, person, required_role)
            raise _build_missing_role_error(person, required_role)


def _log_denial(request: web.Request, person: Person | None, required_role: RequiredRole) -> None:
    details = {
        "who": person.name if person else "",
        "address": request.remote,
        "path": request.path[:MAX_LOGGED_PATH_LENGTH],
        "needs": required_role.name.lower(),
    }
    L.log(NOTICE, "Access denied", struct_data=details)


def _build_missing_role_error(person: Person | None, required_role: RequiredRole) -> web.HTTPForbidden:
    role = None if person is None else person.permissions.role_anywhere
    if person is not None and role is None and person.via == "none":
        return web.HTTPForbidden(text="Only the user who ran zkdash files open can see these files.")
    if required_role is RequiredRole.ADMIN:
        own_role = "you have it on some" if role is Role.ADMIN else _describe_own_role(role)
        return web.HTTPForbidden(text=f"This requires the admin role on all clusters; {own_role}.")

    text = f"This requires the {required_role.name.lower()} role; {_describe_own_role(role)}."
    if person is not None and role is None and person.via in ("basic", "proxy", "oidc"):
        groups = ", ".join(list_group_names(person.groups)) or "none"
        text += f" Ask an administrator for access. You're signed in as {person.name}, with these groups: {groups}."
    if required_role is RequiredRole.OPERATOR:
        return OperatorRequired(text=text)
    return web.HTTPForbidden(text=text)


def _describe_own_role(role: Role | None) -> str:
    return f"yours is {role.word}" if role else "you have none"


def get_required_role(request: web.Request) -> RequiredRole:
    """Return the role that the route requires."""
    method = "GET" if request.method == "HEAD" else request.method
    return request.app[REQUIRED_ROLES][method, get_route(request)]


def get_route(request: web.Request) -> str:
    """Return the request's route without base_path, such as "/clusters/{name}"."""
    resource = request.match_info.route.resource
    if resource is None:
        return "/"
    return resource.canonical.removeprefix(site_url_for("")) or "/"


def current_person(request: web.Request) -> Person | None:
    """Return the user who sent the request; None if unknown, which only public routes allow."""
    return request.get(PERSON)


def require_person(request: web.Request) -> Person:
    """Return the user who sent the request, for a route that requires a role."""
    person = current_person(request)
    if person is None:
        raise LookupError("authorize() lets only identified people reach this route")
    return person


def get_permissions(request: web.Request) -> Permissions:
    """Return the permissions of the user who sent the request; NO_PERMISSIONS if unknown."""
    person = current_person(request)
    return NO_PERMISSIONS if person is None else person.permissions


def get_policy(request: web.Request) -> ReaderPolicy:
    """Return what the sender of the request sees besides clusters and znodes."""
    return get_permissions(request).policy


def is_for_share_link(request: web.Request) -> bool:
    """Return whether a page is rendered for a link to only that page, or for a snapshot. Team views have many."""
    person = current_person(request)
    return person is not None and person.via == "share" and person.permissions.team_view is None


def is_for_outsiders(request: web.Request) -> bool:
    """Return whether the response is meant for people outside the team, whoever has sent the request."""
    return is_for_share_link(request) or path_without_base(request).startswith(PATHS_FOR_OUTSIDERS)


def require_operator(person: Person, cluster: str) -> None:
    """Raise 403 if the user isn't an operator of this cluster."""
    if person.permissions.can_operate(cluster):
        return

    role = person.permissions.role_on(cluster)
    own_role = "you have it only on some of its paths" if role and role >= Role.OPERATOR else _describe_own_role(role)
    raise OperatorRequired(text=f"This requires the operator role on {cluster}; {own_role}.")


def require_operator_somewhere(person: Person) -> None:
    """Raise 403 unless the user is an operator of at least one whole cluster."""
    if not person.permissions.operates_some:
        raise OperatorRequired(text="This requires the operator role on a whole cluster, not only on some paths.")


def cluster_not_found(name: str) -> web.HTTPNotFound:
    """Return a 404 that doesn't reveal whether the cluster exists."""
    return web.HTTPNotFound(text=f"Cluster “{name}” not found.")


class SignInRequired(web.HTTPSeeOther):
    """A redirect to the sign-in page."""


def sign_in_required(request: web.Request) -> web.HTTPException:
    """Return a redirect to the sign-in page, or a 401 for htmx and programs."""
    headers = {"WWW-Authenticate": 'Bearer realm="zkdash"'}
    if request.app[ZKDASH].access.config.sign_in == "none":
        return web.HTTPUnauthorized(text=NO_VALID_TOKENS, headers=headers)
    if request.headers.get("HX-Request") == "true":
        page_url = urlsplit(request.headers.get("HX-Current-URL", ""))
        headers["HX-Redirect"] = url_for_sign_in(
            f"{page_url.path}?{page_url.query}" if page_url.query else page_url.path
        )
        return web.HTTPUnauthorized(text=SIGN_IN_MESSAGE, headers=headers)
    if path_without_base(request).startswith(PATHS_FOR_PROGRAMS):
        return web.HTTPUnauthorized(text=NEEDS_TOKEN, headers=headers)
    return SignInRequired(url_for_sign_in(request.path_qs if request.method in ("GET", "HEAD") else ""))


def url_for_sign_in(after: str = "") -> str:
    """Return the URL of the sign-in page, which redirects to `after` when the user has signed in."""
    return_url = safe_return_url(after)
    return with_query(url_for("/sign-in"), {"next": return_url if return_url != url_for("/") else ""})


def safe_return_url(text: str) -> str:
    """Return `text` if it's a safe URL within zkdash, without a host; otherwise the URL of the overview."""
    return text if _is_safe_return_url(text) else url_for("/")


def _is_safe_return_url(url: str) -> bool:
    if (
        len(url) > MAX_RETURN_URL_LENGTH
        or not url.isascii()
        or not url.isprintable()
        or not url.startswith(url_for("/"))
    ):
        return False

    # Browsers treat // and /\ as the start of a host, and ignore tabs and line breaks.
    decoded = unquote(url)
    path = decoded.partition("?")[0]
    has_dot_segment = any(segment in (".", "..") for segment in path.split("/"))
    if "\\" in decoded or "//" in path or not decoded.isprintable() or has_dot_segment:
        return False

    try:
        parts = urlsplit(url)
    except ValueError:
        return False
    if parts.scheme or parts.netloc:
        return False
    return not parts.path.removeprefix(get_base_path()).startswith(("/sign-in", "/sign-out", "/live"))
