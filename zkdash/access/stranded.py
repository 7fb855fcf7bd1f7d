"""Tell `zkdash check` about the tokens and links that a change of sign_in has ended."""

from __future__ import annotations

from zkdash.access.sign_in_setup import check_sign_in_is_on
from zkdash.common import StartError
from zkdash.common.clock import now_ms
from zkdash.common.words import count
from zkdash.config import Config
from zkdash.store import Store, sign_in_setup
from zkdash.store.errors import StoreUnavailable
from zkdash.store.people import count_made_with_other_methods


async def describe_stranded_access(config: Config) -> str:
    """Return a sentence about them; empty if there are none, or if the store can't be read.

    Raises StartError if zkdash wouldn't start, because the sign-in file of `zkdash setup` is gone.
    """
    store = Store(config.store.url)
    try:
        await store.open_read_only()
        tokens, links = await store.read(count_made_with_other_methods, config.access.sign_in, now_ms())
        if new_link_owner := await store.read(sign_in_setup.find_new_link_owner):
            links -= len(await store.read(sign_in_setup.find_anonymous_links, now_ms()))
    except StartError, StoreUnavailable:
        return ""
    finally:
        await store.close()

    if new_link_owner is not None:
        check_sign_in_is_on(config)
    if not tokens and not links:
        return ""
    ended = " and ".join(
        count(number, noun) for number, noun in ((tokens, "API token"), (links, "share link")) if number
    )
    advice = "An admin can reassign tokens on Users, and take over links on Views"
    if config.access.sign_in == "none":
        advice = "Create new links, or change it back"
    return f"sign_in = {config.access.sign_in} ends {ended} that another sign-in method created. {advice}"
