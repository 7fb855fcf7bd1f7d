"""HTTPS in [web], with asab's options: ssl after an address in listen, and cert, key and key_password."""

from __future__ import annotations

import re
import ssl
from pathlib import Path

from zkdash.config import values
from zkdash.config.certificates import LoadedTls, choose_certificate, read_validity
from zkdash.config.named_files import Unreadable, read_content
from zkdash.config.options import SectionReader

_SSL_AFTER_ADDRESS = re.compile(r"(?<=\S)\s+ssl\s*$", re.IGNORECASE)
_MISPLACED_SSL = re.compile(r"(?<!\S)(?:ssl|tls|https)(?!\S)|\sssl:|https://", re.IGNORECASE)


def parse_listen(text: str) -> tuple[tuple[str, int], ...]:
    """Parse all addresses to listen on, with or without ssl."""
    parts = [_SSL_AFTER_ADDRESS.sub("", part) for part in re.split(r"[,;\n]", text)]
    if any(map(_MISPLACED_SSL.search, parts)):
        raise ValueError("for HTTPS, write ssl after the address, as in 0.0.0.0:2180 ssl, and cert and key in [web]")
    return values.listen("\n".join(parts))


def list_https_addresses(text: str) -> tuple[tuple[str, int], ...]:
    """Return the addresses that have ssl after them, in a text that `parse_listen` has accepted."""
    parts = [part for part in re.split(r"[,;\n]", text) if _SSL_AFTER_ADDRESS.search(part)]
    return parse_listen("\n".join(parts)) if parts else ()


def read_certificate(
    reader: SectionReader, cert: Path | None, key: Path | None, password: str
) -> ssl.SSLContext | None:
    """Return the context with the last valid certificate. If there has never been one, note an error."""
    if not reader.has("cert"):
        reader.error("listen", "ssl needs a certificate: set cert = FILE and key = FILE")
    if cert is None or reader.invalid & {"cert", "key"}:
        return None

    try:
        newest, problem = reader.document.named_files.load(
            ("https", cert, key), lambda: _load_certificate(cert, key, password)
        )
    except ValueError as error:
        reader.error("cert", str(error))
        return None
    if problem:
        reader.document.note_ignored_change(reader.section, "cert and key", problem)
    return choose_certificate(reader, newest, use="https").context


def _load_certificate(cert: Path, key: Path | None, password: str) -> LoadedTls:
    for file in filter(None, (cert, key)):
        if isinstance(content := read_content(file), Unreadable):  # OpenSSL would also take an unsafe file
            raise ValueError(content.reason)

    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    try:
        context.load_cert_chain(cert, key, password=password)  # without one, OpenSSL would prompt for it
    except (OSError, ValueError) as error:
        if isinstance(error, ssl.SSLError) and error.reason == "KEY_VALUES_MISMATCH":
            raise ValueError("this certificate and key don't match") from None
        raise ValueError(
            "cert must be a PEM file with the certificate and its chain, and key one with its private key; "
            "set key_password if that is encrypted"
        ) from None
    return LoadedTls(context, read_validity(cert))
