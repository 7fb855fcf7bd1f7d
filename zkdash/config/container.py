"""The settings of a container that an asab application creates, with the precedence of asab's own container."""

from __future__ import annotations

import os
from collections.abc import Mapping

import asab

from zkdash.config.clusters import DEFAULTS, OPTIONS, SERVERS_VARIABLE, ClusterConfig, parse_asab_url, read_tls_files
from zkdash.config.ini import ConfigError, Document
from zkdash.config.options import SectionReader

DEFAULT_PATH = "asab"


def read_container_config(section: str, options: Mapping[str, object], z_path: str | None) -> ClusterConfig:
    """Return the settings in `z_path`, else in a section's `options`, else in [zookeeper], else in the environment.

    Like asab, this ignores options that it doesn't use. Raises ConfigError.
    """
    document = Document()
    if asab.Config.has_section(DEFAULTS):
        document.values[DEFAULTS] = _keep_set_options(dict(asab.Config.items(DEFAULTS)))
    document.values[section] = _keep_set_options(options)
    reader = SectionReader(document, section, OPTIONS, DEFAULTS)

    if not reader.text("path"):
        document.values[section]["path"] = DEFAULT_PATH
    if not reader.text("servers") and (servers := os.environ.get(SERVERS_VARIABLE)):
        document.override(section, "servers", servers, source=f"${SERVERS_VARIABLE}")
    if z_path:
        _apply_z_path(reader, z_path)
    _check_servers(reader)
    if not reader.is_valid:
        raise ConfigError(tuple(document.errors), includes={})

    config = ClusterConfig(
        name=section,
        section=section,
        servers=reader.read("servers"),
        path=reader.read("path"),
        session_timeout_s=reader.read_either("session_timeout", "timeout"),
        tls=read_tls_files(reader) if reader.read("tls") else None,
        auth=reader.read("auth"),
        sasl=reader.read("sasl"),
        # Write checks would open further sessions for each instance of the service.
        sync_every_s=0.0,
        commit_every_s=0.0,
    )
    if not reader.is_valid:
        raise ConfigError(tuple(document.errors), includes={})
    return config


def _keep_set_options(options: Mapping[str, object]) -> dict[str, str | None]:
    """In asab, an empty option is inherited. A program may also pass numbers and booleans."""
    return {key: str(value) for key, value in options.items() if value not in ("", None)}


def _apply_z_path(reader: SectionReader, z_path: str) -> None:
    document = reader.document
    try:
        url = parse_asab_url(z_path)
    except ValueError as error:
        document.override(reader.section, "z_path", z_path, source="the argument z_path")
        reader.error("z_path", str(error))
        return

    if url.servers:
        document.override(reader.section, "servers", url.servers, source="the argument z_path")
    if url.path.startswith("./"):
        document.values[reader.section]["path"] = reader.text("path").rstrip("/") + url.path[1:]
    elif url.path:
        document.values[reader.section]["path"] = url.path


def _check_servers(reader: SectionReader) -> None:
    servers = reader.text("servers")
    if not servers and reader.is_valid:
        reader.error("", f"no servers: write servers = HOST:PORT here or in [{DEFAULTS}], or set ${SERVERS_VARIABLE}")
    elif "/" in servers and "://" not in servers:
        reader.error("servers", "this container has no chroot: write only HOST:PORT,HOST:PORT, and the path in path")
