"""Load Apprise when it's needed, keep its log apart, and ask it about a URL."""

from __future__ import annotations

import logging
import re
from contextvars import ContextVar
from functools import lru_cache
from typing import Any
from urllib.parse import unquote

from zkdash.alerts.notifiers import (
    robots,
)
from zkdash.alerts.notifiers.apprise_requests import wrap_requests

# These log whole URLs, which contain tokens.
_SILENCED_LOGGERS = ("apprise", "urllib3", "requests", "requests_oauthlib", "oauthlib", "markdown", "slixmpp", "paho")
DISCORD_URL_PATTERN = r"([\w-]+\.)?discord(app)?\.com(:\d+)?/api/(v\d+/)?webhooks/"
_SCHEMES_THAT_ALWAYS_PAGE = ("pagertree://", "signl4://")
"""Without action=map, Apprise opens an incident there for every message, even for a recovery."""
_SPLUNK_MAX_BODY_LENGTH = 20_480
"""What Splunk On-Call accepts. Apprise assumes 400."""
_MAX_LOG_LINES = 20
_MAX_LOG_LINE_LENGTH = 500
_PATH_IN_ERROR = re.compile(r"Max retries exceeded with url: \S* ")
"""urllib3 puts this before the cause, which a long path would push out of the line."""
_RECIPIENT_OPTIONS = ("to", "cc", "bcc")
_BEFORE_OPTION = re.compile(r"&|;(?=[^;&=@]+=)")
"""In a query, a semicolon may also begin the next option."""


def _import_apprise() -> Any:
    """Import the library, and keep its loggers and those of its dependencies away from zkdash's log."""
    for name in _SILENCED_LOGGERS:
        logger = logging.getLogger(name)
        logger.propagate = False
        if not logger.handlers:
            logger.addHandler(logging.NullHandler())
    logger = logging.getLogger("apprise")
    logger.setLevel(logging.DEBUG)  # the reasons for errors
    logger.addFilter(LOG_CAPTURE)
    import apprise

    wrap_requests()
    return apprise


def describe_url_format(scheme: str) -> str:
    """Return how URLs of a scheme look, such as slack://TOKEN_A/TOKEN_B/TOKEN_C; "" if Apprise doesn't know it."""
    from apprise import manager_plugins

    manager: Any = manager_plugins.NotificationManager
    if scheme not in manager().schemas():
        return ""

    template = manager()[scheme].templates[0].replace("{schema}", scheme)
    return re.sub(r"\{(\w+)\}", lambda placeholder: placeholder[1].upper(), template)


@lru_cache(maxsize=1024)  # planning asks several times for each alert, and parsing takes a millisecond
def is_url_of_pager(url: str) -> bool:
    return can_resolve_incidents(parse_apprise_url(url))


@lru_cache(maxsize=1024)
def name_service_of_url(url: str) -> str:
    """Return a name such as Slack or Email; "" if Apprise doesn't know the URL."""
    service = parse_apprise_url(url)
    return "" if service is None else str(service.service_name).replace("E-Mail", "Email")


def parse_apprise_url(url: str) -> Any:
    """Return Apprise's service for a URL; None if there is none."""
    apprise = _import_apprise()
    asset = apprise.AppriseAsset(
        app_id="zkdash", app_desc="zkdash", app_url="", http_redirects=False, storage_mode="memory", async_mode=False
    )
    try:
        if url.lower().startswith(("mailto://", "mailtos://")):
            service = _parse_mail_url(_join_recipients(url), asset)
        else:
            service = apprise.Apprise.instantiate(_to_apprise_url(url), asset=asset, suppress_exceptions=True)
    except Exception:  # plugins by many authors may raise anything
        return None
    if service is not None:
        service.redirects = False
        if get_service_name(service) in ("Splunk", "VictorOps"):
            service.body_maxlen = _SPLUNK_MAX_BODY_LENGTH
    return service


def _parse_mail_url(url: str, asset: Any) -> Any:
    """Left alone, Apprise sends as the user at the URL's host without `from`, and to the sender without `to`."""
    apprise = _import_apprise()
    written = apprise.plugins.url_to_dict(url)
    login, name_or_address = unquote(written["user"] or ""), written["from_addr"]
    is_login_the_sender = apprise.utils.parse.is_email(login) and "@" not in name_or_address

    mail = apprise.Apprise.instantiate(
        {**written, "from_addr": login} if is_login_the_sender else written, asset=asset, suppress_exceptions=False
    )
    if is_login_the_sender:
        mail.from_addr = (name_or_address or asset.app_id, mail.from_addr[1])

    if not apprise.utils.parse.parse_emails(written["targets"]) and not _is_url_a_mailbox(mail):
        mail.targets = []
    # Each gets a mail of their own. Apprise would copy every mail to them, and fail it if one of them is refused.
    copied = (mail.cc | mail.bcc) - {address for _name, address in mail.targets}
    mail.targets += [(False, address) for address in sorted(copied)]
    mail.cc, mail.bcc = set(), set()
    return mail


def _is_url_a_mailbox(mail: Any) -> bool:
    """Return whether the URL spells the sender's address, as me:PASSWORD@gmail.com does. A mail server's doesn't."""
    is_login_at_server = mail.password and mail.host == mail.smtp_host
    user = (mail.user or "").partition("@")[0]
    return not is_login_at_server and bool(mail.from_addr[1].lower() == f"{user}@{mail.host}".lower())


def _to_apprise_url(url: str) -> str:
    """Return a URL in the form that Apprise understands. It knows only one of Discord's, and not its `thread_id`."""
    if robot := robots.find_robot(url):
        return robots.to_apprise_url(robot, url)
    if url.lower().startswith(_SCHEMES_THAT_ALWAYS_PAGE) and not re.search(r"[?&;]action=", url, re.I):
        return f"{url}{'&' if '?' in url else '?'}action=map"

    url = re.sub(f"^https://{DISCORD_URL_PATTERN}", "https://discord.com/api/webhooks/", url, flags=re.I)
    if url.lower().startswith(("https://discord.com/", "discord://")):
        return re.sub(r"(?<=[?&])thread_id=", "thread=", url)
    return url


def _join_recipients(url: str) -> str:
    """Separate a mail's recipients by commas. Apprise ignores those after a semicolon, and all but the last `to`."""
    options, recipients_by_option = _split_mail_query(url)
    if not recipients_by_option:
        return url

    for name, recipients in recipients_by_option.items():
        options.append(f"{name}={','.join(recipients)}")
    return f"{url.partition('?')[0]}?{'&'.join(options)}"


def _split_mail_query(url: str) -> tuple[list[str], dict[str, list[str]]]:
    """Return the other options, and the recipients in each of `to`, `cc` and `bcc`. All are still percent-encoded."""
    other_options = []
    recipients_by_option: dict[str, list[str]] = {}
    for option in _BEFORE_OPTION.split(url.partition("?")[2]):
        name, _, value = option.partition("=")
        if name.lower() in _RECIPIENT_OPTIONS:
            recipients_by_option.setdefault(name.lower(), []).extend(re.findall("[^,;]+", value))
        else:
            other_options.append(option)
    return other_options, recipients_by_option


def find_option_with_ignored_recipient(url: str, mail_service: Any) -> str:
    """Return `to`, `cc` or `bcc` if it has an address that Apprise leaves out as invalid; otherwise ""."""
    addresses = [address for _name, address in mail_service.targets]
    addresses += [*mail_service.cc, *mail_service.bcc]

    _options, recipients_by_option = _split_mail_query(url)
    for name, recipients in recipients_by_option.items():
        for recipient in map(unquote, recipients):
            is_used = any(address.lower() in recipient.lower() for address in addresses)
            if "@" in recipient and not is_used:
                return name
    return ""


def can_resolve_incidents(service: Any) -> bool:
    return bool(find_thread_attribute(service))


def find_thread_attribute(service: Any) -> str:
    """Return the attribute with the key by which a service groups messages; "" without one, or if the URL fixes it.

    Left alone, Apprise gives Splunk On-Call one key for all alerts, and derives that of the others from the title.
    """
    match get_service_name(service):
        case "Splunk" if service.action == "map" and service.entity_id == f"{service.app_id}/{service.routing_key}":
            return "entity_id"
        case "SIGNL4" if service.action == "map" and not service.external_id:
            return "external_id"
        case "PagerTree" if service.action == "map" and not service.thirdparty:
            return "thirdparty"
    return "dedup" if getattr(service, "dedup", "") is None else ""


def get_service_name(service: Any) -> str:
    return type(service).__name__.removeprefix("Notify")


class _LogCapture(logging.Filter):
    """Collects the warnings of each attempt, and the reasons for them. Nothing of it reaches a log."""

    def __init__(self) -> None:
        super().__init__()
        self._lines: ContextVar[list[str] | None] = ContextVar("lines", default=None)

    def start_capturing(self) -> list[str]:
        """Return a list that will receive the lines logged in this context."""
        lines: list[str] = []
        self._lines.set(lines)
        return lines

    def filter(self, record: logging.LogRecord) -> bool:
        lines = self._lines.get()
        if lines is not None and len(lines) < _MAX_LOG_LINES:
            text = record.getMessage()
            explains_failure = re.match(r"[\w ]*Exception|Response Details", text)
            if record.levelno >= logging.WARNING or explains_failure:
                lines.append(_PATH_IN_ERROR.sub("", text)[:_MAX_LOG_LINE_LENGTH])
        return False  # no record may reach a log: it can contain tokens


LOG_CAPTURE = _LogCapture()
