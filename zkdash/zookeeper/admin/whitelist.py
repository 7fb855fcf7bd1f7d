"""Advice on the four-letter words that a server allows. Pure.

A line with the setting replaces the server's list, which zkdash can't read. That could turn off words that others need.
So the line has `ruok`, for liveness probes, and whoever shows it must also show KEEP_EXISTING_WORDS.
"""

from __future__ import annotations

from collections.abc import Iterable

WHITELIST_SETTING = "4lw.commands.whitelist"
REGULAR_WORDS = ("srvr", "mntr", "conf", "cons", "dump")
"""The words that zkdash sends by itself. `wchp` can stall a server, so it's only advised to people who ask for it."""
KEEP_EXISTING_WORDS = "If the setting is already there, keep the commands that it lists."


def format_whitelist_line(refused_words: Iterable[str] = ()) -> str:
    """Return the line for zoo.cfg.

    A change needs a restart of each server, so this names all regular words at once, whichever were refused so far.
    """
    words = dict.fromkeys(["srvr", "ruok", *REGULAR_WORDS, *refused_words])
    return f"{WHITELIST_SETTING}={','.join(words)}"


def advise_on_whitelist(refused_words: Iterable[str] = ()) -> str:
    """Return the advice for the API, which is no line because scripts might copy it into zoo.cfg."""
    words = dict.fromkeys([*REGULAR_WORDS, *refused_words])
    return f"append {','.join(words)} to {WHITELIST_SETTING}, unless already listed"
