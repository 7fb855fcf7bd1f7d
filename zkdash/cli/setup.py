"""Turn on sign-in and HTTPS, so that colleagues can open zkdash.

It creates a certificate, the first admin and a small configuration file beside the database. Your own files aren't
changed. Run it again to change the URL, renew the certificate, reset a password or add an admin.
"""

from __future__ import annotations

import argparse
import os
import re
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from zkdash.access.audit import AuditEntry, add_entry
from zkdash.cli import setup_address, setup_certificate
from zkdash.cli.program import (
    SERVICE_STATE_FOLDER,
    Parser,
    add_config_option,
    build_command_environment,
    get_config_files,
    read_or_report,
    say,
)
from zkdash.cli.store_writes import write_store
from zkdash.cli.user import read_password_hash
from zkdash.common import StartError
from zkdash.common.clock import now_ms
from zkdash.common.files import acting_as_owner_of
from zkdash.common.installation import Installation
from zkdash.common.invisible import escape_invisible
from zkdash.common.words import count
from zkdash.config import people, saved, sign_in_file, values
from zkdash.config.access import GRANT_PREFIX, AccessConfig, User
from zkdash.config.cleaning import Form, clean_value
from zkdash.config.https import parse_listen
from zkdash.config.ini import ConfigError, read
from zkdash.config.options import read_section
from zkdash.config.sections import find_forms
from zkdash.config.sign_in_file import Sections, SetupFiles
from zkdash.config.store import read_store
from zkdash.config.web import WebConfig
from zkdash.store import sign_in_setup
from zkdash.store.backup import database_file
from zkdash.store.lock import read_listen_argument
from zkdash.store.schema import Connection

_EVERYBODY = f"{GRANT_PREFIX}setup-everybody"


def parser() -> Parser:
    parser = Parser(prog="zkdash setup", description=__doc__)
    what = parser.add_mutually_exclusive_group()
    what.add_argument(
        "name",
        metavar="NAME",
        nargs="?",
        type=_parse_name,
        help="the admin's username; asks for the password, or reads it from standard input",
    )
    what.add_argument("--undo", action="store_true", help="turn sign-in and HTTPS off again")
    parser.add_argument(
        "--url",
        type=setup_address.parse_url,
        help="where colleagues open zkdash (default: this machine's name or address)",
    )
    parser.add_argument(
        "--keep-links",
        action="store_true",
        help="take over earlier share links even if visitors on other machines could create them",
    )
    add_config_option(parser, "the configuration that zkdash runs with")
    parser.add_argument(
        "--listen", metavar="ADDRESS", help="the address to listen on (default: that of zkdash's last run)"
    )
    parser.add_argument("--store", metavar="URL", help="the database, if zkdash runs with --store")
    return parser


def _parse_name(text: str) -> str:
    if problem := people.find_problem_of_name(text):
        raise argparse.ArgumentTypeError(problem)
    return text


@dataclass(frozen=True, slots=True)
class _Current:
    """What the user's own files say, without the sign-in file."""

    installation: Installation
    all_files: tuple[Path, ...]
    store_url: str
    web: WebConfig
    access: AccessConfig
    has_grants: bool
    has_listen_argument: bool

    @property
    def is_private(self) -> bool:
        """Whether only people on this machine can open zkdash without sign-in."""
        hosts = [*self.web.hosts, *filter(None, [setup_address.get_host(self.web.public_url)])]
        return not self.web.without_sign_in and not self.access.proxies and all(map(values.is_loopback, hosts))


def run(options: argparse.Namespace) -> int:
    if not options.name and not options.undo:
        parser().error("name the first admin, as in: zkdash setup ada")

    current = read_or_report(lambda: _read_own_files(options))
    files = sign_in_file.find_setup_files(current.store_url, current.installation.environ)
    if files is None:
        raise StartError(sign_in_file.NEEDS_SQLITE)
    try:
        with acting_as_owner_of(files.sign_in.parent):
            if options.undo:
                _undo(current, files)
            else:
                _set_up(current, files, options)
    except OSError as error:
        raise StartError(
            f"can't write to {files.sign_in.parent}: {(error.strerror or str(error)).lower()}. "
            "Correct that, and run this command again"
        ) from None
    return 0


def _read_own_files(options: argparse.Namespace) -> _Current:
    """Read only what matters here: the rest may refer to clusters on zkdash's command line. Raises ConfigError."""
    installation = Installation(build_command_environment(options), get_config_files(options), options.store)
    document = read(installation.files, installation.environ, find_forms)
    if options.store is not None:
        document.override("store", "url", options.store, source="--store")
    store_url = read_store(document, installation.environ).url
    listen = options.listen or (
        read_listen_argument(database_file(store_url)) if store_url.startswith("sqlite:") else ""
    )
    if listen:
        document.override("web", "listen", listen, source="--listen")
    current = _Current(
        installation,
        all_files=tuple(document.files),
        store_url=store_url,
        has_listen_argument=bool(listen),
        web=read_section(document, "web", WebConfig),
        access=read_section(document, "access", AccessConfig),
        has_grants=bool(document.list_sections(GRANT_PREFIX)),
    )
    if document.errors:
        raise ConfigError(tuple(document.errors), {})
    return current


def _set_up(current: _Current, files: SetupFiles, options: argparse.Namespace) -> None:
    """Check everything, ask for the password, and then write."""
    old_sections = read_or_report(lambda: sign_in_file.read_sections(files.sign_in))
    reason = sign_in_file.explain_why_unavailable(
        current.all_files, current.store_url, current.web, current.access, is_first_run=not old_sections
    )
    if reason:
        raise StartError(reason)
    sections = _choose_sections(current, files, old_sections, options.url)
    _check_database(current, files)

    url = sections["web"]["public_url"]
    users_file = files.sign_in.parent / _clean_word(sections["access"]["users_file"])
    users = people.load_users(users_file)
    name = _find_name(users, options.name) or options.name
    has_own_certificate = sections["web"].get("cert") != files.certificate.name
    if not has_own_certificate and "key_password" not in sections["web"]:
        setup_certificate.check_pair(files.certificate, files.key)
    _explain_url(url, _clean_word(sections["web"]["listen"]))
    new_hash = _ask_for_password(name, is_new=name not in users)
    named_admins = people.list_named_admins(sections)
    people.use_role_grants(sections)

    # Nothing has an effect before the sign-in file is there, and zkdash can start with all that it names.
    write_store(current.store_url, sign_in_setup.find_new_link_owner)  # creates the database and its directory
    if not has_own_certificate:
        setup_certificate.ensure_certificate(files.certificate, files.key, setup_address.get_host(url))
    with people.changing_users(users_file) as latest:  # they may have changed during the prompt
        if name in users and name not in latest:
            raise StartError(f"{name} was removed meanwhile. To add a new user of that name, run this command again")
        if new_hash:
            latest[name] = replace(latest.get(name, User(name, "")), hash=new_hash)
        for admin in (name, *named_admins):
            if spelling := _find_name(latest, admin, ignore_case=current.access.ignore_case):
                latest[spelling] = people.with_role(latest[spelling], "admin")
    sign_in_file.write_sections(files.sign_in, sections)
    takes_links = options.keep_links or current.is_private
    note = partial(_note_setup, admin=name, takes_links=takes_links, is_reset=bool(new_hash) and name in users)
    owner, titles = write_store(current.store_url, note)
    if current.web.save_in_browser == "auto" and not os.path.lexists(files.saved):
        saved.write_text(files.saved, saved.format_file([]))

    say(f"{name} is an admin. The settings are in {files.sign_in}.")
    _report_links(owner, titles, url)
    needs_restart = sections != old_sections or bool(owner)
    is_self_signed = not has_own_certificate and not setup_certificate.is_somebody_elses(files.certificate)
    _report_next_steps(current, url, needs_restart=needs_restart)
    if is_self_signed:
        say("\nBrowsers warn of the self-signed certificate. To end that, replace these with your own:")
        say(f"  {files.certificate}\n  {files.key}")


def _check_database(current: _Current, files: SetupFiles) -> None:
    """Keep people from setting up another zkdash than the one that they run, or one that they can't write to."""
    database = database_file(current.store_url)
    folder = next(each for each in files.sign_in.parents if os.path.lexists(each))
    if not os.access(folder, os.W_OK | os.X_OK, effective_ids=True):
        raise StartError(f"can't write to {folder}: run this as zkdash's user, or with sudo")
    if database.exists():
        return

    if current.installation.is_service and os.geteuid() == 0 and not SERVICE_STATE_FOLDER.is_dir():
        raise StartError(f"{SERVICE_STATE_FOLDER} doesn't exist yet. Start the service first: systemctl start zkdash")
    say(f"There is no database at {database} yet. If zkdash has run, press Ctrl-C, and use its user, -c and --store.")


def _choose_sections(current: _Current, files: SetupFiles, old: Sections, url: str | None) -> Sections:
    """Return the content of the sign-in file. What it already has stays, except for the URL and --listen."""
    if old:
        sections = {section: dict(settings) for section, settings in old.items()}
        web, old_port = sections["web"], parse_listen(_clean_word(old["web"]["listen"]))[0][1]
        web["public_url"] = url or _clean_word(web["public_url"])
        if current.has_listen_argument and (port := current.web.listen[0][1]) != old_port:
            web["listen"] = setup_address.choose_listen(current.web, web["public_url"])
            if not url and not current.installation.is_image:  # a container's port may be published as another one
                web["public_url"] = re.sub(f":{old_port}(?=/|$)", f":{port}", web["public_url"], count=1)
        return sections

    url = url or setup_address.choose_url(current.web, is_image=current.installation.is_image)
    certificate = {} if current.web.cert else {"cert": files.certificate.name, "key": files.key.name}
    return {
        "web": {"listen": setup_address.choose_listen(current.web, url), **certificate, "public_url": url},
        **({} if current.has_grants else {_EVERYBODY: {"users": "*", "role": "viewer"}}),
        "access": {"sign_in": "basic", "users_file": files.users.name},
    }


def _clean_word(written: str) -> str:
    """Return a value of the sign-in file as the loader reads it: people may have added a comment."""
    return clean_value(written, Form.WORD)[0]


def _find_name(users: dict[str, User], name: str, *, ignore_case: bool = True) -> str:
    """Return how the users file spells a name; "" if it doesn't have it."""
    if name in users:
        return name
    return next(iter(people.find_names_ignoring_case(users, name)), "") if ignore_case else ""


def _explain_url(url: str, listen: str) -> None:
    say(f"Colleagues will open {url}")
    if hosts := [host for host, _port in parse_listen(listen) if host in ("0.0.0.0", "::")]:  # noqa: S104 - a comparison
        say(f"zkdash will listen on all addresses of this machine ({hosts[0]}), with sign-in.")
    doubts = [setup_address.describe_unreachable_host(setup_address.get_host(url))]
    doubts.append(setup_address.describe_other_port(url, parse_listen(listen)))
    if any(doubts):
        say(f"{' '.join(filter(None, doubts))} For another URL, press Ctrl-C, and use --url.")


def _ask_for_password(name: str, *, is_new: bool) -> str:
    """Return its hash, or "" to keep the password."""
    say(f"Choose a password for {name}." if is_new else f"Choose a new password for {name}, or press Enter to keep it.")
    return read_password_hash(may_be_empty=not is_new)


async def _note_setup(
    connection: Connection, *, admin: str, takes_links: bool, is_reset: bool
) -> tuple[str, list[str]]:
    """Return who gets the links that were made without sign-in, or "", and their titles."""
    earlier_owner = await sign_in_setup.find_new_link_owner(connection)
    links = await sign_in_setup.find_anonymous_links(connection, now_ms())
    may_have_links = earlier_owner is None or bool(links)  # until the first restart, visitors can create more
    owner = earlier_owner or (admin if takes_links and may_have_links else "")

    await sign_in_setup.require_sign_in(connection, owner)
    await add_entry(connection, AuditEntry("setup", admin))
    if is_reset:
        await add_entry(connection, AuditEntry("password-reset", admin, details={"with": "zkdash setup"}))
    return owner, [link["title"] for link in links]


def _report_links(owner: str, titles: list[str], url: str) -> None:
    if not titles:
        return
    links = count(len(titles), "share link")
    if owner:
        say(f"\nAt the restart, {owner} takes over {links}. For colleagues, replace the part before /s/ with {url}")
    else:
        say(f"\nSign-in ends {links} that anybody could have created.")
        say("To keep them, run this again with --keep-links, or take over some of them on Views.")
    for title in titles:
        say(f"  {escape_invisible(title)}")


def _report_next_steps(current: _Current, url: str, *, needs_restart: bool) -> None:
    steps = [_describe_restart(current) if needs_restart else "If zkdash doesn't ask for a sign-in yet, restart it."]
    steps.append(f"Sign in at {url}")
    if current.has_grants or current.web.save_in_browser == "no":
        steps.append(f"Add a colleague: {current.installation.format_command('user', 'add', 'NAME')}")
    else:
        steps.append(f"Add colleagues at {url}/account/everybody")
    say("\nNext:")
    for number, step in enumerate(steps, 1):
        say(f"  {number}. {step}")


def _describe_restart(current: _Current) -> str:
    installation = current.installation
    if installation.is_image:
        return "Restart the container. If its port is only published on 127.0.0.1, recreate it with the same volume."
    if installation.is_service:
        return "Restart zkdash: sudo systemctl restart zkdash"
    change = ", but without --listen" if current.has_listen_argument else ""
    return f"Restart zkdash: stop it, and start it as before{change}."


def _undo(current: _Current, files: SetupFiles) -> None:
    """The store comes first, because zkdash wouldn't start if only the file was gone."""
    has_store = not current.store_url.startswith("sqlite:") or database_file(current.store_url).exists()
    was_noted = has_store and write_store(current.store_url, _note_undo)
    if os.path.lexists(files.sign_in):
        files.sign_in.replace(files.undone)
        say(f"Moved {files.sign_in} to {files.undone.name}. The users and the certificate are kept.")
    elif not was_noted:
        raise StartError(f"nothing to undo in {files.sign_in.parent}. Use the -c and --store that zkdash runs with")

    if saved.read_saved(files.saved) == saved.Saved(files.saved):
        files.saved.unlink(missing_ok=True)  # it's empty, and only turned on saving in the browser
    if current.access.sign_in == "none":
        who = "on this machine" if current.is_private else "who can reach it"
        say(f"After a restart, zkdash has no sign-in: everybody {who} can open it.")


async def _note_undo(connection: Connection) -> bool:
    """Return whether there was anything to undo."""
    if await sign_in_setup.find_new_link_owner(connection) is None:
        return False
    await sign_in_setup.stop_requiring_sign_in(connection)
    await add_entry(connection, AuditEntry("setup-undo"))
    return True
