"""Say in a sentence why a service didn't accept a message."""

from __future__ import annotations

import ast
import http.client
import json
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from zkdash.alerts.notifiers.next_steps import (
    SIGNS_OF_PLAIN_PORT,
    NextStep,
    add_next_step,
    advise_on_refused_connection,
    explain_certificate_error,
)

_MAX_REASON_LENGTH = 160
_MAX_LOG_LINE_LENGTH = 300
_SMTP_AUTHENTICATION_ERRORS = ("530", "535")
_REASON_FIELDS = ("errors", "error", "message", "description", "detail", "error_description", "errmsg", "msg")
_IMPLICIT_TLS_PORT = 465
_STEP_BY_STATUS = {
    401: NextStep.CHECK_TOKEN,
    403: NextStep.CHECK_PERMISSIONS,
    404: NextStep.CHECK_CHANNEL,
    410: NextStep.CHECK_CHANNEL,
}
_BYTES_LITERAL = re.compile(r"""b(['"])(?:\\.|(?!\1).)*\1""")


@dataclass(frozen=True, slots=True)
class Destination:
    """Where an attempt went. `mail_mode` is Apprise's insecure, starttls or ssl, and empty for other services."""

    host: str = ""
    port: int | None = None
    mail_mode: str = ""
    has_ca: bool = False

    @property
    def step_after_silence(self) -> NextStep:
        waits_for_plain_greeting = self.mail_mode in ("insecure", "starttls")
        if waits_for_plain_greeting and self.port == _IMPLICIT_TLS_PORT:
            return NextStep.USE_IMPLICIT_TLS
        return NextStep.CHECK_NETWORK


def explain_log(log_lines: Sequence[str], hide_secrets: Callable[[str], str], destination: Destination) -> str:
    """Explain a failed attempt from what Apprise has logged. `hide_secrets` removes secrets from what is quoted."""
    if destination.mail_mode and not destination.host:
        return add_next_step("no mail server is recognised", NextStep.ENCODE_CREDENTIALS)

    log = "\n".join(log_lines)
    if "no Email recipients" in log:
        return add_next_step("the mail has no recipient", NextStep.ADD_RECIPIENT)
    if "AUTH extension not supported" in log:
        step = NextStep.ENCRYPT_SIGN_IN if destination.mail_mode == "insecure" else None
        return add_next_step("the mail server doesn't offer to sign in", step)

    reason = extract_reason(_extract_response_body(log), hide_secrets)
    reason_clause = f": {reason}" if reason else ""

    if match := re.search(r"error=(\d{3})", log):  # ntfy adds two digits of its own
        status = int(match[1])
        answer = f"{status} {http.client.responses.get(status, '')}".rstrip()
        return add_next_step(f"the service returned {answer}{reason_clause}", _STEP_BY_STATUS.get(status))
    if match := re.search(r"\(([45]\d\d), b['\"]", log):
        step = NextStep.CHECK_PASSWORD if match[1] in _SMTP_AUTHENTICATION_ERRORS else None
        if destination.mail_mode == "insecure" and "STARTTLS" in reason:
            step = NextStep.USE_STARTTLS
        return add_next_step(f"the mail server returned {match[1]}{reason_clause}", step)
    if explanation := _explain_connection_error(log, destination):
        return add_next_step(*explanation)
    if reason:
        return f"the service didn't accept the message{reason_clause}"
    if not log_lines:
        return "Apprise could not send it"
    first_line = " ".join(hide_secrets(log_lines[0]).split())
    return first_line[:_MAX_LOG_LINE_LENGTH].rstrip(".")


def _explain_connection_error(log: str, destination: Destination) -> tuple[str, NextStep | None] | None:
    if "CERTIFICATE_VERIFY_FAILED" in log:
        return explain_certificate_error(log, has_ca=destination.has_ca)
    if "ProxyError" in log:
        return "can't connect through the proxy", None

    step_without_tls = NextStep.USE_STARTTLS if destination.mail_mode == "ssl" else NextStep.CHECK_TLS_PORT
    for pattern, what_happened, step in (
        ("Connection refused", "refused the connection", advise_on_refused_connection(destination.host)),
        ("NameResolutionError|Name or service not known|name resolution", "wasn't found in DNS", NextStep.CHECK_HOST),
        ("|".join(SIGNS_OF_PLAIN_PORT), "responded without TLS", step_without_tls),
        ("STARTTLS extension not supported", "doesn't offer encryption", NextStep.FIND_STARTTLS_PORT),
        ("timed out", "timed out", destination.step_after_silence),
        ("Connection unexpectedly closed", "closed the connection", destination.step_after_silence),
    ):
        if re.search(pattern, log):
            return f"the service {what_happened}", step
    return None


def extract_reason(body: str, hide_secrets: Callable[[str], str]) -> str:
    """Return the reason that the body of a response gives; empty if it's a web page or gives none."""
    try:
        reason = _extract_reason_from_json(json.loads(body))
    except ValueError, RecursionError:
        is_html_or_broken_json = body.lstrip().startswith(("<", "{", "["))
        reason = "" if is_html_or_broken_json else body

    one_line = " ".join(hide_secrets(reason).split())
    reason = "".join(char for char in one_line if char.isprintable()).rstrip(".")
    return reason if len(reason) <= _MAX_REASON_LENGTH else f"{reason[:_MAX_REASON_LENGTH]}…"


def _extract_reason_from_json(value: object) -> str:
    if isinstance(value, str):
        return value
    if isinstance(value, list):
        reasons = [_extract_reason_from_json(item) for item in value]
        return "; ".join(reason for reason in reasons if reason)
    if isinstance(value, dict):
        for name in (*_REASON_FIELDS, "status"):
            reason = _extract_reason_from_json(value.get(name))
            if reason:
                return reason
    return ""


def _extract_response_body(log: str) -> str:
    """Return the service's answer, which Apprise logs as a literal of bytes."""
    match = _BYTES_LITERAL.search(log)
    try:
        return str(ast.literal_eval(match[0]).decode(errors="replace")) if match else ""
    except ValueError, SyntaxError:
        return ""
