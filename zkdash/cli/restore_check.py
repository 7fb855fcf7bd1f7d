"""Check that a restored zkdash would start, and that somebody could sign in to it."""

from __future__ import annotations

import argparse
import sys

from zkdash.access.password_links import LinkState, find_link_state, read_link
from zkdash.access.sign_in_setup import check_sign_in_is_on
from zkdash.cli.program import load_config, say
from zkdash.common import StartError
from zkdash.common.clock import now_ms
from zkdash.common.words import count, listed
from zkdash.config import Config
from zkdash.config.effects import list_users_of_grant
from zkdash.config.sign_in_file import find_used_file

_RESTORED = "the backup is restored, but"


def check_result(options: argparse.Namespace, *, needs_sign_in: bool) -> None:
    """Say what zkdash will start with. Raises StartError if people couldn't use it."""
    try:
        config = load_config(options)
        if needs_sign_in:
            check_sign_in_is_on(config)
    except StartError as error:
        raise StartError(f"{_RESTORED} zkdash wouldn't start: {error}") from None

    sys.stderr.writelines(f"{warning}\n" for warning in config.warnings)
    if config.saved.faults:
        raise StartError(f"{_RESTORED} zkdash can't use all of {config.saved.path}. Correct the errors above")

    is_set_up = find_used_file(config.files) is not None
    if config.access.sign_in == "basic" and not _can_somebody_sign_in(config):
        command = "setup" if is_set_up else "user add"
        raise StartError(f"{_RESTORED} nobody could sign in. To let somebody in, run zkdash {command} NAME")

    say(f"zkdash now has {_describe_content(config)}.")
    if is_set_up:
        say(f"Its URL is {config.web.public_url}. For another one, run zkdash setup NAME with the option --url.")


def _can_somebody_sign_in(config: Config) -> bool:
    users = {user.name: user for user in config.access.users}
    grants = [grant for grant in config.access.grants if grant.role != "none"]
    admitted = {name for grant in grants for name in list_users_of_grant(config, grant)}
    links = [read_link(users[name]) for name in admitted]
    return any(link is None or find_link_state(link, users.get, now_ms()) is LinkState.VALID for link in links)


def _describe_content(config: Config) -> str:
    parts = [count(len(config.clusters), "cluster"), count(len(config.alerts), "receiver")]
    if config.access.sign_in == "basic":
        parts.append(count(len(config.access.users), "user"))
    elif config.access.sign_in == "none":
        parts.append("no sign-in")
    return listed(parts)
