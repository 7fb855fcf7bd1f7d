"""Read the servers in a form's field, which has room for a part of a file. Pure."""

from __future__ import annotations

import re
from dataclasses import replace

from zkdash.config import values, zoo_cfg
from zkdash.config.cleaning import Form, clean_value
from zkdash.config.clusters import DEFAULTS, parse_asab_url
from zkdash.config.connection_strings import ConnectionString, ask_for_servers, parse_connection_string
from zkdash.config.ini import parse_sections
from zkdash.config.saved import Settings

_SPACE_BETWEEN_WORDS = re.compile(r"[^\s,;]\s+[^\s,;]")


def read_pasted_servers(text: str) -> ConnectionString:
    """Read what the option `servers` takes, one [zookeeper] section, or a zoo.cfg. Raises ValueError."""
    sections, _errors = parse_sections(text)
    own = [settings for name, settings in sections.items() if DEFAULTS in name.split(":")]
    if len(own) == 1:
        return _read_own_section(own[0])
    if zoo_cfg.is_zoo_cfg(text):
        return _read_zoo_cfg(text)

    connection = parse_connection_string(clean_value(text.removesuffix(","), Form.SERVERS)[0])
    have_ports = {values.host_port(word)[1] is not None for word in values.words(connection.servers)}
    if len(have_ports) > 1 and _SPACE_BETWEEN_WORDS.search(connection.servers):
        raise ask_for_servers(text)  # a command or a setting's name would become a server
    return connection


def _read_own_section(settings: Settings) -> ConnectionString:
    """As in a file, z_path overrides servers and path."""
    z_path = parse_asab_url(clean_value(settings.get("z_path", ""), Form.SERVERS)[0])
    listed = (
        z_path if z_path.servers else parse_connection_string(clean_value(settings.get("servers", ""), Form.SERVERS)[0])
    )
    paths = {
        values.znode_path(each) for each in (listed.path, clean_value(settings.get("path", ""), Form.PATH)[0]) if each
    }
    if len(paths) > 1 and not z_path.servers:
        raise ValueError(f"this has two paths, {' and '.join(sorted(paths))}: keep one")
    path = values.znode_path(listed.path or next(iter(paths), "")).removesuffix("/")
    path = path + z_path.path[1:] if z_path.path.startswith(".") else z_path.path or path
    has_tls = values.yes_no(clean_value(settings.get("tls", ""), Form.WORD)[0] or "no")
    return replace(listed, path=path, needs_tls=listed.needs_tls or has_tls)


def _read_zoo_cfg(text: str) -> ConnectionString:
    servers, needs_tls = zoo_cfg.find_client_addresses(text)
    if not servers:
        raise ValueError("the servers are in the dynamicConfigFile: paste that file")
    has_own_server = any(server.startswith("localhost:") for server in servers)
    advice = f"{zoo_cfg.OWN_SERVER}: write its name, unless zkdash runs there" if has_own_server else ""
    return replace(parse_connection_string(",".join(servers)), advice=advice, needs_tls=needs_tls)
