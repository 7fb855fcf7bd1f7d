"""Outgoing TLS: which certificate authorities zkdash trusts, how it verifies servers, and why it refuses one."""

from __future__ import annotations

import asyncio
import contextlib
import enum
import os
import ssl
from pathlib import Path
from typing import NamedTuple

CA_FILE_VARIABLE = "SSL_CERT_FILE"
CA_DIRECTORY_VARIABLE = "SSL_CERT_DIR"
_shared_contexts: dict[tuple[str | None, bool], ssl.SSLContext] = {}
"""By the value of SSL_CERT_FILE, and by whether they are for HTTPS."""


class CertificateProblem(enum.Enum):
    """Why a server's certificate is refused."""

    EXPIRED = enum.auto()
    NOT_YET_VALID = enum.auto()
    WRONG_NAME = enum.auto()
    UNKNOWN_CA = enum.auto()


class _VerifyError(NamedTuple):
    """One of OpenSSL's X509_V_ERR_… codes, and a part of its message."""

    code: int
    message: str
    problem: CertificateProblem


_VERIFY_ERRORS = (
    _VerifyError(2, "unable to get issuer certificate", CertificateProblem.UNKNOWN_CA),
    _VerifyError(7, "signature failure", CertificateProblem.UNKNOWN_CA),  # a trusted CA only has the same name
    _VerifyError(9, "certificate is not yet valid", CertificateProblem.NOT_YET_VALID),
    _VerifyError(10, "certificate has expired", CertificateProblem.EXPIRED),
    _VerifyError(18, "signed certificate", CertificateProblem.UNKNOWN_CA),  # "self-signed" or "self signed"
    _VerifyError(19, "signed certificate in certificate chain", CertificateProblem.UNKNOWN_CA),
    _VerifyError(20, "unable to get local issuer certificate", CertificateProblem.UNKNOWN_CA),
    _VerifyError(21, "unable to verify the first certificate", CertificateProblem.UNKNOWN_CA),
    _VerifyError(62, "Hostname mismatch", CertificateProblem.WRONG_NAME),
    _VerifyError(64, "IP address mismatch", CertificateProblem.WRONG_NAME),
)


def classify_certificate_error(error: Exception | str) -> CertificateProblem | None:
    """Return the problem; None for a rare one. Pass text only if a library, such as Apprise, reports nothing else."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return next((known.problem for known in _VERIFY_ERRORS if known.code == error.verify_code), None)
    return next((known.problem for known in _VERIFY_ERRORS if known.message in str(error)), None)


def create_client_context(ca: Path | str | None = None, *, verify: bool = True) -> ssl.SSLContext:
    """Return a context that verifies chains, dates and host names. It reads files, so don't call it in the event loop.

    It trusts only `ca`, a PEM file or its text. Without one, it trusts the system's authorities and those in
    SSL_CERT_FILE. Raises ValueError if `ca` is unusable.
    """
    # Like Python's default context, this one accepts an intermediate authority as the end of a chain. But that one
    # refuses authorities without keyUsage, which `openssl req -x509` leaves out.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.verify_flags = ssl.VERIFY_X509_TRUSTED_FIRST | ssl.VERIFY_X509_PARTIAL_CHAIN
    if not verify:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE

    if ca:
        _load_authorities(context, ca)
    elif verify:
        _load_default_authorities(context)
    return context


def get_default_context() -> ssl.SSLContext:
    """Like `create_client_context()`, but shared: loading the system's authorities costs more than many handshakes."""
    return _find_shared_context(for_https=False) or _create_shared_context(for_https=False)


async def get_https_context() -> ssl.SSLContext:
    """Return the context for HTTPS without a `ca`. It's loaded once and shared, so don't change it."""
    if context := _find_shared_context(for_https=True):
        return context
    return await asyncio.to_thread(_create_shared_context, for_https=True)


def _find_shared_context(*, for_https: bool) -> ssl.SSLContext | None:
    return _shared_contexts.get((os.environ.get(CA_FILE_VARIABLE), for_https))


def _create_shared_context(*, for_https: bool) -> ssl.SSLContext:
    ca_file = os.environ.get(CA_FILE_VARIABLE)
    context = create_client_context()
    if for_https:
        context.set_alpn_protocols(["http/1.1"])  # as in aiohttp's own context
    return _shared_contexts.setdefault((ca_file, for_https), context)


def _load_authorities(context: ssl.SSLContext, ca: Path | str) -> None:
    try:
        if isinstance(ca, Path):
            context.load_verify_locations(cafile=ca)
        else:
            context.load_verify_locations(cadata=ca)
    except OSError, ValueError, TypeError:  # TypeError: the text isn't ASCII
        raise ValueError("this is not a PEM file of certificates") from None


def _load_default_authorities(context: ssl.SSLContext) -> None:
    context.load_default_certs()

    # OpenSSL reads SSL_CERT_FILE instead of the system's file, and some systems have their authorities nowhere else.
    # Whoever sets both variables has replaced them on purpose.
    if CA_FILE_VARIABLE in os.environ and CA_DIRECTORY_VARIABLE not in os.environ:
        with contextlib.suppress(OSError):  # other systems only have the directory
            context.load_verify_locations(ssl.get_default_verify_paths().openssl_cafile)
