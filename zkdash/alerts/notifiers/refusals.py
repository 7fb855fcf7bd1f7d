"""Say in a sentence why a service didn't accept a message. Pure functions."""

from __future__ import annotations

import ast
import http.client
import json
import re
from collections.abc import Callable, Sequence

_LONGEST_REASON = 160
_REASON_FIELDS = ("errors", "error", "message", "description", "detail", "error_description")
_ADVICE = {
    401: "Check the key or token in its URL",
    403: "Check the key or token in its URL, and what it's allowed to do",
    404: "Check whether the channel or webhook in its URL still exists",
    410: "Check whether the channel or webhook in its URL still exists",
}
_NETWORK_TROUBLE = {
    "Connection refused": "refused the connection. Check the host and port in its URL",
    "NameResolutionError|Name or service not known|name resolution": "wasn't found in DNS. Check the host in its URL",
    "CERTIFICATE_VERIFY_FAILED": "has a TLS certificate that zkdash doesn't trust",
    "timed out": "didn't answer in time",
}
_BYTES = re.compile(r"""b(['"])(?:\\.|(?!\1).)*\1""")


def explain_log(logged: Sequence[str], hide: Callable[[str], str]) -> str:
    """Explain a failed attempt from what Apprise has logged. `hide` removes secrets from what is quoted."""
    log = "\n".join(logged)
    reason = reason_in(_answer_in(log), hide)
    because = f": {reason}" if reason else ""

    if found := re.search(r"error=(\d{3})", log):  # ntfy adds two digits of its own
        status = int(found[1])
        answer = f"{status} {http.client.responses.get(status, '')}".rstrip()
        advice = f". {_ADVICE[status]}" if status in _ADVICE else ""
        return f"the service answered {answer}{because}{advice}"
    if found := re.search(r"\(([45]\d\d), b['\"]", log):
        advice = ". Check the user and password in its URL" if found[1] == "535" else ""
        return f"the mail server answered {found[1]}{because}{advice}"
    for pattern, trouble in _NETWORK_TROUBLE.items():
        if re.search(pattern, log):
            return f"the service {trouble}"
    if reason:
        return f"the service didn't accept the message{because}"
    return " ".join(hide(logged[0]).split())[:300].rstrip(".") if logged else "Apprise could not send it"


def reason_in(body: str, hide: Callable[[str], str]) -> str:
    """Return the reason that the body of a response gives; empty if it's a web page or gives none."""
    try:
        reason = _reason_in_json(json.loads(body))
    except (ValueError, RecursionError):
        reason = "" if body.lstrip().startswith(("<", "{", "[")) else body
    reason = "".join(filter(str.isprintable, " ".join(hide(reason).split()))).rstrip(".")
    return reason if len(reason) <= _LONGEST_REASON else f"{reason[:_LONGEST_REASON]}…"


def _reason_in_json(value: object) -> str:
    if isinstance(value, list):
        return "; ".join(filter(None, map(_reason_in_json, value)))
    if isinstance(value, dict):
        return next(filter(None, (_reason_in_json(value.get(name)) for name in (*_REASON_FIELDS, "status"))), "")
    return value if isinstance(value, str) else ""


def _answer_in(log: str) -> str:
    """Return the service's answer, which Apprise logs as a literal of bytes."""
    found = _BYTES.search(log)
    try:
        return str(ast.literal_eval(found[0]).decode(errors="replace")) if found else ""
    except (ValueError, SyntaxError):
        return ""
