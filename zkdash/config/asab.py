"""asab's own sections: [logging], [housekeeping] and its alert providers."""

from __future__ import annotations

import logging
import os
import re
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any

import asab.config

from zkdash.common.files import read_toml
from zkdash.config import values
from zkdash.config.cleaning import Form
from zkdash.config.ini import Document
from zkdash.config.options import Option, SectionReader
from zkdash.config.values import matching, yes_no

LEVELS = ("DEBUG", "INFO", "NOTICE", "WARNING", "ERROR", "CRITICAL")
MAX_NUMBER = 10**12
_LOG_FIELDS = frozenset({*vars(logging.makeLogRecord({})), "asctime", "message", "struct_data", "priority"})
"""What a log format can name: Python's fields, and the two that asab adds."""


def _parse_logger_levels(text: str) -> str:
    lines = []
    for line in re.split("[,;\n]", text):
        match line.split():
            case []:
                continue
            case [logger, level] if level.upper() in LEVELS:
                lines.append(f"{logger} {level}")
            case _:
                raise ValueError(f"write one logger per line, followed by one of {', '.join(LEVELS)}")
    return "\n".join(lines)


def _parse_log_format(text: str) -> str:
    try:
        logging.Formatter(text)
    except ValueError:
        raise ValueError("write a Python logging format, such as %(asctime)s %(levelname)s %(message)s") from None
    return text


def _parse_log_file(text: str) -> str:
    """Return an absolute path, because asab fails if the path has no directory."""
    if not text:
        return ""

    path = Path(text).absolute()
    nearest_folder = next((folder for folder in path.parents if folder.exists()), path)
    is_writable = os.access(path if path.exists() else nearest_folder, os.W_OK)
    if not nearest_folder.is_dir() or path.is_dir() or not is_writable:
        raise ValueError("this file cannot be written")
    return str(path)


def _parse_syslog_address(text: str) -> str:
    if re.fullmatch(r"/.*|(unix-connect|unix-sendto)://\S+", text):
        return text

    server = re.fullmatch(r"(?:tcp|udp)://(?:[\w.-]*|\[[0-9a-fA-F:]+\])(?::(?P<port>[0-9]{1,5}))?/?", text)
    if not server or int(server["port"] or 0) >= 2**16:
        raise ValueError("write the path of a socket, or udp://HOST:PORT")
    return text


def _parse_number(text: str) -> str:
    return str(values.whole_number(text, 0, MAX_NUMBER, "a number"))


def _parse_duration(text: str) -> str:
    return f"{values.seconds(text, 0, MAX_NUMBER):g}"


_parse_time_of_day = matching("([01]?[0-9]|2[0-3]):[0-5]?[0-9]", "write a time of day, such as 03:00")
_parse_rotation = matching(
    "([1-9][0-9]{0,5}[dHMs])?", "write a number and d, H, M or s (days, hours, minutes, seconds), such as 1d"
)


PARSER_BY_KIND: Mapping[str, Callable[[str], Any]] = {
    "address": _parse_syslog_address,
    "duration": _parse_duration,
    "format": _parse_log_format,
    "level": values.one_of(*LEVELS),
    "levels": _parse_logger_levels,
    "list": str,
    "log-file": _parse_log_file,
    "number": _parse_number,
    "rotation": _parse_rotation,
    "secret": str,
    "syslog": values.one_of("3", "5", "5micro", "m", "json"),
    "time": _parse_time_of_day,
    "url": values.http_url,
    "yes-no": yes_no,
}
"""The parsers of the kinds of values in asab.toml."""
FORM_BY_KIND = {"format": Form.TEXT, "levels": Form.LIST, "list": Form.LIST}


def _load_options(group: str) -> Mapping[str, tuple[Option, ...]]:
    """Return the options of each section in a group of asab.toml."""
    options_by_section = {}
    for section, declarations in read_toml(__file__, "asab.toml")[group].items():
        options_by_section[section] = tuple(_to_option(key, *fields) for key, fields in declarations.items())
    return options_by_section


def _to_option(key: str, default: str, kind: str, description: str = "") -> Option:
    return Option(
        key=key,
        default=default,
        parse=PARSER_BY_KIND[kind],
        words=description,
        secret=kind == "secret",
        unset="" if kind == "url" else ...,  # an empty URL would fail to parse; ... means that the default is parsed
        form=FORM_BY_KIND.get(kind),
    )


ASAB_OPTIONS = _load_options("options")
ALERT_PROVIDERS = _load_options("alert_providers")


def list_asab_keys(section: str) -> frozenset[str]:
    """Return the options that asab itself defines in a section."""
    return frozenset(asab.config.ConfigParser._default_values.get(section, ())) - {"config_file"}


def read_asab_options(document: Document) -> tuple[tuple[str, str, str], ...]:
    """Return all options that are set in asab's sections, as (section, key, value)."""
    settings = []
    for section, options in ASAB_OPTIONS.items():
        reader = SectionReader(document, section, options)
        declared_keys = {option.key for option in options}
        for key, text in document.section(section).items():
            if text is None:
                continue
            value = str(reader.read(key)) if key in declared_keys else text
            if reason := _find_reason_to_ignore(section, key, value):
                document.warning(section, key, f"zkdash ignores it: {reason}")
            else:
                settings.append((section, key, value))
    return tuple(settings)


def _find_reason_to_ignore(section: str, key: str, value: str) -> str:
    """Return why a setting that asab documents can't work in zkdash, and what to do instead; "" if it works."""
    match section, key:
        case "general", "tick_period":
            return "its timers need a tick every second. To probe less often, set [zookeeper] probe_every"
        case "general", "pidfile" | "working_dir" | "uid" | "gid" if value:
            return "it always runs in the foreground. Set this in systemd or the container; see /help/install"
        case "logging:syslog", "address" if value.startswith("tcp://"):
            return "asab can't connect to syslog over TCP. Write the path of a socket, or udp://HOST:PORT"
        case "logging:console" | "logging:file", "format":
            unknown_fields = set(re.findall(r"%\((\w+)\)", value)) - _LOG_FIELDS
            if unknown_fields:
                return f"log records have no field {min(unknown_fields)}. Use asctime, levelname, name or message"
    return ""


def pass_options_to_asab(options: Iterable[tuple[str, str, str]], *, verbose: bool = False) -> None:
    """Pass asab its options, as read_asab_options() returns them.

    Call this before creating asab.Application, which then doesn't read any file itself.
    """
    asab.config.ConfigParser._default_values["general"]["config_file"] = ""

    sections: dict[str, dict[str, str]] = {}
    for section, key, value in options:
        sections.setdefault(section, {})[key] = value.replace("$", "$$")  # its variables are expanded already
    if verbose:
        sections.setdefault("logging", {})["verbose"] = "yes"
    asab.Config.read_dict(sections)
