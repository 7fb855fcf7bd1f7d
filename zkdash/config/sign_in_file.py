"""The file beside the database in which `zkdash setup` turns on sign-in and HTTPS.

zkdash may write to that directory, so the file can't have anything that runs a program. Unlike damage to the saved
file, damage to this one is an error: without it, zkdash would let everybody in.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

from zkdash.common.files import write_file
from zkdash.common.installation import Installation
from zkdash.config import values
from zkdash.config.access import GRANT_PREFIX, AccessConfig
from zkdash.config.cleaning import Form, clean_value
from zkdash.config.https import list_https_addresses, parse_listen
from zkdash.config.ini import ConfigError, ConfigProblem, Document, SourceLocation, parse_sections, read, redact
from zkdash.config.saved import SAVED_SUFFIX, find_own_file, format_section
from zkdash.config.sections import find_forms
from zkdash.config.text_files import file_text
from zkdash.config.web import WebConfig

Sections = dict[str, dict[str, str]]

SIGN_IN_SUFFIX = ".sign-in.ini"
FORMAT = 1
NEEDS_SQLITE = (
    "zkdash setup needs SQLite, because replicas on PostgreSQL wouldn't share its files. "
    "Put sign-in into your configuration: see /help/sign-in#without-zkdash-setup"
)
_HEADER = f"""\
# Format {FORMAT}
# zkdash setup writes this file. It keeps your changes, but not your comments.
# These options override those in your own files. To turn sign-in off, run: zkdash setup --undo
"""
_FORMAT_LINE = re.compile(r"# Format (\d{1,9})$", re.MULTILINE)
_ALLOWED_KEYS = {
    "web": {"listen", "cert", "key", "key_password", "public_url", "base_path", "hosts"},
    "access": {"sign_in", "users_file", "proxy_addresses"},
}
_REQUIRED_OPTIONS = (("access", "users_file"), ("web", "listen"), ("web", "public_url"))
_HOW_TO_REPAIR = "Correct it, restore it from a backup, or delete it and run zkdash setup again"
_HELM_FILE = "00-chart.conf"


@dataclass(frozen=True, slots=True)
class SetupFiles:
    sign_in: Path
    users: Path
    certificate: Path
    key: Path
    saved: Path
    undone: Path
    """Where `zkdash setup --undo` moves the sign-in file."""

    @property
    def in_use(self) -> tuple[Path, ...]:
        """The sign-in file comes last, because it names others."""
        return self.saved, self.users, self.certificate, self.key, self.sign_in


def find_setup_files(store_url: str, environ: Mapping[str, str]) -> SetupFiles | None:
    """Return where the files beside the database are, or would be."""
    suffixes = (SIGN_IN_SUFFIX, ".users", ".setup.crt", ".setup.key", SAVED_SUFFIX, ".sign-in.undone")
    paths = [path for suffix in suffixes if (path := find_own_file(store_url, environ, suffix))]
    return SetupFiles(*paths) if paths else None


def find_used_file(files: Iterable[Path]) -> Path | None:
    """Return the sign-in file, if it's among those that were read."""
    return next((file for file in files if file.name.endswith(SIGN_IN_SUFFIX)), None)


def list_own_files(files: Iterable[Path]) -> list[Path]:
    return [file for file in files if not file.name.endswith(SIGN_IN_SUFFIX)]


def is_restart_due(store_url: str, access: AccessConfig) -> bool:
    """Return whether `zkdash setup` has run since this zkdash started. This blocks."""
    path = find_own_file(store_url, {}, SIGN_IN_SUFFIX)
    return access.sign_in == "none" and path is not None and os.path.lexists(path)


def read_with_sign_in(
    files: Sequence[Path],
    environ: Mapping[str, str],
    store_url: str | None = None,
    included_texts: Mapping[Path, str] | None = None,
    found_at_start: Sequence[Path] | None = None,
) -> Document:
    """Read the files, and last the one that `zkdash setup` wrote, unless they have their own sign-in.

    A reload passes the `sign_in_files` of the first document as `found_at_start`. It neither takes up a new file, which
    would ask for passwords before there is HTTPS, nor turns sign-in off because the file is gone.
    """
    document = read(files, environ, find_forms, included_texts)
    if found_at_start is None:
        expected = find_own_file(store_url or document.section("store").get("url") or "", environ, SIGN_IN_SUFFIX)
        found_at_start = [expected] if expected and os.path.lexists(expected) else []

    for path in found_at_start:
        if (document.section("access").get("sign_in") or "none").lower() != "none":
            _warn_of_unused_file(document, path)
        elif problems := list(_find_problems(path)):
            document.errors += problems
        else:
            document = read([*files, path], environ, find_forms, included_texts)
    document.sign_in_files = tuple(found_at_start)
    return document


def _warn_of_unused_file(document: Document, path: Path) -> None:
    if os.path.lexists(path) and find_used_file(document.files) is None:
        advice = f"this replaces all of {path}. Copy what you still need from there, and run: zkdash setup --undo"
        document.warning("access", "sign_in", advice)


def _find_problems(path: Path) -> Iterator[ConfigProblem]:
    for message in _describe_damage(path):
        yield ConfigProblem("", "", None, message, SourceLocation(str(path)))


def _describe_damage(path: Path) -> Iterator[str]:
    if not os.path.lexists(path):
        yield "this file is gone, and sign-in stays on. Restore it, or restart zkdash if you ran zkdash setup --undo"
        return
    try:
        text = file_text(path)
    except ValueError as error:
        yield f"{error}. zkdash doesn't run without its sign-in"
        return
    yield from _describe_damaged_text(text)


def _describe_damaged_text(text: str) -> Iterator[str]:
    sections, errors = parse_sections(text)
    written_format = _FORMAT_LINE.match(text)
    if written_format and int(written_format[1]) > FORMAT:
        yield "a newer zkdash wrote this file: start that version"
    elif errors:
        yield f"line {errors[0].place.line} is neither a [section] nor a new option of one. {_HOW_TO_REPAIR}"
    elif clean_value(sections.get("access", {}).get("sign_in", ""), Form.WORD)[0].lower() != "basic":
        yield f"[access] sign_in = basic is missing, and zkdash won't let everybody in. {_HOW_TO_REPAIR}"
    else:
        yield from _describe_wrong_options(sections)


def _describe_wrong_options(sections: Sections) -> Iterator[str]:
    for section, key in _REQUIRED_OPTIONS:
        if not sections.get(section, {}).get(key):
            yield f"[{section}] {key} is missing. {_HOW_TO_REPAIR}"
    for section, settings in sections.items():
        for key in settings:
            if not section.startswith(GRANT_PREFIX) and key not in _ALLOWED_KEYS.get(section, ()):
                yield f"this file is only for sign-in and HTTPS: move [{redact(section)}] {redact(key)} to your own"


def override_listen(document: Document, listen: str) -> None:
    """Apply --listen. After `zkdash setup`, it changes the addresses, but doesn't turn HTTPS off."""
    file = find_used_file(document.files)
    try:
        needs_https = file is not None and bool(list_https_addresses(document.section("web").get("listen") or ""))
        addresses = parse_listen(listen)
    except ValueError:  # the loader reports it
        needs_https = False
    if not needs_https:
        document.override("web", "listen", listen, source="--listen")
        return

    document.override("web", "listen", format_https_addresses(addresses), source="--listen")
    public_url = document.section("web").get("public_url") or ""
    is_for_others = not re.match(r"https://(localhost|127\.|\[::1\])", public_url)
    if is_for_others and all(values.is_loopback(host) for host, _ in addresses):
        document.warning("web", "listen", f"other machines can't open {redact(public_url)}: leave out --listen")


def format_https_addresses(addresses: Iterable[tuple[str, int]]) -> str:
    return ", ".join(f"[{host}]:{port} ssl" if ":" in host else f"{host}:{port} ssl" for host, port in addresses)


def read_sections(path: Path) -> Sections:
    """Return the options as they are written; none if the file is missing or empty. Raises ConfigError."""
    if not os.path.lexists(path) or (path.is_file() and not path.stat().st_size):
        return {}
    if problems := tuple(_find_problems(path)):
        raise ConfigError(problems, {})
    return parse_valid_sections(file_text(path))


def parse_valid_sections(text: str) -> Sections:
    """Return the options as they are written; none if the text is damaged."""
    return {} if any(_describe_damaged_text(text)) else parse_sections(text.replace("$", "$$"))[0]


def write_sections(path: Path, sections: Sections) -> None:
    """Raises OSError."""
    write_file(path, format_sections(sections))


def format_sections(sections: Sections) -> str:
    """[access] comes last, so that a file that was cut off is never valid."""
    names = sorted(sections, key=lambda section: section == "access")
    text = "\n".join(format_section(section, sections[section]) for section in names)
    return f"{_HEADER}\n{text.replace('$$', '$')}"  # as in `read_sections`, variables stay variables


def explain_why_unavailable(
    files: Iterable[Path], store_url: str, web: WebConfig, access: AccessConfig, *, is_first_run: bool = True
) -> str:
    """Return why `zkdash setup` isn't the way for the user's own configuration, and what is; "" if it is."""
    if access.sign_in != "none":
        return (
            f"your configuration already has sign_in = {access.sign_in}. "
            "To add users and admins there, see /help/access"
        )
    if any(file.name == _HELM_FILE for file in files):
        return "with Helm, sign-in goes into the chart's values: see /help/kubernetes#set-up-sign-in"
    if not store_url.startswith("sqlite:"):
        return NEEDS_SQLITE

    public_url = urlsplit(web.public_url)
    has_proxy = access.proxies or web.base_path or public_url.path or (public_url.scheme == "https" and not web.cert)
    if has_proxy and is_first_run:
        return (
            "zkdash runs behind a proxy, which HTTPS on zkdash's own port would break. "
            "Put [access] and the grants into your configuration: see /help/sign-in#without-zkdash-setup"
        )
    return ""


def find_installation(document: Document, environ: Mapping[str, str]) -> Installation:
    """Return how the zkdash that has read this document was started."""
    url = document.section("store").get("url") or ""
    is_argument = document.location("store", "url").file == "--store" and url.startswith("sqlite:///")
    store_url = f"sqlite:///{Path(url.removeprefix('sqlite:///')).absolute()}" if is_argument else None
    return Installation(environ, list_own_files(document.main_texts), store_url)
