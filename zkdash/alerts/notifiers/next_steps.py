"""What to do about a failed attempt, and where the manual explains it."""

from __future__ import annotations

import re
from enum import Enum

from zkdash.common.system import is_in_container
from zkdash.common.tls import CertificateProblem, classify_certificate_error
from zkdash.config.values import is_loopback

SIGNS_OF_PLAIN_PORT = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE")
"""What versions of OpenSSL report if the response isn't TLS."""
_DELIVERY_HELP = "/help/notifiers#when-a-delivery-fails"
MAIL_HELP = "/help/notifiers#email"
_ALERTMANAGER_HELP = "/help/notifiers#alertmanager"
_ROBOT_HELP = "/help/notifiers#dingtalk-feishu-and-wecom"
_PASTED_URL_HELP = "/help/notifiers#pasted-urls"
_TEMPLATE_HELP = "/help/notifiers#templates"
_CA_HELP = "/help/certificates#trust-your-companys-ca"
_CERTIFICATE_HELP = "/help/certificates#what-is-verified"


class NextStep(Enum):
    TRUST_CA = "If it's from your company's CA, set SSL_CERT_FILE to that CA's PEM file", _CA_HELP
    CORRECT_CA = "Check that the route's ca file has the CA that signed it", _CA_HELP
    USE_CERTIFIED_NAME = "Use a host name in its URL that the certificate lists", _CERTIFICATE_HELP
    RENEW_CERTIFICATE = "Check zkdash's clock. If it's right, renew the certificate", _CERTIFICATE_HELP
    CHECK_TLS_PORT = "Check that the port in its URL uses TLS", _DELIVERY_HELP
    CHECK_HOST = "Check the host in its URL", _DELIVERY_HELP
    CHECK_ADDRESS = "Check the host and port in its URL", _DELIVERY_HELP
    LEAVE_CONTAINER = "If it runs outside zkdash's container, use its host's name instead of localhost", _DELIVERY_HELP
    CHECK_NETWORK = "Check that it's running, and that no firewall or proxy blocks zkdash's host", _DELIVERY_HELP
    CHECK_TOKEN = "Check the key or token in its URL", _DELIVERY_HELP
    CHECK_PERMISSIONS = "Check the key or token in its URL, and its permissions", _DELIVERY_HELP
    CHECK_CREDENTIALS = "Check the route's key or token, and its permissions", _DELIVERY_HELP
    CHECK_CHANNEL = "Check whether the channel or webhook in its URL still exists", _DELIVERY_HELP
    CHECK_PATH = "Check that its URL is complete and still valid", _DELIVERY_HELP
    SET_ALERTMANAGER_TYPE = "If it's a Prometheus Alertmanager, set type = alertmanager", _ALERTMANAGER_HELP
    USE_OWN_FORMAT = "Nothing in your chat or pager? Check its URL format", _PASTED_URL_HELP
    CHECK_PASSWORD = "Check the username and password in its URL. Write % as %25, & as %26 and ; as %3B", MAIL_HELP
    ENCODE_CREDENTIALS = "Check the host in its URL, and percent-encode the username and password: @ is %40", MAIL_HELP
    ADD_RECIPIENT = "Set to=ops@example.com in its URL", MAIL_HELP
    ENCRYPT_SIGN_IN = "Begin its URL with mailtos://, because most servers require encryption for that", MAIL_HELP
    USE_IMPLICIT_TLS = "Port 465 expects TLS from the start: set mode=ssl in its URL", MAIL_HELP
    USE_STARTTLS = "This port seems to expect STARTTLS: set mode=starttls in its URL", MAIL_HELP
    FIND_STARTTLS_PORT = "Use a port that offers STARTTLS, usually 587", MAIL_HELP
    MATCH_ROBOT_SECURITY = "Set the route's secret or keyword to match the robot's security settings", _ROBOT_HELP
    QUOTE_WITH_TOJSON = "Write each value as in {{ text | tojson }}, without quotes around it", _TEMPLATE_HELP
    ALLOW_MISSING_FIELD = 'Check the name, or allow for a missing field, as in data.get("cluster", "")', _TEMPLATE_HELP
    CORRECT_TEMPLATE = "Correct the route's template", _TEMPLATE_HELP

    def __init__(self, text: str, help_path: str) -> None:
        self.text = text
        self.help_path = help_path


_STEP_BY_STATUS = {
    401: NextStep.CHECK_CREDENTIALS,
    403: NextStep.CHECK_CREDENTIALS,
    404: NextStep.CHECK_PATH,
    405: NextStep.CHECK_PATH,
}


def add_next_step(error: str, step: NextStep | None) -> str:
    """Return an error that ends with its step, because a delivery stores nothing else about the cause."""
    return f"{error.rstrip('.')}. {step.text}" if step else error


def split_next_step(error: str, status: int | None = None) -> tuple[str, NextStep | None]:
    """Undo `add_next_step`. An error without a step may have one by its HTTP status."""
    for step in NextStep:
        if error.endswith(ending := add_next_step("", step)):
            return error.removesuffix(ending), step
    return error, _STEP_BY_STATUS.get(status or 0)


def advise_on_refused_connection(host: str) -> NextStep:
    return NextStep.LEAVE_CONTAINER if is_loopback(host) and is_in_container() else NextStep.CHECK_ADDRESS


def explain_certificate_error(error: Exception | str, *, has_ca: bool) -> tuple[str, NextStep | None]:
    """Return the error and the step for an exception, or for OpenSSL's message, which is all that Apprise passes on."""
    step: NextStep | None
    match classify_certificate_error(error):
        case CertificateProblem.WRONG_NAME:
            reason, step = "it's for another host name", NextStep.USE_CERTIFIED_NAME
        case CertificateProblem.EXPIRED:
            reason, step = "it or its CA has expired", NextStep.RENEW_CERTIFICATE
        case CertificateProblem.NOT_YET_VALID:
            reason, step = "it or its CA is not yet valid", NextStep.RENEW_CERTIFICATE
        case CertificateProblem.UNKNOWN_CA:
            reason, step = "it's signed by an unknown CA", NextStep.CORRECT_CA if has_ca else NextStep.TRUST_CA
        case None:
            match = re.search(r"certificate verify failed: ([\w ]*\w)", str(error))
            reason, step = match[1] if match else "zkdash doesn't trust it", None
    return f"certificate verification failed: {reason}", step
