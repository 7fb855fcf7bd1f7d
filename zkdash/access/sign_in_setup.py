"""Keep the store in step with the sign-in file of `zkdash setup`.

Links change hands at the start that turns on sign-in. So they work until then, and those made meanwhile are included.
"""

from __future__ import annotations

from zkdash.access.audit import AuditEntry, add_entry
from zkdash.common import StartError
from zkdash.common.installation import Installation
from zkdash.common.log import get_logger
from zkdash.config import Config
from zkdash.config.saved import find_own_file
from zkdash.config.sign_in_file import SIGN_IN_SUFFIX, find_used_file
from zkdash.store import Store, sign_in_setup
from zkdash.store.errors import StoreUnavailable
from zkdash.store.schema import Connection

L = get_logger(__name__)


async def finish_setup(store: Store, config: Config) -> None:
    """Hand over the links, and protect a new or restored store. Raises StartError if sign-in has been lost."""
    try:
        owner = await store.read(sign_in_setup.find_new_link_owner)
    except StoreUnavailable as error:
        raise StartError(f"can't read whether sign-in is required: {error}") from error

    if owner is not None:
        check_sign_in_is_on(config)
    if owner == "" or find_used_file(config.files) is None:
        return
    try:
        await store.write(_hand_over_links, config.access.normalize(owner or ""))
    except StoreUnavailable as error:  # alerts must go on, even with a full disk
        L.warning("zkdash setup will be finished at the next start.", struct_data={"why": str(error)})


def check_sign_in_is_on(config: Config) -> None:
    """Raise StartError if a store that requires sign-in would be served without it."""
    if config.access.sign_in != "none":
        return
    installation = config.origin.installation if config.origin else Installation({}, ())
    file = find_own_file(config.store.url, installation.environ, SIGN_IN_SUFFIX) or "its sign-in file"
    raise StartError(
        f"zkdash setup has turned on sign-in for this database, but {file} is missing. "
        "Restore it, or run zkdash setup again. To let everybody in without sign-in, run zkdash setup --undo"
    )


async def _hand_over_links(connection: Connection, owner: str) -> None:
    await sign_in_setup.require_sign_in(connection, new_link_owner="")
    for link in await sign_in_setup.hand_over_anonymous_links(connection, owner) if owner else ():
        what = f"share {link['id']}: {link['title']}"
        entry = AuditEntry("share-take-over", what, who=owner, via="basic", details={"reason": "zkdash setup"})
        await add_entry(connection, entry)
