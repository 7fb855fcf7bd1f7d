"""When zkdash writes to the users file, and how."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import cast

from aiohttp import web

from zkdash.common import StartError
from zkdash.config import Config, people
from zkdash.config.access import User
from zkdash.config.sign_in_file import find_used_file
from zkdash.web.core import ZKDASH
from zkdash.web.core.permissions import require_person

TURN: web.AppKey[asyncio.Lock] = web.AppKey("changing people")


def explain_why_no_passwords(config: Config) -> str:
    """Return why zkdash doesn't write to the users file; "" if it does."""
    if config.access.sign_in != "basic":
        return (
            f"Add people and change their groups at your {'proxy' if config.access.sign_in == 'proxy' else 'provider'}."
        )
    sign_in_file, users_file = find_used_file(config.files), config.access.users_file
    if not sign_in_file or not users_file or users_file.parent != sign_in_file.parent or config.saved.off_reason:
        return "People and passwords are changed with zkdash user."
    return ""


def explain_why_read_only(config: Config) -> str:
    """Return why admins can't change people in the browser; "" if they can."""
    if reason := explain_why_no_passwords(config):
        return reason
    if not people.has_role_grants(config.access):
        return "To add people and change roles here, run zkdash setup with your name once more, and restart zkdash."
    if not people.has_only_role_grants(config.access):
        return "Your configuration has its own grants, so people and roles are changed with zkdash user."
    return ""


@asynccontextmanager
async def take_turn(request: web.Request) -> AsyncIterator[None]:
    """Check the sender again once it's their turn. Nobody changes themselves, so an admin always remains."""
    access = request.app[ZKDASH].access
    async with request.app[TURN]:
        await access.reload_users()
        if not access.is_still_valid(require_person(request)):
            raise web.HTTPForbidden(text="Your own access has just changed. Reload the page.")
        yield


async def change_users(request: web.Request, change: Callable[[dict[str, User]], object]) -> None:
    """Write the users file, and apply it. Raises 409, and what `change` raises."""
    access = request.app[ZKDASH].access

    def write() -> None:
        with people.changing_users(cast("Path", access.config.users_file)) as users:
            if not users:  # somebody is restoring or editing the file
                raise StartError("it's missing or empty")
            change(users)

    try:
        await asyncio.to_thread(write)
    except (OSError, StartError) as error:
        reason = (error.strerror or "").lower() if isinstance(error, OSError) else error
        raise web.HTTPConflict(text=f"The users file can't be changed: {reason}. Repair that, and try again.") from None
    await access.reload_users()


def require_user(users: dict[str, User], name: str) -> User:
    if name not in users:
        raise web.HTTPConflict(text=f"{name} has been removed.")
    return users[name]
