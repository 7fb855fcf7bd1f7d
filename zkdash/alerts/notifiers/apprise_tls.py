"""Make Apprise connect with zkdash's TLS contexts.

Apprise has no option for that, so this module wraps the two functions through which it starts TLS: urllib3's for HTTPS,
and Python's for mail and IRC. Outside of an attempt, they behave as before.
"""

from __future__ import annotations

import socket
import ssl
from collections.abc import Callable
from contextvars import ContextVar
from functools import partial
from typing import Any

import urllib3.connection
from urllib3.util.ssltransport import SSLTransport

from zkdash.common.tls import create_client_context
from zkdash.config.clusters import TlsConfig, create_tls_context

_TLS_OF_ATTEMPT: ContextVar[TlsConfig | None] = ContextVar("tls", default=None)


def verify_with(tls: TlsConfig) -> None:
    """Apply a route's settings to this thread's connections. Without `ca`, Apprise's own authorities count too."""
    _TLS_OF_ATTEMPT.set(tls)


def _create_default_context(original: Callable[..., ssl.SSLContext], *args: Any, **options: Any) -> ssl.SSLContext:
    tls = _TLS_OF_ATTEMPT.get()
    if tls is None:
        return original(*args, **options)
    if tls.ca:
        return create_tls_context(tls)

    context = create_client_context()
    if cafile := options.get("cafile"):
        context.load_verify_locations(cafile)
    return context


def _wrap_socket(original: Callable[..., object], sock: socket.socket, **options: Any) -> object:
    tls = _TLS_OF_ATTEMPT.get()
    if tls is None:
        return original(sock, **options)
    if not tls.ca:  # urllib3 adds REQUESTS_CA_BUNDLE or certifi's authorities to the context that it's given
        return original(sock, **{**options, "ssl_context": create_client_context()})

    context = create_tls_context(tls)
    if options["tls_in_tls"]:
        return SSLTransport(sock, context, options["server_hostname"])
    return context.wrap_socket(sock, server_hostname=options["server_hostname"])


ssl.create_default_context = partial(_create_default_context, ssl.create_default_context)
urllib3.connection.ssl_wrap_socket = partial(_wrap_socket, urllib3.util.ssl_wrap_socket)  # type: ignore[attr-defined, assignment]  # it only imports the name
