"""Advice on the four-letter words that a server allows. Pure.

A line with the setting replaces the server's list, which zkdash can't read. That would turn off words that others need,
such as `ruok` for liveness probes. So the advice never is a line to paste.
"""

from __future__ import annotations

from collections.abc import Iterable

WHITELIST_SETTING = "4lw.commands.whitelist"
REGULAR_WORDS = ("srvr", "mntr", "conf", "cons", "dump")
"""The words that zkdash sends by itself. `wchp` can stall a server, so it's only advised to people who ask for it."""


def list_commands_to_allow(refused_words: Iterable[str] = ()) -> str:
    """Return which words to add: "srvr,mntr,conf,cons,dump".

    A change needs a restart of each server, so this names all regular words at once, whichever were refused so far.
    """
    return ",".join(dict.fromkeys([*REGULAR_WORDS, *refused_words]))


def advise_on_whitelist(refused_words: Iterable[str] = ()) -> str:
    """Return `list_commands_to_allow` as advice."""
    return f"append {list_commands_to_allow(refused_words)} to {WHITELIST_SETTING}, unless already listed"
