"""How long links may last. Only a team view can last until it's revoked, and only if an admin answers for it."""

from aiohttp import web

from zkdash.access.local_requests import is_direct_and_local
from zkdash.access.permissions import Role
from zkdash.access.sharing import ShareLink, to_expiry
from zkdash.common.clock import now_ms
from zkdash.common.parsing import parse_duration_ms
from zkdash.common.spans import MINUTE_MS, format_spans, parse_spans_ms
from zkdash.store.access import NO_EXPIRY
from zkdash.web.core import ZKDASH, Dashboard
from zkdash.web.core.formatting import format_utc
from zkdash.web.core.permissions import require_person

LIFETIMES_MS = parse_spans_ms("1h", "1d", "7d", "30d", "90d")
UNTIL_REVOKED = "until-revoked"
_MINUTES_BY_UNIT = {"d": 24 * 60, "h": 60, "m": 1}


def list_lifetimes(request: web.Request, *, for_team_view: bool = False) -> dict[str, str]:
    """Return the labels of the lifetimes that the user may choose, by their values in forms, shortest first."""
    longest_minutes = request.app[ZKDASH].config.sharing.longest_ms // MINUTE_MS
    allowed = [name for name, lifetime_ms in LIFETIMES_MS.items() if lifetime_ms <= longest_minutes * MINUTE_MS]
    if not allowed:
        return {"1h": "the maximum"}

    unit = next(unit for unit, minutes in _MINUTES_BY_UNIT.items() if longest_minutes % minutes == 0)
    lifetimes = format_spans([*allowed, f"{longest_minutes // _MINUTES_BY_UNIT[unit]}{unit}"])
    if for_team_view and _may_choose_until_revoked(request):
        return {**lifetimes, UNTIL_REVOKED: "Until revoked"}
    return lifetimes


def _may_choose_until_revoked(request: web.Request) -> bool:
    """Without sign-in there is no admin. Whoever runs zkdash may then, because they could also declare a view."""
    person = require_person(request)
    is_in_charge = person.is_admin or (person.runs_zkdash and is_direct_and_local(request))
    return is_in_charge and not request.app[ZKDASH].config.sharing.is_longest_set


def get_lifetime_ms(request: web.Request, lifetime: str) -> int | None:
    """Return the length of one of `list_lifetimes`; None for "until revoked"."""
    if lifetime == UNTIL_REVOKED:
        return None
    return min(parse_duration_ms(lifetime), request.app[ZKDASH].config.sharing.longest_ms)


def get_expiry(request: web.Request, lifetime: str) -> int:
    """Return the `expires_at` for one of `list_lifetimes` that begins now."""
    return to_expiry(now_ms(), get_lifetime_ms(request, lifetime))


def get_kept_expiry(request: web.Request, share: ShareLink) -> int:
    """Return the `expires_at` of a link that the user changes without choosing a lifetime."""
    if share.lasts_until_revoked and not _may_choose_until_revoked(request):
        return now_ms() + request.app[ZKDASH].config.sharing.longest_ms
    return share.expires_at


def find_reason_to_expire(dashboard: Dashboard, view: ShareLink) -> str:
    """Return why a team view may no longer last until it's revoked; "" if it may."""
    if dashboard.config.sharing.is_longest_set:
        return "[sharing] longest is set"

    # Without an operator, the view doesn't open anyway. It keeps its lifetime for the admin who takes it over.
    owner = dashboard.access.get_creator_permissions(view.made_by, view.groups, view.via)
    is_only_operator = owner.at_least(Role.OPERATOR).role_anywhere is not None and not owner.is_admin
    return "its owner is no longer an admin" if is_only_operator and view.via != "none" else ""


def format_expiry(expires_at: int) -> str:
    """Return what follows "until": a time in UTC, or "revoked"."""
    return "revoked" if expires_at == NO_EXPIRY else format_utc(expires_at)
