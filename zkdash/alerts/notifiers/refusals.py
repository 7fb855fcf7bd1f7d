"""Say in a sentence why a service didn't accept a message. Pure functions."""

from __future__ import annotations

import ast
import http.client
import json
import re
from collections.abc import Callable, Sequence

_MAX_REASON_LENGTH = 160
_MAX_LOG_LINE_LENGTH = 300
_SMTP_AUTHENTICATION_FAILED = "535"
_REASON_FIELDS = ("errors", "error", "message", "description", "detail", "error_description")
_ADVICE_BY_STATUS = {
    401: "Check the key or token in its URL",
    403: "Check the key or token in its URL, and its permissions",
    404: "Check whether the channel or webhook in its URL still exists",
    410: "Check whether the channel or webhook in its URL still exists",
}
_EXPLANATION_BY_NETWORK_ERROR = {
    "Connection refused": "refused the connection. Check the host and port in its URL",
    "NameResolutionError|Name or service not known|name resolution": "wasn't found in DNS. Check the host in its URL",
    "CERTIFICATE_VERIFY_FAILED": "has a TLS certificate that zkdash doesn't trust",
    "timed out": "timed out",
}
_BYTES_LITERAL = re.compile(r"""b(['"])(?:\\.|(?!\1).)*\1""")


def explain_log(log_lines: Sequence[str], hide_secrets: Callable[[str], str]) -> str:
    """Explain a failed attempt from what Apprise has logged. `hide_secrets` removes secrets from what is quoted."""
    log = "\n".join(log_lines)
    reason = extract_reason(_extract_response_body(log), hide_secrets)
    reason_clause = f": {reason}" if reason else ""

    if match := re.search(r"error=(\d{3})", log):  # ntfy adds two digits of its own
        status = int(match[1])
        answer = f"{status} {http.client.responses.get(status, '')}".rstrip()
        advice = f". {_ADVICE_BY_STATUS[status]}" if status in _ADVICE_BY_STATUS else ""
        return f"the service returned {answer}{reason_clause}{advice}"
    if match := re.search(r"\(([45]\d\d), b['\"]", log):
        advice = ". Check the username and password in its URL" if match[1] == _SMTP_AUTHENTICATION_FAILED else ""
        return f"the mail server returned {match[1]}{reason_clause}{advice}"
    for pattern, explanation in _EXPLANATION_BY_NETWORK_ERROR.items():
        if re.search(pattern, log):
            return f"the service {explanation}"
    if reason:
        return f"the service didn't accept the message{reason_clause}"
    if not log_lines:
        return "Apprise could not send it"
    first_line = " ".join(hide_secrets(log_lines[0]).split())
    return first_line[:_MAX_LOG_LINE_LENGTH].rstrip(".")


def extract_reason(body: str, hide_secrets: Callable[[str], str]) -> str:
    """Return the reason that the body of a response gives; empty if it's a web page or gives none."""
    try:
        reason = _extract_reason_from_json(json.loads(body))
    except (ValueError, RecursionError):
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
    except (ValueError, SyntaxError):
        return ""
