"""Manage users who sign in with a password ([access] sign_in = basic)."""

from __future__ import annotations

import argparse
import getpass
import shlex
import sys
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from pathlib import Path

from zkdash.cli.program import Parser, add_config_option, build_command_environment, get_config_files, say
from zkdash.common import StartError
from zkdash.common.clock import now_ms
from zkdash.common.files import acting_as_owner_of
from zkdash.common.words import count
from zkdash.config import people
from zkdash.config.access import GROUP_BY_ROLE, AccessConfig, User, is_valid_name, read_access, read_users_path
from zkdash.config.doubtful_lines import list_admins
from zkdash.config.ini import Document
from zkdash.config.sign_in_file import find_setup_files, find_used_file, read_with_sign_in
from zkdash.config.store import read_store

HELP_BY_ACTION = {
    "add": "add a user; asks for the password, or reads it from standard input",
    "password": "change a user's password and end their sessions",
    "groups": "set a user's groups",
    "role": "set or print a user's role, after zkdash setup",
    "remove": "remove a user, their sessions, tokens and share links",
    "list": "list all users",
}
_AUDIT_ACTIONS = {
    "add": "person-add",
    "password": "password-reset",
    "groups": "person-role",
    "role": "person-role",
    "remove": "person-remove",
}
_ROLE_WORDS = {
    "viewer": "is a viewer, and can't acknowledge or silence alerts. zkdash user role changes that.",
    "operator": "is an operator.",
    "admin": "is an admin.",
}
_OWN_GRANTS = "zkdash: your own grants may give another role: the page Users lists them\n"
_PASSWORD_RETRIES = 2


def parser() -> Parser:
    parser = Parser(prog="zkdash user", description=__doc__)
    commands = parser.add_subparsers(metavar="COMMAND", dest="action")
    for action, help_text in HELP_BY_ACTION.items():
        command = commands.add_parser(action, help=help_text, description=f"{help_text.capitalize()}.")
        if action != "list":
            command.add_argument("name", metavar="NAME", help="the user's name")
        if action in ("add", "groups"):
            command.add_argument("--groups", default="", help="such as ops,devs, or '' for none")
        if action == "add":
            command.add_argument("--role", choices=people.ROLES, default="viewer", help="after zkdash setup")
        if action == "role":
            command.add_argument("role", nargs="?", choices=people.ROLES, help="without it, print the user's role")
        add_config_option(command, "the configuration whose [access] users_file is changed")
        command.add_argument("--file", type=Path, metavar="FILE", help="the users file to change")
        command.add_argument("--store", metavar="URL", help="after zkdash setup: the database, if zkdash has --store")
    return parser


def run(options: argparse.Namespace) -> int:
    if options.action is None:
        parser().print_help()
        return 0

    path, document = _find_users_file(options)
    sign_in_file = find_used_file(document.files) if document else None
    access = read_access(document, clusters=(), possible_names=(), users=()) if document else AccessConfig()
    if document:
        _check_grants(document, access, options, has_sign_in_file=sign_in_file is not None)
    try:
        with acting_as_owner_of(sign_in_file.parent) if sign_in_file else nullcontext():
            _run_action(path, options, access)
            if document and sign_in_file:
                _audit(document, options)
    except OSError as error:
        raise StartError(f"{path}: {error.strerror or error}") from None
    return 0


def _audit(document: Document, options: argparse.Namespace) -> None:
    """The change has been made, so a database that can't be written only costs its entry."""
    from zkdash.access.audit import AuditEntry
    from zkdash.cli.store_writes import note_user_change, write_store

    role = getattr(options, "role", None)
    if options.action == "list" or (options.action == "role" and role is None):
        return
    if options.store is not None:
        document.override("store", "url", options.store, source="--store")
    details = {"with": "zkdash user", "role": role or "", "groups": getattr(options, "groups", "")}
    entry = AuditEntry(_AUDIT_ACTIONS[options.action], options.name, details=details)
    try:
        write_store(
            read_store(document, build_command_environment(options)).url, partial(note_user_change, entry=entry)
        )
    except StartError as error:
        sys.stderr.write(f"zkdash: the audit log lacks this change: {error.__cause__ or error}\n")


def _check_grants(
    document: Document, access: AccessConfig, options: argparse.Namespace, *, has_sign_in_file: bool
) -> None:
    """Raise StartError if the user wouldn't get the role that the command says."""
    remedy = "Run zkdash setup with the name of a current admin, restart zkdash, and try again"
    if options.action in ("add", "role") and has_sign_in_file:
        named_admins = people.list_named_admins(document.values)
        if options.name.casefold() in map(str.casefold, named_admins):
            raise StartError(f"[{people.ADMINS}] makes anybody called {options.name} an admin. {remedy}")

    group = GROUP_BY_ROLE.get(options.role) if options.action in ("add", "role") else None
    if group and not any(group in grant.groups for grant in access.grants):
        advice = remedy if has_sign_in_file else f"Add a [grant:NAME] with groups = {group}"
        raise StartError(f"no grant gives this role. {advice}")


def _run_action(path: Path, options: argparse.Namespace, access: AccessConfig) -> None:
    if options.action == "list":
        _print_users(people.load_users(path))
        return

    if options.action == "role" and options.role is None:
        role = people.get_role(_find_user(people.load_users(path), options.name, path))
        sys.stdout.write(f"{role}\n")
        if not people.has_only_role_grants(access):
            sys.stderr.write(_OWN_GRANTS)
        return

    password_hash = ""
    if options.action in ("add", "password"):
        _change_users(people.load_users(path), path, options, "")  # refuses a wrong name before the prompt
        password_hash = read_password_hash()
    with people.changing_users(path) as users:
        users_before = dict(users)
        confirmation = _change_users(users, path, options, password_hash)
    say(f"{confirmation} in {path}.")
    if people.has_only_role_grants(access):
        if options.action == "add":
            say(f"{options.name} {_ROLE_WORDS[options.role]}")
    elif options.action in ("add", "role") and people.has_role_grants(access):
        sys.stderr.write(_OWN_GRANTS)
    if options.action in ("role", "remove"):
        _warn_of_password_links(access, _find_user(users_before, options.name, path), users)
    if _has_admin(access, users_before) and not _has_admin(access, users):
        sys.stderr.write("zkdash: that was the last admin. To get one, run: zkdash user role NAME admin\n")


def _warn_of_password_links(access: AccessConfig, before: User, users: dict[str, User]) -> None:
    """`before` is the user whom the command has changed or removed."""
    from zkdash.access.password_links import count_links_of

    if before.name in users and people.get_role(users[before.name]) == "admin":
        return
    normalize = access.with_users(tuple(users.values())).normalize
    if number := count_links_of(before, users.values(), normalize, now_ms()):
        sys.stderr.write(f"zkdash: this ends {count(number, 'unused password link')} that {before.name} created\n")


def _has_admin(access: AccessConfig, users: dict[str, User]) -> bool:
    if not access.grants:  # only the users file is known
        return "admin" in map(people.get_role, users.values())
    return bool(list_admins(access.with_users(tuple(users.values()))))


def _print_users(users: dict[str, User]) -> None:
    for user in users.values():
        groups = f"  {','.join(user.groups)}" if user.groups else ""
        sys.stdout.write(f"{user.name}{groups}\n")


def _change_users(users: dict[str, User], path: Path, options: argparse.Namespace, password_hash: str) -> str:
    """Change the users as the command says, and return what was done."""
    if options.action == "add":
        how_to_reset = f"to change the password: zkdash user password {shlex.quote(options.name)}"
        if problem := people.find_problem_of_new_user(options.name, users, how_to_reset):
            raise StartError(problem)
        user = User(options.name, password_hash, _parse_groups(options.groups))
        users[options.name] = people.with_role(user, options.role)
        return f"Created user {options.name}"

    user = _find_user(users, options.name, path)
    if options.action == "remove":
        del users[user.name]
        return f"Deleted user {user.name}"

    if options.action == "role":
        users[user.name] = people.with_role(user, options.role)
        return f"Changed the role of {user.name} to {options.role}"

    if options.action == "groups":
        old_groups = people.with_role(user, "viewer").groups
        if old_groups and not options.groups:
            sys.stderr.write(f"zkdash: {user.name} is no longer in any group; previously: {','.join(old_groups)}\n")
        users[user.name] = people.with_role(replace(user, groups=_parse_groups(options.groups)), people.get_role(user))
        return f"Changed the groups of {user.name}"

    users[user.name] = replace(user, hash=password_hash)
    return f"Changed the password of {user.name}"


def _find_user(users: dict[str, User], name: str, path: Path) -> User:
    """Return the user with this name, or else the only one whose name differs just in case. Raises StartError."""
    if name in users:
        return users[name]

    spellings = people.find_names_ignoring_case(users, name)
    if not spellings:
        raise StartError(f"user {name} not found in {path}")
    if len(spellings) > 1:
        raise StartError(f"user {name} not found; similar users: {' and '.join(spellings)}")
    return users[spellings[0]]


def _parse_groups(text: str) -> tuple[str, ...]:
    groups = tuple(dict.fromkeys(word.strip() for word in text.split(",") if word.strip()))
    for group in groups:
        if not is_valid_name(group):
            raise StartError(f"{group} isn't a valid group name: remove spaces, colons, *, ?, [ and ]")
    return groups


def read_password_hash(*, may_be_empty: bool = False) -> str:
    """Read a password, typed twice or from the first line of standard input, and return its hash.

    If it `may_be_empty`, the hash of an empty one is "".
    """
    if sys.stdin.isatty():
        for _ in range(_PASSWORD_RETRIES):
            try:
                return _read_password_hash_once(may_be_empty=may_be_empty)
            except StartError as error:
                sys.stderr.write(f"zkdash: {error}. Try again.\n")
    return _read_password_hash_once(may_be_empty=may_be_empty)


def _read_password_hash_once(*, may_be_empty: bool) -> str:
    from zkdash.access.passwords import find_problem_of_password, hash_password

    if sys.stdin.isatty():
        password = getpass.getpass("Password: ")
        if (password or not may_be_empty) and getpass.getpass("Repeat password: ") != password:
            raise StartError("the passwords don't match")
    else:
        password = sys.stdin.readline()

    password = password.strip()
    if may_be_empty and not password:
        return ""
    if problem := find_problem_of_password(password):
        raise StartError(problem)
    return hash_password(password)


def _find_users_file(options: argparse.Namespace) -> tuple[Path, Document | None]:
    """Return the users file, and the configuration if that names it."""
    if options.file is not None:
        return Path(options.file), None
    environ = build_command_environment(options)
    document = read_with_sign_in(get_config_files(options), environ, options.store)
    path = read_users_path(document)
    if path is None and document.errors:
        raise StartError(str(document.errors[0]))
    if path is None:
        files = find_setup_files(options.store or document.section("store").get("url") or "", environ)
        places = [*document.files, *([files.sign_in] if files else [])]
        raise StartError(
            f"no users file is configured; looked in: {', '.join(map(str, places)) or 'no file'}\n"
            "If zkdash already has sign-in, run this as zkdash's user, with the -c and --store that zkdash runs with.\n"
            "Otherwise, run zkdash setup NAME first, or name the users file with --file FILE."
        )
    return path, document
