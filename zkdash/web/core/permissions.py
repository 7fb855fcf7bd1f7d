"""The middleware that identifies the user and checks their role, and redirects to and from the sign-in page."""

from __future__ import annotations

from urllib.parse import unquote, urlsplit

from aiohttp import web
from aiohttp.typedefs import Handler

from zkdash.access.permissions import NO_PERMISSIONS, Decision, Permissions, Person, RequiredRole, Role, decide
from zkdash.common.log import NOTICE, get_logger
from zkdash.web.core import REQUIRED_ROLES, ZKDASH
from zkdash.web.core.urls import at, own_path, with_query

LONGEST_LOGGED = 200
"""The maximum length of a URL in the log."""
L = get_logger(__name__)
PERSON: web.RequestKey[Person | None] = web.RequestKey("person")
SIGN_IN = "Sign in to see this."
NEEDS_TOKEN = "Sign in, or send a valid API token: Authorization: Bearer zkd_…"  # noqa: S105 - an example
FOR_PROGRAMS = ("/api/", "/live", "/metrics")
LONGEST_RETURN = 2000


class OperatorRequired(web.HTTPForbidden):
    """The user may look, but not act."""


@web.middleware
async def authorize(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Check the user's permissions before the handler runs.

    Users who aren't signed in are redirected or get 401. A hidden cluster is a 404, a missing permission a 403.
    """
    request[PERSON] = person = await request.app[ZKDASH].access.identify(request)
    if request.match_info.http_exception is not None:
        return await handler(request)  # which answers 404 or 405
    need, name = required_role_of(request), request.match_info.get("name")
    match decide(person, need, name):
        case Decision.SIGN_IN:
            raise sign_in_required(request)
        case Decision.NOT_THERE:
            raise cluster_not_found(name or "")
        case Decision.FORBIDDEN:
            role = None if person is None else person.permissions.role_anywhere
            has = f"yours is {role.word}" if role else "you have none"
            takes = need.name.lower()
            if need is RequiredRole.ADMIN:
                takes, has = f"{takes} on all clusters", "you have it on some" if role is Role.ADMIN else has
            refused = {
                "who": person.name if person else "",
                "address": request.remote,
                "path": request.path[:LONGEST_LOGGED],
            }
            L.log(NOTICE, "Access denied", struct_data={**refused, "needs": need.name.lower()})
            refusal = OperatorRequired if need is RequiredRole.OPERATOR else web.HTTPForbidden
            raise refusal(text=f"This requires the role {takes}; {has}.")
    return await handler(request)


def required_role_of(request: web.Request) -> RequiredRole:
    """Return the role that the route requires."""
    return request.app[REQUIRED_ROLES]["GET" if request.method == "HEAD" else request.method, route_of(request)]


def route_of(request: web.Request) -> str:
    """Return the request's route without base_path, such as "/clusters/{name}"."""
    resource = request.match_info.route.resource
    return (resource.canonical if resource is not None else "").removeprefix(at("")) or "/"


def current_person(request: web.Request) -> Person | None:
    """Return the user who sent the request; None if unknown, which only public routes allow."""
    return request.get(PERSON)


def require_person(request: web.Request) -> Person:
    """Return the user who sent the request, for a route that requires a role."""
    person = current_person(request)
    if person is None:
        raise LookupError("authorize() lets only identified people reach this route")
    return person


def permissions_of(request: web.Request) -> Permissions:
    """Return the permissions of the user who sent the request; NO_PERMISSIONS if unknown."""
    person = current_person(request)
    return NO_PERMISSIONS if person is None else person.permissions


def require_operator(person: Person, cluster: str) -> None:
    """Raise 403 if the user isn't an operator of this cluster."""
    if not person.permissions.operates(cluster):
        role = person.permissions.role_on(cluster)
        has = f"yours is {role.word}" if role else "you have none"
        if role and role >= Role.OPERATOR:
            has = "you have it only on some of its paths"
        raise OperatorRequired(text=f"This requires the role operator on {cluster}; {has}.")


def require_operator_somewhere(person: Person) -> None:
    """Raise 403 unless the user is an operator of at least one whole cluster."""
    if not person.permissions.operates_some:
        raise OperatorRequired(text="This requires the role operator on a whole cluster, not only on some paths.")


def cluster_not_found(name: str) -> web.HTTPNotFound:
    """Return a 404 that doesn't reveal whether the cluster exists."""
    return web.HTTPNotFound(text=f"There is no cluster {name}.")


def sign_in_required(request: web.Request) -> web.HTTPException:
    """Return a redirect to the sign-in page, or a 401 for htmx and programs."""
    challenge = {"WWW-Authenticate": 'Bearer realm="zkdash"'}
    if request.headers.get("HX-Request") == "true":
        here = urlsplit(request.headers.get("HX-Current-URL", ""))
        challenge["HX-Redirect"] = url_for_sign_in(f"{here.path}?{here.query}" if here.query else here.path)
        return web.HTTPUnauthorized(text=SIGN_IN, headers=challenge)
    if own_path(request).startswith(FOR_PROGRAMS):
        return web.HTTPUnauthorized(text=NEEDS_TOKEN, headers=challenge)
    return web.HTTPSeeOther(url_for_sign_in(request.path_qs if request.method in ("GET", "HEAD") else ""))


def url_for_sign_in(after: str = "") -> str:
    """Return the URL of the sign-in page, which redirects to `after` when the user has signed in."""
    wanted = safe_return_url(after)
    return with_query(at("/sign-in"), {"next": wanted if wanted != at("/") else ""})


def safe_return_url(text: str) -> str:
    r"""Return `text` if it's a safe URL within zkdash, without a host; otherwise the URL of the overview.

    Browsers treat // and /\ as the start of a host, and ignore tabs and line breaks.
    """
    home = at("/")
    if len(text) > LONGEST_RETURN or not text.isprintable() or not text.startswith(home) or not text.isascii():
        return home
    plain = unquote(text)
    path = plain.partition("?")[0]
    if "\\" in plain or "//" in path or not plain.isprintable() or {".", ".."} & set(path.split("/")):
        return home
    try:
        parts = urlsplit(text)
    except ValueError:
        return home
    if parts.scheme or parts.netloc or parts.path.removeprefix(at("")).startswith(("/sign-in", "/sign-out", "/live")):
        return home
    return text
