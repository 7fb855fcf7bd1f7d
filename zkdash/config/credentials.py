"""Keep the credentials in [zookeeper] from servers whose addresses others choose.

Whoever may create a Service in Kubernetes, a record in DNS or a file in an included directory can name a server of
their own, and would receive the password. So such clusters only inherit credentials if TLS verifies the servers with a
certificate authority that the configuration names, and in Kubernetes only in configured namespaces.
"""

from __future__ import annotations

import enum
from collections.abc import Collection

from zkdash.config import values
from zkdash.config.clusters import CLUSTER_PREFIX, DEFAULTS, KUBERNETES, OPTIONS
from zkdash.config.ini import Document
from zkdash.config.options import SectionReader

TLS_KEY_BY_CREDENTIAL = {"auth": "tls", "sasl": "tls", "observer_sasl": "observer_tls"}
"""The credentials, and the options that encrypt their connections."""


class _Source(enum.StrEnum):
    """Where a cluster's servers come from, in the words of a warning."""

    KUBERNETES = "Kubernetes"
    FOLDER = "a file in an included directory"
    DNS = "DNS"


def withhold_credentials(document: Document) -> None:
    """Keep clusters from inheriting credentials that may not be sent to their servers, and warn of each."""
    folder_files = document.list_files_in_folders()
    for section in document.list_sections(CLUSTER_PREFIX):
        source = _find_untrusted_source(document, section, folder_files)
        if source is None:
            continue

        for key, tls_key in TLS_KEY_BY_CREDENTIAL.items():
            inherited_key = _find_inherited_secret(document, section, key)
            if inherited_key is None:
                continue
            if source is _Source.FOLDER and document.location(DEFAULTS, inherited_key).file in folder_files:
                continue  # whoever writes to the folder has the secret anyway
            if not _are_servers_verified(document, section, source, tls_key):
                document.values[section][key] = ""
                _warn_of_withheld_secret(document, section, source, key)


def _find_untrusted_source(document: Document, section: str, folder_files: Collection[str]) -> _Source | None:
    """Return who chooses a cluster's servers; None if the main configuration does."""
    settings = document.section(section)
    servers = settings.get("z_path") or settings.get("servers")
    if not servers:
        return None

    location = document.location(section)
    if location == KUBERNETES:
        return _Source.KUBERNETES
    if location.file in folder_files:
        return _Source.FOLDER
    if values.is_srv(servers.rpartition("://")[2]):
        return _Source.DNS
    return None


def _find_inherited_secret(document: Document, section: str, key: str) -> str | None:
    """Return the option of [zookeeper], KEY or KEY_file, from which a cluster would take a secret."""
    spellings = (key, f"{key}_file")
    if any(spelling in document.section(section) for spelling in spellings):
        return None

    for spelling in spellings:
        if document.has(DEFAULTS, spelling):
            is_secret = document.section(DEFAULTS)[spelling] != "kerberos"
            return spelling if is_secret else None
    return None


def _are_servers_verified(document: Document, section: str, source: _Source, tls_key: str) -> bool:
    reader = SectionReader(document, section, OPTIONS, DEFAULTS)
    if not (reader.read(tls_key) and reader.read("verify") and reader.read("ca")):
        return False

    if source is _Source.FOLDER:
        has_own_tls_settings = any(key in document.section(section) for key in (tls_key, "verify", "ca"))
        return not has_own_tls_settings  # with them, the file's writer could trust a server of their own
    if source is _Source.KUBERNETES:
        return document.has("kubernetes", "namespaces")  # otherwise, a Service in any namespace would count
    return True


def _warn_of_withheld_secret(document: Document, section: str, source: _Source, key: str) -> None:
    tls_key = TLS_KEY_BY_CREDENTIAL[key]
    if source is _Source.KUBERNETES:
        document.warn_of_section(
            "kubernetes",
            f"clusters that Kubernetes lists don't get {key} from [zookeeper], because anyone who can create a "
            f"Service could receive it; to send it, write namespaces = NAMES here, and {tls_key} = yes and ca = FILE "
            "in [zookeeper]",
        )
    else:
        document.warn_of_section(
            section,
            f"this cluster doesn't get {key} from [zookeeper], because {source} names its servers; to send it, write "
            f"{key} here, or {tls_key} = yes and ca = FILE in [zookeeper]",
        )
